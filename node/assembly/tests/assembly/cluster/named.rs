//! Nodes that keep a name when they lose their disk, and with it their identity and address, as in pods.

use starling_cluster::{ChangeRequest, MemberState};
use starling_ring::HostId;
use uuid::Uuid;

use super::network::{Network, address, identity};

/// A node with the name `db-NAME`, on its `disk`th disk.
fn named(name: u8, disk: u8) -> starling_cluster::Identity {
    let number = name + 10 * (disk - 1);
    let mut named = identity(number);
    named.member.host_id = HostId::named(&format!("db-{name}"), Uuid::from_u128(number.into()));
    named
}

fn three() -> Network {
    let mut network = Network::new(7);
    (1..=3).for_each(|name| _ = network.add(named(name, 1)));
    network.run_until(60_000, |n| n.machines.iter().all(|m| m.is_ready));
    network
}

fn state(network: &Network, place: usize) -> MemberState {
    network.metadata(0).member_state(network.machines[place].identity.member.host_id)
}

#[test]
fn the_first_seed_founds_a_cluster_only_with_as_many_as_it_has_to() {
    let mut network = Network::new(1);
    network.config.founding_seeds = 2;
    network.add(identity(1));
    network.run_for(20_000);
    assert!(network.cluster(0).metadata().is_none(), "it may have lost its disk, and the others are not up yet");
    network.add(identity(2));
    network.run_until(10_000, |n| n.machines.iter().all(|m| m.is_ready));
    assert_eq!(network.metadata(0).cluster_id, network.metadata(1).cluster_id);
}

#[test]
fn who_comes_back_empty_under_its_name_takes_its_own_place() {
    let mut network = three();
    network.stop(2);
    let tokens = network.metadata(0).member(network.machines[2].identity.member.host_id).unwrap().tokens.clone();
    let back = network.add(named(3, 2));
    network.run_until(30_000, |n| n.machines[back].is_ready);
    assert_eq!((state(&network, 2), state(&network, back)), (MemberState::Replaced, MemberState::Normal));
    assert_eq!(network.metadata(0).member(network.machines[back].identity.member.host_id).unwrap().tokens, tokens);
    assert_eq!(network.metadata(0).members.len(), 3);
}

#[test]
fn in_another_rack_it_joins_and_its_former_self_is_removed() {
    let mut network = three();
    network.stop(2);
    let mut elsewhere = named(3, 2);
    elsewhere.member.rack = "r2".into();
    let back = network.add(elsewhere);
    network.run_until(30_000, |n| n.machines[back].is_ready);
    assert_eq!(network.metadata(0).members.len(), 4);
    network.run_until(90_000, |n| state(n, 2) == MemberState::Left);
    assert_eq!(network.metadata(0).members.len(), 3);
}

#[test]
fn it_may_lose_its_disk_again_while_it_joins() {
    let mut network = three();
    network.stop(2);
    let second = network.add(named(3, 2));
    network.run_until(30_000, |n| n.metadata(0).joining.len() == 1);
    network.stop(second);
    let third = network.add(named(3, 3));
    network.run_until(30_000, |n| n.machines[third].is_ready);
    assert_eq!((state(&network, 2), state(&network, second)), (MemberState::Replaced, MemberState::Unknown));
}

#[test]
fn two_that_are_alive_cannot_have_one_name() {
    let mut network = three();
    let second = network.add(named(3, 2));
    network.run_until(30_000, |n| n.machines[second].fatal.is_some());
    let reason = network.machines[second].fatal.as_deref().unwrap();
    assert!(reason.contains("alive at 10.0.0.3: give this node another node_name"), "{reason}");
    assert_eq!(network.metadata(0).members.len(), 3);
    assert_eq!(network.machines[2].identity.member.listen_address, address(3));
}

#[test]
fn only_who_has_handed_over_its_data_has_left_in_order() {
    let mut network = three();
    network.grow(4..=5);
    let host = |network: &Network, place: usize| network.machines[place].identity.member.host_id;
    let has_left = |network: &Network, place: usize| {
        let stored = starling_cluster::StoredLog::load(network.machines[place].disk.iter()).unwrap();
        stored.journal.has_left_in_order(host(network, place))
    };
    network.request(0, 1, ChangeRequest::begin_leave(host(&network, 2)));
    network.run_until(30_000, |n| n.machines[2].fatal.is_some());
    assert!(has_left(&network, 2));
    network.stop(1);
    network.request(0, 2, ChangeRequest::begin_removal(host(&network, 1)));
    network.run_until(60_000, |n| state(n, 1) == MemberState::Left);
    network.start(1);
    network.run_until(30_000, |n| n.machines[1].fatal.is_some());
    assert!(!has_left(&network, 1), "it was taken for dead, and may have what nobody else has");
}
