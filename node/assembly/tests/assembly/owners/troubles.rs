//! The nodes that background work is said to wait for.

use super::node::{Lone, host};

#[test]
fn nothing_waits_for_a_member_that_has_just_left() {
    let mut lone = Lone::start();
    let is_awaited = |lone: &Lone| lone.node.awaited().iter().any(|node| node.host_id == host(3));
    lone.decide("DROP KEYSPACE k");
    lone.bury(host(3));
    lone.pass_ms(500);
    assert!(is_awaited(&lone));
    lone.remove_at_once(3);
    assert_eq!(lone.node.cluster_state().unwrap().topology().index_of(host(3)), None);
    assert!(!is_awaited(&lone));
}
