//! All clocks are ahead, and are corrected. The cluster never acknowledges a write that it then drops.

use std::fs;

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::{All, One, Quorum, Serial};

use super::{numbers, repeat_until_answered, wait_until_all_are_up};
use crate::harness::clock::WrongClock;
use crate::harness::{Cluster, Exposition, Node, admin_ok, wait_until};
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

fn metric(node: &Node, name: &str) -> f64 {
    Exposition::of(node.address).value(&format!("starling_{name}")).unwrap()
}

fn log_of(node: &Node) -> String {
    fs::read_to_string(&node.stderr_path).unwrap()
}

fn wait_for_watermarks(cluster: &Cluster) {
    let has_watermark = |node: &Node| metric(node, "anti_entropy_settled_seconds") > 0.0;
    wait_until("all nodes have a watermark", || cluster.nodes().iter().all(has_watermark));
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
    wait_for_watermarks(&cluster);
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
        wait_until("it is logged", || log_of(node).contains("catches up with them in"));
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

#[test]
fn a_node_that_starts_with_its_clock_ahead_still_votes() {
    let mut cluster = Cluster::of("clocks-one-ahead", 2);
    let clock = WrongClock::new(&cluster);
    clock.add_node(&mut cluster);
    let mut client = create_table(&cluster);
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (1, 1) IF NOT EXISTS", All);
    cluster.node(2).kill();
    clock.set_ahead();
    cluster.node(2).start();
    wait_until("the node finds its clock wrong", || log_of(&cluster.nodes()[2]).contains("2 of 2 other nodes' clocks"));
    // The quorum now needs node 2.
    cluster.node(1).pause();
    repeat_until_answered(&mut client, "UPDATE ks.names SET v = 2 WHERE k = 1 IF v IN (1, 2)", Quorum);
}

#[test]
fn a_stopped_node_with_timestamps_from_the_future_stops_no_other_node() {
    let mut cluster = Cluster::of("clocks-one-stamp", 1);
    let clock = WrongClock::new(&cluster);
    clock.add_node(&mut cluster);
    create_table(&cluster);
    cluster.node(0).kill();
    cluster.node(1).kill();
    clock.set_ahead();
    cluster.node(1).start();
    repeat_until_answered(&mut Client::connect(cluster.address(1)), "INSERT INTO ks.names (k, v) VALUES (1, 1)", One);
    clock.correct();
    cluster.node(0).start();
    wait_until("node 0 waits", || log_of(&cluster.nodes()[0]).contains("catches up with them in"));
    cluster.node(1).kill();
    repeat_until_answered(&mut Client::connect(cluster.address(0)), "INSERT INTO ks.names (k, v) VALUES (2, 2)", One);
}

#[test]
fn a_node_that_starts_behind_or_with_a_higher_skew_reports_no_loss() {
    let (mut cluster, _clock) = nodes_that_are_ahead("clocks-no-loss");
    wait_for_watermarks(&cluster);
    cluster.node(1).set_environment("STARLING_MAX_CLOCK_SKEW", "300s");
    cluster.node(2).remove_environment("CLOCK_AHEAD_FILE");
    for node in 1..3 {
        cluster.node(node).stop();
        cluster.node(node).start();
    }
    for node in &cluster.nodes()[1..] {
        wait_until("the node has compared its clock", || metric(node, "clocks_compared") == 2.0);
        assert!(!log_of(node).contains("have gone back"), "{}", node.log_tail());
    }
}
