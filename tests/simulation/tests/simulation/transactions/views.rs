//! Materialized views: the scenarios in which other databases' views have diverged, and the build.

use std::cell::Cell;
use std::rc::Rc;

use starling_planted::Bug;
use starling_ring::ConsistencyLevel::{All, One};
use starling_simulation::transactions::{Envelope, Layout, Reply, Script, Step, Treatment};

use super::{BACKGROUND_MS, cluster, cql, decide_without_commit, dropping, leave_out};

const TABLE: &str = "CREATE TABLE sim.t (p int PRIMARY KEY, k int, v int) WITH gc_grace_seconds = 600";
pub(super) const VIEW: &str =
    "CREATE MATERIALIZED VIEW sim.mv AS SELECT * FROM sim.t WHERE k IS NOT NULL AND p IS NOT NULL PRIMARY KEY (k, p)";
const NO_ROWS: [i64; 0] = [];

thread_local! {
    /// The bug that the scenarios of this thread run with.
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

pub(super) fn run(script: &mut Script, node: usize, statement: &str) {
    assert_eq!(script.ask(node, cql(statement)), Reply::Done, "{statement}");
}

fn is_built(script: &Script) -> bool {
    (0..3)
        .filter_map(|node| script.node(node))
        .all(|node| node.views.status().first().is_some_and(|view| view.is_built))
}

pub(super) fn with_view(nodes: usize, view: &str) -> Script {
    with_view_in(Layout::of(nodes), view)
}

pub(super) fn with_view_in(layout: Layout, view: &str) -> Script {
    let mut script = Script::new(layout);
    #[cfg(feature = "planted")]
    starling_planted::plant(PLANTED.get());
    run(&mut script, 0, TABLE);
    run(&mut script, 0, view);
    script.run_until("the view is built", is_built);
    script
}

/// The values of one column in all rows of the view, read at QUORUM.
pub(super) fn shown(script: &mut Script, node: usize, column: &str) -> Vec<i64> {
    match script.ask(node, cql(&format!("SELECT {column} FROM sim.mv"))) {
        Reply::Rows(rows) => rows.iter().flat_map(|row| row[column].clone()).collect(),
        other => panic!("{other:?}"),
    }
}

pub(super) fn removed(script: &Script) -> u64 {
    (0..3).filter_map(|node| script.node(node)).map(|node| node.views.totals().entries_removed).sum()
}

/// ScyllaDB issue 5130.
#[test]
fn an_entry_whose_coordinator_died_before_the_row_shows_nothing() {
    let mut script = with_view(3, VIEW);
    script.intercept(|message| {
        if message.step == Step::Write && message.is_answer { Treatment::KillReceiver } else { Treatment::Deliver }
    });
    assert_eq!(script.ask(0, cql("INSERT INTO sim.t (p, k) VALUES (1, 1)")), Reply::Lost);
    script.deliver_all();
    // An answer that is still in flight would kill the node again.
    script.run_for(100);
    script.start(&[0]);
    assert_eq!(shown(&mut script, 1, "k"), NO_ROWS);
    script.finish();
}

/// ScyllaDB issues 3340 and 25655.
#[test]
fn two_writers_that_each_miss_a_replica_leave_one_row() {
    let mut script = with_view(3, VIEW);
    script.intercept(dropping(|message| message.step == Step::Write && message.from + message.to == 2));
    let writes = [(0, 10), (2, 20)]
        .map(|(node, k)| script.begin(node, cql(&format!("UPDATE sim.t USING TIMESTAMP {k} SET k = {k} WHERE p = 1"))));
    assert_eq!(writes.map(|write| script.reply(write)), [Reply::Done, Reply::Done]);
    script.deliver_all();
    (0..3).for_each(|node| assert_eq!(shown(&mut script, node, "k"), [20]));
    script.finish();
}

#[test]
fn a_key_that_comes_back_after_its_entry_was_removed_is_found() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "UPDATE sim.t SET k = 1 WHERE p = 1");
    run(&mut script, 1, "UPDATE sim.t SET k = 2 WHERE p = 1");
    let timestamp = script.now_us();
    script.run_until("the first entry is removed", |script| removed(script) > 0);
    run(&mut script, 2, &format!("UPDATE sim.t USING TIMESTAMP {} SET k = 1 WHERE p = 1", timestamp + 1_000_000));
    // A scan would also find the row through the entry of its other key.
    assert!(matches!(script.ask(0, cql("SELECT p FROM sim.mv WHERE k = 1")), Reply::Rows(rows) if rows.len() == 1));
    assert_eq!(shown(&mut script, 0, "k"), [1]);
    script.finish();
}

/// CASSANDRA-13826.
#[test]
fn an_old_write_to_another_unselected_column_brings_the_row_back() {
    let mut script =
        with_view(3, "CREATE MATERIALIZED VIEW sim.mv AS SELECT p FROM sim.t WHERE p IS NOT NULL PRIMARY KEY (p)");
    run(&mut script, 0, "UPDATE sim.t SET v = 1 WHERE p = 1");
    run(&mut script, 0, "DELETE v FROM sim.t WHERE p = 1");
    assert_eq!(shown(&mut script, 1, "p"), NO_ROWS);
    script.run_for(BACKGROUND_MS);
    run(&mut script, 2, "UPDATE sim.t USING TIMESTAMP 1 SET k = 1 WHERE p = 1");
    assert_eq!(shown(&mut script, 1, "p"), [1]);
    script.finish();
}

#[test]
fn a_row_leaves_the_view_when_its_key_column_expires() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "INSERT INTO sim.t (p, v) VALUES (1, 7)");
    run(&mut script, 0, "UPDATE sim.t USING TTL 3 SET k = 1 WHERE p = 1");
    assert_eq!(shown(&mut script, 1, "v"), [7]);
    script.run_for(4_000);
    assert_eq!(shown(&mut script, 1, "v"), NO_ROWS);
    script.finish();
}

/// ScyllaDB issue 25664.
#[test]
fn the_sweep_keeps_the_entry_of_a_row_that_is_still_in_flight() {
    ["", "USING TIMESTAMP 1"].into_iter().for_each(sweep_while_a_row_is_in_flight);
}

fn sweep_while_a_row_is_in_flight(using: &str) {
    let mut script = with_view(5, VIEW);
    let replicas = script.replicas(1, 0);
    let coordinator = (0..5).find(|node| !replicas.contains(node)).unwrap();
    // The entry has the row's token, so its three messages come first.
    let mut writes = 0;
    script.intercept(move |message| {
        let is_write = message.step == Step::Write && !message.is_answer && message.from == coordinator;
        writes += usize::from(is_write);
        if is_write && (4..=6).contains(&writes) { Treatment::Hold } else { Treatment::Deliver }
    });
    assert!(!script.ask(coordinator, cql(&format!("INSERT INTO sim.t (p, k) VALUES (1, 1) {using}"))).is_success());
    for _ in 0..5 {
        script.run_for(3_000);
        assert_eq!(shown(&mut script, coordinator, "k"), NO_ROWS);
    }
    script.release();
    script.run_for(100);
    assert_eq!(shown(&mut script, coordinator, "k"), [1]);
    script.finish();
}

#[test]
fn the_build_finds_a_row_that_only_one_replica_has() {
    let mut script = Script::new(Layout::of(3));
    run(&mut script, 0, TABLE);
    script.intercept(dropping(|message| matches!(message.step, Step::Write | Step::Repair)));
    (0..20).for_each(|p| {
        assert_eq!(script.ask(p % 3, cql(&format!("INSERT INTO sim.t (p, k) VALUES ({p}, 1)")).at(One)), Reply::Done)
    });
    script.intercept(dropping(|message| message.step == Step::Repair));
    run(&mut script, 0, VIEW);
    script.run_until("the view is built", is_built);
    assert_eq!(shown(&mut script, 0, "p"), Vec::from_iter(0..20));
    script.finish();
}

#[test]
fn a_write_from_before_the_view_that_arrives_after_the_build_is_refused() {
    let (mut script, cast) = cluster(|layout| layout);
    run(&mut script, cast.x, TABLE);
    script.intercept(|message| if message.step == Step::Write { Treatment::Hold } else { Treatment::Deliver });
    let write = script.begin(cast.x, cql("INSERT INTO sim.t (p, k) VALUES (0, 1)"));
    script.run_until("the write is sent", |script| script.held() == 3);
    script.deliver_all();
    run(&mut script, cast.y, VIEW);
    script.run_until("the view is built", is_built);
    script.release();
    script.reply(write);
    script.run_for(1_000);
    let Reply::Rows(rows) = script.ask(cast.y, cql("SELECT k FROM sim.t").at(All)) else {
        panic!("the read has failed")
    };
    assert_eq!(shown(&mut script, cast.y, "k").len(), rows.len());
    script.finish();
}

#[test]
fn a_proposal_from_before_the_view_gets_its_entry_when_it_is_finished() {
    let (mut script, cast) = cluster(|layout| layout);
    run(&mut script, cast.x, TABLE);
    assert!(script.ask(cast.x, cql("INSERT INTO sim.t (p) VALUES (1) IF NOT EXISTS")).is_success());
    decide_without_commit(&mut script, cast, cql("INSERT INTO sim.t (p, k) VALUES (0, 5) IF NOT EXISTS"));
    script.intercept(dropping(|message| matches!(message.step, Step::Prepare | Step::Accept | Step::Commit)));
    script.start(&[cast.x]);
    run(&mut script, cast.y, VIEW);
    script.run_until("the view is built", is_built);
    assert_eq!(shown(&mut script, cast.y, "k"), NO_ROWS);
    script.deliver_all();
    script.run_for(BACKGROUND_MS);
    assert_eq!(shown(&mut script, cast.y, "k"), [5]);
    script.finish();
}

#[test]
fn a_view_is_answered_in_full_while_a_dead_node_holds_up_its_build() {
    let mut script = Script::new(Layout::of(3));
    run(&mut script, 0, TABLE);
    run(&mut script, 0, "INSERT INTO sim.t (p, k) VALUES (1, 1)");
    script.crash(2);
    script.run_for(10_000);
    run(&mut script, 0, VIEW);
    script.run_for(5_000);
    assert!(!is_built(&script));
    assert_eq!(shown(&mut script, 1, "k"), [1]);
    script.start(&[2]);
    script.run_until("the view is built", is_built);
    leave_out(&mut script, 0);
    assert_eq!(shown(&mut script, 1, "k"), [1]);
    script.finish();
}

#[cfg(feature = "planted")]
#[test]
fn verification_writes_a_missing_entry_and_counts_it() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "INSERT INTO sim.t (p, k) VALUES (1, 1)");
    starling_planted::plant(Some(Bug::ProposeWithoutEntries));
    assert!(script.ask(0, cql("INSERT INTO sim.t (p, k) VALUES (2, 1) IF NOT EXISTS")).is_success());
    starling_planted::plant(None);
    assert_eq!(shown(&mut script, 1, "p"), [1]);
    let node = script.node(1).unwrap();
    node.anti_entropy.verify_now(|_| true);
    script.run_until("the verification has ended", |_| node.anti_entropy.status().verifying == 0);
    assert_eq!(node.views.totals().entries_missing, 1);
    assert_eq!(shown(&mut script, 1, "p"), [1, 2]);
    script.finish();
}

/// The entry and the row each need at most two requests and their answers.
#[test]
fn the_messages_of_a_lookup_do_not_grow_with_the_cluster() {
    for nodes in [6, 12, 30] {
        let mut script = with_view(nodes, VIEW);
        assert_eq!(script.ask(0, cql("INSERT INTO sim.t (p, k) VALUES (1, 2)").at(All)), Reply::Done);
        // The sweep rests once it has seen the entry.
        script.run_for(10_000);
        let messages = Rc::new(Cell::new(0));
        let counted = messages.clone();
        script.intercept(move |message| {
            counted.set(counted.get() + usize::from(message.step == Step::Read));
            Treatment::Deliver
        });
        assert!(matches!(script.ask(0, cql("SELECT p FROM sim.mv WHERE k = 2")), Reply::Rows(rows) if rows.len() == 1));
        println!("{nodes} nodes: {} messages", messages.get());
        assert!((4..=8).contains(&messages.get()));
    }
}

#[test]
fn a_hint_whose_entries_time_out_again_and_again_leaves_no_further_hints() {
    let mut script = with_view_in(Layout { has_hints: true, ..Layout::of(3) }, VIEW);
    let hints = |script: &Script| -> u64 {
        let pending = (0..3).filter_map(|node| script.node(node)).flat_map(|node| node.handoff.pending());
        pending.map(|pending| pending.summary.count).sum()
    };
    script.crash(2);
    script.run_for(10_000);
    run(&mut script, 0, "INSERT INTO sim.t (p, k) VALUES (1, 1)");
    script.run_for(1_000);
    assert_eq!(hints(&script), 2);
    script.intercept(dropping(|message| {
        matches!(message.step, Step::Write | Step::Hint) && message.from == 2 && !message.is_answer
    }));
    script.start(&[2]);
    script.run_for(30_000);
    assert!((1..=2).contains(&hints(&script)), "{} hints", hints(&script));
    script.deliver_all();
    script.run_until("the hints are delivered", |script| hints(script) == 0);
    script.finish();
}

#[test]
fn few_hints_have_their_entries_in_flight_while_those_time_out() {
    let mut script = with_view_in(Layout { has_hints: true, ..Layout::of(3) }, VIEW);
    script.crash(2);
    script.run_for(10_000);
    (0..100).for_each(|p| run(&mut script, 0, &format!("INSERT INTO sim.t (p, k) VALUES ({p}, 1)")));
    let sent = Rc::new(Cell::new(0));
    let counted = sent.clone();
    script.intercept(dropping(move |message| {
        let is_entry = message.step == Step::Write && message.from == 2 && !message.is_answer;
        counted.set(counted.get() + usize::from(is_entry && message.to == 0));
        is_entry
    }));
    script.start(&[2]);
    script.run_for(10_000);
    assert!((1..100).contains(&sent.get()), "{} entries were sent", sent.get());
    script.deliver_all();
    script.run_until("the hints are delivered", |script| script.node(0).unwrap().handoff.pending().is_empty());
    script.finish();
}

/// With equal pauses, batches that have overloaded a replica together would do so again and again.
#[test]
fn a_build_repeats_a_failed_batch_after_pauses_of_different_lengths() {
    let mut script = Script::new(Layout::of(3));
    run(&mut script, 0, TABLE);
    (0..30).for_each(|p| run(&mut script, 0, &format!("INSERT INTO sim.t (p, k) VALUES ({p}, 1)")));
    script.intercept(dropping(|message| message.step == Step::Read));
    run(&mut script, 0, VIEW);
    script.run_for(1_000);
    script.set_disk_full(2, true);
    let sent = Rc::new(Cell::new(false));
    let noted = sent.clone();
    script.intercept(move |message| {
        noted.set(noted.get() || message.step == Step::Write && message.from == 0 && !message.is_answer);
        Treatment::Deliver
    });
    let attempts_us = [(); 12].map(|()| {
        script.run_for(200);
        sent.set(false);
        script.run_until("the batch is repeated", |_| sent.get());
        script.now_us()
    });
    let mut pauses_ms: Vec<i64> = attempts_us.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000).collect();
    pauses_ms.sort_unstable();
    assert!(pauses_ms[9] - pauses_ms[1] > 250, "{pauses_ms:?}");
    script.set_disk_full(2, false);
    script.run_until("the view is built", is_built);
    script.finish();
}

#[cfg(feature = "planted")]
#[test]
fn planted_bugs_fail_their_scenarios() {
    let scenarios: [(Bug, fn()); 8] = [
        (Bug::ShowEntryWithoutRow, an_entry_whose_coordinator_died_before_the_row_shows_nothing),
        (Bug::DeleteEntryForGood, a_key_that_comes_back_after_its_entry_was_removed_is_found),
        (Bug::SkipUnselectedColumns, an_old_write_to_another_unselected_column_brings_the_row_back),
        (Bug::KeyNeverExpires, a_row_leaves_the_view_when_its_key_column_expires),
        (Bug::TrustViewEntry, two_writers_that_each_miss_a_replica_leave_one_row),
        (Bug::EntryHasClientTimestamp, the_sweep_keeps_the_entry_of_a_row_that_is_still_in_flight),
        (Bug::EntryTakesTtl, an_outdated_write_with_a_ttl_does_not_end_the_entry_of_the_row_that_stays),
        (Bug::SweepUnmatchedEntry, the_sweep_keeps_the_entry_of_a_row_that_is_still_in_flight),
    ];
    let is_missed = |(bug, scenario): &(Bug, fn())| {
        PLANTED.set(Some(*bug));
        std::panic::catch_unwind(scenario).is_ok()
    };
    assert_eq!(scenarios.into_iter().filter(is_missed).map(|(bug, _)| bug).collect::<Vec<_>>(), []);
}

#[test]
fn an_outdated_write_with_a_ttl_does_not_end_the_entry_of_the_row_that_stays() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "INSERT INTO sim.t (p, k) VALUES (1, 1)");
    // The row keeps its value, because this write has an older timestamp.
    run(&mut script, 0, "UPDATE sim.t USING TTL 2 AND TIMESTAMP 1 SET k = 1 WHERE p = 1");
    script.run_for(4_000);
    assert_eq!(shown(&mut script, 1, "k"), [1]);
    script.finish();
}

/// The node that joins in [`with_stalled_join`].
const JOINING: usize = 3;

fn is_streaming(message: &Envelope) -> bool {
    message.step == Step::Repair && [message.from, message.to].contains(&JOINING)
}

/// Runs the statements, and adds a node that cannot stream. Some rows then reach only that node, although their entries reach all.
fn with_stalled_join(replicas: usize, statements: &[&str]) -> Script {
    const PADDING_BYTES: usize = 500;
    let mut script = Script::new(Layout { replicas, purges: true, ..Layout::of(JOINING) });
    run(&mut script, 0, "CREATE TABLE sim.t (p int PRIMARY KEY, k int, v text) WITH gc_grace_seconds = 5");
    statements.iter().for_each(|statement| run(&mut script, 0, statement));
    script.run_for(5_000);
    script.intercept(dropping(|message| {
        let is_row = message.step == Step::Write && message.size_bytes > PADDING_BYTES;
        is_streaming(message) || is_row && message.to != JOINING
    }));
    script.add_node();
    script.run_until("the node begins to join", Script::is_moving);
    script.run_for(2_000);
    for p in 0..20 {
        let coordinator = (0..JOINING).find(|node| !script.replicas(p, 0).contains(node)).unwrap();
        let insert = format!("INSERT INTO sim.t (p, k, v) VALUES ({p}, 1, '{}')", "x".repeat(PADDING_BYTES));
        assert!(!script.ask(coordinator, cql(&insert)).is_success());
    }
    script.intercept(dropping(is_streaming));
    script
}

/// Ends the join, and checks that the view has the joined node's rows without the help of the background check.
fn expect_rows_of_joined_node(script: &mut Script) {
    script.deliver_all();
    script.run_until("the node has joined", |script| !script.is_moving() && is_built(script));
    let Reply::Rows(rows) = script.ask(0, cql("SELECT p FROM sim.t").at(All)) else { panic!("the read has failed") };
    assert!(!rows.is_empty());
    assert_eq!(shown(script, 0, "p").len(), rows.len());
    script.run_for(BACKGROUND_MS);
    (0..=JOINING).for_each(|node| assert_eq!(script.node(node).unwrap().views.totals().entries_missing, 0));
}

#[test]
fn the_build_finds_a_row_that_only_a_joining_node_has() {
    for replicas in [1, 2] {
        let mut script = with_stalled_join(replicas, &[]);
        run(&mut script, 0, VIEW);
        script.run_for(10_000);
        let mut errors = (0..JOINING).filter_map(|node| script.node(node)?.views.status().pop()?.last_error);
        assert!(errors.any(|error| error.contains("still streaming")));
        expect_rows_of_joined_node(&mut script);
        script.finish();
    }
}

#[test]
fn the_sweep_keeps_the_entry_of_a_row_that_only_a_joining_node_has() {
    for replicas in [1, 2] {
        let mut script = with_stalled_join(replicas, &[VIEW]);
        script.run_for(60_000);
        expect_rows_of_joined_node(&mut script);
        script.run_until("the entries of the lost rows are removed", |script| removed(script) > 0);
        script.finish();
    }
}
