//! Members hold about equally many replicas while a cluster grows and shrinks.

use std::collections::BTreeMap;

use starling_ring::{
    HostId, Member, Placement, ReplicationStrategy, Topology, Weights, allocate_tokens, allocate_tokens_by_weight,
    balance_tokens, balance_tokens_by_weight, pass_on_tokens,
};
use uuid::Uuid;

fn strategies() -> Vec<ReplicationStrategy> {
    let replicas =
        |factor: u32| ReplicationStrategy::NetworkTopology { datacenters: BTreeMap::from([("dc1".into(), factor)]) };
    vec![replicas(1), replicas(3)]
}

fn join(members: &mut Vec<Member>, racks: usize) {
    let rack = format!("rack{}", members.len() % racks);
    let tokens = allocate_tokens(members, "dc1", &rack, 16);
    // Host ids in random order, like real ones.
    let number = (members.len() as u128 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835);
    let member = Member::at(HostId(Uuid::from_u128(number)), [127, 0, 0, 1].into());
    members.push(Member { datacenter: "dc1".into(), rack, tokens, ..member });
    balance_tokens(members, &strategies());
}

/// The highest load as a multiple of the mean one.
fn highest_load(members: &[Member], strategy: &ReplicationStrategy) -> f64 {
    let topology = Topology::new(1, members.to_vec()).expect("distinct tokens");
    let mut loads = vec![0.0; members.len()];
    for (start, end, replicas) in Placement::new(&topology, strategy).ranges() {
        replicas.iter().for_each(|index| loads[usize::from(*index)] += start.distance_to(end) as f64);
    }
    loads.iter().copied().fold(0.0, f64::max) * loads.len() as f64 / loads.iter().sum::<f64>()
}

fn grows_evenly(racks: usize) {
    let mut members = Vec::new();
    for count in 1..=24 {
        join(&mut members, racks);
        let highest = strategies().iter().map(|strategy| highest_load(&members, strategy)).fold(0.0, f64::max);
        // Otherwise one rack has more members than another, and as many replicas.
        assert!(highest <= 1.1 || count % racks != 0, "{highest} at {count} members");
    }
}

#[test]
fn one_rack() {
    grows_evenly(1);
}

#[test]
fn three_racks() {
    grows_evenly(3);
}

/// The tokens that those get who inherit them add to their data, and not to what they are to have.
#[test]
fn leaves_and_joins_again() {
    for first in 0..8 {
        let mut members = Vec::new();
        (0..7).for_each(|_| join(&mut members, 1));
        let mut weights: Weights = members.iter().map(|member| (member.host_id, 16)).collect();
        while members.len() > 4 {
            let leaver = members.remove((first + members.len() * 3) % members.len());
            let hosts: Vec<HostId> = members.iter().map(|member| member.host_id).collect();
            let given = pass_on_tokens(members.clone(), &leaver, &hosts, &weights, &strategies());
            assert!(given.keys().all(|token| leaver.tokens.contains(token)));
            for (token, heir) in given {
                members.iter_mut().filter(|member| member.host_id == heir).for_each(|member| member.tokens.push(token));
            }
            let highest = strategies().iter().map(|strategy| highest_load(&members, strategy)).fold(0.0, f64::max);
            assert!(highest <= 1.1, "{highest} with {} members, first {first}", members.len());
        }
        let newcomer = HostId(Uuid::from_u128(99));
        let tokens = allocate_tokens_by_weight(&members, &weights, "dc1", 16);
        let member = Member::at(newcomer, [127, 0, 0, 1].into());
        members.push(Member { datacenter: "dc1".into(), rack: "rack0".into(), tokens, ..member });
        weights.insert(newcomer, 16);
        balance_tokens_by_weight(&mut members, &weights, &strategies());
        let highest = strategies().iter().map(|strategy| highest_load(&members, strategy)).fold(0.0, f64::max);
        assert!(highest <= 1.1, "{highest} after a join, first {first}");
    }
}
