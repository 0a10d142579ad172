//! Transactions over several partitions: dead coordinators, long outages, and other changes between two steps.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use starling_catalog::schema::Companion;
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_ring::ConsistencyLevel::{All, Serial};
use starling_ring::Token;
use starling_simulation::transactions::{Envelope, Layout, Reply, Script, Step, Treatment};
use starling_storage::model::{ReadCommand, ReadTarget};

use super::{Cast, cluster, cql, dropping, stop_transactions, with_planted_bugs};

/// Only the write to `sim.b` has the text, so its messages are larger than this.
const LARGE_BYTES: usize = 2_000;

/// Runs a statement that must succeed.
pub(super) fn run(script: &mut Script, node: usize, text: &str) -> Reply {
    let reply = script.ask(node, cql(text));
    assert!(reply.is_success(), "{text:.200}: {reply:?}");
    reply
}

/// The tables `sim.a` and `sim.b` have one account each, with 100. Both have the replicas A, B and C.
fn bank(layout: impl FnOnce(Layout) -> Layout, options: &str) -> (Script, Cast) {
    let (mut script, cast) = cluster(layout);
    for table in ["a", "b"] {
        let columns = "k int PRIMARY KEY, n bigint, note text";
        run(
            &mut script,
            0,
            &format!("CREATE TABLE sim.{table} ({columns}) WITH transactional_mode = 'mixed_reads' {options}"),
        );
        run(&mut script, 0, &format!("INSERT INTO sim.{table} (k, n) VALUES (0, 100)"));
    }
    (script, cast)
}

fn transfer_with(note_bytes: usize) -> String {
    format!(
        "BEGIN TRANSACTION LET a = (SELECT n FROM sim.a WHERE k = 0); SELECT a.n; UPDATE sim.a SET n -= 1 WHERE k = 0; \
         UPDATE sim.b SET n += 1, note = '{}' WHERE k = 0; COMMIT TRANSACTION",
        "x".repeat(note_bytes)
    )
}

pub(super) fn only(reply: Reply, column: &str) -> Option<i64> {
    let Reply::Rows(rows) = reply else { panic!("{reply:?}") };
    rows.first()?[column].first().copied()
}

/// Both balances, by one transaction.
fn audit(script: &mut Script, node: usize) -> Option<[i64; 2]> {
    let text = "BEGIN TRANSACTION LET a = (SELECT n FROM sim.a WHERE k = 0); LET b = (SELECT n FROM sim.b WHERE k = 0); \
                SELECT a.n, b.n; COMMIT TRANSACTION";
    let reply = Some(script.ask(node, cql(text))).filter(Reply::is_success)?;
    Some(["a.n", "b.n"].map(|column| only(reply.clone(), column).unwrap_or(0)))
}

/// Kills a node at its `point`-th chance to die at a message of Paxos.
pub(super) fn killing(node: usize, point: usize) -> impl FnMut(&Envelope) -> Treatment {
    let mut points = 0..;
    move |message| {
        let treatments: &[Treatment] = match message.step.is_of_paxos() {
            true if message.from == node => &[Treatment::KillBeforeSending, Treatment::KillAfterSending],
            true if message.to == node => &[Treatment::KillReceiver],
            _ => &[],
        };
        treatments.iter().find(|_| points.next() == Some(point)).copied().unwrap_or(Treatment::Deliver)
    }
}

/// X commits a transfer, and applies it to `sim.a` only. It then dies, and no message of Paxos arrives any more.
fn apply_half(script: &mut Script, Cast { x, .. }: Cast, note_bytes: usize) {
    let mut large_accepts = 0..;
    script.intercept(move |message| match message.step {
        // The first three have the decision.
        Step::Accept if message.size_bytes > LARGE_BYTES && large_accepts.next() >= Some(3) => Treatment::Drop,
        _ => Treatment::Deliver,
    });
    script.begin(x, cql(&transfer_with(note_bytes)));
    script.run_for(200);
    script.crash(x);
    stop_transactions(script);
    script.run_for(10);
}

#[test]
fn a_transfer_applies_once_wherever_its_coordinator_dies() {
    for is_replica in [true, false] {
        let (mut script, cast) = bank(|layout| layout, "");
        let coordinator = if is_replica { cast.a } else { cast.x };
        for point in 0.. {
            script.intercept(killing(coordinator, point));
            let ticket = script.begin(coordinator, cql(&transfer_with(0)).with_id(point as u128));
            script.reply(ticket);
            script.run_for(100);
            script.deliver_all();
            let (is_dead, died_us, balance) = (script.node(coordinator).is_none(), script.now_us(), 100 - point as i64);
            let found = (0..3).find_map(|_| audit(&mut script, cast.y)).unwrap();
            assert!(script.now_us() - died_us < 5_000_000, "point {point} has blocked the accounts");
            assert!(
                found[0] + found[1] == 200 && (balance - 1..=balance).contains(&found[0]),
                "point {point}: {found:?}"
            );
            let retry = script.retry(cast.y, ticket);
            assert_eq!(only(script.reply(retry), "a.n"), Some(balance), "point {point}");
            assert_eq!(audit(&mut script, cast.y), Some([balance - 1, 201 - balance]), "point {point}");
            if !is_dead {
                assert!(point >= 30, "only {point} kills");
                break;
            }
            script.start(&[coordinator]);
        }
        script.finish();
    }
}

#[test]
fn a_committed_transfer_is_finished_wherever_the_next_node_dies() {
    let (mut script, cast) = bank(|layout| layout, "");
    for point in 0.. {
        apply_half(&mut script, cast, LARGE_BYTES);
        script.run_for(2_100);
        let mut kill = killing(cast.y, point);
        let is_of_sweep =
            move |message: &Envelope| message.step.is_of_paxos() && message.from != cast.y && message.to != cast.y;
        script.intercept(move |message| if is_of_sweep(message) { Treatment::Drop } else { kill(message) });
        script.ask(cast.y, cql("SELECT n FROM sim.b WHERE k = 0").at(Serial));
        script.deliver_all();
        let (is_dead, moved) = (script.node(cast.y).is_none(), point as i64 + 1);
        assert_eq!((0..3).find_map(|_| audit(&mut script, cast.a)), Some([100 - moved, 100 + moved]), "point {point}");
        if !is_dead {
            assert!(point >= 20, "only {point} kills");
            break;
        }
        script.start(&[cast.x, cast.y]);
    }
    script.finish();
}

/// With one replica, the decision's node has no lock. So no attempt to finish the transfer renews the decision's Paxos state.
fn is_whole_after_a_long_outage() -> bool {
    let mut script = Script::new(Layout { replicas: 1, purges: true, ..Layout::of(3) });
    for table in ["a", "b"] {
        let columns = "k int PRIMARY KEY, n bigint, note text";
        run(&mut script, 0, &format!("CREATE TABLE sim.{table} ({columns}) WITH transactional_mode = 'full'"));
    }
    let [near, far] = [0, 1].map(|node| (0..).find(|key| script.replicas(*key, 0) == [node]).unwrap());
    script.intercept(dropping(|message| message.step == Step::Accept && message.size_bytes > LARGE_BYTES));
    let note = "x".repeat(LARGE_BYTES);
    let update = |table, key| format!("UPDATE sim.{table} SET n = 1, note = '{note}' WHERE k = {key};");
    script.begin(0, cql(&format!("BEGIN BATCH {} {} APPLY BATCH", update("a", near), update("b", far))));
    script.run_for(200);
    stop_transactions(&mut script);
    script.run_for(120_000);
    script.deliver_all();
    // Nobody uses the rows, so the sweep has to finish the write. A scan is a plain read.
    script.run_for(10_000);
    matches!(script.ask(0, cql("SELECT n FROM sim.b")), Reply::Rows(rows) if rows.len() == 1)
}

fn is_finished_by_the_first_waiter() -> bool {
    let (mut script, cast) = bank(|layout| layout, "");
    apply_half(&mut script, cast, LARGE_BYTES);
    script.run_for(2_100);
    script.intercept(dropping(move |message| {
        message.step.is_of_paxos() && message.from != cast.y && message.to != cast.y
    }));
    audit(&mut script, cast.y) == Some([99, 101])
}

fn is_applied_despite_a_new_view() -> bool {
    let (mut script, cast) = bank(|layout| layout, "");
    apply_half(&mut script, cast, 70_000);
    let view = "SELECT note, k FROM sim.b WHERE note IS NOT NULL AND k IS NOT NULL PRIMARY KEY (note, k)";
    run(&mut script, cast.y, &format!("CREATE MATERIALIZED VIEW sim.by_note AS {view}"));
    script.deliver_all();
    script.run_for(10_000);
    audit(&mut script, cast.y) == Some([99, 101])
}

/// All clocks pass the deadline while the coordinator waits for its first answers, and its own timer does not.
fn refuses_to_commit_late() -> bool {
    let (mut script, cast) = bank(|layout| layout, "");
    script.intercept(move |message| {
        if message.to == cast.x && message.step.is_of_paxos() { Treatment::Hold } else { Treatment::Deliver }
    });
    let ticket = script.begin(cast.x, cql(&transfer_with(0)));
    script.run_for(50);
    (0..5).for_each(|node| script.set_clock(node, 2_100_000));
    // The nodes ask each other for the time.
    script.run_for(1_000);
    script.deliver_all();
    script.release();
    let is_refused =
        matches!(script.reply(ticket), Reply::Error(CqlError::WriteTimeout { write_type: WriteType::Cas, .. }));
    is_refused && audit(&mut script, cast.y) == Some([100, 100])
}

/// The transfer has to exceed a timestamp from the future in `sim.a`. The next write to `sim.b` does not read what it replaces.
fn keeps_the_next_write() -> bool {
    let (mut script, cast) = cluster(|layout| Layout { purges: true, ..layout });
    run(&mut script, 0, "CREATE TABLE sim.a (k int PRIMARY KEY, n bigint)");
    run(&mut script, 0, "CREATE TABLE sim.b (k int PRIMARY KEY, n bigint, note text) WITH transactional_mode = 'full'");
    run(&mut script, 0, "INSERT INTO sim.b (k, n) VALUES (0, 100)");
    let due_us = script.now_us() + 90_000_000;
    run(&mut script, 0, &format!("INSERT INTO sim.a (k, n) VALUES (0, 100) USING TIMESTAMP {due_us}"));
    run(&mut script, 0, "ALTER TABLE sim.a WITH transactional_mode = 'full'");
    assert!(
        matches!(script.ask(0, cql(&transfer_with(0))), Reply::Error(CqlError::Invalid(_))),
        "the table is not ready"
    );
    script.run_until("the timestamp is near", |script| script.now_us() > due_us - 800_000);
    run(&mut script, cast.x, &transfer_with(0));
    run(&mut script, cast.y, "UPDATE sim.b SET n = 7 WHERE k = 0");
    audit(&mut script, cast.y) == Some([99, 7])
}

/// The bytes of all decisions on a node.
fn decision_bytes(script: &Script, node: usize) -> usize {
    let cluster = script.node(node).unwrap().cluster_state().unwrap();
    let [_, decisions] = cluster.schema().table("sim", "a").unwrap().transaction_state().unwrap();
    let all = ReadCommand::of_stored(decisions, false, ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
    script.store(node).unwrap().read(&all).unwrap().encode().len()
}

/// The nodes notice that C is down.
fn bank_without_c() -> (Script, Cast) {
    let (mut script, cast) = bank(|layout| layout, "");
    script.crash(cast.c);
    script.run_for(30_000);
    (script, cast)
}

fn decisions_do_not_pile_up_in_an_outage() -> bool {
    let (mut script, cast) = bank_without_c();
    let [first, second] = [20, 200].map(|transfers| {
        (0..transfers).for_each(|_| _ = run(&mut script, cast.x, &transfer_with(LARGE_BYTES)));
        decision_bytes(&script, cast.a)
    });
    println!("the decisions have {first} bytes after 20 transfers, and {second} after 220");
    audit(&mut script, cast.y) == Some([-120, 320]) && second <= 2 * first
}

#[test]
fn a_reused_decision_key_does_not_move_to_a_dead_node() {
    let mut script = Script::new(Layout::of(3));
    for table in ["a", "b"] {
        let columns = "k int PRIMARY KEY, n bigint";
        run(&mut script, 0, &format!("CREATE TABLE sim.{table} ({columns}) WITH transactional_mode = 'full'"));
    }
    let write = |key: i32| {
        format!(
            "BEGIN BATCH UPDATE sim.a SET n = 1 WHERE k = {key}; UPDATE sim.b SET n = 1 WHERE k = {key}; APPLY BATCH"
        )
    };
    let cluster = script.node(0).unwrap().cluster_state().unwrap();
    let first_replica = |key: i32| cluster.placement("sim").unwrap().replicas(Token::from_key(&key.to_be_bytes()))[0];
    let [on_live_node, on_dead_node] = [0, 2].map(|node| {
        let index = script.node(node).unwrap().cluster_state().unwrap().local_index;
        (0..100).find(|key| first_replica(*key) == index).unwrap()
    });
    run(&mut script, 0, &write(on_live_node));
    script.crash(2);
    script.run_for(30_000);
    run(&mut script, 0, &write(on_dead_node));
    script.run_for(100);
    // Both ranges have the same three replicas, and each keeps its first.
    run(&mut script, 0, "ALTER KEYSPACE sim WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    assert!(script.is_moving());
    run(&mut script, 0, &write(on_live_node));
}

#[test]
fn a_commit_that_misses_its_level_reports_the_replicas_that_have_it() {
    for note_bytes in [0, 20_000] {
        let (mut script, Cast { c, x, y, .. }) = bank(|layout| layout, "");
        script.intercept(dropping(move |message| {
            message.to == c && (message.step.is_of_transaction() || message.step == Step::Hint)
        }));
        let first = script.begin(x, cql(&transfer_with(note_bytes)).at(All).with_id(1));
        let reply = script.reply(first);
        let retry = script.retry(y, first);
        for reply in [reply, script.reply(retry)] {
            let Reply::Error(CqlError::WriteTimeout { received, block_for, write_type, .. }) = reply else {
                panic!("{reply:?}")
            };
            assert_eq!((received, block_for, write_type), (2, 3, WriteType::Simple));
        }
    }
}

/// Reads of a small row follow a large write to another row of its partition.
fn reads_do_not_carry_a_large_write() -> bool {
    let (mut script, cast) = cluster(|layout| layout);
    let create =
        "CREATE TABLE sim.a (k int, c int, n bigint, note text, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'";
    run(&mut script, 0, create);
    run(&mut script, 0, "INSERT INTO sim.a (k, c, n) VALUES (0, 0, 7)");
    run(&mut script, 0, &format!("INSERT INTO sim.a (k, c, note) VALUES (0, 1, '{}')", "x".repeat(500_000)));
    let read = |script: &mut Script| only(run(script, cast.x, "SELECT n FROM sim.a WHERE k = 0 AND c = 0"), "n");
    script.run_for(100);
    assert_eq!(read(&mut script), Some(7));
    script.run_for(100);
    let answered_bytes = Rc::new(Cell::new(0));
    let counted = answered_bytes.clone();
    script.intercept(move |message| {
        counted.set(counted.get() + if message.step.is_of_paxos() { message.size_bytes } else { 0 });
        Treatment::Deliver
    });
    (0..10).all(|_| read(&mut script) == Some(7)) && answered_bytes.get() < 50_000
}

/// Request ids count for ten minutes.
fn request_ids_do_not_pile_up_in_an_outage() -> bool {
    let mut script = Script::new(Layout { purges: true, ..Layout::of(3) });
    run(&mut script, 0, "CREATE TABLE sim.a (k int PRIMARY KEY, n bigint) WITH transactional_mode = 'full'");
    run(&mut script, 0, "INSERT INTO sim.a (k, n) VALUES (0, 0)");
    script.crash(2);
    let add = "BEGIN TRANSACTION LET a = (SELECT n FROM sim.a WHERE k = 0); SELECT a.n; UPDATE sim.a SET n += 1 WHERE k = 0; COMMIT TRANSACTION";
    let ticket = script.begin(0, cql(add).with_id(1));
    assert_eq!(only(script.reply(ticket), "a.n"), Some(0));
    script.run_for(590_000);
    let retry = script.retry(1, ticket);
    assert_eq!(only(script.reply(retry), "a.n"), Some(0));
    script.run_for(120_000);
    let cluster = script.node(0).unwrap().cluster_state().unwrap();
    let requests = cluster.schema().table("sim", "a").unwrap().companion(Companion::Requests).unwrap();
    let all = ReadCommand::of_stored(requests, false, ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
    script.store(0).unwrap().read(&all).unwrap().partitions.is_empty()
}

/// A transfer is applied to `sim.a` only, and then its coordinator commits other transactions.
fn a_needed_decision_is_not_replaced() -> bool {
    let (mut script, cast) = bank_without_c();
    run(&mut script, cast.x, "CREATE TABLE sim.c (k int PRIMARY KEY, n bigint) WITH transactional_mode = 'full'");
    let mut large_accepts = 0..;
    script.intercept(move |message| match message.step {
        // The first two have the decision.
        Step::Accept if message.size_bytes > LARGE_BYTES && !message.is_answer && large_accepts.next() >= Some(2) => {
            Treatment::Drop
        }
        _ => Treatment::Deliver,
    });
    assert!(!script.ask(cast.x, cql(&transfer_with(LARGE_BYTES))).is_success());
    let other = "BEGIN BATCH UPDATE sim.a SET note = '' WHERE k = 0; UPDATE sim.c SET n = 1 WHERE k = 0; APPLY BATCH";
    (0..3).for_each(|_| _ = run(&mut script, cast.x, other));
    script.run_for(10_000);
    script.deliver_all();
    (0..3).find_map(|_| audit(&mut script, cast.y)) == Some([99, 101])
}

with_planted_bugs! {
    an_outage_does_not_fill_the_disks_with_decisions: decisions_do_not_pile_up_in_an_outage, DecisionKeysAreNew;
    an_outage_does_not_fill_the_disks_with_request_ids: request_ids_do_not_pile_up_in_an_outage, RequestIdsWaitForWatermark;
    a_large_proposal_is_replaced_after_a_read: reads_do_not_carry_a_large_write, LargeProposalStays;
    a_key_is_reused_only_after_its_writes: a_needed_decision_is_not_replaced, DecisionKeyReusedEarly;
    a_decision_outlasts_its_locks: is_whole_after_a_long_outage, DecisionOutlivedByLock;
    a_waiter_does_not_block_the_unlock: is_finished_by_the_first_waiter, WaiterKeepsQueue;
    a_committed_write_is_never_refused: is_applied_despite_a_new_view, ApplyChecksViewKeys;
    a_coordinator_does_not_commit_after_its_deadline: refuses_to_commit_late, CommitAfterDeadline;
    nothing_is_applied_before_the_decision: refuses_to_commit_late, EarlyStepDoesNotWait;
    the_next_write_is_later_than_a_transaction: keeps_the_next_write, ApplyBelowStamp;
}

#[test]
fn decisions_and_locks_are_purged() {
    let (mut script, cast) = bank(|layout| Layout { purges: true, ..layout }, "");
    run(&mut script, cast.x, &transfer_with(0));
    script.run_for(90_000);
    assert!(!script.has_companion_data());
}

/// Without a reason, the next repair would come after ten minutes.
#[test]
fn an_altered_table_is_soon_open_for_transactions() {
    let (mut script, cast) = bank(|layout| layout, "");
    run(&mut script, 0, "CREATE TABLE sim.c (k int PRIMARY KEY, n bigint)");
    script.run_for(90_000);
    run(&mut script, 0, "ALTER TABLE sim.c WITH transactional_mode = 'full'");
    script.run_for(25_000);
    run(&mut script, cast.x, "BEGIN TRANSACTION UPDATE sim.c SET n = 1 WHERE k IN (1, 2); COMMIT TRANSACTION");
}

#[test]
fn a_decision_survives_truncate_and_drop() {
    for statement in ["TRUNCATE sim.a", "DROP TABLE sim.a"] {
        let (mut script, cast) = bank(|layout| layout, "");
        apply_half(&mut script, cast, LARGE_BYTES);
        script.start(&[cast.x]);
        run(&mut script, cast.y, statement);
        script.deliver_all();
        assert_eq!(
            only(script.ask(cast.y, cql("SELECT n FROM sim.b WHERE k = 0").at(Serial)), "n"),
            Some(101),
            "{statement}"
        );
        script.finish();
    }
}

#[test]
fn a_transfer_waits_until_its_coordinator_knows_of_a_truncate() {
    let (mut script, Cast { x, y, .. }) = bank(|layout| layout, "");
    script.intercept(move |message| match message.to == x && !message.step.is_of_paxos() {
        true => Treatment::Hold,
        false => Treatment::Deliver,
    });
    let truncate = script.begin(y, cql("TRUNCATE sim.a"));
    script.run_for(200);
    let transfer = script.begin(x, cql(&transfer_with(0)));
    script.run_for(100);
    assert_eq!(script.poll(transfer), None, "the replicas refuse the old table");
    script.deliver_all();
    script.release();
    assert!(script.reply(transfer).is_success() && script.reply(truncate).is_success());
    assert_eq!(audit(&mut script, y), Some([0, 101]));
    script.finish();
}

#[test]
fn a_stream_waits_for_a_committed_write_and_has_it_once() {
    let (mut script, cast) = bank(|layout| layout, "AND cdc = {'shards': 1}");
    let before_us = script.now_us();
    apply_half(&mut script, cast, LARGE_BYTES);
    script.start(&[cast.x]);
    // The publishers use Paxos too, but their messages are small.
    script.intercept(dropping(|message| message.step == Step::Accept && message.size_bytes > LARGE_BYTES));
    script.run_for(30_000);
    let mark_us = |script: &mut Script| {
        1_000
            * only(
                run(script, cast.y, "SELECT DISTINCT complete_until FROM sim.b_changes WHERE shard = 0"),
                "complete_until",
            )
            .unwrap_or(0)
    };
    assert!(mark_us(&mut script) <= before_us + 200_000);
    script.deliver_all();
    script.run_for(30_000);
    assert!(mark_us(&mut script) > before_us + 30_000_000);
    let Reply::Rows(rows) = run(&mut script, cast.y, "SELECT n FROM sim.b_changes WHERE shard = 0") else {
        panic!("rows")
    };
    assert_eq!(Vec::from_iter(rows.iter().flat_map(|row| row["n"].clone())), [100, 101]);
}

#[test]
fn a_transaction_past_a_limit_sends_nothing() {
    let (mut script, cast) = bank(|layout| layout, "");
    script.run_for(500);
    script.intercept(|message| {
        assert!(!message.step.is_of_paxos(), "{message:?}");
        Treatment::Deliver
    });
    let keys = Vec::from_iter((0..101).map(|key| key.to_string())).join(", ");
    let many = format!("BEGIN TRANSACTION UPDATE sim.a SET n = 1 WHERE k IN ({keys}); COMMIT TRANSACTION");
    let large = format!("UPDATE sim.a SET note = '{}' WHERE k IN (1, 2, 3, 4, 5, 6, 7)", "x".repeat(600_000));
    for text in [many, large] {
        let reply = script.ask(cast.x, cql(&text));
        assert!(matches!(&reply, Reply::Error(CqlError::Invalid(cause)) if cause.contains("too large")), "{reply:?}");
    }
}

#[test]
fn contending_clients_take_turns() {
    let (mut script, _) = bank(|layout| layout, "");
    let mut clients = Vec::from_iter((0..20).map(|client| (script.begin(client % 5, cql(&transfer_with(0))), 0)));
    for _ in 0..10_000 {
        script.run_for(1);
        for (client, (ticket, done)) in clients.iter_mut().enumerate() {
            let Some(reply) = script.poll(*ticket) else { continue };
            assert!(reply.is_success(), "{reply:?}");
            (*ticket, *done) = (script.begin(client % 5, cql(&transfer_with(0))), *done + 1);
        }
    }
    let counts = Vec::from_iter(clients.iter().map(|(_, done)| *done));
    println!("{counts:?}");
    assert!(counts.iter().all(|done| 2 * done * counts.len() >= counts.iter().sum()), "{counts:?}");
}

/// docs/TRANSACTIONS.md has these figures.
#[test]
fn the_cost_of_a_transfer_between_tables() {
    let mut script = Script::new(Layout::of(3));
    for table in ["a", "b"] {
        run(
            &mut script,
            0,
            &format!(
                "CREATE TABLE sim.{table} (k int PRIMARY KEY, n bigint, note text) WITH transactional_mode = 'full'"
            ),
        );
        run(&mut script, 0, &format!("INSERT INTO sim.{table} (k, n) VALUES (0, 100)"));
    }
    assert_eq!(cost_of(&mut script, &transfer_with(0)), (30, 25));
}

/// The messages and the synced writes of a statement through the first of three nodes.
pub(super) fn cost_of(script: &mut Script, statement: &str) -> (u64, u64) {
    script.run_for(2_000);
    let synced = |script: &Script| -> u64 {
        (0..3)
            .map(|node| script.node(node).unwrap().transaction_metrics().partition_commits.load(Ordering::Relaxed))
            .sum()
    };
    let (messages, before) = (Rc::new(Cell::new(0)), synced(script));
    let counted = messages.clone();
    script.intercept(move |message| {
        counted.set(counted.get() + u64::from(message.step.is_of_transaction()));
        Treatment::Deliver
    });
    run(script, 0, statement);
    script.run_for(500);
    (messages.get(), synced(script) - before)
}
