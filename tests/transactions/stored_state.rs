//! What transactions store besides the data: clients do not see it, TRUNCATE removes it, and a restore uses only the batch log.

use std::time::Duration;

use starling_ring::ConsistencyLevel::{One, Quorum, Serial};

use super::{numbers, repeat_until_answered, wait_until_all_are_up};
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};
use crate::log::client::Client;

const TABLE: &str = "CREATE TABLE ks.t (k bigint PRIMARY KEY, v bigint)";

fn create_schema(client: &mut Client) {
    client
        .query("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", Quorum)
        .unwrap();
    client.query(TABLE, Quorum).unwrap();
}

#[test]
fn paxos_state_and_request_ids_follow_their_table() {
    let cluster = Cluster::of("companions", 1);
    let address = cluster.address(0);
    let mut client = Client::connect(address);
    create_schema(&mut client);
    let mut visible = || {
        let queries = [
            "DESCRIBE SCHEMA",
            "SELECT schema_version FROM system.local",
            "SELECT table_name FROM system_schema.tables",
        ];
        queries.map(|cql| client.query(cql, One).unwrap())
    };
    let before = visible();
    // All inserts have the same request id, so one runs only where the outcome of the first is not stored.
    let insert = |keyspace: &str, value: i64| {
        let cql = format!("INSERT INTO {keyspace}.t (k, v) VALUES (1, {value}) IF NOT EXISTS");
        repeat_until_answered(&mut Client::connect(address).with_request_id(7), &cql, Quorum);
        numbers(address, &format!("SELECT v FROM {keyspace}.t WHERE k = 1"), Serial).concat()
    };
    assert_eq!(insert("ks", 1), [1]);
    assert_eq!(visible(), before);
    admin_ok(address, &["flush"]);
    let hidden = numbers(address, "SELECT hidden_bytes FROM system_views.table_stats WHERE keyspace_name = 'ks'", One);
    assert!(hidden[0][0] > 0, "operators see the size of the hidden data");

    client.query("DELETE FROM ks.t WHERE k = 1", Quorum).unwrap();
    assert_eq!(insert("ks", 2), [0; 0]);
    admin_ok(address, &["snapshot", "--name", "nightly"]);
    admin_ok(address, &["restore", "nightly", "--into", "copy"]);
    assert_eq!(insert("copy", 3), [3]);
    client.query("TRUNCATE ks.t", Quorum).unwrap();
    assert_eq!(insert("ks", 4), [4]);
    client.query("DROP TABLE ks.t", Quorum).unwrap();
    client.query(TABLE, Quorum).unwrap();
    assert_eq!(insert("ks", 5), [5]);
}

#[test]
fn a_restore_completes_the_batches_in_the_log() {
    const ROWS: usize = 40;
    let mut cluster = Cluster::new("batch-restore");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        // Neither a hint nor a replay completes the batch before the test has ended.
        node.set_environment("STARLING_WRITE_REQUEST_TIMEOUT", "10m");
        cluster.add_prepared(node);
    }
    let address = cluster.address(0);
    create_schema(&mut Client::connect(address));
    wait_until_all_are_up(&cluster);
    let inserts: String = (0..ROWS).map(|key| format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1);")).collect();
    let mut client = Client::open(address, Duration::from_secs(2)).unwrap();
    cluster.node(2).pause();
    let unanswered = client.query(&format!("BEGIN BATCH {inserts} APPLY BATCH"), One);
    assert!(unanswered.is_err(), "a replica is frozen");
    wait_until("the batch is logged", || {
        Exposition::of(address).value("starling_batch_log_written_total") == Some(1.0)
    });
    // The frozen node loses the writes that are waiting in its socket.
    cluster.node(2).kill_and_restart();
    wait_until_all_are_up(&cluster);

    admin_ok(address, &["snapshot", "--name", "nightly"]);
    admin_ok(address, &["restore", "nightly", "--into", "copy"]);
    assert!(numbers(address, "SELECT k FROM ks.t", One).len() < ROWS, "the batch is still incomplete");
    assert_eq!(numbers(address, "SELECT k FROM copy.t", One).len(), ROWS);
}
