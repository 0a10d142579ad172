//! The sweep removes the stale entries of all writes without disturbing queries, and the check finds exactly the missing entries.

use starling_ring::Token;
use starling_simulation::cost::{Activity, Payer};
use starling_simulation::transactions::{Layout, Reply, Script, Step, Treatment};
use starling_storage::live::live_rows;
use starling_storage::model::{ReadCommand, ReadTarget};

use super::cql;
use super::views::{VIEW, removed, run, shown, with_view, with_view_in};

/// The numbers of live entries on the disks of three nodes.
fn entries(script: &Script) -> [usize; 3] {
    [0, 1, 2].map(|node| {
        let table = script.node(node).unwrap().views.status()[0].table.table;
        let all = ReadCommand::of_stored(table, true, ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
        let found = script.store(node).unwrap().read(&all).unwrap();
        found.partitions.iter().map(|partition| live_rows(partition, script.now_us() / 1_000_000).count()).sum()
    })
}

#[test]
fn stale_entries_go_whatever_the_timestamps_of_their_writes() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "ALTER TABLE sim.t WITH gc_grace_seconds = 864000");
    for (p, first) in [1, script.now_us() - 60_000_000, script.now_us() * 1_000].into_iter().enumerate() {
        (0..2).for_each(|k| {
            run(&mut script, 0, &format!("UPDATE sim.t USING TIMESTAMP {} SET k = {k} WHERE p = {p}", first + k))
        });
    }
    script.run_for(45_000);
    assert_eq!(entries(&script), [3; 3]);
    assert_eq!(shown(&mut script, 1, "k"), [1; 3]);
    script.finish();
}

#[test]
fn the_stale_entries_that_hints_bring_back_go_again() {
    let mut script = with_view_in(Layout { has_hints: true, ..Layout::of(3) }, VIEW);
    script.crash(2);
    script.run_for(10_000);
    (0..40)
        .for_each(|step| run(&mut script, 0, &format!("UPDATE sim.t SET k = {} WHERE p = {}", step / 20, step % 20)));
    script.run_until("the entries are removed", |script| removed(script) >= 20);
    script.start(&[2]);
    script.run_until("the hints are delivered", |script| script.node(0).unwrap().handoff.pending().is_empty());
    script.run_for(45_000);
    assert_eq!(entries(&script), [20; 3]);
    script.finish();
}

#[test]
fn a_slow_query_finds_a_row_that_has_moved_behind_it_after_the_sweep() {
    let mut script = with_view_in(Layout { timeout_ms: Some(12_000), ..Layout::of(3) }, VIEW);
    run(&mut script, 0, "UPDATE sim.t SET k = 2 WHERE p = 1");
    script.run_for(10_000);
    script.intercept(|message| {
        let is_answer_to_reader = message.step == Step::Read && message.is_answer && message.to == 2;
        if is_answer_to_reader { Treatment::Hold } else { Treatment::Deliver }
    });
    let query = script.begin(2, cql("SELECT k FROM sim.mv WHERE k IN (1, 2)"));
    script.run_for(1_000);
    run(&mut script, 0, "UPDATE sim.t SET k = 1 WHERE p = 1");
    script.run_until("the old entry has expired", |script| entries(script) == [1; 3]);
    script.deliver_all();
    script.release();
    assert!(matches!(script.reply(query), Reply::Rows(rows) if rows.len() == 1));
}

#[test]
fn the_check_does_not_report_the_entry_of_a_row_that_has_just_moved() {
    let mut script = with_view_in(Layout { timeout_ms: Some(12_000), ..Layout::of(3) }, VIEW);
    let move_all = |script: &mut Script, to: i32| {
        (0..20).for_each(|p| run(script, 0, &format!("UPDATE sim.t SET k = {} WHERE p = {p}", to + p)));
    };
    move_all(&mut script, 0);
    script.run_for(45_000);
    script.intercept(|message| {
        let is_answer_to_check = message.step == Step::Read && message.is_answer && message.to == 2;
        if is_answer_to_check { Treatment::Hold } else { Treatment::Deliver }
    });
    let node = script.node(2).unwrap();
    node.anti_entropy.verify_now(|_| true);
    script.run_until("the check has read the rows", |script| script.held() > 0);
    script.run_for(500);
    move_all(&mut script, 100);
    script.run_until("old entries are removed", |script| removed(script) > 0);
    script.deliver_all();
    script.release();
    script.run_until("the verification has ended", |_| node.anti_entropy.status().verifying == 0);
    assert_eq!(node.views.totals().entries_missing, 0);
}

#[test]
fn expired_rows_need_no_entries() {
    let mut script = with_view(3, VIEW);
    (0..20).for_each(|p| run(&mut script, 0, &format!("INSERT INTO sim.t (p, k) VALUES ({p}, 1) USING TTL 2")));
    let node = script.node(1).unwrap();
    for _ in 0..12 {
        script.run_for(5_000);
        node.anti_entropy.verify_now(|_| true);
        script.run_until("the verification has ended", |_| node.anti_entropy.status().verifying == 0);
    }
    assert_eq!(node.views.totals().entries_missing, 0);
}

#[cfg(feature = "planted")]
#[test]
fn a_check_that_is_owed_survives_restarts_and_is_shown() {
    let mut script = with_view(4, VIEW);
    starling_planted::plant(Some(starling_planted::Bug::ProposeWithoutEntries));
    (0..20).for_each(|p| {
        assert!(script.ask(0, cql(&format!("INSERT INTO sim.t (p, k) VALUES ({p}, 1) IF NOT EXISTS"))).is_success())
    });
    starling_planted::plant(None);
    let pending = |script: &Script| {
        let nodes = (0..3).map(|node| script.node(node).unwrap());
        nodes.filter(|node| node.views.is_check_pending(node.views.status()[0].table.table.id)).count()
    };
    script.intercept(super::dropping(|message| message.step == Step::Read));
    script.decommission(3, 0);
    script.run_until("the node has left", |script| !script.is_moving());
    for _ in 0..2 {
        (0..3).for_each(|node| script.crash(node));
        script.start(&[0, 1, 2]);
        assert_eq!(pending(&script), 3);
    }
    script.deliver_all();
    script.run_until("the checks have ended", |script| pending(script) == 0);
    assert_eq!(shown(&mut script, 0, "p").len(), 20);
}

#[test]
fn a_view_can_be_created_without_a_grace_time() {
    let mut script = with_view(3, &format!("{VIEW} WITH gc_grace_seconds = 0"));
    script.crash(2);
    run(&mut script, 0, "INSERT INTO sim.t (p, k) VALUES (1, 1)");
    script.start(&[2]);
    assert_eq!(shown(&mut script, 2, "k"), [1]);
}

/// The entry's tombstone could outlast the row's tombstone, and would then hide the entry of a new row.
#[test]
fn the_entry_of_a_row_that_was_deleted_in_the_future_stays_until_that_time() {
    let mut script = with_view(3, VIEW);
    run(&mut script, 0, "ALTER TABLE sim.t WITH gc_grace_seconds = 864000");
    let at_us = script.now_us() + 60_000_000;
    run(&mut script, 0, &format!("UPDATE sim.t USING TIMESTAMP {at_us} SET k = 1 WHERE p = 1"));
    run(&mut script, 0, &format!("DELETE FROM sim.t USING TIMESTAMP {} WHERE p = 1", at_us + 1));
    script.run_until("the entry is removed", |script| removed(script) > 0);
    assert!(script.now_us() > at_us);
}

#[test]
fn a_query_reads_a_row_once_however_often_the_row_has_moved() {
    let mut script = Script::metered(Layout::of(3));
    run(&mut script, 0, "CREATE TABLE sim.t (p int, c int, k int, body text, PRIMARY KEY (p, c))");
    run(
        &mut script,
        0,
        "CREATE MATERIALIZED VIEW sim.mv AS SELECT * FROM sim.t WHERE p IS NOT NULL AND c IS NOT NULL AND k IS NOT NULL PRIMARY KEY (c, k, p)",
    );
    script.run_for(10_000);
    let body = "x".repeat(500_000);
    (0..24).for_each(|p| run(&mut script, 0, &format!("INSERT INTO sim.t (p, c, body) VALUES ({p}, 0, '{body}')")));
    let [settled, moved] = [0..24, 24..240].map(|moves| {
        moves.for_each(|k| run(&mut script, 0, &format!("UPDATE sim.t SET k = {k} WHERE p = {} AND c = 0", k % 24)));
        script.take_costs();
        assert!(
            matches!(script.ask(0, cql("SELECT p FROM sim.mv WHERE c = 0")), Reply::Rows(rows) if rows.len() == 24)
        );
        script.take_costs()[&(Payer::Requests, Activity::Read)].bytes
    });
    assert!(moved < 2 * settled, "{moved} bytes instead of {settled}");
}
