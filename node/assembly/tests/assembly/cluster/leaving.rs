//! Members that leave, and what waits for them meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_catalog::schema::Schema;
use starling_cluster::{ChangeRequest, MemberState, Metadata};
use starling_ring::{HostId, ReplicationStrategy, Topology};

use super::network::Network;

fn host(network: &Network, place: usize) -> HostId {
    network.machines[place].identity.member.host_id
}

/// Asks at `place` that a member leaves; its entry is there, and the member still is too.
fn begin_leave(network: &mut Network, place: usize, leaves: HostId) {
    let ticket = 1_000 + network.now_ms;
    network.request(place, ticket, ChangeRequest::begin_leave(leaves));
    network.run_until(15_000, |n| n.done.contains_key(&ticket));
    network.done[&ticket].as_ref().unwrap();
    assert_eq!(network.metadata(place).member_state(leaves), MemberState::Leaving);
}

#[test]
fn schema_changes_do_not_wait_for_a_leaving_member() {
    let mut network = Network::formed(1, 3);
    let leaves = host(&network, 2);
    network.create_keyspace(0, "k");
    network.run_for(1_000);
    begin_leave(&mut network, 0, leaves);
    let table = network.create_table(0, "k");
    let keyspace = network.create_keyspace(0, "j");
    network.run_until(1_000, |n| n.done.contains_key(&keyspace));
    network.done[&keyspace].as_ref().unwrap();
    network.run_until(1_000, |n| n.done.contains_key(&table));
    network.done[&table].as_ref().unwrap();
    network.run_until(10_000, |n| n.metadata(0).member_state(leaves) == MemberState::Left);
}

/// Each request alone would leave enough members for the replicas.
#[test]
fn of_two_that_want_to_leave_at_once_one_has_to_stay() {
    for seed in 0..10 {
        let mut network = Network::formed(seed, 3);
        network.create_keyspace(0, "k");
        network.run_for(1_000);
        let more_replicas = |metadata: &Metadata| {
            let mut schema = metadata.schema.clone();
            let keyspace = schema.keyspaces.get_mut("k").expect("it is there");
            Arc::make_mut(keyspace).replication = ReplicationStrategy::Simple { replication_factor: 2 };
            Ok(Some(schema))
        };
        network.request(0, 100, ChangeRequest::schema("ALTER KEYSPACE", more_replicas));
        network.run_for(1_000);
        let table = network.create_table(0, "k");
        network.run_until(5_000, |n| n.done.contains_key(&table));
        let leaving = [host(&network, 1), host(&network, 2)];
        for (ticket, leaves) in [(201, leaving[0]), (202, leaving[1])] {
            let place = (ticket - 200) as usize;
            network.request(place, ticket, ChangeRequest::begin_leave_if_enough_stay(leaves));
        }
        network.run_until(15_000, |n| n.done.contains_key(&201) && n.done.contains_key(&202));
        let refused: Vec<_> = [201, 202].iter().filter_map(|ticket| network.done[ticket].as_ref().err()).collect();
        let said = format!("{refused:?}");
        assert!(refused.len() == 1 && said.contains("more replicas than there would be members left"), "{said}");
    }
}

/// It was away when it was taken out; all members that it knows have left since, and its seeds with them.
#[test]
fn who_was_taken_out_while_away_and_knows_nobody_is_told() {
    let mut network = Network::formed(1, 3);
    let away = 2;
    network.stop(away);
    network.grow(4..=6);
    for leaves in [away, 0, 1] {
        let host = host(&network, leaves);
        begin_leave(&mut network, 4, host);
        network.run_until(60_000, |n| n.metadata(4).member(host).is_none());
    }
    network.run_until(10_000, |n| n.machines[0].fatal.is_some() && n.machines[1].fatal.is_some());
    network.start(away);
    network.run_until(60_000, |n| n.machines[away].fatal.is_some());
    let reason = network.machines[away].fatal.as_ref().unwrap();
    assert!(reason.contains("has left"), "{reason}");
}

/// The only one that is left to go on from was on its way out.
#[test]
fn a_log_is_recovered_by_a_member_that_was_leaving() {
    let mut network = Network::formed(1, 3);
    let own = host(&network, 0);
    begin_leave(&mut network, 1, own);
    network.run_until(100, |n| n.metadata(0).member_state(own) == MemberState::Leaving);
    let others = [host(&network, 1), host(&network, 2)];
    network.stop(1);
    network.stop(2);
    network.run_until(60_000, |n| others.iter().all(|other| !n.cluster(0).is_alive(*other)));
    let position = network.recover(0);
    assert_eq!(network.metadata(0).position, position);
    assert_eq!(network.metadata(0).member_state(own), MemberState::Normal);
    let ticket = network.create_keyspace(0, "k");
    network.run_until(15_000, |n| n.done.contains_key(&ticket));
    network.done[&ticket].as_ref().unwrap();
}

/// The tokens of a member that leaves go to others, and are its own again if it stays.
#[test]
fn heirs_get_tokens_once_a_member_has_left() {
    let mut network = Network::formed(3, 4);
    // The member that has joined last needs no heirs: the ring was balanced without it.
    let (stays, leaves) = (host(&network, 1), host(&network, 2));
    let tokens = network.metadata(0).members.iter().map(|member| member.tokens.clone()).collect::<Vec<_>>();
    network.create_keyspace(0, "k");
    network.run_for(1_000);
    let table = network.create_table(0, "k");
    network.run_until(1_000, |n| n.done.contains_key(&table));

    begin_leave(&mut network, 0, stays);
    assert!(!network.metadata(0).heirs.is_empty());
    network.request(0, 7, ChangeRequest::abort_leave(stays));
    network.run_until(5_000, |n| n.metadata(0).member_state(stays) == MemberState::Normal);
    let metadata = network.metadata(0);
    assert!(metadata.heirs.is_empty() && metadata.weights.is_empty());
    assert_eq!(metadata.members.iter().map(|member| member.tokens.clone()).collect::<Vec<_>>(), tokens);

    // Nobody moves data here: it leaves once there is none.
    begin_leave(&mut network, 0, leaves);
    let without_keyspaces =
        |metadata: &Metadata| Ok(Some(Schema { keyspaces: BTreeMap::new(), ..metadata.schema.clone() }));
    network.request(0, 8, ChangeRequest::schema("DROP KEYSPACE k", without_keyspaces));
    let (heirs, ring) = (network.metadata(0).heirs.clone(), network.metadata(0).topology().unwrap());
    network.run_until(60_000, |n| n.metadata(0).member_state(leaves) == MemberState::Left);
    let metadata = network.metadata(0);
    assert!(metadata.heirs.is_empty() && !heirs.is_empty());
    for (token, heir) in heirs {
        assert!(metadata.member(heir).is_some_and(|member| member.tokens.contains(&token)));
        assert_eq!(metadata.weights.get(&heir), Some(&4));
    }
    let places = |ring: &Topology| {
        let members = ring.members().iter().filter(|member| member.host_id != leaves);
        members.map(|member| (member.host_id, member.tokens.clone())).collect::<Vec<_>>()
    };
    assert_eq!(places(&metadata.topology().unwrap()), places(&ring), "no range moves a second time");
}
