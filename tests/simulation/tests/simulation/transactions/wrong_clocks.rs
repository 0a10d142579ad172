//! All clocks are far ahead for a while, and are then corrected.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel::{All, One};
use starling_simulation::transactions::model::Operation;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment};

use super::{APPLIED, cql, dropping, increment, is_not_applied, on_key, read};

const NODES: [usize; 3] = [0, 1, 2];
const LEAD_US: i64 = 100_000_000;
const YEAR_US: i64 = 365 * 86_400 * 1_000_000;

fn set_clocks(script: &mut Script, ahead_us: i64) {
    NODES.iter().for_each(|node| script.set_clock(*node, ahead_us));
}

/// The earliest watermark of the table `ledger`, in microseconds since 1970.
fn watermark_us(script: &Script) -> i64 {
    let of = |node: &usize| {
        let node = script.node(*node).unwrap();
        let table = node.view().unwrap().user_tables().find(|table| table.name == "ledger").unwrap().table.id;
        node.table_watermark_s(table) as i64 * 1_000_000
    };
    NODES.iter().map(of).min().unwrap()
}

/// A cluster with Paxos state, whose clocks are ahead.
fn cluster_ahead_by(lead_us: i64) -> Script {
    cluster_of_seed(Layout::of(3).seed, lead_us)
}

fn cluster_of_seed(seed: u64, lead_us: i64) -> Script {
    let mut script = Script::new(Layout { seed, purges: true, ..Layout::of(3) });
    assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1))), APPLIED);
    script.run_for(1_000);
    set_clocks(&mut script, lead_us);
    script.run_for(3_000);
    script
}

/// Waits until the watermarks have passed all writes so far, and the nodes have purged.
fn purge_ahead(script: &mut Script, lead_us: i64) {
    let until_us = script.now_us() + lead_us + 2_000_000;
    script.run_until("the watermarks follow the clocks", |script| watermark_us(script) > until_us);
    script.run_for(6_000);
}

fn restart_all(script: &mut Script) {
    NODES.iter().for_each(|node| script.crash(*node));
    script.start(&NODES);
}

#[test]
fn an_idle_cluster_works_again_by_itself() {
    for restarts in [false, true] {
        let mut script = cluster_ahead_by(YEAR_US);
        purge_ahead(&mut script, YEAR_US);
        set_clocks(&mut script, 0);
        if restarts {
            restart_all(&mut script);
        }
        script.run_for(3_000);
        assert_eq!(script.ask(1, on_key(Operation::Insert(1, 2))), APPLIED);
        assert!(is_not_applied(&script.ask(2, on_key(Operation::Insert(1, 3)))));
        assert_eq!(script.ask(0, increment(0).with_id(1)), Reply::Done);
        assert_eq!(read(&mut script, 0).value(1), Some(2));
        let corrected_us = script.now_us();
        script.run_until("the watermarks advance again", |script| watermark_us(script) > corrected_us);
        assert!(watermark_us(&script) < script.now_us());
        script.finish();
    }
}

/// A purge horizon in the future would hide the tombstone from repair, and the row would come back once it is purged.
#[test]
fn repair_spreads_a_deletion_after_the_correction() {
    let mut script = cluster_ahead_by(YEAR_US);
    purge_ahead(&mut script, YEAR_US);
    set_clocks(&mut script, 0);
    script.run_for(3_000);
    assert_eq!(script.ask(0, cql("INSERT INTO sim.parts (k, c, v) VALUES (1, 1, 1)").at(All)), Reply::Done);
    script.intercept(dropping(|message| message.step == Step::Write && message.to == 2));
    assert_eq!(script.ask(0, cql("DELETE FROM sim.parts WHERE k = 1 AND c = 1")), Reply::Done);
    script.deliver_all();
    script.run_for(60_000);
    assert_eq!(script.ask(2, cql("SELECT v FROM sim.parts WHERE k = 1").at(All)), Reply::Rows(Vec::new()));
    script.finish();
}

#[test]
fn a_replica_that_was_down_while_the_clocks_were_behind_gets_the_deletions() {
    let mut script = cluster_ahead_by(0);
    for c in 1..=2 {
        assert_eq!(
            script.ask(0, cql(&format!("INSERT INTO sim.parts (k, c, v) VALUES (1, {c}, 1)")).at(All)),
            Reply::Done
        );
    }
    purge_ahead(&mut script, 0);
    script.crash(2);
    set_clocks(&mut script, -YEAR_US);
    script.run_for(15_000);
    // The last write replaces the deletion in the state of Paxos.
    for statement in [
        "DELETE FROM sim.parts WHERE k = 1 AND c = 1",
        "DELETE FROM sim.parts WHERE k = 1 AND c = 2 IF EXISTS",
        "INSERT INTO sim.parts (k, c, v) VALUES (1, 3, 1) IF NOT EXISTS",
    ] {
        assert!(script.ask(0, cql(statement)).is_success(), "{statement}");
    }
    set_clocks(&mut script, 0);
    script.start(&[2]);
    script.run_for(60_000);
    assert_eq!(script.ask(2, cql("SELECT c FROM sim.parts WHERE k = 1 AND c < 3").at(All)), Reply::Rows(Vec::new()));
}

/// The node adopts its peers' purge horizons while their clocks outvote its own.
#[test]
fn the_only_node_with_a_right_clock_takes_back_the_horizons_of_its_peers() {
    let mut script = Script::new(Layout { purges: true, ..Layout::of(4) });
    // Only the horizon of a view advances without the node.
    for statement in [
        "CREATE TABLE sim.t (p int PRIMARY KEY, k int)",
        "CREATE MATERIALIZED VIEW sim.mv AS SELECT * FROM sim.t WHERE k IS NOT NULL AND p IS NOT NULL PRIMARY KEY (k, p)",
    ] {
        assert_eq!(script.ask(0, cql(statement)), Reply::Done);
    }
    script.run_for(3_000);
    set_clocks(&mut script, 18 * LEAD_US);
    let table = script.node(3).unwrap().views.status()[0].table.table;
    let horizon_us =
        |script: &Script| script.store(3).unwrap().trees().purge_horizon_s(table).unwrap().saturating_mul(1_000_000);
    script.run_until("the node has adopted a horizon", |script| horizon_us(script) > script.now_us());
    set_clocks(&mut script, 0);
    script.run_until("the node has taken it back", |script| horizon_us(script) < script.now_us());
    script.finish();
}

fn is_refused(reply: &Reply, reason: &str) -> bool {
    matches!(reply, Reply::Error(CqlError::IsBootstrapping(message)) if message.contains(reason))
}

fn assert_refused(reply: &Reply, reason: &str) {
    assert!(is_refused(reply, reason), "the write would lose to the earlier one, and has got {reply:?}");
}

#[test]
fn writes_win_over_the_timestamps_of_the_wrong_clocks() {
    for (is_purged, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut script = corrected_cluster(LEAD_US, is_purged);
        if restarts {
            restart_all(&mut script);
        }
        // Until well after the clocks have reached those timestamps.
        for value in 3..70 {
            assert_writes_are_kept(&mut script, [value as usize % 3, 1], value);
            script.run_for(1_700);
        }
        assert!(!names_the_command(&script, 0));
        script.finish();
    }
}

fn names_the_command(script: &Script, node: usize) -> bool {
    script.node(node).unwrap().clock().problem().is_some_and(|problem| problem.contains(COMMAND))
}

/// The nodes lose power right after their promises.
#[test]
fn a_power_cut_does_not_forget_a_jump() {
    for seed in 0..12 {
        let mut script = cluster_of_seed(seed, LEAD_US);
        script.intercept(|message| if message.is_answer { Treatment::KillAfterSending } else { Treatment::Deliver });
        script.begin(0, on_key(Operation::Overwrite(0, 2)));
        script.run_until("the others have promised", |script| script.node(1).is_none() && script.node(2).is_none());
        script.deliver_all();
        script.crash(0);
        set_clocks(&mut script, 0);
        script.start(&[1, 2]);
        for node in [1, 2] {
            assert!(names_the_command(&script, node), "seed {seed}");
        }
        assert_writes_are_kept(&mut script, [1, 2], 3);
    }
}

const COMMAND: &str = "starling admin accept-clocks";

fn set_part(value: i64) -> Request {
    cql(&format!("UPDATE sim.parts SET v = {value} WHERE k = 1 AND c = 1"))
}

/// Writes `value` with a driver's timestamp and with a condition, through different nodes, and checks that both are kept.
fn assert_writes_are_kept(script: &mut Script, nodes: [usize; 2], value: i64) {
    assert_eq!(script.ask(nodes[0], set_part(-value)), Reply::Done);
    script.run_for(50);
    assert_eq!(script.ask(nodes[1], Request { timestamp_us: Some(script.now_us()), ..set_part(value) }), Reply::Done);
    assert_eq!(script.ask(nodes[0], on_key(Operation::Overwrite(0, value))), APPLIED);
    assert_eq!(read(script, nodes[1]).value(0), Some(value));
    let found =
        script.ask(nodes[0], cql(&format!("SELECT v FROM sim.parts WHERE k = 1 AND v = {value} ALLOW FILTERING")));
    assert!(matches!(&found, Reply::Rows(rows) if rows.len() == 1), "{value} is lost: {found:?}");
}

/// A cluster whose clocks were ahead while clients wrote, and are right now.
fn corrected_cluster(lead_us: i64, is_purged: bool) -> Script {
    let mut script = cluster_ahead_by(lead_us);
    assert_eq!(script.ask(0, set_part(1).at(All)), Reply::Done);
    assert_eq!(script.ask(0, on_key(Operation::Overwrite(0, 2))), APPLIED);
    if is_purged {
        purge_ahead(&mut script, lead_us);
    }
    set_clocks(&mut script, 0);
    script.run_for(3_000);
    script
}

#[test]
fn the_command_ends_the_reads_before_writes_also_a_second_time() {
    for is_purged in [false, true] {
        let mut script = corrected_cluster(36 * LEAD_US, is_purged);
        assert!(names_the_command(&script, 1));
        assert_eq!(script.accept_clocks(1), Ok(true));
        assert_writes_are_kept(&mut script, [0, 1], 3);
        assert!(!names_the_command(&script, 0));
        assert_eq!(script.accept_clocks(2), Ok(false));
        restart_all(&mut script);
        assert_writes_are_kept(&mut script, [1, 2], 4);

        set_clocks(&mut script, YEAR_US);
        script.run_for(3_000);
        assert_eq!(script.ask(0, set_part(5)), Reply::Done);
        assert_eq!(script.ask(0, on_key(Operation::Overwrite(0, 5))), APPLIED);
        set_clocks(&mut script, 0);
        script.run_for(3_000);
        assert_writes_are_kept(&mut script, [1, 2], 6);
        assert_eq!(script.accept_clocks(0), Ok(true));
        assert_writes_are_kept(&mut script, [2, 0], 7);
        script.finish();
    }
}

#[test]
fn the_wall_clock_catches_up_after_twice_the_lead() {
    let mut script = corrected_cluster(LEAD_US / 5, false);
    assert_eq!(script.accept_clocks(0), Ok(true));
    let lead_us = |script: &Script| script.node(0).unwrap().clock().stamp_lead_us();
    let step_ms = lead_us(&script) / 5_000;
    for value in 10..20 {
        assert!(lead_us(&script) > 0);
        assert_writes_are_kept(&mut script, [value as usize % 3, 1], value);
        script.run_for(step_ms);
    }
    assert_eq!(lead_us(&script), 0);
    assert_writes_are_kept(&mut script, [0, 2], 20);
    script.finish();
}

#[test]
fn the_command_is_refused_while_the_clocks_disagree() {
    let mut script = corrected_cluster(YEAR_US, false);
    script.set_clock(2, YEAR_US);
    assert!(script.accept_clocks(0).is_err_and(|error| error.contains("correct the clocks first")));
}

#[test]
fn a_node_that_returns_with_later_timestamps_hides_no_later_write() {
    let mut script = cluster_ahead_by(LEAD_US);
    assert_eq!(script.ask(0, set_part(1).at(All)), Reply::Done);
    script.crash(0);
    script.crash(1);
    script.crash(2);
    script.set_clock(2, YEAR_US);
    script.start(&[2]);
    assert_eq!(script.ask(2, set_part(2).at(One)), Reply::Done);
    script.crash(2);
    set_clocks(&mut script, 0);
    script.start(&[0, 1]);
    assert_eq!(script.accept_clocks(0), Ok(true));
    assert_writes_are_kept(&mut script, [0, 1], 3);
    script.start(&[2]);
    assert_writes_are_kept(&mut script, [0, 1], 4);
    assert_eq!(script.accept_clocks(0), Ok(true));
    assert_writes_are_kept(&mut script, [0, 2], 5);
    script.finish();
}

#[test]
fn nodes_that_were_down_or_are_new_follow_the_command() {
    let mut script = corrected_cluster(YEAR_US, false);
    script.crash(2);
    script.run_for(15_000);
    assert_eq!(script.accept_clocks(0), Ok(true));
    script.start(&[2]);
    let new = script.add_node();
    script.start(&[new]);
    assert_writes_are_kept(&mut script, [2, new], 3);
    script.finish();
}

#[test]
fn nodes_that_join_before_the_command_know_the_timestamps_even_without_the_old_nodes() {
    let mut script = corrected_cluster(YEAR_US, false);
    let new: Vec<usize> = (0..4).map(|_| script.add_node()).collect();
    script.start(&new);
    script.run_until("the nodes have joined", |script| !script.is_moving());
    script.run_for(3_000);
    assert_writes_are_kept(&mut script, [new[0], new[1]], 3);

    (0..7).for_each(|node| script.crash(node));
    script.start(&new);
    new.iter().for_each(|node| assert!(names_the_command(&script, *node)));
    script.start(&NODES);
    assert_eq!(script.accept_clocks(new[0]), Ok(true));
    assert_writes_are_kept(&mut script, [new[1], 0], 4);
    script.finish();
}

#[test]
fn a_node_that_was_down_keeps_the_timestamps_of_the_other_nodes() {
    let mut script = Script::new(Layout::of(3));
    script.crash(2);
    set_clocks(&mut script, YEAR_US);
    script.run_for(15_000);
    assert_eq!(script.ask(0, set_part(1)), Reply::Done);
    set_clocks(&mut script, 0);
    script.start(&[2]);
    NODES.iter().for_each(|node| script.crash(*node));
    script.start(&[2]);
    assert_refused(&script.ask(2, set_part(2).at(One)), COMMAND);
    assert!(script.ask(2, cql("SELECT * FROM sim.parts").at(One)).is_success());
}

#[test]
fn the_timestamps_of_a_single_node_stop_no_node() {
    let mut script = Script::new(Layout::of(3));
    NODES.iter().for_each(|node| script.crash(*node));
    script.set_clock(2, YEAR_US);
    script.start(&[2]);
    assert_eq!(script.ask(2, cql("UPDATE sim.parts SET v = 1 WHERE k = 2 AND c = 2").at(One)), Reply::Done);
    script.set_clock(2, 0);
    script.start(&[0, 1]);
    let new = script.add_node();
    script.start(&[new]);
    script.run_until("the node has joined", |script| !script.is_moving());
    script.run_for(5_000);
    for node in [0, 1, 2, new] {
        assert_eq!(script.ask(node, set_part(2)), Reply::Done);
    }
}

#[test]
fn paxos_state_and_request_ids_expire_by_the_wall_clock() {
    let mut script = Script::new(Layout { purges: true, ..Layout::of(3) });
    set_clocks(&mut script, YEAR_US);
    script.run_for(3_000);
    assert_eq!(script.ask(0, set_part(1).at(All)), Reply::Done);
    set_clocks(&mut script, 0);
    script.run_for(3_000);
    assert_eq!(script.accept_clocks(0), Ok(true));
    assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1)).with_id(1)), APPLIED);
    assert_eq!(script.ask(1, on_key(Operation::Delete(0, None))), APPLIED);
    assert_eq!(script.ask(2, increment(0).with_id(2)), Reply::Done);
    assert!(script.has_companion_data());
    script.run_for(660_000);
    assert!(!script.has_companion_data());
    assert_eq!(script.ask(0, on_key(Operation::Insert(0, 2))), APPLIED);
    script.finish();
}

#[test]
fn a_proposal_of_the_wrong_clocks_is_finished_and_releases_the_watermark() {
    let mut script = cluster_ahead_by(YEAR_US);
    script.intercept(dropping(|message| message.step == Step::Accept));
    script.ask(0, on_key(Operation::Overwrite(0, 2)));
    set_clocks(&mut script, 0);
    script.deliver_all();
    script.run_for(3_000);
    assert_eq!(script.accept_clocks(1), Ok(true));
    let accepted_us = script.now_us();
    script.run_until("the watermarks advance", |script| watermark_us(script) > accepted_us);
    script.finish();
}

#[test]
fn a_restarted_node_whose_clock_is_wrong_takes_the_time_of_its_only_live_peer() {
    for ahead_us in [LEAD_US, -10_000_000] {
        let mut script = Script::new(Layout::of(3));
        assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1))), APPLIED);
        script.crash(1);
        script.crash(2);
        script.set_clock(2, ahead_us);
        script.start(&[2]);
        assert!(script.node(2).unwrap().clock().now_us().abs_diff(script.now_us()) < 100_000);
        assert_writes_are_kept(&mut script, [0, 2], 2);
        assert_writes_are_kept(&mut script, [2, 0], 3);
        assert!(!names_the_command(&script, 0));
        script.finish();
    }
}

/// Neither node can tell which clock is right.
#[test]
fn two_nodes_that_start_with_different_clocks_vote_for_each_other() {
    for ahead_us in [LEAD_US, -LEAD_US] {
        let mut script = Script::new(Layout::of(3));
        assert_eq!(script.ask(0, on_key(Operation::Insert(0, 1))), APPLIED);
        NODES.iter().for_each(|node| script.crash(*node));
        script.set_clock(2, ahead_us);
        script.start(&[0, 2]);
        assert_writes_are_kept(&mut script, [0, 0], 2);
        script.finish();
    }
}

#[test]
fn a_refused_write_leaves_no_stamp() {
    let mut script = Script::new(Layout::of(5));
    (0..5).for_each(|node| script.crash(node));
    script.set_clock(0, YEAR_US);
    script.start(&[0]);
    script.run_for(15_000);
    assert!(matches!(script.ask(0, set_part(1)), Reply::Error(CqlError::Unavailable { .. })));
    script.set_clock(0, 0);
    (1..5).for_each(|node| script.start(&[node]));
    script.crash(0);
    script.start(&[0]);
    for node in 0..5 {
        assert_eq!(script.node(node).unwrap().clock().problem(), None);
        assert_eq!(script.ask(node, set_part(2).at(One)), Reply::Done);
    }
}

#[test]
fn the_appends_to_an_idle_stream_leave_no_stamp() {
    for nodes in [1, 3] {
        let mut script = Script::new(Layout { replicas: nodes, purges: true, ..Layout::of(nodes) });
        assert_eq!(
            script.ask(0, cql("CREATE TABLE sim.t (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'shards': 1}")),
            Reply::Done
        );
        for (ahead_us, for_ms) in [(0, 3_000), (36 * LEAD_US, 40_000), (0, 1_500)] {
            (0..nodes).for_each(|node| script.set_clock(node, ahead_us));
            script.run_for(for_ms);
        }
        assert!(script.ask(0, cql("INSERT INTO sim.t (p) VALUES (1) IF NOT EXISTS")).is_success());
        script.run_until("the write is published", |script| script.node(0).unwrap().streams.status()[0].changes > 0);
        assert_eq!(script.node(0).unwrap().clock().problem(), None);
    }
}

#[test]
fn a_confirmed_clock_stays_trusted_when_the_only_known_peer_falls_behind() {
    let mut script = Script::new(Layout::of(3));
    script.crash(2);
    script.crash(0);
    script.power_on(0);
    script.run_for(15_000);
    script.set_clock(1, -LEAD_US);
    for _ in 0..20 {
        script.run_for(300);
        assert!(script.node(0).unwrap().clock().metrics().is_trusted);
    }
}

/// The round trip is longer than the time between two questions for the clock.
#[test]
fn a_restarted_node_compares_its_clock_with_distant_peers() {
    let mut script = Script::new(Layout::of(3));
    script.crash(2);
    script.intercept(|_| Treatment::Delay(300_000));
    script.power_on(2);
    script.run_for(15_000);
    assert_eq!(script.node(2).unwrap().clock().metrics().compared, 2);
    assert!(script.ask(2, cql("SELECT * FROM sim.ledger").at(One)).is_success());
}

/// A restore to a point in time and the snapshot's TTL both count from this time.
#[test]
fn a_snapshot_through_a_node_with_a_wrong_clock_has_the_time_of_the_other_nodes() {
    for ahead_us in [LEAD_US, -LEAD_US] {
        let mut script = Script::new(Layout::of(3));
        script.set_clock(2, ahead_us);
        script.run_for(2_000);
        script.take_snapshot(2);
        let taken_ms = |script: &Script| Some(script.node(0)?.view()?.metadata.snapshots.first()?.at_ms);
        script.run_until("the snapshot is taken", |script| taken_ms(script).is_some());
        let error_ms = taken_ms(&script).unwrap() - script.now_us() / 1_000;
        assert!(error_ms.abs() < 2_000, "the snapshot's time is wrong by {error_ms} ms");
    }
}

#[test]
fn the_metric_shows_a_good_clock_as_trusted_during_a_schema_change() {
    let mut script = Script::new(Layout::of(3));
    let epoch = |script: &Script| script.node(1).unwrap().cluster_state().unwrap().metadata.epoch();
    let before = epoch(&script);
    script.begin(0, cql("CREATE TABLE sim.t (p int PRIMARY KEY)"));
    script.run_until("the node has the table", |script| epoch(script) > before);
    assert!(script.node(1).unwrap().clock().metrics().is_trusted);
}
