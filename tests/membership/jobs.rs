//! Background jobs while members change: their pace, their status and their lines in the log.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use serde_json::Value;
use starling_ring::ConsistencyLevel;

use super::{count_rows, fill, get, log_text, state, wait_for_state};
use crate::harness::{Cluster, Exposition, Node, admin_ok, http, wait_until};
use crate::log::client::Client;

fn job(address: Ipv4Addr, name: &str) -> Value {
    get(address, "/v1/reports/jobs")["rows"].as_array().unwrap().iter().find(|row| row["name"] == name).unwrap().clone()
}

fn has_progress(address: Ipv4Addr, name: &str, part: &str) -> bool {
    job(address, name)["progress"].as_str().is_some_and(|progress| progress.contains(part))
}

fn run(address: Ipv4Addr, statement: &str) {
    Client::connect(address).query(statement, ConsistencyLevel::One).unwrap();
}

/// Waits until the node has logged the end of an event, and checks that the event has one line for each end.
fn expect_logged(node: &Node, event: &str) {
    let lines = |verb: &str| log_text(node).matches(&format!("{event} has {verb}")).count();
    wait_until(&format!("{event} has ended"), || lines("ended") > 0);
    assert_eq!((lines("begun"), lines("ended")), (1, 1), "{event}");
}

/// A join of about 20 MB, which would take five minutes at the first rate of the node `limited`.
fn join_with_a_limit_on(limited: usize, job_name: &str) {
    let mut cluster = Cluster::new(job_name);
    let prepare = |cluster: &Cluster, index: usize| {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_ANTI_ENTROPY_THROTTLE", if index == limited { "64KiB" } else { "1MiB" });
        node
    };
    let first = cluster.add_prepared(prepare(&cluster, 0)).address;
    fill(first, "large", 1, 1_000, 40_000);
    let (began, mut joiner) = (Instant::now(), prepare(&cluster, 1));
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    wait_for_state(first, joiner, "UJ");
    let received = || Exposition::of(joiner).value("starling_stream_received_bytes_total").unwrap();
    wait_until("several blocks have arrived", || received() > 500e3);
    assert!(
        received() < 65_536.0 * began.elapsed().as_secs_f64() + 320e3,
        "the limit is exceeded by at most one block"
    );
    wait_until("the job is throttled", || job(cluster.address(limited), job_name)["state"] == "throttled");
    wait_until("both nodes show progress", || {
        has_progress(joiner, "stream-in", "ranges left") && has_progress(first, "stream-out", &joiner.to_string())
    });
    let listed = admin_ok(first, &["jobs"]);
    assert!(listed.lines().any(|line| line.contains(job_name) && line.contains("64.0 KiB")), "{listed}");
    assert_eq!(state(first, joiner), "UJ");

    for address in [first, joiner] {
        admin_ok(address, &["setstreamthroughput", "0"]);
    }
    cluster.node(1).wait_until_ready();
    assert_eq!(count_rows(joiner, "large"), 1_000);
    expect_logged(&cluster.nodes()[0], "streaming from this node");
    expect_logged(&cluster.nodes()[1], "streaming to this node");
    let select = format!("SELECT state FROM system_views.jobs WHERE name = '{job_name}'");
    wait_until("the job is idle", || Client::connect(cluster.address(limited)).texts(&select) == [["idle"]]);
}

#[test]
fn the_rate_of_a_source_can_be_changed_during_a_join() {
    join_with_a_limit_on(0, "stream-out");
}

#[test]
fn the_rate_of_a_joiner_can_be_changed_during_its_join() {
    join_with_a_limit_on(1, "stream-in");
}

/// The source has no limit, so it sends blocks of 2 MiB, and the joiner pauses for half a minute after each.
#[test]
fn a_slow_joiner_fetches_one_block_ahead_and_follows_the_schema_during_its_pause() {
    let mut cluster = Cluster::new("slow-joiner");
    let prepare = |cluster: &Cluster| {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_NUM_TOKENS", "2");
        node
    };
    let first = cluster.add_prepared(prepare(&cluster)).address;
    fill(first, "large", 1, 400, 100_000);
    let mut joiner = prepare(&cluster);
    joiner.set_environment("STARLING_ANTI_ENTROPY_THROTTLE", "64KiB");
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    wait_for_state(first, joiner, "UJ");
    let bytes = |node, way| Exposition::of(node).value(&format!("starling_stream_{way}_bytes_total")).unwrap();
    wait_until("a large block has arrived", || bytes(joiner, "received") > 2e6);
    run(first, "DROP KEYSPACE large");
    cluster.node(1).wait_until_ready();
    expect_logged(&cluster.nodes()[1], "streaming to this node");
    assert!(bytes(first, "sent") - bytes(joiner, "received") < 2.5e6);
}

/// A joiner first sees all its sources as down, and sees one of them as down again while that source restarts.
#[test]
fn repair_does_not_fetch_the_rows_that_a_join_will_stream() {
    let mut cluster = Cluster::of("streamed-once", 2);
    let (first, second) = (cluster.address(0), cluster.address(1));
    fill(first, "k", 2, 500, 10_000);
    // A repair during the load may have sent rows that were in flight. Those rows do not count.
    admin_ok(first, &["repair", "k"]);
    let repaired_rows = |node| Exposition::of(node).sum("starling_anti_entropy_rows_total", &[]);
    let before = repaired_rows(first);
    let mut joiner = cluster.prepare(&[]);
    joiner.set_environment("STARLING_ANTI_ENTROPY_THROTTLE", "64KiB");
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    wait_for_state(first, joiner, "UJ");
    wait_until("the stream has begun", || has_progress(joiner, "stream-in", "ranges left"));
    cluster.node(1).stop();
    wait_for_state(joiner, second, "DN");
    admin_ok(joiner, &["setstreamthroughput", "0"]);
    wait_until("the joiner waits for its source", || has_progress(joiner, "stream-in", "without a live source"));
    assert_eq!(http(first, "POST", "/v1/repair?keyspace=k", "").unwrap().0, 200);
    // Gives a repair that is not blocked the time to send rows.
    std::thread::sleep(Duration::from_secs(3));
    cluster.node(1).start();
    cluster.node(2).wait_until_ready();
    assert_eq!(([first, second, joiner].map(repaired_rows), count_rows(joiner, "k")), ([before, 0.0, 0.0], 500));
}

#[test]
fn a_dead_source_stops_neither_repair_nor_the_other_streams() {
    let mut cluster = Cluster::of("dead-source", 3);
    let [first, second, dead] = [0, 1, 2].map(|index| cluster.address(index));
    fill(first, "k", 1, 300, 1_000);
    cluster.node(2).kill();
    [first, second].iter().for_each(|live| wait_for_state(*live, dead, "DN"));
    run(first, "ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    wait_until("the live nodes have streamed to each other", || {
        get(first, "/v1/log")["entries"].as_array().unwrap().iter().any(|entry| entry["kind"] == "ranges-moved")
    });
    assert!([first, second].iter().any(|live| has_progress(*live, "stream-in", "without a live source")));
    let begun: Value = serde_json::from_str(&http(first, "POST", "/v1/repair?keyspace=k", "").unwrap().1).unwrap();
    let progress = format!("/v1/repair/progress?keyspace=k&since_us={}", begun["since_us"]);
    wait_until("the live nodes are in sync", || get(first, &progress)["done"] == 1);

    cluster.node(2).start();
    wait_until("all ranges have moved", || get(first, "/v1/transfers")["ranges_moving"] == 0);
    assert_eq!(count_rows(first, "k"), 300);
}

#[test]
fn hint_deliveries_and_index_builds_are_logged() {
    let mut cluster = Cluster::of("job-log", 2);
    let (first, second) = (cluster.address(0), cluster.address(1));
    fill(first, "k", 2, 100, 10);
    run(first, "CREATE INDEX by_value ON k.t (v)");
    expect_logged(&cluster.nodes()[0], "index build");

    cluster.node(1).kill();
    wait_for_state(first, second, "DN");
    run(first, "INSERT INTO k.t (k, v) VALUES (1, 'missed')");
    wait_until("the job shows the hint", || has_progress(first, "hints", "hints left: 1"));
    cluster.node(1).start();
    expect_logged(&cluster.nodes()[0], "hint delivery");
}

#[test]
fn ranges_with_one_replica_are_in_sync() {
    let cluster = Cluster::of("one-replica", 2);
    fill(cluster.address(0), "k", 1, 1, 1);
    let status = get(cluster.address(0), "/v1/repair");
    let ranges: Vec<&Value> =
        status["ranges"].as_array().unwrap().iter().filter(|one| one["keyspace"] == "k").collect();
    assert!(!ranges.is_empty() && ranges.iter().all(|range| range["last_in_sync"].is_string()), "{status}");
}
