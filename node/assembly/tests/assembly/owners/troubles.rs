//! The nodes that background work is said to wait for.

use super::node::{Lone, host};

#[test]
fn nothing_waits_for_a_member_that_has_just_left() {
    let mut lone = Lone::start();
    lone.decide("DROP KEYSPACE k");
    lone.bury(host(3));
    lone.pass_ms(500);
    assert_eq!(lone.node.describe_awaited().as_deref(), Some("10.0.0.3 is down"));
    lone.remove_at_once(3);
    assert_eq!(lone.node.cluster_state().unwrap().topology().index_of(host(3)), None);
    assert_eq!(lone.node.describe_awaited(), None);
}
