//! All clocks are far ahead for a while, and are then corrected.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel::All;
use starling_simulation::transactions::model::Operation;
use starling_simulation::transactions::{Layout, Reply, Script, Step, Treatment};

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

fn is_refused(reply: &Reply, reason: &str) -> bool {
    matches!(reply, Reply::Error(CqlError::IsBootstrapping(message)) if message.contains(reason))
}

fn assert_refused(reply: &Reply, reason: &str) {
    assert!(is_refused(reply, reason), "the write would lose to the earlier one, and has got {reply:?}");
}

#[test]
fn writes_wait_for_the_timestamps_of_the_wrong_clocks() {
    for is_purged in [false, true] {
        let mut script = cluster_ahead_by(LEAD_US);
        assert_eq!(script.ask(0, on_key(Operation::Overwrite(0, 2))), APPLIED);
        if is_purged {
            purge_ahead(&mut script, LEAD_US);
        }
        script.run_for(4_000);
        set_clocks(&mut script, 0);
        restart_all(&mut script);
        assert_refused(&script.ask(1, on_key(Operation::Overwrite(0, 3))), "catches up with them in");
        script.run_for(LEAD_US as u64 / 1_000);
        assert_eq!(script.ask(1, on_key(Operation::Overwrite(0, 4))), APPLIED);
        assert_eq!(read(&mut script, 0).value(0), Some(4));
        script.finish();
    }
}

#[test]
fn a_new_node_waits_too() {
    let mut script = cluster_ahead_by(LEAD_US);
    assert_eq!(script.ask(0, cql("INSERT INTO sim.parts (k, c, v) VALUES (1, 1, 1)").at(All)), Reply::Done);
    set_clocks(&mut script, 0);
    let new = script.add_node();
    script.start(&[new]);
    assert_refused(
        &script.ask(new, cql("UPDATE sim.parts SET v = 2 WHERE k = 1 AND c = 1")),
        "catches up with them in",
    );
}

/// The nodes lose power right after their promises. A node that has lost the timestamp with it is reminded only by its promise.
#[test]
fn a_ballot_from_the_future_gets_an_error_that_names_the_cause() {
    let reply_in = |seed: u64| {
        let mut script = cluster_of_seed(seed, LEAD_US);
        script.intercept(|message| if message.is_answer { Treatment::KillAfterSending } else { Treatment::Deliver });
        script.begin(0, on_key(Operation::Overwrite(0, 2)));
        script.run_until("the others have promised", |script| script.node(1).is_none() && script.node(2).is_none());
        script.deliver_all();
        script.crash(0);
        set_clocks(&mut script, 0);
        script.start(&[1, 2]);
        script.ask(1, on_key(Operation::Overwrite(0, 3)))
    };
    let has_timestamp = |reply: &Reply| is_refused(reply, "catches up with them in");
    let reply = (0..40).map(reply_in).find(|reply| !has_timestamp(reply)).expect("both nodes lose the timestamp");
    assert_refused(&reply, "while the clocks were ahead");
}
