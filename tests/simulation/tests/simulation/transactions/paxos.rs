//! Failures of single Paxos rounds that other databases have had.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;
use starling_simulation::transactions::model::Operation::{Append, Insert, Overwrite, Swap};
use starling_simulation::transactions::model::{Answer, Contents, Operation};
use starling_simulation::transactions::{Reply, Script, Step, Treatment};

use super::{
    APPLIED, BACKGROUND_MS, Cast, accept_at_a_only, cluster, decide_without_commit, dropping, is_not_applied,
    leave_out, on_key, read,
};

/// Only A accepts an insert, and `observe` finds no row through B and C. The insert must never appear.
fn check_stays_invisible(observe: impl Fn(&mut Script, usize)) {
    let (mut script, cast) = cluster(|layout| layout);
    // The first repair of the new Paxos table has to end, or it would copy the proposal from A to B.
    script.run_for(BACKGROUND_MS);
    accept_at_a_only(&mut script, cast, on_key(Insert(0, 1)));
    leave_out(&mut script, cast.a);
    observe(&mut script, cast.y);
    leave_out(&mut script, cast.c);
    assert_eq!(read(&mut script, cast.y), Contents::default());
    script.deliver_all();
    script.run_for(BACKGROUND_MS);
    assert_eq!(read(&mut script, cast.a), Contents::default());
    script.finish();
}

/// CASSANDRA-12126.
#[test]
fn a_write_that_a_serial_read_has_missed_stays_invisible() {
    check_stays_invisible(|script, node| assert_eq!(read(script, node), Contents::default()));
}

/// ScyllaDB issue 6299.
#[test]
fn a_write_that_a_false_condition_has_missed_stays_invisible() {
    check_stays_invisible(|script, node| assert!(is_not_applied(&script.ask(node, on_key(Overwrite(0, 2))))));
}

/// ScyllaDB issue 7258. Unavailable would tell the client that nothing has happened, but the write is decided.
#[test]
fn replicas_that_die_between_accept_and_commit_cause_a_timeout_and_never_unavailable() {
    let sees_quorum = |script: &Script, Cast { x, .. }: Cast| {
        let view = script.node(x).unwrap().view().unwrap();
        (0..5).filter(|index| view.is_alive(*index)).count() > 3
    };
    // The failure detector needs longer than a request lasts, so B and C stop gossiping before the request begins.
    let silenced = || {
        let (mut script, cast @ Cast { b, c, .. }) = cluster(|layout| layout);
        script.intercept(move |message| match message.step {
            Step::Gossip | Step::Log if [b, c].contains(&message.from) => Treatment::Drop,
            Step::Commit if [b, c].contains(&message.to) => Treatment::KillReceiver,
            _ => Treatment::Deliver,
        });
        (script, cast)
    };
    let (mut rehearsal, cast) = silenced();
    rehearsal.run_until("X sees B and C as down", |script| !sees_quorum(script, cast));
    let (mut script, cast) = silenced();
    script.run_until("X is about to see that", |script| script.now_us() + 1_000_000 >= rehearsal.now_us());
    let reply = script.ask(cast.x, on_key(Insert(0, 1)));
    assert!(!sees_quorum(&script, cast), "X has to notice the deaths during the request");
    let is_timeout = matches!(reply, Reply::Error(CqlError::WriteTimeout { .. } | CqlError::CasWriteUnknown { .. }));
    assert!(is_timeout, "{reply:?}");
    script.deliver_all();
    script.start(&[cast.b, cast.c]);
    assert_eq!(read(&mut script, cast.y).value(0), Some(1));
    script.finish();
}

/// ScyllaDB issue 7611 and CASSANDRA-16368.
#[test]
fn list_appends_through_skewed_coordinators_are_in_ballot_order() {
    let (mut script, Cast { a, x, y, .. }) = cluster(|layout| layout);
    script.set_clock(x, -900_000);
    script.set_clock(y, 900_000);
    script.run_for(3_000);
    assert_eq!(script.ask(a, on_key(Insert(0, 0))), APPLIED);
    for (element, node) in (1..).zip([y, x, a, y, a, x]) {
        assert_eq!(script.ask(node, on_key(Append(0, element))), APPLIED);
    }
    // X binds its statement first, and gets its turn last.
    script.intercept(move |message| match message.step {
        Step::Prepare if message.from == x => Treatment::Hold,
        _ => Treatment::Deliver,
    });
    let overtaken = script.begin(x, on_key(Append(0, 8)));
    script.run_until("X prepares", |script| script.held() > 0);
    assert_eq!(script.ask(y, on_key(Append(0, 7))), APPLIED);
    script.deliver_all();
    script.release();
    assert_eq!(script.reply(overtaken), APPLIED);
    assert_eq!(read(&mut script, a).rows[&0].list, [1, 2, 3, 4, 5, 6, 7, 8]);
    script.finish();
}

/// CASSANDRA-6013. An owner that evaluated its condition again would report "not applied", or append twice.
#[test]
fn a_proposal_that_a_rival_completes_applies_once() {
    let check = |write: Operation| {
        let (mut script, Cast { a, c, x, y, .. }) = cluster(|layout| layout);
        assert_eq!(script.ask(a, on_key(Insert(0, 1))), APPLIED);
        let mut expected = read(&mut script, a);
        expected.apply(&write);
        let mut has_proposed = false;
        script.intercept(move |message| {
            has_proposed |= message.step == Step::Accept && message.from == x;
            match message.step {
                Step::Accept if message.from == x && message.to == a => Treatment::Deliver,
                Step::Prepare | Step::Accept if message.from == x && has_proposed => Treatment::Hold,
                Step::Prepare if message.from == y && message.to == c => Treatment::Drop,
                _ => Treatment::Deliver,
            }
        });
        let owner = script.begin(x, on_key(write));
        script.run_until("X proposes", |script| script.held() > 0);
        script.run_for(20);
        assert_eq!(read(&mut script, y), expected, "the rival completes the proposal");
        assert_eq!(script.poll(owner), None);
        script.deliver_all();
        script.release();
        let reply = script.reply(owner);
        assert!(matches!(reply, APPLIED | Reply::Error(CqlError::CasWriteUnknown { .. })), "{reply:?}");
        assert_eq!(read(&mut script, y), expected);
        script.finish();
    };
    check(Swap(0, Some(1), 2));
    check(Append(0, 2));
}

/// ScyllaDB's prune of an old round could erase a newer proposal. Here the last messages of a round are commit and release.
#[test]
fn the_delayed_end_of_an_old_round_leaves_a_newer_proposal_alone() {
    let (mut script, cast @ Cast { a, b, y, .. }) = cluster(|layout| layout);
    script.intercept(move |message| match message.step {
        Step::Commit if message.to == b => Treatment::Hold,
        _ => Treatment::Deliver,
    });
    assert_eq!(script.ask(y, on_key(Insert(0, 1))), APPLIED);
    let commits = script.held();
    script.intercept(|message| if message.step == Step::Release { Treatment::Hold } else { Treatment::Deliver });
    // The first false condition brings B up to date, so the second finds nothing to finish.
    for value in [2, 3] {
        assert!(is_not_applied(&script.ask(y, on_key(Insert(0, value)))));
        script.run_for(300);
    }
    assert!(commits > 0 && script.held() > commits, "{commits} commits of {} messages", script.held());
    decide_without_commit(&mut script, cast, on_key(Swap(0, Some(1), 4)));
    script.intercept(dropping(move |message| message.step.is_of_transaction() && message.to == a));
    script.release();
    script.run_for(100);
    assert_eq!(read(&mut script, y).value(0), Some(4), "B alone has the newer proposal");
    script.finish();
}

/// Row 0 is changed from 1 to 2. A and C accept that, and only C applies it. `replacing` goes through X, which commits the write
/// at A and then proposes. `overlapping` goes through Y, which hears from A before that commit, and from B after X's proposal.
fn overlap_with_a_late_commit(replacing: Operation, overlapping: Operation) -> Reply {
    let (mut script, Cast { a, b, c, x, y }) = cluster(|layout| layout);
    assert_eq!(script.ask(a, on_key(Insert(0, 1))), APPLIED);
    script.run_for(100);
    script.intercept(dropping(move |message| match message.step {
        Step::Commit => message.to == a || message.to == b,
        step => matches!(step, Step::Hint | Step::Repair) || step.is_of_transaction() && message.to == b,
    }));
    assert_eq!(script.ask(x, on_key(Overwrite(0, 2)).at(ConsistencyLevel::One)), APPLIED);
    let mut has_proposed = false;
    script.intercept(move |message| {
        has_proposed |= message.step == Step::Accept;
        match (message.step, message.from, message.to) {
            (Step::Hint | Step::Repair, ..) => Treatment::Drop,
            (Step::Prepare | Step::Commit, from, to) if from == x && to == b && !has_proposed => Treatment::Drop,
            // Later than the end of X's turn at A, which lasts 250 ms.
            (Step::Commit, from, to) if from == x && to == a && !has_proposed => Treatment::Delay(300_000),
            (Step::Prepare, from, to) if from == y && to == b && !has_proposed => Treatment::Delay(600_000),
            (Step::Prepare, from, to) if from == y && to == c && !has_proposed => Treatment::Drop,
            _ => Treatment::Deliver,
        }
    });
    let first = script.begin(x, on_key(replacing));
    script.run_for(50);
    let reply = script.ask(y, on_key(overlapping));
    script.deliver_all();
    script.reply(first);
    script.finish();
    reply
}

#[test]
fn a_condition_sees_a_write_that_a_rival_commits_and_replaces_meanwhile() {
    let reply = overlap_with_a_late_commit(Insert(1, 1), Swap(0, Some(1), 3));
    assert!(is_not_applied(&reply), "{reply:?}");
}

#[test]
fn a_serial_read_sees_a_write_that_a_rival_commits_and_replaces_meanwhile() {
    let reply = overlap_with_a_late_commit(Insert(0, 3), Operation::Read);
    assert!(matches!(&reply, Reply::Answer(Answer::Contents(found)) if found.value(0) == Some(2)), "{reply:?}");
}

/// A node that is alone trusts its clock, and then refuses all ballots before that wrong time.
#[test]
fn a_replica_whose_clock_was_far_ahead_blocks_no_write_and_votes_again_once_it_is_set_right() {
    let (mut script, Cast { a, c, x, .. }) = cluster(|layout| layout);
    script.intercept(dropping(move |message| message.from == a || message.to == a));
    script.crash(a);
    script.set_clock(a, 300_000_000);
    script.power_on(a);
    script.run_until("A trusts its clock", |script| script.node(a).unwrap().clock().metrics().is_trusted);
    script.run_for(1_000);
    script.deliver_all();
    script.start(&[a]);
    // A answers first.
    script.intercept(move |message| if message.from == a { Treatment::Deliver } else { Treatment::Delay(10_000) });
    assert_eq!(script.ask(x, on_key(Insert(0, 1))), APPLIED);
    script.set_clock(a, 0);
    script.run_for(5_000);
    leave_out(&mut script, c);
    assert_eq!(script.ask(x, on_key(Insert(1, 1))), APPLIED);
    script.finish();
}
