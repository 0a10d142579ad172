//! ShedLock, a lock for scheduled jobs that is built on conditional writes. `shedlock/Contenders.java` competes for it.

use super::{installed_for_soak, jvm, run_cql};
use crate::harness::{Cluster, process};

const SCHEMA: &str = "
    CREATE KEYSPACE shedlock WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
    CREATE TABLE shedlock.lock (name text PRIMARY KEY, lockUntil timestamp, lockedAt timestamp, lockedBy text);";

#[test]
fn shedlock_never_has_two_holders_while_a_node_is_killed() {
    let Some(installation) = installed_for_soak("shedlock", "TEST_APPLICATIONS_SHEDLOCK") else {
        return;
    };
    let mut cluster = Cluster::of("shedlock", 3);
    run_cql(&cluster, SCHEMA);
    let directory = cluster.folder().to_owned();
    let mut command = jvm::run_class(&installation, "Contenders");
    command.arg(cluster.address(0).to_string()).arg(&directory).args(["healthy", "killed", "restarted"]);
    let mut contenders = process::start(command, &directory, "contenders");
    let mut run_phase = |phase: &str| {
        std::fs::write(directory.join(phase), "").unwrap();
        contenders.wait_until_printed(&format!("finished {phase}"));
    };

    run_phase("healthy");
    // This node also has the driver's control connection.
    cluster.node(0).kill();
    run_phase("killed");
    cluster.node(0).start();
    run_phase("restarted");

    let ended = contenders.end();
    println!("{}", ended.stdout);
    assert!(ended.success, "{}", ended.stderr);
}
