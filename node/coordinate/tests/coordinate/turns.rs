//! The order in which a replica serves the requests for one partition.

use starling_coordinate::paxos::{Claim, Turns};
use starling_ring::HostId;
use uuid::Uuid;

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

/// Coordinator 1 has the turn with ballot 10, since time 0.
fn granted() -> Turns<&'static str> {
    let mut turns = Turns::default();
    turns.grant(host(1), 10, 0);
    turns
}

#[test]
fn prepares_wait_for_the_round_and_the_lowest_ballot_goes_next() {
    let mut turns = granted();
    turns.push(host(2), Claim::Promise(30), "late");
    turns.push(host(3), Claim::Promise(20), "early");
    assert_eq!(turns.pop(1), None);
    turns.push(host(1), Claim::Continue(10), "accept");
    assert_eq!([turns.pop(2), turns.pop(2)], [Some("accept"), None]);
    turns.push(host(1), Claim::End(10), "commit");
    turns.push(host(1), Claim::Promise(40), "next");
    assert_eq!([turns.pop(3), turns.pop(3)], [Some("commit"), Some("early")]);
}

#[test]
fn a_lower_ballot_never_waits() {
    let mut turns = granted();
    turns.push(host(2), Claim::Promise(9), "to be rejected");
    assert_eq!(turns.pop(1), Some("to be rejected"));
}

#[test]
fn a_turn_ends_when_its_coordinator_restarts_or_stays_silent() {
    let mut turns = granted();
    turns.push(host(2), Claim::Read(20), "read");
    assert_eq!([turns.pop(100), turns.pop(1_000)], [None, Some("read")]);
    assert!(turns.is_idle());
    let mut turns = granted();
    turns.push(host(2), Claim::Promise(20), "rival");
    turns.push(host(1), Claim::Promise(30), "restart");
    assert_eq!(turns.pop(1), Some("rival"));
}

#[test]
fn a_prepare_that_its_round_has_overtaken_is_dropped() {
    let mut turns = granted();
    turns.push(host(2), Claim::Promise(20), "prepare");
    turns.push(host(2), Claim::End(20), "commit");
    assert_eq!([turns.pop(1), turns.pop(1)], [Some("commit"), None]);
    assert!(turns.is_idle());
}

#[test]
fn counter_updates_do_not_starve_a_prepare() {
    let mut turns = Turns::default();
    turns.push(host(1), Claim::Promise(20), "prepare");
    turns.push(host(2), Claim::Other, "count");
    assert_eq!([turns.pop(1), turns.pop(1)], [Some("prepare"), Some("count")]);
}
