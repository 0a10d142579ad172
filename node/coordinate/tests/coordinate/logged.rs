//! When a replayed batch may leave the batch log while its range moves.

use starling_coordinate::ReplicaPart::{self, Comes, Leaves, Stays};
use starling_coordinate::{Replica, ReplicaResponse, Work, WriteCoordination, WriteLeg};
use starling_cql_lite::protocol::error::WriteType;
use starling_message::{Fence, ReplicaRequest};
use starling_ring::ConsistencyLevel;

use crate::layout::{Layout, address, host};
use crate::writes::{DEADLINE_MS, mutation};

/// Replays a batch that the `live` replicas apply, and returns whether its entry is removed. `is_joint`: whether writes need their
/// level among the new replicas too.
fn is_removed(live: &[ReplicaPart], dead: &[ReplicaPart], is_joint: bool) -> bool {
    let replica = |(number, part): (usize, &ReplicaPart)| Replica {
        host: host(number),
        address: address(number),
        datacenter: 0,
        alive: number < live.len(),
        part: *part,
    };
    let one = || Layout::new(&[3]).for_write(ConsistencyLevel::One);
    let leg = WriteLeg {
        encoded: mutation().encode(),
        mutation: None,
        token: mutation().partition.token,
        is_hinted: false,
        replicas: live.iter().chain(dead).enumerate().map(replica).collect(),
        requirement: one(),
        new_requirement: is_joint.then(one),
        fence: Fence::default(),
    };
    let mut orders = Vec::new();
    let mut write =
        WriteCoordination::start(vec![leg], WriteType::Batch, host(0), 0, 0, DEADLINE_MS, &mut orders).unwrap();
    write.set_logged(7, vec![host(0)], 2);
    for number in 0..live.len() {
        write.on_late_answer(0, 0, host(number), &ReplicaResponse::Applied);
    }
    write.keep_missed(&mut orders);
    orders.iter().any(|order| matches!(order.work, Work::Serve(ReplicaRequest::BatchLog(_))))
}

#[test]
fn a_new_replica_does_not_count_as_a_second_copy() {
    for is_joint in [false, true] {
        assert!(!is_removed(&[Stays, Comes], &[Stays, Stays], is_joint));
        assert!(!is_removed(&[Stays, Comes], &[Leaves], is_joint));
        assert!(is_removed(&[Stays, Stays], &[Leaves, Comes], is_joint));
        assert!(is_removed(&[Leaves, Comes], &[], is_joint), "the range has only one replica");
    }
}

#[test]
fn a_leaving_replica_counts_only_while_its_writes_are_still_copied() {
    assert!(is_removed(&[Stays, Leaves], &[Stays, Comes], false));
    assert!(!is_removed(&[Stays, Leaves], &[Stays, Comes], true));
    assert!(is_removed(&[Stays, Leaves, Comes], &[Stays], true));
}
