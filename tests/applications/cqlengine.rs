//! cqlengine, the object mapper of the Python driver. The checks are in `cqlengine/test_mapper.py`.

use std::process::Command;

use super::source;
use crate::harness::{Cluster, installed, process};

#[test]
fn cqlengine_uses_batches_versions_types_counters_and_indexes() {
    let Some(python) = installed("cqlengine", "TEST_CLIENTS_PYTHON") else {
        return;
    };
    let cluster = Cluster::with_long_timeouts("cqlengine").with_nodes(3);
    let mut command = Command::new(python);
    command
        .args(["-B", "-W", "ignore", "-m", "unittest", "-v", "test_mapper"])
        .current_dir(source("cqlengine"))
        .env("TEST_CONTACT_POINTS", cluster.contact_points().join(","));
    let ended = process::run(command, cluster.folder(), "cqlengine");
    assert!(ended.success, "{}", ended.stderr);
}
