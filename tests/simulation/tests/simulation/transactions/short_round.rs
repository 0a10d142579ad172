//! The short round: its cost, and rivals that use the gap which its deferred promise leaves.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use starling_planted::Bug;
use starling_simulation::transactions::model::Operation::{self, Insert, Overwrite, Read, Swap};
use starling_simulation::transactions::{Envelope, Layout, Reply, Request, Script, Step, Ticket, Treatment, Work};

use super::{APPLIED, BACKGROUND_MS, Cast, cluster, dropping, is_not_applied, leave_out, on_key, read};

thread_local! {
    /// The bug that the scenarios of this thread run with.
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// The messages of one request through node 0, and the groups that all nodes commit for it.
fn cost(script: &mut Script, nodes: usize, operation: Operation) -> (u64, u64) {
    let groups = |script: &Script| -> u64 {
        let nodes = (0..nodes).map(|node| script.node(node).unwrap());
        nodes.map(|node| node.transaction_metrics().partition_commits.load(Ordering::Relaxed)).sum()
    };
    let (messages, before) = (Rc::new(Cell::new(0)), groups(script));
    let counted = messages.clone();
    script.intercept(move |message| {
        counted.set(counted.get() + u64::from(message.step.is_of_transaction()));
        Treatment::Deliver
    });
    assert!(script.ask(0, on_key(operation)).is_success());
    script.run_for(500);
    (messages.get(), groups(script) - before)
}

#[test]
fn an_uncontended_write_takes_six_messages_and_five_commits() {
    for (nodes, write, false_condition, serial_read) in [(3, (6, 5), (4, 4), (2, 0)), (1, (0, 1), (0, 1), (0, 0))] {
        let mut script = Script::new(Layout { replicas: nodes, ..Layout::of(nodes) });
        assert_eq!(script.ask(0, on_key(Insert(0, 1))), APPLIED);
        script.run_for(BACKGROUND_MS);
        assert_eq!(cost(&mut script, nodes, Swap(0, Some(1), 2)), write);
        assert_eq!(cost(&mut script, nodes, Insert(0, 3)), false_condition);
        assert_eq!(cost(&mut script, nodes, Read), serial_read);
        script.finish();
    }
}

/// Repairs all tables, and returns the number of rows that all repairs so far have copied.
fn repair(script: &mut Script) -> u64 {
    let nodes = [0, 1, 2].map(|node| script.node(node).unwrap());
    for node in &nodes {
        let asked_us = node.anti_entropy.compare_now(|_| true);
        script.run_until("the repair has ended", |_| node.anti_entropy.awaited(asked_us, |_| true) == 0);
    }
    let metrics = nodes.iter().map(|node| &node.anti_entropy.metrics);
    metrics
        .flat_map(|metrics| [&metrics.rows_sent, &metrics.rows_received])
        .map(|rows| rows.load(Ordering::Relaxed))
        .sum()
}

/// Repair would also apply the last proposal again, and a new change stream would capture that.
#[test]
fn short_rounds_leave_nothing_to_repair() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, on_key(Insert(0, 1))), APPLIED);
    script.run_for(BACKGROUND_MS);
    let copied = repair(&mut script);
    for (name, operation) in [("write", Swap(0, Some(1), 2)), ("false condition", Insert(0, 3)), ("serial read", Read)]
    {
        assert!(script.ask(0, on_key(operation)).is_success());
        script.run_for(BACKGROUND_MS);
        assert_eq!(repair(&mut script), copied, "rows copied after a {name}");
    }
    script.finish();
}

#[test]
fn a_voter_that_hangs_or_is_full_delays_a_write_only_briefly() {
    let (mut script, Cast { a, b, c, .. }) = cluster(|layout| layout);
    for (row, (other, is_full)) in (0..).zip([(b, false), (c, false), (b, true), (c, true)]) {
        if is_full {
            script.set_disk_full(other, true)
        } else {
            leave_out(&mut script, other)
        }
        let began_us = script.now_us();
        assert_eq!(script.ask(a, on_key(Insert(row, 1))), APPLIED);
        assert!(script.now_us() - began_us < 100_000, "{} us", script.now_us() - began_us);
        script.set_disk_full(other, false);
        script.deliver_all();
        script.run_for(BACKGROUND_MS);
    }
    script.finish();
}

#[test]
fn only_the_first_request_waits_for_a_voter_that_hangs() {
    let (mut script, Cast { a, b, c, .. }) = cluster(|layout| layout);
    for other in [b, c] {
        script.run_for(BACKGROUND_MS);
        leave_out(&mut script, other);
        read(&mut script, a);
        let began_us = script.now_us();
        (0..10).for_each(|_| _ = read(&mut script, a));
        assert!(script.now_us() - began_us < 100_000, "{} us", script.now_us() - began_us);
    }
    script.finish();
}

/// No other coordinator's short round prepares at one of the three replicas, so that replica would never get a fresh answer.
#[test]
fn three_replicas_that_write_one_partition_get_equal_shares() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, on_key(Insert(0, 0))), APPLIED);
    script.intercept(|_| Treatment::Delay(2_000));
    let mut tickets = [0, 1, 2].map(|node| script.begin(node, on_key(Overwrite(0, 1 + node as i64))));
    let mut writes = [0; 3];
    for value in 10..160 {
        script.run_until("a write ends", |script| tickets.iter().any(|ticket| script.poll(*ticket).is_some()));
        let node = tickets.iter().position(|ticket| script.poll(*ticket).is_some()).unwrap();
        assert_eq!(script.reply(tickets[node]), APPLIED);
        writes[node] += 1;
        tickets[node] = script.begin(node, on_key(Overwrite(0, value)));
    }
    assert!(writes.iter().all(|count| *count >= 42), "{writes:?}");
    script.finish();
}

/// Row 0 has the value 1. Y begins to change it to 2, and its prepares to A and C arrive after 150 ms. A then begins `operation` with a
/// higher ballot, and prepares only at B. `treat` decides about all other messages. Returns the tickets of Y and of A.
fn race(
    operation: Operation,
    treat: impl Fn(&Envelope, Cast) -> Treatment + 'static,
) -> (Script, Cast, Ticket, Ticket) {
    let (mut script, cast @ Cast { a, b, c, y, .. }) = cluster(|layout| layout);
    #[cfg(feature = "planted")]
    starling_planted::plant(PLANTED.get());
    assert_eq!(script.ask(a, on_key(Insert(0, 1))), APPLIED);
    script.run_for(BACKGROUND_MS);
    script.intercept(move |message| match (message.step, message.from, message.to) {
        (Step::Hint | Step::Repair, ..) => Treatment::Drop,
        (step, from, to) if step.is_of_transaction() && from == y && to == b => Treatment::Drop,
        (Step::Prepare, from, _) if from == y => Treatment::Delay(150_000),
        (Step::Prepare, from, to) if from == a && to == c => Treatment::Drop,
        _ => treat(message, cast),
    });
    let rival = script.begin(y, on_key(Swap(0, Some(1), 2)));
    script.run_for(20);
    let short = script.begin(a, on_key(operation));
    (script, cast, rival, short)
}

/// Lets all messages through, and checks that the two writes have not both replaced the value 1.
fn check_one_wins(mut script: Script, rival: Ticket, short: Ticket) {
    script.deliver_all();
    script.release();
    let replies = [script.reply(rival), script.reply(short)];
    assert_eq!(replies.iter().filter(|reply| **reply == APPLIED).count(), 1, "{replies:?}");
    script.finish();
}

fn is_promise_of_b(message: &Envelope, Cast { b, .. }: Cast) -> bool {
    message.step == Step::Prepare && message.from == b
}

#[test]
fn a_rival_that_decides_after_the_deferred_promise_makes_the_round_start_again() {
    let treat =
        |message: &Envelope, cast| if is_promise_of_b(message, cast) { Treatment::Hold } else { Treatment::Deliver };
    let (mut script, _, rival, short) = race(Swap(0, Some(1), 3), treat);
    assert_eq!(script.reply(rival), APPLIED);
    check_one_wins(script, rival, short);
}

#[test]
fn a_coordinator_that_cannot_store_its_proposal_does_not_count_its_own_promise() {
    let treat = |message: &Envelope, cast @ Cast { a, .. }| match message.step {
        _ if is_promise_of_b(message, cast) => Treatment::Delay(30_000),
        Step::Accept if message.from == a && !message.is_answer => Treatment::Hold,
        _ => Treatment::Deliver,
    };
    let (mut script, Cast { a, .. }, rival, short) = race(Swap(0, Some(1), 3), treat);
    script.run_for(20);
    script.set_disk_full(a, true);
    script.run_for(40);
    script.set_disk_full(a, false);
    // A forgets its failed accept once it has stored something else.
    let other = (2..40).find(|key| script.replicas(*key, a).contains(&a)).unwrap();
    script.begin(a, Request::new(Work::Partition(other, Insert(0, 4))));
    script.run_for(300);
    check_one_wins(script, rival, short);
}

#[test]
fn a_false_condition_does_not_hide_the_promise_that_a_rival_got_meanwhile() {
    let treat = |message: &Envelope, cast @ Cast { c, .. }| match message.step {
        Step::Accept if message.is_answer => Treatment::KillReceiver,
        Step::Accept if message.to != c => Treatment::Drop,
        _ if is_promise_of_b(message, cast) => Treatment::Hold,
        _ => Treatment::Deliver,
    };
    let (mut script, Cast { a, c, x, .. }, rival, short) = race(Insert(0, 3), treat);
    assert_eq!(script.reply(rival), Reply::Lost, "only C has accepted");
    script.intercept(dropping(move |message| message.from == c || message.to == c));
    script.release();
    assert!(is_not_applied(&script.reply(short)));
    assert_eq!(read(&mut script, x).value(0), Some(1));
    leave_out(&mut script, a);
    assert_eq!(read(&mut script, x).value(0), Some(1), "the write has appeared after a serial read missed it");
    script.finish();
}

/// The write could take effect when its coordinator restarts.
#[test]
fn a_serial_read_does_not_rule_out_a_write_that_may_be_in_the_commit_log() {
    for nodes in [3, 1] {
        let mut script = Script::new(Layout { replicas: nodes, ..Layout::of(nodes) });
        #[cfg(feature = "planted")]
        starling_planted::plant(PLANTED.get());
        assert_eq!(script.ask(0, on_key(Insert(0, 1))), APPLIED);
        script.run_for(100);
        leave_out(&mut script, 2);
        script.fail_disk(0);
        assert!(!script.ask(0, on_key(Swap(0, Some(1), 2))).is_success());
        // Only node 1 has stored a promise.
        leave_out(&mut script, 1);
        assert!(!script.ask(nodes - 1, on_key(Read)).is_success());
        script.deliver_all();
        script.crash(0);
        script.start(&[0]);
        script.finish();
    }
}

#[test]
fn short_rounds_resume_after_a_full_disk_has_failed_an_accept() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, on_key(Insert(0, 1))), APPLIED);
    script.run_for(100);
    let write = script.begin(0, on_key(Swap(0, Some(1), 2)));
    script.set_disk_full(0, true);
    assert_eq!(script.reply(write), APPLIED);
    script.run_for(100);
    script.set_disk_full(0, false);
    assert_eq!(script.ask(0, on_key(Swap(0, Some(2), 3))), APPLIED);
    script.run_for(BACKGROUND_MS);
    assert_eq!(cost(&mut script, 3, Swap(0, Some(3), 4)), (6, 5));
    script.finish();
}

#[cfg(feature = "planted")]
#[test]
fn planted_bugs_fail_their_scenarios() {
    let scenarios: [(Bug, fn()); 4] = [
        (Bug::ForgetFailedAccept, a_serial_read_does_not_rule_out_a_write_that_may_be_in_the_commit_log),
        (Bug::DeferredPromiseUnchecked, a_rival_that_decides_after_the_deferred_promise_makes_the_round_start_again),
        (Bug::ProposeWithoutOwnPromise, a_coordinator_that_cannot_store_its_proposal_does_not_count_its_own_promise),
        (Bug::ReleaseWithoutOwnPromise, a_false_condition_does_not_hide_the_promise_that_a_rival_got_meanwhile),
    ];
    let is_missed = |(bug, scenario): &(Bug, fn())| {
        PLANTED.set(Some(*bug));
        std::panic::catch_unwind(scenario).is_ok()
    };
    assert_eq!(scenarios.into_iter().filter(is_missed).map(|(bug, _)| bug).collect::<Vec<_>>(), []);
}

/// A client sends its next request to another replica, which gets the end of the previous round only after its own prepare.
#[test]
fn a_late_release_of_a_false_condition_does_not_fail_the_next_short_round() {
    for next in [1, 2] {
        let mut script = Script::new(Layout::of(3));
        assert_eq!(script.ask(0, on_key(Insert(0, 1))), APPLIED);
        script.run_for(BACKGROUND_MS);
        let prepares = Rc::new(Cell::new(0));
        let counted = prepares.clone();
        script.intercept(move |message| match message.step {
            Step::Prepare if message.from == next && !message.is_answer => {
                counted.set(counted.get() + 1);
                Treatment::Delay(10_000)
            }
            Step::Release => Treatment::Delay(2_000),
            _ => Treatment::Deliver,
        });
        assert!(is_not_applied(&script.ask(0, on_key(Insert(0, 2)))));
        assert_eq!(script.ask(next, on_key(Swap(0, Some(1), 3))), APPLIED);
        assert!(
            prepares.get() <= 2,
            "node {next} has sent {} prepares, so it has begun a second round",
            prepares.get()
        );
        script.finish();
    }
}
