//! Clocks are wrong, and are corrected. The cluster keeps serving, and never acknowledges a write that it then drops.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use starling_cql_lite::protocol::CqlError;
use starling_cql_lite::protocol::request::QueryParameters;
use starling_ring::ConsistencyLevel::{All, LocalQuorum, One, Quorum, Serial};

use super::{numbers, repeat_until_answered, wait_until_all_are_up};
use crate::harness::clock::WrongClock;
use crate::harness::{Cluster, Exposition, Node, admin_ok, admin_refused, wait_until};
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

const COMMAND: &str = "starling admin accept-clocks";
const HOUR_S: u64 = 3_600;
const YEAR_S: u64 = 365 * 24 * HOUR_S;

fn now_us() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as i64
}

/// Writes `round` in every way, each through another node than in the round before, and checks that it is kept. The driver's clock is
/// `lead_s` ahead.
fn write_round(cluster: &Cluster, round: i64, lead_s: u64) {
    let address = |step: i64| cluster.address(((round + step) % 3) as usize);
    let set = |key: i64| format!("UPDATE ks.names SET v = {round} WHERE k = {key}");
    let run = |step, cql: &str| repeat_until_answered(&mut Client::connect(address(step)), cql, All);
    (0..3).for_each(|step| _ = run(step, &set(1)));
    let timestamp_us = Some(now_us() + lead_s as i64 * 1_000_000);
    Client::connect(address(1))
        .query_with(&set(2), QueryParameters { timestamp_us, ..QueryParameters::new(All) })
        .unwrap();
    run(2, &format!("{} IF v != {round}", set(3)));
    run(0, &format!("BEGIN BATCH {}; {}; APPLY BATCH", set(4), set(5)));
    assert_eq!(numbers(address(1), "SELECT v FROM ks.names WHERE k IN (1, 2, 3, 4, 5)", All), [[round]; 5]);

    let count = "UPDATE ks.counts SET n = n + 1 WHERE k = 1";
    Client::connect(address(0)).query(count, All).unwrap();
    repeat_until_answered(&mut Client::connect(address(1)).with_request_id(round as u128), count, All);
    assert_eq!(numbers(address(2), "SELECT n FROM ks.counts WHERE k = 1", All), [[2 * round]]);
}

/// Waits until all nodes use a time that is so far ahead.
fn wait_for_time(cluster: &Cluster, lead_s: u64) {
    let time_s =
        |node: &Node| numbers(node.address, "SELECT toUnixTimestamp(now()) FROM system.local", One)[0][0] / 1_000;
    let has_time = |node: &Node| (time_s(node) - now_us() / 1_000_000).abs_diff(lead_s as i64) < 30;
    wait_until("the nodes follow their clocks", || cluster.nodes().iter().all(has_time));
}

fn wait_until_all_name_the_command(cluster: &Cluster) {
    for node in cluster.nodes() {
        wait_until("it is logged", || log_of(node).contains(COMMAND));
        wait_until("status says it", || admin_ok(node.address, &["status"]).contains(COMMAND));
    }
}

fn assert_ttls_follow_the_wall_clock(cluster: &Cluster) {
    let mut client = Client::connect(cluster.address(0));
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (6, 1) USING TTL 100", All);
    repeat_until_answered(&mut client, "UPDATE ks.names USING TTL 100 SET v = 1 WHERE k = 7 IF v != 0", All);
    let ttls = numbers(cluster.address(1), "SELECT CAST(ttl(v) AS bigint) FROM ks.names WHERE k IN (6, 7)", All);
    assert!(ttls.len() == 2 && ttls.iter().all(|ttl| (40..=105).contains(&ttl[0])), "{ttls:?}");
    let shown = repeat_until_answered(&mut client, "UPDATE ks.names SET v = 2 WHERE k = 6 IF v = 0", All);
    assert!(shown[0].get(1).is_some_and(Option::is_some), "a condition sees a value that has not expired");
}

#[test]
fn writes_are_kept_with_and_without_the_command_after_an_hour_and_after_a_year() {
    let (mut cluster, clock) = nodes_that_are_ahead("clocks-accepted");
    clock.set_ahead_by(HOUR_S);
    wait_for_time(&cluster, HOUR_S);
    let counts = "CREATE TABLE IF NOT EXISTS ks.counts (k bigint PRIMARY KEY, n counter)";
    repeat_until_answered(&mut create_table(&cluster), counts, All);
    assert!(admin_ok(cluster.address(0), &["accept-clocks"]).contains("Nothing was changed"));
    for (round, lead_s) in [(1, HOUR_S), (5, YEAR_S)] {
        clock.set_ahead_by(lead_s);
        wait_for_time(&cluster, lead_s);
        write_round(&cluster, round, lead_s);
        clock.correct();
        wait_for_time(&cluster, 0);
        if lead_s == YEAR_S {
            restart_all(&mut cluster);
        }
        wait_until_all_name_the_command(&cluster);
        write_round(&cluster, round + 1, 0);

        assert!(admin_ok(cluster.address(1), &["accept-clocks"]).contains("The clocks are accepted"));
        write_round(&cluster, round + 2, 0);
        assert_ttls_follow_the_wall_clock(&cluster);
        assert!(admin_ok(cluster.address(2), &["accept-clocks"]).contains("Nothing was changed"));
        restart_all(&mut cluster);
        write_round(&cluster, round + 3, 0);
        let status = admin_ok(cluster.address(0), &["status"]);
        assert!(status.contains("s ahead of the clocks") && !status.contains(COMMAND), "{status}");
        assert!((metric(&cluster.nodes()[2], "clock_timestamps_ahead_seconds") - lead_s as f64).abs() < 120.0);
    }
    let mut client = Client::connect(cluster.address(0));
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (8, 1) USING TIMESTAMP 7", All);
    assert_eq!(numbers(cluster.address(1), "SELECT writetime(v) FROM ks.names WHERE k = 8", All), [[7]]);
}

#[test]
fn the_command_is_refused_while_clocks_disagree_or_the_format_is_old() {
    let mut cluster = Cluster::of("clocks-disagree", 1);
    let clock = WrongClock::new(&cluster);
    clock.add_node(&mut cluster);
    wait_until_all_are_up(&cluster);
    clock.set_ahead();
    assert!(admin_refused(cluster.address(0), &["accept-clocks"]).contains("correct the clocks first"));

    let mut old = Cluster::new("clocks-old-format");
    let mut node = old.prepare(&[]);
    node.set_environment("STARLING_FORMAT_VERSION_MAX", "6");
    assert!(admin_refused(old.add_prepared(node).address, &["accept-clocks"]).contains("Upgrade all nodes first"));
}

#[test]
fn a_backup_from_the_future_is_restored_only_after_the_command() {
    let mut source = Cluster::new("clocks-backup");
    let clock = WrongClock::new(&source);
    clock.set_ahead_by(YEAR_S);
    let address = clock.add_node(&mut source).address;
    crate::backups::create(address, "ks", 1);
    repeat_until_answered(&mut Client::connect(address), "INSERT INTO ks.t (k, v) VALUES (1, 'old')", All);
    clock.correct();
    admin_ok(address, &["accept-clocks"]);
    admin_ok(address, &["snapshot", "--name", "ahead"]);
    let backup = source.nodes()[0].data_dir.join("snapshots/ahead");

    let target = Cluster::of("clocks-restore", 1);
    let restore = ["restore", backup.to_str().unwrap()];
    assert!(admin_refused(target.address(0), &restore).contains(COMMAND));
    admin_ok(target.address(0), &["accept-clocks"]);
    admin_ok(target.address(0), &restore);
    let mut client = Client::connect(target.address(0));
    repeat_until_answered(&mut client, "INSERT INTO ks.t (k, v) VALUES (1, 'new')", All);
    assert_eq!(client.texts("SELECT v FROM ks.t"), [["new"]]);
}

#[test]
fn a_new_node_knows_the_timestamps_of_its_data_after_the_old_node_has_left() {
    let mut cluster = Cluster::new("clocks-join");
    let clock = WrongClock::new(&cluster);
    clock.set_ahead_by(HOUR_S);
    let old = clock.add_node(&mut cluster).address;
    crate::backups::create(old, "ks", 1);
    repeat_until_answered(&mut Client::connect(old), "INSERT INTO ks.t (k, v) VALUES (1, 'old')", All);
    clock.correct();
    clock.add_node(&mut cluster);
    assert_second_node_overwrites_after_the_first_has_left(cluster);
}

#[test]
fn a_node_that_was_down_knows_the_timestamps_of_its_data_after_the_other_node_has_left() {
    let mut cluster = Cluster::new("clocks-leave");
    let clock = WrongClock::new(&cluster);
    let old = clock.add_node(&mut cluster).address;
    cluster.add_prepared(cluster.prepare(&[]));
    crate::backups::create(old, "ks", 2);
    (0..2).for_each(|node| cluster.node(node).kill());
    clock.set_ahead_by(HOUR_S);
    cluster.node(0).start();
    repeat_until_answered(&mut Client::connect(old), "INSERT INTO ks.t (k, v) VALUES (1, 'old')", One);
    clock.correct();
    cluster.node(1).start();
    wait_until_all_are_up(&cluster);
    assert_second_node_overwrites_after_the_first_has_left(cluster);
}

fn assert_second_node_overwrites_after_the_first_has_left(mut cluster: Cluster) {
    let new = cluster.address(1);
    admin_ok(cluster.address(0), &["decommission", "--force"]);
    cluster.node(0).kill();
    cluster.node(1).kill_and_restart();

    let update = "INSERT INTO ks.t (k, v) VALUES (1, 'new')";

    let mut client = Client::connect(new);
    repeat_until_answered(&mut client, update, One);
    assert_eq!(client.texts("SELECT v FROM ks.t"), [["new"]]);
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
    wait_until("the node finds its clock wrong", || log_of(&cluster.nodes()[2]).contains("which it uses instead"));
    // The quorum now needs node 2.
    cluster.node(1).pause();
    repeat_until_answered(&mut client, "UPDATE ks.names SET v = 2 WHERE k = 1 IF v IN (1, 2)", Quorum);
}

/// A cluster with a table, whose nodes are all stopped. The last node has written a row alone, while its clock was ahead.
fn stopped_after_a_write_from_the_future(name: &str, others: usize) -> (Cluster, WrongClock) {
    let mut cluster = Cluster::of(name, others);
    let clock = WrongClock::new(&cluster);
    clock.add_node(&mut cluster);
    create_table(&cluster);
    (0..=others).for_each(|node| cluster.node(node).kill());
    clock.set_ahead();
    cluster.node(others).start();
    repeat_until_answered(
        &mut Client::connect(cluster.address(others)),
        "INSERT INTO ks.names (k, v) VALUES (1, 1)",
        One,
    );
    cluster.node(others).kill();
    clock.correct();
    (cluster, clock)
}

#[test]
fn one_node_of_three_with_timestamps_from_the_future_stops_no_other_node() {
    let (mut cluster, _clock) = stopped_after_a_write_from_the_future("clocks-one-stamp", 2);
    (0..3).for_each(|node| cluster.node(node).start());
    wait_until_all_are_up(&cluster);
    let mut client = Client::connect(cluster.address(0));
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (2, 2)", All);
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (1, 3)", All);
    cluster.node(2).kill();
    repeat_until_answered(&mut client, "INSERT INTO ks.names (k, v) VALUES (1, 4)", Quorum);
    assert_eq!(numbers(cluster.address(1), "SELECT v FROM ks.names WHERE k = 1", Quorum), [[4]]);
    assert!(
        numbers(cluster.address(1), "SELECT writetime(v) FROM ks.names WHERE k = 2", Quorum)[0][0]
            < now_us() + 5_000_000
    );
}

/// With two members, and with three of which one stays down.
#[test]
fn a_node_keeps_the_timestamps_of_the_only_other_live_member() {
    for others in [1, 2] {
        let (mut cluster, _clock) = stopped_after_a_write_from_the_future(&format!("clocks-half-{others}"), others);
        [others, 0].into_iter().for_each(|node| cluster.node(node).start());
        wait_until("node 0 has adopted them", || metric(&cluster.nodes()[0], "clock_drawn_seconds") > 60.0);
        cluster.node(others).kill();
        cluster.node(0).kill_and_restart();
        let update = "INSERT INTO ks.names (k, v) VALUES (1, 2)";
        let refusal = Client::connect(cluster.address(0)).query(update, One);
        assert!(
            matches!(&refusal, Err(Failure::Error(CqlError::IsBootstrapping(reason))) if reason.contains(COMMAND)),
            "{refusal:?}"
        );

        cluster.node(others).start();
        let mut client = Client::connect(cluster.address(0));
        repeat_until_answered(&mut client, update, Quorum);
        assert_eq!(numbers(cluster.address(0), "SELECT v FROM ks.names WHERE k = 1", Quorum), [[2]]);
    }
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

#[test]
fn a_newcomer_with_a_wrong_clock_is_refused() {
    let cluster = Cluster::of("clocks-newcomer", 1);
    let (clock, mut newcomer) = (WrongClock::new(&cluster), cluster.prepare(&[]));
    crate::backups::create(cluster.address(0), "ks", 1);
    clock.set_ahead_by(60);
    clock.apply_to(&mut newcomer);
    assert!(newcomer.refused().contains("ahead of the cluster's time"));
    Client::connect(cluster.address(0)).query("INSERT INTO ks.t (k, v) VALUES (1, 'a')", One).unwrap();
    clock.correct();
    newcomer.start();
}

#[test]
fn both_datacenters_keep_their_time_when_the_clocks_of_one_jump() {
    let mut cluster = Cluster::with_long_timeouts("clocks-datacenters");
    let clock = WrongClock::new(&cluster);
    (0..2).for_each(|_| _ = cluster.add(&["--dc", "east"]));
    (0..2).for_each(|_| _ = clock.add_node_with(&mut cluster, &["--dc", "west"]));
    let mut client = Client::connect(cluster.address(0));
    client
        .query("CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2}", One)
        .unwrap();
    create_table(&cluster);
    wait_until("all clocks are compared", || cluster.nodes().iter().all(|node| metric(node, "clocks_compared") == 3.0));
    clock.set_ahead_by(60);
    wait_until("the jump is noticed", || cluster.nodes()[2..].iter().all(|node| metric(node, "clock_trusted") == 0.0));
    wait_for_time(&cluster, 0);
    repeat_until_answered(&mut Client::connect(cluster.address(3)), "UPDATE ks.names SET v = 1 WHERE k = 1", All);
    (2..4).for_each(|node| cluster.node(node).kill());
    client.query("UPDATE ks.names SET v = 2 WHERE k = 1", LocalQuorum).unwrap();
    assert_eq!(numbers(cluster.address(1), "SELECT v FROM ks.names WHERE k = 1", LocalQuorum), [[2]]);
    assert_eq!(metric(&cluster.nodes()[0], "clock_trusted"), 1.0);
}
