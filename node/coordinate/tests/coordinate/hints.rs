//! What replicas miss of a write is kept for them: before the client is answered where they are known to be away, afterwards
//! where they fail or stay silent.

use starling_coordinate::{Order, ReplicaResponse, Work, WriteCoordination, WriteLeg};
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_message::{Fence, ReplicaFailure};
use starling_ring::ConsistencyLevel::{self, Any, One, Quorum};

use crate::layout::{Layout, host, number};
use crate::writes::{DEADLINE_MS, mutation};

fn start(
    sizes: &'static [usize],
    level: ConsistencyLevel,
    dead: u32,
) -> (Result<WriteCoordination, CqlError>, Vec<Order>) {
    let layout = Layout::new(sizes);
    let leg = WriteLeg {
        encoded: mutation().encode(),
        mutation: Some(mutation()),
        token: mutation().partition.token,
        replicas: layout.replicas(dead),
        requirement: layout.for_write(level),
        new_requirement: None,
        fence: Fence::default(),
        is_hinted: true,
    };
    let mut orders = Vec::new();
    let write = WriteCoordination::start(vec![leg], WriteType::Simple, host(0), 0, 0, DEADLINE_MS, &mut orders);
    (write, orders)
}

/// For whom something is to be kept, and whether it has to be synced.
fn kept(orders: &[Order]) -> Vec<(usize, bool)> {
    let hint = |order: &Order| match &order.work {
        Work::Hint { encoded, must_sync, .. } => {
            assert_eq!(*encoded, mutation().encode());
            Some((number(order.to), *must_sync))
        }
        _ => None,
    };
    orders.iter().filter_map(hint).collect()
}

#[test]
fn a_write_waits_until_the_hint_for_a_dead_replica_is_kept() {
    for last in [ReplicaResponse::Hinted, ReplicaResponse::NotHinted] {
        let (write, orders) = start(&[3], Quorum, 0b100);
        let mut write = write.unwrap();
        assert_eq!(kept(&orders), [(2, false)]);
        assert_eq!(orders.len(), 3);
        assert_eq!(write.on_answer(1, 0, host(2), &ReplicaResponse::Applied), None, "it is away");
        assert_eq!(write.on_answer(1, 0, host(0), &ReplicaResponse::Applied), None);
        assert_eq!(
            write.on_answer(1, 0, host(1), &ReplicaResponse::Applied),
            None,
            "the level is met, and nothing kept yet"
        );
        assert_eq!(write.on_answer(2, 0, host(2), &last), Some(Ok(())));
        assert!(!write.awaits_others());
    }
}

#[test]
fn a_slow_disk_of_the_coordinator_is_not_waited_for_for_long() {
    let mut write = start(&[3], Quorum, 0b100).0.unwrap();
    for replica in [0, 1] {
        assert_eq!(write.on_answer(1, 0, host(replica), &ReplicaResponse::Applied), None);
    }
    let at_ms = write.next_deadline_ms();
    assert!(at_ms <= 200, "{at_ms}");
    assert_eq!(write.on_time(at_ms, &mut Vec::new()), Some(Ok(())));
}

#[test]
fn a_hint_is_enough_for_any_and_for_nothing_else() {
    let (write, orders) = start(&[3], Any, 0b111);
    let mut write = write.unwrap();
    assert_eq!(kept(&orders), [(0, true), (1, true), (2, true)]);
    assert_eq!(write.on_answer(1, 0, host(0), &ReplicaResponse::NotHinted), None);
    assert_eq!(write.on_answer(1, 0, host(1), &ReplicaResponse::Hinted), None, "the last one is on its way");
    assert_eq!(write.on_answer(1, 0, host(2), &ReplicaResponse::NotHinted), Some(Ok(())));
    let (refused, orders) = start(&[3], One, 0b111);
    assert!(matches!(refused, Err(CqlError::Unavailable { .. })) && orders.is_empty());
    let mut write = start(&[3], Any, 0b111).0.unwrap();
    for replica in 0..3 {
        assert_eq!(write.on_answer(1, 0, host(replica), &ReplicaResponse::NotHinted), None);
    }
    let timeout = write.on_time(DEADLINE_MS, &mut Vec::new());
    assert!(matches!(timeout, Some(Err(CqlError::WriteTimeout { .. }))), "no promise without a hint: {timeout:?}");
}

#[test]
fn those_who_fail_or_stay_silent_after_the_answer_have_it_kept() {
    let (write, orders) = start(&[5], One, 0);
    let mut write = write.unwrap();
    assert!(kept(&orders).is_empty());
    assert_eq!(write.on_answer(1, 0, host(1), &ReplicaResponse::Applied), Some(Ok(())));
    assert!(write.awaits_others());
    write.on_late_answer(2, 0, host(2), &ReplicaResponse::Failed(ReplicaFailure::DiskFull));
    write.on_late_answer(2, 0, host(3), &ReplicaResponse::Failed(ReplicaFailure::Gone));
    write.on_late_answer(2, 0, host(0), &ReplicaResponse::Failed(ReplicaFailure::Storage));
    assert!(write.awaits_others(), "the last one is silent");
    let mut orders = Vec::new();
    write.keep_missed(&mut orders);
    assert_eq!(kept(&orders), [(0, false), (2, false), (4, false)], "not for whose table is gone");
    let mut again = Vec::new();
    write.keep_missed(&mut again);
    assert!(again.is_empty() && !write.awaits_others());
}

#[test]
fn all_that_answer_in_time_need_nothing() {
    let mut write = start(&[3], One, 0).0.unwrap();
    assert_eq!(write.on_answer(1, 0, host(0), &ReplicaResponse::Applied), Some(Ok(())));
    write.on_late_answer(2, 0, host(1), &ReplicaResponse::Failed(ReplicaFailure::Behind));
    write.on_late_answer(2, 0, host(2), &ReplicaResponse::Applied);
    assert!(write.awaits_others(), "it is asked again");
    let mut again = Vec::new();
    write.on_late_time(write.next_deadline_ms(), &mut again);
    assert!(matches!(&again[..], [order] if order.to == host(1) && matches!(order.work, Work::Mutate { .. })));
    write.on_late_answer(60, 0, host(1), &ReplicaResponse::Applied);
    assert!(!write.awaits_others());
    let mut orders = Vec::new();
    write.keep_missed(&mut orders);
    assert!(orders.is_empty());
}

/// It is in its queue.
#[test]
fn nothing_is_kept_for_this_node_while_it_is_at_it() {
    let mut write = start(&[3], One, 0).0.unwrap();
    assert_eq!(write.on_answer(1, 0, host(1), &ReplicaResponse::Applied), Some(Ok(())));
    let mut orders = Vec::new();
    write.keep_missed(&mut orders);
    assert_eq!(kept(&orders), [(2, false)]);
}

#[test]
fn any_is_met_by_hints_for_those_who_refuse_or_are_silent() {
    let mut write = start(&[1], Any, 0).0.unwrap();
    assert_eq!(write.on_answer(1, 0, host(0), &ReplicaResponse::Failed(ReplicaFailure::DiskFull)), None);
    let mut orders = Vec::new();
    assert_eq!(write.on_time(write.next_deadline_ms(), &mut orders), None);
    assert_eq!(kept(&orders), [(0, true)]);
    assert_eq!(write.on_answer(3, 0, host(0), &ReplicaResponse::Hinted), Some(Ok(())));

    let mut write = start(&[3], Any, 0).0.unwrap();
    let (at_ms, mut orders) = (write.next_deadline_ms(), Vec::new());
    assert!(at_ms < DEADLINE_MS);
    assert_eq!(write.on_time(at_ms, &mut orders), None);
    assert_eq!(kept(&orders), [(0, true), (1, true), (2, true)]);
    assert_eq!(write.on_answer(at_ms, 0, host(1), &ReplicaResponse::Hinted), Some(Ok(())));
    write.keep_missed(&mut orders);
    assert_eq!(kept(&orders).len(), 3, "once each");
}

/// There may be no room for a hint.
#[test]
fn any_is_met_by_a_replica_that_answers_late() {
    for first in [None, Some(ReplicaResponse::NotHinted)] {
        let mut write = start(&[1], Any, 0).0.unwrap();
        assert_eq!(write.on_time(write.next_deadline_ms(), &mut Vec::new()), None);
        if let Some(answer) = first {
            assert_eq!(write.on_answer(600, 0, host(0), &answer), None);
        }
        assert_eq!(write.on_answer(601, 0, host(0), &ReplicaResponse::Applied), Some(Ok(())));
    }
}
