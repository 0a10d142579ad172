//! All clocks are ahead, and are corrected. The cluster never acknowledges a write that it then drops.

use std::fs;

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::{All, Quorum, Serial};

use super::{numbers, repeat_until_answered, wait_until_all_are_up};
use crate::harness::clock::WrongClock;
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};
use crate::log::client::{Client, Failure};

/// Three empty nodes whose clocks have been ahead since their first start.
fn nodes_that_are_ahead(name: &str) -> (Cluster, WrongClock) {
    let mut cluster = Cluster::new(name);
    let clock = WrongClock::new(&cluster);
    clock.set_ahead();
    (0..3).for_each(|_| _ = clock.add_node(&mut cluster));
    wait_until_all_are_up(&cluster);
    (cluster, clock)
}

fn create_table(cluster: &Cluster) -> Client {
    let mut client = Client::connect(cluster.address(0));
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
    repeat_until_answered(
        &mut client,
        &format!("CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {replication}"),
        All,
    );
    repeat_until_answered(&mut client, "CREATE TABLE IF NOT EXISTS ks.names (k bigint PRIMARY KEY, v bigint)", All);
    client
}

fn restart_all(cluster: &mut Cluster) {
    (0..3).for_each(|node| cluster.node(node).kill());
    (0..3).for_each(|node| cluster.node(node).begin());
    (0..3).for_each(|node| cluster.node(node).wait_until_ready());
    wait_until_all_are_up(cluster);
}

#[test]
fn conditional_writes_are_kept_after_the_clocks_were_ahead_at_the_first_start() {
    let (mut cluster, clock) = nodes_that_are_ahead("clocks-first-start");
    let has_watermark = |address| Exposition::of(address).value("starling_anti_entropy_settled_seconds") > Some(0.0);
    wait_until("the watermarks follow the clocks", || cluster.nodes().iter().all(|node| has_watermark(node.address)));
    clock.correct();
    restart_all(&mut cluster);
    let mut client = create_table(&cluster);
    for owner in 1..=5 {
        client.set_request_id(owner);
        let claim = format!("INSERT INTO ks.names (k, v) VALUES (1, {owner}) IF NOT EXISTS");
        let is_applied = repeat_until_answered(&mut client, &claim, All)[0][0].as_deref() == Some(&[1]);
        assert_eq!(is_applied, owner == 1, "claim {owner}");
    }
    assert_eq!(numbers(cluster.address(1), "SELECT v FROM ks.names WHERE k = 1", Serial), [[1]]);
}

#[test]
fn nodes_wait_for_timestamps_from_the_future_and_name_the_remedy() {
    let (mut cluster, clock) = nodes_that_are_ahead("clocks-future-stamps");
    repeat_until_answered(&mut create_table(&cluster), "INSERT INTO ks.names (k, v) VALUES (1, 1)", All);
    clock.correct();
    restart_all(&mut cluster);
    for node in cluster.nodes() {
        wait_until("the node says why it refuses writes", || {
            match Client::connect(node.address).query("INSERT INTO ks.names (k, v) VALUES (1, 2)", Quorum) {
                Err(Failure::Error(CqlError::IsBootstrapping(reason))) => reason.contains("catches up with them in"),
                other => panic!("the write would lose to the stored one, but has ended with {other:?}"),
            }
        });
        wait_until("it is logged", || {
            fs::read_to_string(&node.stderr_path).unwrap().contains("catches up with them in")
        });
        wait_until("status says it", || admin_ok(node.address, &["status"]).contains("catches up with them in"));
    }

    let status = admin_ok(cluster.address(0), &["status"]);
    let skew = status.split_once("max_clock_skew set to ").unwrap().1.split(' ').next().unwrap();
    (0..3).for_each(|node| cluster.node(node).set_environment("STARLING_MAX_CLOCK_SKEW", skew));
    restart_all(&mut cluster);
    let mut client = Client::connect(cluster.address(1));
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (1, 3)", All);
    repeat_until_answered(&mut client, "UPDATE ks.names SET v = 4 WHERE k = 1 IF v = 3", All);
    assert_eq!(numbers(cluster.address(2), "SELECT v FROM ks.names WHERE k = 1", All), [[4]]);
}
