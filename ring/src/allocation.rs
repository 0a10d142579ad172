//! Chooses the tokens of a joining member, so that ownership within its datacenter stays balanced.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use crate::balance::{Weights, weights_of};
use crate::{HostId, Member, Token};

/// Number of tokens in the ring.
const RING: u128 = 1 << 64;
/// Two ranges count as equally long if they differ by less than one part in this many. Cuts leave rounding errors.
const LENGTH_TOLERANCE: u128 = 1 << 20;

/// A member of the datacenter, with the ranges that it can give tokens from.
struct Owner {
    /// Number of tokens that it joined with. Its fair share of the ring is proportional to that.
    weight: u128,
    share: u128,
    /// `(length, start)` of each range; `start` is exclusive.
    ranges: BTreeSet<(u128, Token)>,
}

impl Owner {
    /// Removes the largest range. Among ranges of equal length, it is the range that is farthest from the `chosen` tokens,
    /// so that the new member's tokens spread over the whole ring.
    fn take_range(&mut self, chosen: &[Token]) -> Option<(u128, Token)> {
        let (longest, _) = *self.ranges.last()?;
        let clearance = |(length, start): &(u128, Token)| {
            let middle = start.advanced_by((length / 2) as u64);
            chosen.iter().map(|token| token.distance_to(middle).min(middle.distance_to(*token))).min()
        };
        let largest = self.ranges.range((longest - longest / LENGTH_TOLERANCE, Token::MIN)..);
        let range = largest.copied().max_by_key(clearance)?;
        self.ranges.take(&range)
    }
}

/// Chooses `num_tokens` tokens for a member that joins `rack` of `datacenter`.
///
/// The new member takes its fair share, in proportion to its tokens, from the members that own the most for theirs: for
/// each token, a part of one range. The result depends on the arguments alone, and contains no token of another member.
/// Racks do not matter: ownership is balanced over the datacenter, and the placement spreads replicas over racks.
pub fn allocate_tokens(members: &[Member], datacenter: &str, _rack: &str, num_tokens: usize) -> Vec<Token> {
    allocate_tokens_by_weight(members, &weights_of(members), datacenter, num_tokens)
}

/// The same, where members may have other tokens than those that they joined with.
pub fn allocate_tokens_by_weight(
    members: &[Member],
    weights: &Weights,
    datacenter: &str,
    num_tokens: usize,
) -> Vec<Token> {
    let mut used: BTreeSet<Token> = members.iter().flat_map(|member| member.tokens.iter().copied()).collect();
    used.insert(Token::MIN);
    let mut owners = owners_of(members, weights, datacenter);
    let mut tokens = Vec::with_capacity(num_tokens);
    if owners.is_empty() {
        spread_evenly(datacenter, num_tokens, &mut used, &mut tokens);
    } else {
        let weight_sum: u128 = owners.iter().map(|owner| owner.weight).sum();
        let mut need = RING / (weight_sum + num_tokens as u128).max(1) * num_tokens as u128;
        for left in (1..=num_tokens).rev() {
            let Some((token, taken)) = cut(&mut owners, need, left, &tokens, &mut used) else {
                break;
            };
            need = need.saturating_sub(taken);
            tokens.push(token);
        }
    }
    tokens.sort_unstable();
    tokens
}

/// For the first member of a datacenter: evenly spread tokens, with an offset derived from its name.
fn spread_evenly(datacenter: &str, num_tokens: usize, used: &mut BTreeSet<Token>, tokens: &mut Vec<Token>) {
    let offset = xxh3_64(datacenter.as_bytes());
    for i in 0..num_tokens {
        let step = (RING * i as u128 / num_tokens as u128) as u64;
        let mut token = Token::MIN.advanced_by(offset.wrapping_add(step));
        while !used.insert(token) {
            token = token.advanced_by(1);
        }
        tokens.push(token);
    }
}

fn owners_of(members: &[Member], weights: &Weights, datacenter: &str) -> Vec<Owner> {
    let mut by_host: BTreeMap<HostId, Owner> = BTreeMap::new();
    let mut ring: Vec<(Token, HostId)> = Vec::new();
    for member in members.iter().filter(|member| member.datacenter == datacenter && !member.tokens.is_empty()) {
        let weight = weights.get(&member.host_id).map_or(1, |weight| (*weight).max(1) as u128);
        by_host.insert(member.host_id, Owner { weight, share: 0, ranges: BTreeSet::new() });
        ring.extend(member.tokens.iter().map(|&token| (token, member.host_id)));
    }
    ring.sort_unstable();
    let mut start = ring.last().map_or(Token::MIN, |&(token, _)| token);
    for &(end, host) in &ring {
        let length = if ring.len() == 1 { RING } else { u128::from(start.distance_to(end)) };
        if let Some(owner) = by_host.get_mut(&host) {
            owner.share += length;
            owner.ranges.insert((length, start));
        }
        start = end;
    }
    by_host.into_values().collect()
}

/// Takes a part of the largest range of the member that owns the most for its tokens. Returns the new token and the
/// length taken; `None` if no range can be divided any more.
fn cut(
    owners: &mut [Owner],
    need: u128,
    left: usize,
    chosen: &[Token],
    used: &mut BTreeSet<Token>,
) -> Option<(Token, u128)> {
    owners.sort_by(|a, b| (b.share * a.weight).cmp(&(a.share * b.weight)));
    let level = level_after(owners, need, left);
    let donor = owners.iter_mut().find(|owner| owner.ranges.last().is_some_and(|&(length, _)| length > 2))?;
    let excess = donor.share.saturating_sub(level * donor.weight);
    // With more tokens left than donors, each donor gives several parts.
    let pieces = (excess * left as u128).checked_div(need).unwrap_or(1).max(1);
    let (length, start) = donor.take_range(chosen)?;
    let taken = (excess / pieces).clamp(1, length - 1);
    let end_of_range = start.advanced_by(length as u64);
    let mut token = start.advanced_by(taken as u64);
    while used.contains(&token) {
        token = token.advanced_by(1);
        if token == end_of_range {
            // All tokens after it belong to other datacenters: search before it, else give the range up.
            token = first_free(start, length, used)?;
        }
    }
    used.insert(token);
    let taken = u128::from(start.distance_to(token));
    donor.share -= taken;
    donor.ranges.insert((length - taken, token));
    Some((token, taken))
}

fn first_free(start: Token, length: u128, used: &BTreeSet<Token>) -> Option<Token> {
    (1..length as u64).map(|step| start.advanced_by(step)).find(|token| !used.contains(token))
}

/// The share per token that remains for the members that own the most, if together they give `need` in at most `left`
/// parts. `owners` must be sorted, the largest share first.
fn level_after(owners: &[Owner], need: u128, left: usize) -> u128 {
    let (mut share, mut weight, mut level) = (0, 0, 0);
    for owner in owners.iter().take(left) {
        if weight > 0 && owner.share <= level * owner.weight {
            break;
        }
        share += owner.share;
        weight += owner.weight;
        level = share.saturating_sub(need) / weight;
    }
    level
}
