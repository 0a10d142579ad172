//! A retry with a request id returns the first outcome, through any node.

use starling_cql_lite::protocol::error::WriteType;
use starling_driver::{CqlError, DriverError, QueryOptions, RequestId, Session, SessionOptions};
use starling_ring::ConsistencyLevel::{All, Quorum, Serial};

use super::{numbers, repeat_until_answered, three_nodes, wait_until_all_are_up};
use crate::harness::{Cluster, HANG_GUARD, wait_until};
use crate::log::client::{Cells, Client, Failure};

const TABLES: [&str; 2] = ["owners (k bigint PRIMARY KEY, v bigint)", "totals (k bigint PRIMARY KEY, total counter)"];
const INCREMENT: &str = "UPDATE ks.totals SET total = total + 1 WHERE k = 1";

fn run(cluster: &Cluster, node: usize, id: u128, cql: &str) -> Cells {
    repeat_until_answered(&mut Client::connect(cluster.address(node)).with_request_id(id), cql, Quorum)
}

fn was_applied(rows: &Cells) -> bool {
    rows[0][0].as_deref() == Some(&[1])
}

#[test]
fn a_retry_through_another_node_repeats_the_first_outcome() {
    let mut cluster = three_nodes("request-ids", 3, &TABLES);
    let insert = |value: i64| format!("INSERT INTO ks.owners (k, v) VALUES (1, {value}) IF NOT EXISTS");
    let counter_batch = "BEGIN COUNTER BATCH UPDATE ks.totals SET total = total + 10 WHERE k = 1; \
                         UPDATE ks.totals SET total = total + 10 WHERE k = 2; APPLY BATCH";
    let requests = [(1, insert(10)), (2, insert(20)), (3, INCREMENT.to_owned()), (4, counter_batch.to_owned())];
    let outcomes = requests.each_ref().map(|(id, cql)| run(&cluster, 0, *id, cql));
    assert!(was_applied(&outcomes[0]) && !was_applied(&outcomes[1]), "{outcomes:?}");
    // From here on, either insert would be applied if it ran again.
    assert!(was_applied(&run(&cluster, 1, 5, "DELETE FROM ks.owners WHERE k = 1 IF EXISTS")));

    let retry_through = |cluster: &Cluster, node: usize| {
        assert_eq!(requests.each_ref().map(|(id, cql)| run(cluster, node, *id, cql)), outcomes, "node {node}");
        let address = cluster.address(node);
        assert!(numbers(address, "SELECT v FROM ks.owners WHERE k = 1", Serial).is_empty(), "node {node}");
        assert_eq!(numbers(address, "SELECT total FROM ks.totals WHERE k IN (1, 2)", Quorum), [[11], [10]]);
    };
    cluster.node(0).kill();
    retry_through(&cluster, 1);
    cluster.node(0).start();
    cluster.node(1).kill_and_restart();
    cluster.node(2).kill_and_restart();
    wait_until_all_are_up(&cluster);
    retry_through(&cluster, 2);
    cluster.add(&[]);
    retry_through(&cluster, 3);
    assert!(was_applied(&run(&cluster, 3, 6, &insert(20))), "a new id is a new request");
}

/// The row is larger than `max_mutation_size`, so an outcome that had all of it could not be written.
#[test]
fn a_false_condition_does_not_store_a_large_row() {
    let mut cluster = Cluster::with_long_timeouts("request-ids-large");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_MAX_MUTATION_SIZE", "1MiB");
    cluster.add_prepared(node);
    let large = "x".repeat(700_000);
    let setup = [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}".to_owned(),
        "CREATE TABLE ks.t (k int PRIMARY KEY, version int, unset int, a text, b map<int, text>)".to_owned(),
        format!("UPDATE ks.t SET version = 1, a = '{large}' WHERE k = 1"),
        format!("UPDATE ks.t SET b = {{1: '{large}', 2: ''}} WHERE k = 1"),
        format!("UPDATE ks.t SET b = {{1: '{large}', 2: ''}} WHERE k = 2"),
    ];
    setup.iter().for_each(|statement| _ = run(&cluster, 0, 0, statement));
    // In the second row, only a column that the result does not show makes the row exist.
    for (id, condition) in [(1, "k = 1 IF version = 2"), (2, "k = 2 IF unset = 2")] {
        let update = format!("UPDATE ks.t SET version = 3 WHERE {condition}");
        let first = run(&cluster, 0, id, &update);
        assert!(!was_applied(&first) && first[0].len() == 2, "{first:?}");
        assert_eq!(run(&cluster, 0, id, &update), first);
    }
    let insert = "INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS";
    assert_eq!(run(&cluster, 0, 3, insert)[0].len(), 6);
    let retried = run(&cluster, 0, 3, insert);
    assert!(!was_applied(&retried) && retried[0].len() == 1, "the values are too large to be kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_a_quorum_can_be_repeated_once_the_quorum_is_back() {
    let mut cluster = three_nodes("request-ids-quorum", 3, &TABLES);
    let session = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap();
    let patient = QueryOptions::default().timeout_ms(HANG_GUARD.as_millis() as u64);
    // Consecutive statements go to different nodes, so the driver has all its connections afterwards.
    for _ in 0..3 {
        session.query(INCREMENT, &[], &patient).await.unwrap();
    }

    let id = RequestId::random();
    (1..3).for_each(|node| cluster.node(node).pause());
    let hurried = QueryOptions::default().timeout_ms(4_000);
    let error = session.with_request_id(id).query(INCREMENT, &[], &hurried).await.unwrap_err();
    let is_expected = matches!(
        error,
        DriverError::OutcomeUnknown { .. }
            | DriverError::NoHostAvailable { .. }
            | DriverError::Server(CqlError::Unavailable { .. })
    );
    assert!(is_expected, "{error}");
    (1..3).for_each(|node| cluster.node(node).resume());
    wait_until_all_are_up(&cluster);

    // The resumed nodes may also execute the attempts that were waiting in their sockets.
    for _ in 0..2 {
        session.with_request_id(id).query(INCREMENT, &[], &patient).await.unwrap();
        assert_eq!(numbers(cluster.address(0), "SELECT total FROM ks.totals WHERE k = 1", Quorum), [[4]]);
    }
}

#[test]
fn the_retry_of_a_large_write_at_all_says_that_it_is_decided() {
    let cluster = three_nodes("request-ids-all", 3, &["t (k bigint PRIMARY KEY, v text)"]);
    let mut client = Client::connect(cluster.address(0)).with_request_id(1);
    let insert = "INSERT INTO ks.t (k, v) VALUES (1, ?) IF NOT EXISTS";
    let large = vec![b'x'; 1_100_000];
    wait_until("the write is decided, and a retry says so", || match client.query_bound(insert, &[&large], All) {
        Ok(rows) => {
            assert!(was_applied(&rows), "a retry does not run again");
            false
        }
        Err(Failure::Error(CqlError::WriteTimeout { write_type, .. })) => write_type == WriteType::Simple,
        Err(Failure::Error(error)) if (0x1000..0x2000).contains(&error.code()) => false,
        Err(failure) => panic!("{failure:?}"),
    });
    assert_eq!(numbers(cluster.address(1), "SELECT k FROM ks.t WHERE k = 1", Serial), [[1]]);
}
