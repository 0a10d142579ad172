//! Transactions within one table, whose last partition stores the commit instead of a lock.

use starling_ring::ConsistencyLevel::{All, Serial};
use starling_ring::Token;
use starling_simulation::random::Random;
use starling_simulation::transactions::{Envelope, Layout, Reply, Script, Step, Treatment};
use starling_storage::canonical::newest_timestamp_us;
use starling_storage::engine::Durability;
use starling_storage::model::{Mutation, ReadCommand, ReadTarget};

use super::locks::{cost_of, killing, only, run};
use super::{cql, dropping, stop_transactions, with_planted_bugs};

/// Only the deciding partition has such a long key, so its prepares are larger than this.
const LONG_BYTES: usize = 600;
const PAYER: &str = "payer";

/// The key of the deciding partition. Its token is above that of [`PAYER`].
fn payee() -> String {
    let mut keys = (0..).map(|number| format!("{number:0LONG_BYTES$}"));
    keys.find(|key| Token::from_key(key.as_bytes()) > Token::from_key(PAYER.as_bytes())).unwrap()
}

/// Both accounts of `sim.a` have 100.
fn bank(layout: Layout, options: &str) -> Script {
    let (mut script, columns) = (Script::new(layout), "k text PRIMARY KEY, n bigint, note text");
    run(&mut script, 0, &format!("CREATE TABLE sim.a ({columns}) WITH transactional_mode = 'mixed_reads' {options}"));
    for key in [PAYER.to_owned(), payee()] {
        run(&mut script, 0, &format!("INSERT INTO sim.a (k, n) VALUES ('{key}', 100)"));
    }
    script.run_for(1_500);
    script
}

fn transfer_with(note_bytes: usize) -> String {
    format!(
        "BEGIN TRANSACTION LET a = (SELECT n FROM sim.a WHERE k = '{PAYER}'); SELECT a.n; \
         UPDATE sim.a SET n -= 1, note = '{}' WHERE k = '{PAYER}'; UPDATE sim.a SET n += 1 WHERE k = '{}'; COMMIT TRANSACTION",
        "x".repeat(note_bytes),
        payee()
    )
}

/// Both balances, by one transaction.
fn audit(script: &mut Script, node: usize) -> Option<[i64; 2]> {
    let text = format!(
        "BEGIN TRANSACTION LET a = (SELECT n FROM sim.a WHERE k = '{PAYER}'); LET b = (SELECT n FROM sim.a WHERE k = '{}'); \
         SELECT a.n, b.n; COMMIT TRANSACTION",
        payee()
    );
    let reply = (0..3).map(|_| script.ask(node, cql(&text))).find(Reply::is_success)?;
    Some(["a.n", "b.n"].map(|column| only(reply.clone(), column).unwrap_or(0)))
}

/// Numbers the accepts that node 0 sends: 0 and 1 lock, 2 and 3 commit, and the others apply.
fn accepts() -> impl FnMut(&Envelope) -> Option<usize> {
    let mut numbers = 0..;
    move |message| (message.step == Step::Accept && message.from == 0 && !message.is_answer).then(|| numbers.next())?
}

/// Node 0 commits a transfer, and cannot apply it to the payer.
fn commit_without_applying(script: &mut Script) {
    let mut number = accepts();
    script.intercept(move |message| match number(message) {
        Some(3) => Treatment::KillAfterSending,
        _ => Treatment::Deliver,
    });
    assert_eq!(script.ask(0, cql(&transfer_with(0))), Reply::Lost);
    script.run_for(50);
}

/// docs/TRANSACTIONS.md has these figures.
#[test]
fn the_cost_of_a_transfer_within_a_table() {
    assert_eq!(cost_of(&mut bank(Layout::of(3), ""), &transfer_with(0)), (18, 15));
}

/// The round that has read the payee takes its lock, so nothing is wasted.
#[test]
fn a_large_commit_goes_to_the_table_of_decisions() {
    let mut script = bank(Layout::of(3), "");
    assert_eq!(cost_of(&mut script, &transfer_with(70_000)), (30, 25));
    assert_eq!(audit(&mut script, 1), Some([99, 101]));
}

#[test]
fn a_transfer_applies_once_wherever_its_coordinator_dies() {
    // With a fourth node in another datacenter, that node is no replica.
    for (layout, coordinator) in [(Layout::of(3), 0), (Layout { has_remote_node: true, ..Layout::of(4) }, 3)] {
        let mut script = bank(layout, "");
        for point in 0.. {
            script.intercept(killing(coordinator, point));
            let ticket = script.begin(coordinator, cql(&transfer_with(0)).with_id(point as u128));
            script.reply(ticket);
            script.run_for(100);
            script.deliver_all();
            let (is_dead, balance) = (script.node(coordinator).is_none(), 100 - point as i64);
            let [paid, got] = audit(&mut script, 1).unwrap();
            assert!(paid + got == 200 && (balance - 1..=balance).contains(&paid), "point {point}: {paid}, {got}");
            let retry = script.retry(1, ticket);
            assert_eq!(only(script.reply(retry), "a.n"), Some(balance), "point {point}");
            assert_eq!(audit(&mut script, 1), Some([balance - 1, 201 - balance]), "point {point}");
            if !is_dead {
                assert!(point >= 20, "only {point} kills");
                break;
            }
            script.start(&[coordinator]);
            script.run_for(1_500);
        }
        script.finish();
    }
}

#[test]
fn a_commit_outlasts_its_locks_and_is_then_purged() {
    let mut script = bank(Layout { purges: true, ..Layout::of(3) }, "");
    commit_without_applying(&mut script);
    stop_transactions(&mut script);
    script.start(&[0]);
    script.run_for(120_000);
    script.deliver_all();
    assert_eq!(audit(&mut script, 1), Some([99, 101]));
    script.run_for(90_000);
    assert!(!script.has_companion_data());
}

#[test]
fn a_stream_has_each_write_of_a_recovered_transfer_once() {
    let mut script = bank(Layout::of(3), "AND cdc = {'shards': 1}");
    commit_without_applying(&mut script);
    script.start(&[0]);
    script.run_for(30_000);
    let Reply::Rows(rows) = run(&mut script, 1, "SELECT n FROM sim.a_changes WHERE shard = 0") else { panic!("rows") };
    let mut balances = Vec::from_iter(rows.iter().flat_map(|row| row["n"].clone()));
    balances.sort_unstable();
    assert_eq!(balances, [99, 100, 100, 101]);
}

fn is_finished_by_another_node() -> bool {
    let mut script = bank(Layout::of(3), "");
    commit_without_applying(&mut script);
    audit(&mut script, 1) == Some([99, 101])
}

/// All clocks pass the deadline while the payee's prepares are delayed. Node 1 aborts the attempt before they arrive.
fn does_not_commit_after_the_fence() -> bool {
    let mut script = bank(Layout::of(3), "");
    script.intercept(|message| match message.step {
        Step::Prepare if message.from == 0 && !message.is_answer && message.size_bytes > LONG_BYTES => Treatment::Hold,
        _ => Treatment::Deliver,
    });
    let ticket = script.begin(0, cql(&transfer_with(0)));
    script.run_for(50);
    (0..3).for_each(|node| script.set_clock(node, 2_100_000));
    // The nodes ask each other for the time.
    script.run_for(1_000);
    assert_eq!(
        only(script.ask(1, cql(&format!("SELECT n FROM sim.a WHERE k = '{PAYER}'")).at(Serial)), "n"),
        Some(100)
    );
    script.deliver_all();
    script.release();
    !script.reply(ticket).is_success() && audit(&mut script, 1) == Some([100, 100])
}

/// Node 1 writes the payee between the read and the proposal of node 0.
fn reads_again_after_a_rival() -> bool {
    let (mut script, mut number) = (bank(Layout::of(3), ""), accepts());
    let mut is_cut_off = false;
    script.intercept(move |message| {
        is_cut_off |= number(message) == Some(2);
        let is_held = is_cut_off && message.step.is_of_paxos() && [message.from, message.to].contains(&0);
        if is_held { Treatment::Hold } else { Treatment::Deliver }
    });
    let ticket = script.begin(0, cql(&transfer_with(0)));
    script.run_for(50);
    run(&mut script, 1, &format!("UPDATE sim.a SET n = 110 WHERE k = '{}'", payee()));
    script.deliver_all();
    script.release();
    script.reply(ticket).is_success() && audit(&mut script, 1) == Some([99, 111])
}

/// Node 0 accepts the commit of a transfer, and only node 1 applies it. A read repair then spreads the payee's row.
fn commit_at_one_node() -> Script {
    let (mut script, mut number) = (bank(Layout::of(3), ""), accepts());
    let mut has_proposed = false;
    script.intercept(move |message| {
        let commits = matches!(number(message), Some(2 | 3));
        has_proposed |= commits;
        let is_lost = message.step == Step::Repair || has_proposed && message.step.is_of_paxos();
        if is_lost && !(commits && message.to == 1) { Treatment::Drop } else { Treatment::Deliver }
    });
    script.begin(0, cql(&transfer_with(0)));
    script.run_for(50);
    script.intercept(dropping(|message| message.step == Step::Repair || message.step.is_of_paxos()));
    assert_eq!(
        only(script.ask(2, cql(&format!("SELECT n FROM sim.a WHERE k = '{}'", payee())).at(All)), "n"),
        Some(101)
    );
    script
}

fn is_whole_in_a_restore() -> bool {
    let mut script = commit_at_one_node();
    script.take_snapshot(0);
    script.run_for(5_000);
    let restored = script.restored("a", &[0, 2]).unwrap();
    matches!(&restored[..], [payer, payee] if newest_timestamp_us(payer) == newest_timestamp_us(payee))
}

/// Node 2 gets the payee's Paxos state without the commit, as streaming can bring it. It then helps to replace the proposal.
fn keeps_the_commit_at_a_quorum() -> bool {
    let mut script = commit_at_one_node();
    script.crash(0);
    let cluster = script.node(1).unwrap().cluster_state().unwrap();
    let [table, _] = cluster.schema().table("sim", "a").unwrap().transaction_state().unwrap();
    let target = ReadTarget::Partition { token: Token::from_key(payee().as_bytes()), key: payee().into() };
    let mut state = script.store(1).unwrap().read(&ReadCommand::of_stored(table, false, target)).unwrap();
    let mutation = Mutation { table, issue_stamp: 0, partition: state.partitions.remove(0) };
    script.store(2).unwrap().commit(&[mutation], Durability::NoSync).unwrap();
    script.intercept(dropping(|message| message.step == Step::Repair));
    run(&mut script, 2, &format!("UPDATE sim.a SET note = '' WHERE k = '{}'", payee()));
    script.intercept(dropping(|message| {
        message.step == Step::Repair || message.step.is_of_paxos() && [message.from, message.to].contains(&1)
    }));
    script.start(&[0]);
    audit(&mut script, 2) == Some([99, 101])
}

/// Coordinators begin at the same time, so their short rounds reject each other's commits. A turn expires after 250 ms.
fn rivals_wait_for_no_turn() -> bool {
    let (mut script, mut random) = (bank(Layout::of(3), ""), Random::new(1));
    script.intercept(move |_| Treatment::Delay(random.below(3_000)));
    (0..60).all(|round| {
        // After a second without contention, the rounds are short again.
        script.run_for(1_100);
        let began_us = script.now_us();
        let tickets = [round % 3, (round + 1) % 3].map(|node| script.begin(node, cql(&transfer_with(0))));
        tickets.into_iter().all(|ticket| script.reply(ticket).is_success()) && script.now_us() - began_us < 250_000
    })
}

with_planted_bugs! {
    a_mark_does_not_count_without_its_commit: keeps_the_commit_at_a_quorum, MarkCountsWithoutCommit;
    a_rejected_commit_gives_up_at_once: rivals_wait_for_no_turn, RejectedCommitPreparesAgain;
    recovery_finds_the_commit: is_finished_by_another_node, RecoveryIgnoresDecider;
    a_fence_ends_the_open_round: does_not_commit_after_the_fence, OpenRoundIgnoresFence;
    only_the_round_that_has_read_commits: reads_again_after_a_rival, CommitInLaterRound;
    a_restore_finishes_a_proposed_commit: is_whole_in_a_restore, RestoreIgnoresProposedCommit;
}
