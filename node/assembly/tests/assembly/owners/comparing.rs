//! Anti-entropy of a whole node: who is told of reasons to compare, and what is said of how equal replicas are.

use std::sync::atomic::Ordering;

use starling_message::{Fence, PeerMessage, SyncAnswer, SyncAsk, SyncMessage};
use starling_repair::sync::{CompareRequest, CompareResponse};
use starling_ring::{ConsistencyLevel, HostId};
use starling_storage::model::{TableId, TableRef};

use super::node::{Lone, host, unstamped};

fn until_open(lone: &Lone) {
    for _ in 0..1_000 {
        if lone.node.is_ready() {
            return;
        }
        lone.pass_ms(50);
    }
    panic!("it does not open");
}

/// A table with three replicas, of which this node leads both comparisons.
fn with_three_replicas() -> (Lone, TableRef) {
    let mut lone = Lone::start();
    lone.decide("CREATE KEYSPACE r WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}");
    lone.decide("CREATE TABLE r.t (a int PRIMARY KEY)");
    until_open(&lone);
    let table = lone.node.view().unwrap().user_tables().find(|table| table.keyspace == "r").unwrap().table;
    (lone, table)
}

fn tell(lone: &Lone, from: HostId, table: TableRef, ask: SyncAsk) {
    let changed_at = lone.metadata.position;
    let (table, fence) = ((table.id.0, table.incarnation), Fence { position: changed_at, changed_at });
    let message = SyncMessage::Ask { number: 1, table, purge_before_s: i64::MIN, fence, ask };
    lone.node.on_peer_message(from, unstamped(PeerMessage::Sync(message)));
}

/// Who was told to compare which table soon, since the last look.
fn told(lone: &Lone) -> Vec<(HostId, TableId)> {
    lone.node.anti_entropy.tick();
    let of = |(to, message)| match message {
        PeerMessage::Sync(SyncMessage::Ask { table, ask: SyncAsk::Soon, .. }) => Some((to, TableId(table.0))),
        _ => None,
    };
    lone.sent().into_iter().filter_map(of).collect()
}

/// Not all comparisons are led by whoever sees that something is missing.
#[test]
fn all_hear_of_a_hint_that_could_not_be_kept() {
    let lone = Lone::start();
    until_open(&lone);
    assert_eq!(told(&lone), []);
    lone.bury(host(2));
    let missed = |request| {
        lone.ask_at(ConsistencyLevel::Any, "INSERT INTO k.t (a, b) VALUES (?, ?)", vec![lone.key_of(2), 5], request);
        assert_eq!(lone.refuse_hints(), 1);
        lone.sent();
        lone.pass_ms(1_000);
        told(&lone)
    };
    let first = missed(1);
    assert_eq!(first.len(), 4, "two tables, two others: {first:?}");
    assert!([2, 3].iter().all(|number| first.iter().filter(|(to, _)| *to == host(*number)).count() == 2));
    assert_eq!(missed(2), [], "they know");
    lone.pass_ms(60_000);
    assert_eq!(told(&lone).len(), 4, "what came after they were told is not forgotten");
    lone.pass_ms(120_000);
    assert_eq!(told(&lone), []);
}

/// A replica may have got ranges since that it holds nothing of.
#[test]
fn who_was_equal_before_the_owners_changed_is_not_said_to_be() {
    let mut lone = Lone::start();
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    until_open(&lone);
    lone.node.anti_entropy.tick();
    let view = lone.node.view().unwrap();
    let table = view.user_tables().next().unwrap().table;
    // The last entry of the log is that change.
    let fence = Fence { position: lone.metadata.position, changed_at: lone.metadata.position };
    let ask = SyncAsk::Level { age_ms: 0 };
    let table = (table.id.0, table.incarnation);
    let level = SyncMessage::Ask { number: 1, table, purge_before_s: i64::MIN, fence, ask };
    lone.node.on_peer_message(host(3), unstamped(PeerMessage::Sync(level)));
    let level = |lone: &Lone| {
        lone.node.anti_entropy.tick();
        lone.node.anti_entropy.ranges().iter().filter(|range| range.level_at_ms.is_some()).count()
    };
    assert!(level(&lone) > 0);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}");
    assert_eq!(level(&lone), 0);
}

/// While it compares with one replica, another may have it leave out what is to be purged from now on.
#[test]
fn a_raised_purge_horizon_holds_for_comparisons_under_way() {
    let (lone, of_r) = with_three_replicas();
    let table = (of_r.id.0, of_r.incarnation);
    // Whom it asks about that table, with the number of the question, its horizon, its fence and what it is.
    let asked = || -> Vec<(HostId, u64, i64, Fence, SyncAsk)> {
        let of = |(to, message)| match message {
            PeerMessage::Sync(SyncMessage::Ask { number, table: of, purge_before_s, fence, ask }) if of == table => {
                Some((to, number, purge_before_s, fence, ask))
            }
            _ => None,
        };
        for _ in 0..50 {
            lone.pass_ms(20);
            lone.node.anti_entropy.tick();
        }
        lone.sent().into_iter().filter_map(of).collect()
    };
    lone.node.anti_entropy.compare_now(|compared| compared == of_r);
    let (second, number, before_s, fence, _) = asked().swap_remove(0);
    let third = if second == host(2) { host(3) } else { host(2) };
    let prepare = SyncAsk::Prepare { age_ms: 0 };
    let prepare = SyncMessage::Ask { number: 1, table, purge_before_s: before_s + 5, fence, ask: prepare };
    lone.node.on_peer_message(third, unstamped(PeerMessage::Sync(prepare)));
    let ready = SyncMessage::Answer { number, answer: SyncAnswer::Ready(before_s) };
    lone.node.on_peer_message(second, unstamped(PeerMessage::Sync(ready)));
    let then = asked();
    assert!(!then.is_empty());
    assert!(then.iter().all(|(_, _, purge_before_s, ..)| *purge_before_s == before_s + 5), "{then:?}");

    // What is no answer to a question does not count as one: the two are not known to be equal.
    let ready_again = |number| {
        let ready = SyncMessage::Answer { number, answer: SyncAnswer::Ready(before_s + 5) };
        lone.node.on_peer_message(second, unstamped(PeerMessage::Sync(ready)));
        asked()
    };
    let compared = ready_again(then.last().unwrap().1);
    let (_, number, _, _, ask) = compared.last().unwrap();
    assert!(matches!(ask, SyncAsk::Compare(_)), "{compared:?}");
    let then = ready_again(*number);
    assert!(!then.iter().any(|(.., ask)| matches!(ask, SyncAsk::Level { .. })), "{then:?}");
}

/// The request may be lost on its way to the replica that leads a comparison, and so may the result on its way back.
#[test]
fn a_repair_is_requested_again_until_it_is_done() {
    let (lone, of_r) = with_three_replicas();
    // In which of the next seconds the others are asked.
    let requests = |seconds: u64| -> Vec<u64> {
        let is_asked = |_: &u64| {
            lone.pass_ms(1_000);
            lone.node.anti_entropy.tick();
            let mut sent = lone.sent().into_iter().map(|(_, message)| message);
            sent.any(|message| {
                matches!(message, PeerMessage::Sync(SyncMessage::Ask { ask: SyncAsk::Hurry { .. }, .. }))
            })
        };
        (1..=seconds).filter(is_asked).collect()
    };
    let since_us = lone.node.anti_entropy.begin_repair(&[of_r]);
    assert_eq!(requests(30), [1, 5, 10, 20]);
    for from in [host(2), host(3)] {
        tell(&lone, from, of_r, SyncAsk::Level { age_ms: 0 });
    }
    assert!(requests(60).is_empty());
    assert_eq!(lone.node.anti_entropy.repair_progress(since_us, |table| table == of_r), (2, 2));
}

#[test]
fn a_result_that_came_before_a_repair_does_not_count_for_it() {
    let (lone, of_r) = with_three_replicas();
    tell(&lone, host(2), of_r, SyncAsk::Level { age_ms: 0 });
    lone.pass_ms(1_000);
    let since_us = lone.node.anti_entropy.begin_repair(&[of_r]);
    tell(&lone, host(3), of_r, SyncAsk::Level { age_ms: 0 });
    lone.node.anti_entropy.tick();
    assert_eq!(lone.node.anti_entropy.repair_progress(since_us, |table| table == of_r), (1, 2));
}

/// Lets two seconds pass in which the others hold the same as this node. Answers how many comparisons have ended by then.
fn compare_with_equals(lone: &Lone) -> u64 {
    for _ in 0..40 {
        lone.node.anti_entropy.tick();
        for (to, message) in lone.sent() {
            let PeerMessage::Sync(SyncMessage::Ask { number, purge_before_s, ask, .. }) = message else { continue };
            let answer = match ask {
                SyncAsk::Prepare { .. } => SyncAnswer::Ready(purge_before_s),
                SyncAsk::Compare(CompareRequest::Spans(spans)) => {
                    SyncAnswer::Compared(CompareResponse::Spans(vec![Vec::new(); spans.len()]))
                }
                _ => continue,
            };
            lone.node.on_peer_message(to, unstamped(PeerMessage::Sync(SyncMessage::Answer { number, answer })));
        }
        lone.pass_ms(50);
    }
    lone.node.anti_entropy.metrics.completed.load(Ordering::Relaxed)
}

/// A node compares its replicas when it starts. A repair was requested just after that, and only the repetition arrives.
#[test]
fn a_lost_request_is_not_taken_for_an_earlier_one() {
    let (lone, of_r) = with_three_replicas();
    assert_eq!(compare_with_equals(&lone), 2);
    tell(&lone, host(2), of_r, SyncAsk::Hurry { age_ms: 1_900 });
    assert_eq!(compare_with_equals(&lone), 3);
    tell(&lone, host(2), of_r, SyncAsk::Hurry { age_ms: 3_900 });
    assert_eq!(compare_with_equals(&lone), 3);
}
