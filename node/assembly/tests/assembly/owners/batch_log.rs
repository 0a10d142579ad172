//! Which nodes store a logged batch.

use std::collections::BTreeSet;

use starling_message::{PeerMessage, ReplicaAnswer, ReplicaFailure, ReplicaRequest};
use starling_ring::HostId;

use super::answer;
use super::node::{Lone, host};

/// Sends a logged batch, and returns the other nodes that are asked to store it. All of them refuse.
fn asked_to_store(lone: &Lone) -> BTreeSet<HostId> {
    let batch = "BEGIN BATCH INSERT INTO k.t (a) VALUES (?); INSERT INTO k.l (a) VALUES (?) APPLY BATCH";
    lone.ask(batch, vec![lone.key_of(1); 2], 1);
    let mut asked = BTreeSet::new();
    for _ in 0..20 {
        for (to, message) in lone.sent() {
            if let PeerMessage::Request { reply_to, request: ReplicaRequest::BatchLog(_), .. } = message {
                asked.insert(to);
                answer(lone, to, reply_to, ReplicaAnswer::Failed(ReplicaFailure::Overloaded));
            }
        }
        lone.write_hints();
        lone.pass_ms(50);
    }
    asked
}

/// A snapshot has no checkpoint of a joining node, so a restore could have half of a batch that is stored there.
#[test]
fn a_joining_node_stores_no_batch() {
    let mut lone = Lone::start();
    lone.admit_joiner();
    assert_eq!(asked_to_store(&lone), [2, 3].map(host).into());
}

#[test]
fn a_single_live_member_needs_no_joining_node_for_a_batch() {
    let mut lone = Lone::start();
    lone.admit_joiner();
    [2, 3].into_iter().for_each(|number| lone.bury(host(number)));
    assert_eq!(asked_to_store(&lone), BTreeSet::new());
}
