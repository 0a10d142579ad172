//! A member that was down during a snapshot takes its checkpoint when it is back.

use starling_ring::ConsistencyLevel;

use super::{fill, wait_for_state};
use crate::harness::{Cluster, admin, admin_ok, wait_until};
use crate::log::client::Client;

const ROWS: usize = 50;

#[test]
fn a_member_that_was_away_keeps_the_tables_and_rows_of_the_snapshot() {
    let mut cluster = Cluster::of("snapshot-away", 3);
    let (first, away) = (cluster.address(0), cluster.address(2));
    fill(first, "deleted", 3, ROWS, 1);
    fill(first, "recreated", 3, ROWS, 1);
    cluster.node(2).kill();
    wait_for_state(first, away, "DN");
    // The command reports the missing member, which is not the subject here.
    admin(first, &["snapshot", "-t", "earlier", "deleted.t", "recreated.t"]);
    let deletions = (0..ROWS).map(|key| format!("DELETE FROM deleted.t WHERE k = {key}"));
    let recreation = ["DROP TABLE recreated.t", "CREATE TABLE recreated.t (k int PRIMARY KEY)"].map(String::from);
    let mut client = Client::connect(first);
    for statement in deletions.chain(recreation) {
        client.query(&statement, ConsistencyLevel::Quorum).unwrap();
    }
    cluster.node(2).start();

    let checkpoint = cluster.node(2).data_dir.join("snapshots/earlier");
    wait_until("the checkpoint has its manifest", || checkpoint.join("part.json").exists());
    wait_for_state(first, away, "UN");
    for keyspace in ["deleted", "recreated"] {
        let (table, into) = (format!("{keyspace}.t"), format!("{keyspace}_copy"));
        admin_ok(away, &["restore", checkpoint.to_str().unwrap(), &table, "--into", &into, "--force"]);
        let rows = client.query(&format!("SELECT k FROM {into}.t"), ConsistencyLevel::Quorum).unwrap();
        assert_eq!(rows.len(), ROWS, "{keyspace}");
    }
}
