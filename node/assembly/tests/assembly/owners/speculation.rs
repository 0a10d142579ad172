//! A read asks one more replica when its table's `speculative_retry` says so.

use starling_assembly::client::ClientResponse;
use starling_message::{ReplicaAnswer, ReplicaFailure};
use starling_ring::ConsistencyLevel;

use super::node::Lone;
use super::{answer, data, reads};

/// A node that has begun a read at ONE of what the two others have.
fn reading(policy: &str) -> Lone {
    let mut lone = Lone::start();
    lone.decide("CREATE KEYSPACE two WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    lone.decide(&format!("CREATE TABLE two.t (a int PRIMARY KEY) WITH speculative_retry = '{policy}'"));
    lone.ask_at(ConsistencyLevel::One, "SELECT a FROM two.t WHERE a = ?", vec![lone.key_of(2)], 1);
    lone
}

#[test]
fn the_second_replica_is_asked_when_the_table_says() {
    // Time passes in steps of 50 ms, and the 99th percentile of unknown replicas is 30 ms.
    for (policy, expected_ms) in [
        ("always", Some(0)),
        ("99percentile", Some(50)),
        ("99.999p", Some(100)),
        ("420ms", Some(450)),
        ("min(420ms, 99p)", Some(50)),
        ("max(99p, 420ms)", Some(450)),
        ("1e300ms", None),
        ("none", None),
    ] {
        let (lone, mut asked) = (reading(policy), 0);
        let second_ms = (0..1_000).step_by(50).find(|_| {
            asked += reads(&lone).len();
            lone.pass_ms(50);
            asked == 2
        });
        assert_eq!(second_ms, expected_ms, "{policy}");
    }
}

#[test]
fn a_replica_that_fails_is_replaced_also_without_speculation() {
    let lone = reading("never");
    let (first, reply_to, ..) = reads(&lone).remove(0);
    answer(&lone, first, reply_to, ReplicaAnswer::Failed(ReplicaFailure::Storage));
    let (second, reply_to, _, command) = reads(&lone).remove(0);
    answer(&lone, second, reply_to, data(&command, &[]));
    assert!(matches!(&lone.answers()[..], [(1, ClientResponse::Rows { .. })]));
}
