//! Balances replicas: [`allocate_tokens`](crate::allocate_tokens) gives a new member its share of the ring, which is its load
//! only where there is one replica. The tokens of a member that leaves go to those that then have the least.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::placement::Placement;
use crate::{HostId, Member, ReplicationStrategy, Token, Topology};

/// Number of places that are tried for the tokens of a member. More make the load more even: 600 leave differences of some
/// percent.
const TRIES: usize = 600;
const TRIES_MIN: usize = 50;
/// Tries times tokens in the ring, so that a large ring does not take longer than a fraction of a second.
const WORK_MAX: usize = 1_000_000;
/// How often each token of a leaving member may find a better heir.
const ROUNDS: usize = 3;

/// How much data each member is to have, relative to the others: the number of tokens that it joined with.
pub type Weights = BTreeMap<HostId, usize>;

/// The weights of members that have the tokens that they joined with.
pub fn weights_of(members: &[Member]) -> Weights {
    members.iter().map(|member| (member.host_id, member.tokens.len())).collect()
}

/// Moves the tokens of the last member, which joins, until all members of its datacenter hold about equally much for
/// their number of tokens, with each of these strategies. The result depends on the arguments alone.
///
/// The members are to have different tokens, as [`Topology::new`] wants it.
pub fn balance_tokens(members: &mut [Member], strategies: &[ReplicationStrategy]) {
    balance_tokens_by_weight(members, &weights_of(members), strategies);
}

/// The same, for their weights.
pub fn balance_tokens_by_weight(members: &mut [Member], weights: &Weights, strategies: &[ReplicationStrategy]) {
    let Some(last) = members.len().checked_sub(1) else { return };
    let ring_length: usize = members.iter().map(|member| member.tokens.len()).sum();
    let datacenter = members[last].datacenter.clone();
    let unevenness = |members: &[Member]| unevenness(members, &datacenter, weights, strategies);
    let Some(mut lowest) = unevenness(members).filter(|_| !members[last].tokens.is_empty()) else { return };
    let tries = (WORK_MAX / ring_length.max(1)).clamp(TRIES_MIN, TRIES);
    for number in 0..tries as u64 {
        let random =
            |what: u8| xxh3_64(&[members[last].host_id.0.as_bytes(), &number.to_be_bytes()[..], &[what]].concat());
        let place = (random(0) % members[last].tokens.len() as u64) as usize;
        let before = members[last].tokens[place];
        // A third of the tries go anywhere, the others to places nearer and nearer, in both directions.
        let distance = random(1).cast_signed() >> if number % 3 == 0 { 0 } else { random(2) % 12 };
        members[last].tokens[place] = Token(before.0.wrapping_add(distance));
        // `None`: another member has that token.
        match unevenness(members) {
            Some(unevenness) if unevenness < lowest && members[last].tokens[place] != Token::MIN => lowest = unevenness,
            _ => members[last].tokens[place] = before,
        }
    }
    members[last].tokens.sort_unstable();
}

/// Assigns the tokens of a leaving member to other members of its datacenter, so that its data goes to the members that
/// have the least data. A token that would not improve the balance is left out, and the next owner in the ring gets its
/// range. The result depends on the arguments alone.
///
/// `others` are the members that stay, and `heirs` those of them that may get tokens.
pub fn pass_on_tokens(
    mut others: Vec<Member>,
    leaver: &Member,
    heirs: &[HostId],
    weights: &Weights,
    strategies: &[ReplicationStrategy],
) -> BTreeMap<Token, HostId> {
    let datacenter = leaver.datacenter.as_str();
    let mut given = BTreeMap::new();
    let ring_length: usize = others.iter().chain([leaver]).map(|member| member.tokens.len()).sum();
    let candidates_max = (WORK_MAX / (ring_length * leaver.tokens.len() * ROUNDS).max(1)).max(1);
    let Some(mut lowest) = unevenness(&others, datacenter, weights, strategies) else { return given };
    for token in std::iter::repeat_n(&leaver.tokens, ROUNDS).flatten().copied() {
        let before = given.get(&token).copied();
        let mut best = before;
        let least = least_loaded(&others, datacenter, weights, strategies).into_iter();
        let candidates = least.filter(|host| heirs.contains(host)).take(candidates_max).map(Some).chain([None]);
        for heir in candidates.filter(|heir| *heir != before) {
            give(&mut others, token, heir);
            if let Some(unevenness) = unevenness(&others, datacenter, weights, strategies).filter(|now| *now < lowest) {
                (lowest, best) = (unevenness, heir);
            }
        }
        give(&mut others, token, best);
        match best {
            Some(heir) => _ = given.insert(token, heir),
            None => _ = given.remove(&token),
        }
    }
    given
}

fn give(members: &mut [Member], token: Token, heir: Option<HostId>) {
    for member in members {
        member.tokens.retain(|held| *held != token);
        if Some(member.host_id) == heir {
            member.tokens.push(token);
        }
    }
}

/// The members of a datacenter, those first that have the least for their weight.
fn least_loaded(
    members: &[Member],
    datacenter: &str,
    weights: &Weights,
    strategies: &[ReplicationStrategy],
) -> Vec<HostId> {
    let Ok(topology) = Topology::new(1, members.to_vec()) else { return Vec::new() };
    let mut sums = vec![0.0; topology.members().len()];
    for strategy in strategies {
        loads(&topology, strategy).iter().zip(&mut sums).for_each(|(load, sum)| *sum += load);
    }
    let here = topology.members().iter().zip(sums).filter(|(member, _)| member.datacenter == datacenter);
    let mut here: Vec<(f64, HostId)> =
        here.map(|(member, load)| (load / weight(weights, member), member.host_id)).collect();
    here.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    here.into_iter().map(|(_, host)| host).collect()
}

fn weight(weights: &Weights, member: &Member) -> f64 {
    weights.get(&member.host_id).map_or(1.0, |weight| (*weight).max(1) as f64)
}

/// How far the loads in a datacenter are from equal. Large differences count for more than many small ones.
fn unevenness(
    members: &[Member],
    datacenter: &str,
    weights: &Weights,
    strategies: &[ReplicationStrategy],
) -> Option<f64> {
    let topology = Topology::new(1, members.to_vec()).ok()?;
    let here = |member: &&Member| member.datacenter == datacenter && !member.tokens.is_empty();
    let weight_sum: f64 = members.iter().filter(here).map(|member| weight(weights, member)).sum();
    let uneven = strategies.iter().map(|strategy| {
        let loads = loads(&topology, strategy);
        let loads = topology.members().iter().zip(&loads).filter(|(member, _)| here(member));
        let all: f64 = loads.clone().map(|(_, load)| load).sum();
        let of_fair = loads.map(|(member, load)| load * weight_sum / (all * weight(weights, member)));
        if all > 0.0 { of_fair.map(|part| (part - 1.0).powi(4)).sum::<f64>() } else { 0.0 }
    });
    Some(uneven.sum())
}

/// The part of the ring of which each member is a replica.
fn loads(topology: &Topology, strategy: &ReplicationStrategy) -> Vec<f64> {
    let mut loads = vec![0.0; topology.members().len()];
    for (start, end, replicas) in Placement::new(topology, strategy).ranges() {
        for index in replicas {
            loads[usize::from(*index)] += start.distance_to(end) as f64;
        }
    }
    loads
}
