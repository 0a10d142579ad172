//! Spring Data Cassandra. The checks are in `spring/shop/Checks.java`.

use super::{installed_for_soak, jvm};
use crate::harness::{Cluster, process};

#[test]
fn spring_data_uses_batches_versions_types_counters_and_indexes() {
    let Some(installation) = installed_for_soak("spring-data", "TEST_APPLICATIONS_SPRING") else {
        return;
    };
    let cluster = Cluster::with_long_timeouts("spring-data").with_nodes(3);
    let mut command = jvm::run_class(&installation, "shop.Checks");
    command.env("TEST_CONTACT_POINTS", cluster.contact_points().join(","));
    let ended = process::run(command, cluster.folder(), "spring-data");
    assert!(ended.success, "{}\n{}", ended.stdout, ended.stderr);
    let passed: Vec<&str> = ended.stdout.lines().filter_map(|line| line.strip_prefix("ok ")).collect();
    let checks =
        ["types", "batches", "versions", "concurrent versions", "conditions", "counters", "indexes", "vectors"];
    assert_eq!(passed, checks);
}
