//! Hints of a whole node: kept before ANY is acknowledged, delivered to who is back, or to who owns the data now, and left out
//! where nobody wants them any more.

use std::sync::atomic::Ordering;

use starling_assembly::client::ClientResponse;
use starling_message::{Payload, PeerMessage, ReplicaAnswer, ReplicaFailure, ReplicaRequest, ReplyTo};
use starling_ring::{ConsistencyLevel, HostId};
use starling_storage::model::Mutation;

use super::node::{Lone, host};
use super::{answer, mutations};

const INSERT: &str = "INSERT INTO k.t (a, b) VALUES (?, ?)";

/// Hints that were sent since the last look.
fn delivered(lone: &Lone) -> Vec<(HostId, ReplyTo, Payload)> {
    lone.node.handoff.tick();
    let of = |(to, message)| match message {
        PeerMessage::Request { reply_to, request: ReplicaRequest::Hint { mutation }, .. } => {
            Some((to, reply_to, mutation))
        }
        _ => None,
    };
    lone.sent().into_iter().filter_map(of).collect()
}

/// A write to a key of node 2, which is dead, acknowledged at ANY.
fn with_hint(lone: &Lone) {
    lone.bury(host(2));
    lone.ask_at(ConsistencyLevel::Any, INSERT, vec![lone.key_of(2), 5], 1);
    assert!(lone.answers().is_empty(), "nothing is kept yet");
    assert_eq!(lone.write_hints(), 1);
    assert!(matches!(&lone.answers()[..], [(1, ClientResponse::Void)]));
    assert_eq!(mutations(lone), []);
}

#[test]
fn what_a_dead_replica_missed_arrives_when_it_is_back() {
    let lone = Lone::start();
    with_hint(&lone);
    let pending = lone.node.handoff.pending();
    assert!(matches!(&pending[..], [one] if one.target == host(2) && one.summary.count == 1 && !one.is_under_way));
    assert!(delivered(&lone).is_empty(), "it is away");
    lone.revive(2);
    let sent = delivered(&lone);
    let [(to, reply_to, mutation)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(*to, host(2));
    let mutation = Mutation::decode(&mutation.0).unwrap();
    assert!(mutation.issue_stamp > 0, "as it was issued");
    answer(&lone, host(2), *reply_to, ReplicaAnswer::Failed(ReplicaFailure::Overloaded));
    assert!(delivered(&lone).is_empty(), "it has to come to itself");
    lone.pass_ms(200);
    let sent = delivered(&lone);
    assert_eq!(sent.len(), 1, "again");
    answer(&lone, host(2), sent[0].1, ReplicaAnswer::Applied);
    assert!(delivered(&lone).is_empty());
    assert!(lone.node.handoff.pending().is_empty());
    assert_eq!(lone.node.handoff.metrics.delivered.load(Ordering::Relaxed), 1);
}

/// Node 3 misses a write as the second replica of a key, and is none any more when it is back.
#[test]
fn what_belongs_to_others_by_now_goes_to_them() {
    let mut lone = Lone::start();
    let key = lone.key_of(2);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    lone.bury(host(3));
    lone.ask_at(ConsistencyLevel::One, INSERT, vec![key, 5], 1);
    assert_eq!(lone.write_hints(), 1);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    lone.revive(3);
    let sent = delivered(&lone);
    assert_eq!(sent.iter().map(|(to, ..)| *to).collect::<Vec<_>>(), [host(2)]);
    answer(&lone, host(3), sent[0].1, ReplicaAnswer::Applied);
    assert_eq!(lone.node.handoff.pending().len(), 1, "nobody else's answer counts");
    answer(&lone, host(2), sent[0].1, ReplicaAnswer::Applied);
    lone.node.handoff.tick();
    assert!(lone.node.handoff.pending().is_empty());
    assert_eq!(lone.node.handoff.metrics.rerouted.load(Ordering::Relaxed), 1);
}

/// Node 3 misses a write, and is no replica any more when it is back. The only owner, node 2, is being removed by then.
#[test]
fn a_rerouted_hint_does_not_wait_for_a_member_that_is_gone() {
    let mut lone = Lone::start();
    let key = lone.key_of(2);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    lone.bury(host(3));
    lone.ask_at(ConsistencyLevel::One, INSERT, vec![key, 5], 1);
    assert_eq!(lone.write_hints(), 1);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    lone.revive(3);
    lone.give_up(2);
    let sent = delivered(&lone);
    assert!(sent.is_empty(), "only the heir gets it, which is this node: {sent:?}");
    assert!(lone.node.handoff.metrics.rerouted.load(Ordering::Relaxed) > 0);
}

/// A hint is older than a view, and its range has moved to the node that keeps the hint.
#[test]
fn a_hint_that_is_rerouted_to_its_keeper_gets_its_view_entry() {
    let mut lone = Lone::start();
    let (key, view_key) = (lone.key_of(2), lone.key_of(3));
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    lone.bury(host(3));
    lone.ask_at(ConsistencyLevel::One, INSERT, vec![key, view_key], 1);
    assert_eq!(lone.write_hints(), 1);
    lone.decide("ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    lone.decide(
        "CREATE MATERIALIZED VIEW k.v AS SELECT * FROM k.t WHERE a IS NOT NULL AND b IS NOT NULL PRIMARY KEY (b, a)",
    );
    lone.revive(3);
    lone.give_up(2);
    // The first attempt fails at the commit, which this node refuses. The hint must stay, and be tried again.
    for _ in 0..2 {
        lone.node.handoff.tick();
        let entries = mutations(&lone);
        let [(to, reply_to, _)] = entries[..] else { panic!("one entry is written first, not {entries:?}") };
        assert_eq!(to, host(3));
        answer(&lone, to, reply_to, ReplicaAnswer::Applied);
        assert!(lone.sent().is_empty(), "a node sends no answer to itself");
        assert!(delivered(&lone).is_empty());
        lone.pass_ms(200);
    }
}

#[test]
fn what_was_truncated_meanwhile_stays_gone() {
    for statement in ["TRUNCATE k.t", "DROP TABLE k.t"] {
        let mut lone = Lone::start();
        with_hint(&lone);
        lone.decide(statement);
        lone.revive(2);
        assert!(delivered(&lone).is_empty(), "{statement}");
        assert!(lone.node.handoff.pending().is_empty());
        assert_eq!(lone.node.handoff.metrics.obsolete.load(Ordering::Relaxed), 1);
    }
}

#[test]
fn what_is_older_than_deletions_are_kept_is_left_out() {
    let mut lone = Lone::start();
    with_hint(&lone);
    lone.decide("ALTER TABLE k.t WITH gc_grace_seconds = 5");
    lone.pass_ms(5_000);
    lone.revive(2);
    assert!(delivered(&lone).is_empty());
    assert_eq!(lone.node.handoff.metrics.expired.load(Ordering::Relaxed), 1);
}

#[test]
fn without_a_grace_nothing_is_kept() {
    let mut lone = Lone::start();
    lone.decide("ALTER TABLE k.t WITH gc_grace_seconds = 0");
    lone.bury(host(2));
    lone.ask_at(ConsistencyLevel::Any, INSERT, vec![lone.key_of(2), 5], 1);
    assert!(matches!(&lone.answers()[..], [(1, ClientResponse::Error(_))]));
    assert_eq!(lone.write_hints(), 0);
}
