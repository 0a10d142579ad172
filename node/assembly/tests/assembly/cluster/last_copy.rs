//! No step that the cluster takes by itself gives up the last copy of some data, or the majority of the voters.

use std::sync::Arc;

use starling_cluster::movements::MovedRanges;
use starling_cluster::{ChangeError, ChangeRequest, Identity, MemberState, Metadata};
use starling_ring::{HostId, ReplicationStrategy};
use uuid::Uuid;

use super::network::{Network, address, identity};

fn host(network: &Network, place: usize) -> HostId {
    network.machines[place].identity.member.host_id
}

fn named(number: u8, name: u8) -> Identity {
    let mut named = identity(number);
    named.member.host_id = HostId::named(&format!("db-{name}"), Uuid::from_u128(number.into()));
    named
}

fn run(network: &mut Network, place: usize, change: ChangeRequest) {
    let ticket = 1_000 + network.now_ms;
    network.request(place, ticket, change);
    network.run_until(15_000, |n| n.done.contains_key(&ticket));
    network.done[&ticket].as_ref().unwrap();
    network.run_for(100);
}

/// Three members with a table in the keyspace `k`. Joining nodes expire after five seconds.
fn with_table(replicas: u32) -> Network {
    let mut network = Network::new(1);
    network.config.join_with_tables_expires_ms = 5_000;
    (1..=3).for_each(|number| _ = network.add(named(number, number)));
    network.run_until(60_000, |n| n.machines.iter().all(|m| m.is_ready));
    network.create_keyspace(0, "k");
    network.run_for(1_000);
    let replicate = move |metadata: &Metadata| {
        let mut schema = metadata.schema.clone();
        let keyspace = Arc::make_mut(schema.keyspaces.get_mut("k").unwrap());
        keyspace.replication = ReplicationStrategy::Simple { replication_factor: replicas };
        Ok(Some(schema))
    };
    run(&mut network, 0, ChangeRequest::schema("ALTER KEYSPACE", replicate));
    network.create_table(0, "k");
    network.run_for(1_000);
    network
}

fn admit(network: &mut Network, identity: Identity) -> usize {
    let place = network.add(identity);
    network.run_until(30_000, |n| n.cluster(place).metadata().is_some());
    network.run_for(1_000);
    place
}

/// Reports that a node has the data of the first range that it is receiving.
fn fill_first_range(network: &mut Network, place: usize) {
    let (metadata, host) = (network.metadata(place), host(network, place));
    let (_, movement) = metadata.all_movements().find(|(_, movement)| movement.is_new_at(host)).unwrap();
    run(network, place, ChangeRequest::fill_ranges(host, MovedRanges::from([("k".into(), vec![movement.range()])])));
}

/// Admits a node and moves one of its ranges to it.
fn admit_holder(network: &mut Network, identity: Identity) -> usize {
    let place = admit(network, identity);
    (0..2).for_each(|_| fill_first_range(network, place));
    network.run_until(10_000, |n| n.metadata(0).holds_data(host(n, place)));
    place
}

fn state(network: &Network, place: usize) -> MemberState {
    network.metadata(0).member_state(host(network, place))
}

#[test]
fn only_a_joiner_that_is_no_replica_expires() {
    for replicas in 1..=3 {
        let mut network = with_table(replicas);
        let empty = admit(&mut network, identity(4));
        network.stop(empty);
        network.run_until(30_000, |n| state(n, empty) == MemberState::Unknown);
        let holder = admit_holder(&mut network, identity(5));
        network.stop(holder);
        network.run_for(30_000);
        assert_eq!(state(&network, holder), MemberState::Joining, "{replicas} replicas");
    }
}

#[test]
fn a_joiner_that_is_down_gets_no_range_of_a_first_table() {
    let mut network = with_table(1);
    network.create_keyspace(0, "early");
    let joiner = admit(&mut network, identity(4));
    network.stop(joiner);
    let created = network.create_keyspace(0, "late");
    network.run_until(15_000, |n| n.done.contains_key(&created));
    for keyspace in ["early", "late"] {
        let created = network.create_table(0, keyspace);
        network.run_until(15_000, |n| n.done.contains_key(&created));
        assert!(network.metadata(0).movements.contains_key(keyspace));
        assert!(!network.metadata(0).holds_data(host(&network, joiner)), "{keyspace}");
    }
    network.run_until(30_000, |n| state(n, joiner) == MemberState::Unknown);
    assert!(network.metadata(0).movements.is_empty());
}

#[test]
fn a_joiner_does_not_expire_while_its_source_is_down() {
    let mut network = with_table(1);
    let joiner = admit(&mut network, identity(4));
    let metadata = network.metadata(0);
    let is_source = |place: &usize| metadata.all_movements().any(|(_, m)| m.from.hosts == [host(&network, *place)]);
    let source = (1..3).find(is_source).unwrap();
    network.stop(source);
    network.stop(joiner);
    network.run_for(30_000);
    assert_eq!(state(&network, joiner), MemberState::Joining);
    network.start(source);
    network.run_until(30_000, |n| state(n, joiner) == MemberState::Unknown);
}

#[test]
fn a_recovery_keeps_a_joiner_that_is_a_replica_and_the_ranges_of_lost_members() {
    let mut network = with_table(1);
    let holder = admit_holder(&mut network, identity(4));
    [1, 2, holder].into_iter().for_each(|place| network.stop(place));
    network.run_for(15_000);
    network.recover(0);
    assert_eq!(state(&network, holder), MemberState::Joining);
    let metadata = network.metadata(0);
    let from_lost: Vec<_> =
        metadata.all_movements().filter(|(_, m)| metadata.lost.contains(&m.from.hosts[0])).collect();
    assert!(!from_lost.is_empty() && from_lost.iter().all(|(_, movement)| metadata.waits_for_lost_member(movement)));
}

#[test]
fn an_empty_namesake_does_not_replace_the_only_copy() {
    for is_joiner in [false, true] {
        let mut network = with_table(1);
        let (old, name) = if is_joiner { (admit_holder(&mut network, named(4, 4)), 4) } else { (2, 3) };
        let before = state(&network, old);
        network.stop(old);
        network.run_for(10_000);
        let new = network.add(named(9, name));
        network.run_until(30_000, |n| n.machines[new].fatal.is_some());
        let reason = network.machines[new].fatal.as_deref().unwrap();
        assert!(reason.contains("of keyspace k has no other live replica"), "{reason}");
        assert_eq!(state(&network, old), before);
    }
}

/// The joining node cannot finish before that, because the dead member is the source of some of its ranges.
#[test]
fn a_dead_member_is_removed_while_its_namesake_joins_in_another_rack_unless_data_is_lost() {
    for (replicas, is_removed) in [(3, true), (1, false)] {
        let mut network = with_table(replicas);
        network.stop(2);
        network.run_for(10_000);
        let mut elsewhere = named(9, 3);
        elsewhere.member.rack = "r2".into();
        let joiner = admit(&mut network, elsewhere);
        network.run_for(90_000);
        assert_eq!(state(&network, joiner), MemberState::Joining);
        assert_eq!(network.metadata(0).is_gone(host(&network, 2)), is_removed, "{replicas} replicas");
    }
}

#[test]
fn replacing_a_second_replica_of_three_needs_consent() {
    let mut network = with_table(3);
    let joiners = [4, 5].map(|number| admit(&mut network, identity(number)));
    while !network.metadata(0).joining.is_empty() {
        for place in joiners {
            let (metadata, own) = (network.metadata(place), host(&network, place));
            let ranges = metadata.all_movements().map(|(_, movement)| movement.range()).collect();
            run(&mut network, place, ChangeRequest::fill_ranges(own, MovedRanges::from([("k".into(), ranges)])));
        }
    }
    [3, 4].into_iter().for_each(|place| network.stop(place));
    network.run_for(10_000);
    admit(&mut network, Identity { replaces: Some(address(4)), ..identity(6) });
    let second = network.add(Identity { replaces: Some(address(5)), ..identity(7) });
    network.run_until(30_000, |n| n.machines[second].fatal.is_some());
    let reason = network.machines[second].fatal.as_deref().unwrap();
    assert!(reason.contains("may lose writes that were acknowledged at QUORUM"), "{reason}");
    network.config.accepts_data_loss = true;
    network.start(second);
    network.run_until(30_000, |n| state(n, second) == MemberState::Joining);
}

#[test]
fn a_movement_is_taken_back_within_the_write_timeout_when_the_new_replica_dies() {
    let mut network = with_table(1);
    let joiner = admit(&mut network, identity(4));
    fill_first_range(&mut network, joiner);
    let is_joint = |n: &Network| n.metadata(0).all_movements().any(|(_, movement)| movement.is_joint);
    network.run_for(5_000);
    assert!(is_joint(&network), "a new replica that answers keeps its range");
    network.stop(joiner);
    network.run_until(1_500, |n| !is_joint(n));
}

#[test]
fn a_leaving_member_does_not_make_the_log_depend_on_a_member_that_has_just_died() {
    let mut network = Network::formed(1, 3);
    network.stop(2);
    let leaver = host(&network, 1);
    run(&mut network, 1, ChangeRequest::begin_leave(leaver));
    network.run_until(30_000, |n| state(n, 1) == MemberState::Left);
    let ticket = network.create_keyspace(0, "k");
    network.run_until(15_000, |n| n.done.contains_key(&ticket));
    network.done[&ticket].as_ref().unwrap();
}

#[test]
fn a_revocation_names_the_members_that_were_given_up() {
    let mut network = Network::formed(1, 3);
    [1, 2].into_iter().for_each(|place| network.stop(place));
    network.run_for(15_000);
    network.recover(0);
    network.request(0, 1, ChangeRequest::roles("REVOKE", true, |metadata| Ok((*metadata.roles).clone())));
    network.run_until(15_000, |n| n.done.contains_key(&1));
    assert_eq!(network.done[&1], Err(ChangeError::Unconfirmed { away: "10.0.0.2, 10.0.0.3".into() }));
}

#[test]
fn gossip_does_not_claim_a_checkpoint_that_is_missing() {
    let mut network = Network::formed(1, 2);
    let (failed, taken) = (network.metadata(0).position, network.metadata(0).position.next());
    let node = network.machines[1].life.as_mut().unwrap();
    node.publish_missing_checkpoints(&[failed]);
    node.publish_snapshot(taken);
    network.run_until(5_000, |n| n.cluster(0).has_checkpoint(host(n, 1), taken));
    assert!(!network.cluster(0).has_checkpoint(host(&network, 1), failed));
}
