//! Plans of rebalances. The oracle computes each member's bytes and share by itself. `--no-capture` shows the figures.
#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;

use starling_ring::rebalance::{Dataset, MemberPlan, Piece, plan};
use starling_ring::{
    HostId, Member, Placement, ReplicationStrategy, Token, Topology, Weights, allocate_tokens_by_weight,
    balance_tokens_by_weight, pass_on_tokens,
};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

const TERABYTE: f64 = 1e12;

fn replicas(factors: &[(&str, u32)]) -> ReplicationStrategy {
    let datacenters = factors.iter().map(|(name, factor)| ((*name).to_owned(), *factor)).collect();
    ReplicationStrategy::NetworkTopology { datacenters }
}

#[derive(Default)]
struct Ring {
    members: Vec<Member>,
    weights: Weights,
    draws: u64,
}

impl Ring {
    fn draw(&mut self, below: usize) -> usize {
        self.draws += 1;
        (xxh3_64(&self.draws.to_be_bytes()) % below as u64) as usize
    }

    fn add(&mut self, datacenter: &str, rack: usize, tokens: Vec<Token>) {
        let member = Member::at(HostId(Uuid::from_u128(self.draw(usize::MAX) as u128)), [127, 0, 0, 1].into());
        self.weights.insert(member.host_id, tokens.len());
        self.members.push(Member { datacenter: datacenter.into(), rack: format!("rack{rack}"), tokens, ..member });
    }

    fn add_random(&mut self, datacenter: &str, rack: usize, weight: usize) {
        let tokens = (0..weight).map(|_| Token(self.draw(usize::MAX) as i64)).collect();
        self.add(datacenter, rack, tokens);
    }

    fn join(&mut self, rack: usize, weight: usize) {
        self.add("dc1", rack, allocate_tokens_by_weight(&self.members, &self.weights, "dc1", weight));
        balance_tokens_by_weight(&mut self.members, &self.weights, &[1, 3].map(|count| replicas(&[("dc1", count)])));
    }

    fn remove(&mut self, index: usize) {
        let (leaver, strategies) = (self.members.remove(index), [1, 3].map(|count| replicas(&[("dc1", count)])));
        let hosts = Vec::from_iter(self.members.iter().map(|member| member.host_id));
        for (token, heir) in pass_on_tokens(self.members.clone(), &leaver, &hosts, &self.weights, &strategies) {
            self.members
                .iter_mut()
                .filter(|member| member.host_id == heir)
                .for_each(|member| member.tokens.push(token));
        }
    }

    /// The sizes that each member would report. `bytes` gives the size of a piece.
    fn pieces(
        &self,
        strategy: &ReplicationStrategy,
        bytes: impl Fn(Token, Token) -> f64,
    ) -> BTreeMap<HostId, Vec<Piece>> {
        let topology = Topology::new(1, self.members.clone()).expect("distinct tokens");
        let mut pieces = BTreeMap::<HostId, Vec<Piece>>::new();
        for (start, end, replicas) in Placement::new(&topology, strategy).ranges() {
            for index in replicas {
                let host = topology.members()[usize::from(*index)].host_id;
                pieces.entry(host).or_default().push((start, end, bytes(start, end) as u64));
            }
        }
        pieces
    }

    fn stored(&self, strategy: &ReplicationStrategy, bytes: impl Fn(Token, Token) -> f64) -> BTreeMap<HostId, f64> {
        let sum = |pieces: Vec<Piece>| pieces.iter().map(|(.., bytes)| *bytes as f64).sum();
        self.pieces(strategy, bytes).into_iter().map(|(host, pieces)| (host, sum(pieces))).collect()
    }

    fn rebalance(&mut self, strategy: &ReplicationStrategy, bytes: impl Fn(Token, Token) -> f64) -> Vec<MemberPlan> {
        let dataset = Dataset::measured(strategy.clone(), &Vec::from_iter(self.pieces(strategy, bytes).into_values()));
        let planned = plan(&self.members, &self.weights, &[dataset]).expect("distinct tokens");
        self.members = planned.iter().map(|one| one.member.clone()).collect();
        planned
    }

    /// The fullest member against its share, where the members of each group divide the group's bytes by their weights.
    fn fullest(&self, stored: &BTreeMap<HostId, f64>, group: impl Fn(&Member) -> String) -> f64 {
        let ratio = |member: &Member| {
            let peers = || self.members.iter().filter(|other| group(other) == group(member)).map(|other| other.host_id);
            let weight: usize = peers().map(|host| self.weights[&host]).sum();
            let share = peers().map(|host| stored[&host]).sum::<f64>() / weight as f64;
            stored[&member.host_id] / (share * self.weights[&member.host_id] as f64)
        };
        self.members.iter().map(ratio).fold(0.0, f64::max)
    }

    /// With one rack, or as many racks as replicas.
    fn fullest_of_racks(&self, strategy: &ReplicationStrategy) -> f64 {
        self.fullest(&self.stored(strategy, even), |member| format!("{} {}", member.datacenter, member.rack))
    }
}

fn even(start: Token, end: Token) -> f64 {
    TERABYTE * start.distance_to(end) as f64 / u64::MAX as f64
}

fn moved_bytes(planned: &[MemberPlan]) -> f64 {
    planned.iter().map(|one| one.incoming_bytes as f64).sum()
}

/// The least that any plan has to move.
fn needed_bytes(planned: &[MemberPlan]) -> f64 {
    planned.iter().map(|one| one.bytes[1].saturating_sub(one.bytes[0]) as f64).sum()
}

#[test]
fn large_nodes_that_join_racks_of_small_nodes_get_their_shares() {
    let mut ring = Ring::default();
    [16, 64].into_iter().for_each(|weight| (0..3).for_each(|rack| ring.join(rack, weight)));
    let fullest = ring.fullest_of_racks(&replicas(&[("dc1", 3)]));
    assert!(fullest <= 1.05, "{fullest}");
}

#[test]
fn any_joins_and_removals_with_mixed_weights_are_evened_out() {
    let (strategy, mut worst) = (replicas(&[("dc1", 3)]), [0.0; 2]);
    for seed in 0..12 {
        let (mut ring, racks) = (Ring { draws: seed << 32, ..Ring::default() }, [1, 3][seed as usize % 2]);
        (0..9).for_each(|number| ring.join(number % racks, 16));
        for _ in 0..8 {
            let (rack, weight, leaver) =
                (ring.draw(racks), [4, 8, 16, 32][ring.draw(4)], ring.draw(ring.members.len()));
            let in_rack = ring.members.iter().filter(|member| member.rack == ring.members[leaver].rack).count();
            if ring.draw(2) == 0 && in_rack > 8 / racks { ring.remove(leaver) } else { ring.join(rack, weight) }
        }
        let before = ring.fullest_of_racks(&strategy);
        ring.rebalance(&strategy, even);
        worst = [before.max(worst[0]), ring.fullest_of_racks(&strategy).max(worst[1])];
        assert_eq!(moved_bytes(&ring.rebalance(&strategy, even)), 0.0, "a second rebalance of seed {seed}");
    }
    println!("the fullest member has {:.3} of its share before, and {:.3} after", worst[0], worst[1]);
    assert!(worst[1] <= 1.05, "{worst:?}");
}

#[test]
fn random_tokens_are_evened_out_in_any_shape() {
    for (nodes, racks, tokens) in [(4, 1, 1), (7, 1, 2), (12, 2, 4), (20, 5, 16), (30, 3, 1), (6, 3, 256), (500, 5, 16)]
    {
        let (mut ring, strategy) = (Ring::default(), replicas(&[("dc1", 3)]));
        (0..nodes).for_each(|number| ring.add_random("dc1", number % racks, tokens));
        let planned = ring.rebalance(&strategy, even);
        let fullest = ring.fullest(&ring.stored(&strategy, even), |_| String::new());
        let moved = moved_bytes(&planned) / needed_bytes(&planned);
        println!("{nodes} nodes, {racks} racks, {tokens} tokens: {fullest:.3}, {moved:.2} of the least movement");
        assert!(fullest <= 1.05, "{fullest} with {nodes} nodes");
    }
}

#[test]
fn a_new_weight_moves_little_more_than_it_has_to() {
    for weight in [1, 8, 24, 64] {
        let (mut ring, strategy) = (Ring::default(), replicas(&[("dc1", 3)]));
        (0..18).for_each(|number| ring.join(number % 3, 16));
        ring.weights.insert(ring.members[4].host_id, weight);
        let planned = ring.rebalance(&strategy, even);
        let (fullest, moved) = (ring.fullest_of_racks(&strategy), moved_bytes(&planned) / needed_bytes(&planned));
        println!("weight {weight}: {fullest:.3}, {moved:.2} of the least movement");
        assert!(fullest <= 1.05 && moved <= 2.0, "weight {weight}: {fullest}, {moved}");
    }
}

#[test]
fn a_member_stores_at_most_one_copy_whatever_its_weight() {
    let (mut ring, strategy) = (Ring::default(), replicas(&[("dc1", 3)]));
    (0..4).for_each(|_| ring.join(0, 16));
    let large = ring.members[0].host_id;
    ring.weights.insert(large, 1_024);
    ring.rebalance(&strategy, even);
    for (host, bytes) in ring.stored(&strategy, even) {
        let share = if host == large { TERABYTE } else { TERABYTE * 2.0 / 3.0 };
        assert!((0.95..=1.05).contains(&(bytes / share)), "{bytes} of {share}");
    }
}

#[test]
fn the_stored_bytes_count_and_not_the_tokens() {
    let (mut ring, strategy) = (Ring::default(), replicas(&[("dc1", 2)]));
    (0..10).for_each(|_| ring.join(0, 16));
    // One range has half as many bytes as all other ranges together.
    let (first, last, _) = ring.pieces(&strategy, even)[&ring.members[0].host_id][5];
    let skewed = |start: Token, end: Token| {
        let overlap = if start.max(first) < end.min(last) { even(start.max(first), end.min(last)) } else { 0.0 };
        even(start, end) + TERABYTE / 2.0 * overlap / even(first, last)
    };
    let fullest = |ring: &Ring| ring.fullest(&ring.stored(&strategy, skewed), |_| String::new());
    assert!(fullest(&ring) > 2.0);
    ring.rebalance(&strategy, skewed);
    assert!(fullest(&ring) <= 1.05, "{}", fullest(&ring));
}

#[test]
fn one_rebalance_makes_room_for_a_large_partition() {
    for (seed, nodes, fraction) in (0..24).map(|seed| (seed, [4, 6, 12][seed % 3], [0.3, 0.5][seed % 2])) {
        let (mut ring, strategy) = (Ring { draws: (seed as u64) << 32, ..Ring::default() }, replicas(&[("dc1", 3)]));
        (0..nodes).for_each(|_| ring.add_random("dc1", 0, 16));
        let (token, size) = (Token(ring.draw(usize::MAX) as i64), fraction * TERABYTE * 3.0 / f64::from(nodes));
        let bytes = |start, end| even(start, end) + if start < token && token <= end { size } else { 0.0 };
        let bounds = [Token::MIN, Token(token.0 - 1), token, Token::MAX];
        let pieces = Vec::from_iter(bounds.array_windows().map(|&[start, end]| (start, end, bytes(start, end) as u64)));
        let datasets = [Dataset::measured(strategy.clone(), &[pieces])];
        let planned = plan(&ring.members, &ring.weights, &datasets).expect("distinct tokens");
        ring.members = planned.into_iter().map(|one| one.member).collect();
        let fullest = ring.fullest(&ring.stored(&strategy, bytes), |_| String::new());
        assert!(fullest <= 1.05, "{fullest} in seed {seed}");
        let again = plan(&ring.members, &ring.weights, &datasets).expect("distinct tokens");
        assert!(moved_bytes(&again) < size / 2.0, "the partition moves again in seed {seed}");
    }
}

#[test]
fn a_node_that_is_behind_with_compactions_causes_no_movement() {
    let (mut ring, strategy) = (Ring::default(), replicas(&[("dc1", 3)]));
    (0..8).for_each(|_| ring.join(0, 16));
    ring.rebalance(&strategy, even);
    let mut pieces = Vec::from_iter(ring.pieces(&strategy, even).into_values());
    pieces[0].iter_mut().for_each(|(.., bytes)| *bytes *= 2);
    let planned = plan(&ring.members, &ring.weights, &[Dataset::measured(strategy, &pieces)]).expect("distinct tokens");
    assert!(moved_bytes(&planned) < 0.002 * TERABYTE, "{}", moved_bytes(&planned));
}

#[test]
fn several_datacenters_are_balanced_with_either_strategy() {
    for strategy in [replicas(&[("dc1", 3), ("dc2", 2)]), ReplicationStrategy::Simple { replication_factor: 3 }] {
        let mut ring = Ring::default();
        (0..16).for_each(|number| ring.add_random(["dc1", "dc2"][number % 2], 0, 8));
        ring.rebalance(&strategy, even);
        assert!(ring.fullest_of_racks(&strategy) <= 1.05, "{} with {strategy}", ring.fullest_of_racks(&strategy));
    }
}

#[test]
fn an_empty_cluster_is_balanced_for_three_replicas() {
    let mut ring = Ring::default();
    (0..9).for_each(|_| ring.add_random("dc1", 0, 4));
    let planned = plan(&ring.members, &ring.weights, &[]).expect("distinct tokens");
    ring.members = planned.iter().map(|one| one.member.clone()).collect();
    assert!(moved_bytes(&planned) == 0.0 && ring.fullest_of_racks(&replicas(&[("dc1", 3)])) <= 1.05);
}
