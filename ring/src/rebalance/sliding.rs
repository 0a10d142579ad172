//! Balances a ring by sliding tokens between their neighbours.
//!
//! The order of the tokens stays, so each range keeps its replicas. A slide only hands a slice of one range to the next range. That changes the
//! loads of the few members that are replicas of only one of the two ranges, and the best length of the slice has a closed form
//! if the bytes are evenly spread.

use super::loads::Goal;
use crate::{Member, Placement, Token, Topology};

/// A range keeps at least the mean length of all ranges divided by this.
const SHORTEST_DIVISOR: u64 = 256;
/// Maximum number of slides for each token.
const SLIDES_PER_TOKEN: usize = 16;
/// A slide must lower the unevenness by this fraction of the smallest share.
const GAIN_MIN: f64 = 1e-6;

/// A member that is a replica of a dataset on only one side of a token.
struct Difference {
    member: usize,
    dataset: usize,
    /// 1 if it is a replica of the range before the token, and -1 if it is a replica of the range after it.
    side: f64,
}

#[derive(Clone, Copy, Default)]
struct Slide {
    /// By how much the unevenness falls.
    gain: f64,
    /// The number of tokens by which the token moves; negative if it moves back.
    distance: i64,
}

struct Slider<'a> {
    goal: &'a Goal<'a>,
    ring: Vec<(Token, u16)>,
    /// For each token, sorted by member.
    differences: Vec<Vec<Difference>>,
    loads: Vec<f64>,
}

/// Returns the members with their new tokens, in the order of the topology.
pub(super) fn slide_tokens(topology: &Topology, goal: &Goal<'_>) -> Vec<Member> {
    let mut slider = Slider::new(topology, goal);
    let count = slider.ring.len();
    let mut places_by_member = vec![Vec::new(); goal.shares.len()];
    for (place, differences) in slider.differences.iter().enumerate() {
        differences.iter().for_each(|difference| places_by_member[difference.member].push(place));
    }
    let mut slides = Vec::from_iter((0..count).map(|place| slider.best_slide(place)));
    let gain_min = GAIN_MIN * goal.shares.iter().copied().filter(|share| *share > 0.0).fold(f64::MAX, f64::min);
    for _ in 0..SLIDES_PER_TOKEN * count {
        let best = slides.iter().enumerate().max_by(|(_, a), (_, b)| a.gain.total_cmp(&b.gain));
        let Some((place, slide)) = best.filter(|(_, slide)| slide.gain > gain_min) else { break };
        if goal.is_reached(&slider.loads) {
            break;
        }
        slider.carry_out(place, slide.distance);
        let members = slider.differences[place].iter().map(|difference| difference.member);
        let concerned = members.flat_map(|member| places_by_member[member].iter().copied());
        for other in concerned.chain([(place + 1) % count, (place + count - 1) % count]) {
            slides[other] = slider.best_slide(other);
        }
    }
    let mut members = topology.members().to_vec();
    members.iter_mut().for_each(|member| member.tokens.clear());
    slider.ring.into_iter().for_each(|(token, owner)| members[usize::from(owner)].tokens.push(token));
    members
}

impl<'a> Slider<'a> {
    fn new(topology: &Topology, goal: &'a Goal<'a>) -> Self {
        let ring = topology.ring().to_vec();
        let placements = Vec::from_iter(goal.datasets.iter().map(|data| Placement::new(topology, &data.strategy)));
        let differences_at = |place: usize| {
            let mut found = Vec::new();
            for (dataset, placement) in placements.iter().enumerate() {
                let [before, after] = [place, (place + 1) % ring.len()].map(|at| placement.replicas(ring[at].0));
                for (these, those, side) in [(before, after, 1.0), (after, before, -1.0)] {
                    let only_here = these.iter().filter(|member| !those.contains(member));
                    found.extend(only_here.map(|member| Difference { member: usize::from(*member), dataset, side }));
                }
            }
            found.sort_by_key(|difference| difference.member);
            found
        };
        let differences = (0..ring.len()).map(differences_at).collect();
        Slider { goal, differences, loads: goal.loads(topology), ring }
    }

    fn best_slide(&self, place: usize) -> Slide {
        let count = self.ring.len();
        let [before, token, after] = [count - 1, 0, 1].map(|step| self.ring[(place + step) % count].0);
        let [forward, back] =
            [((token, after), 1.0), ((before, token), -1.0)].map(|(range, sign)| self.slide_into(place, range, sign));
        if forward.gain > back.gain { forward } else { back }
    }

    /// The best slide of a token into one of its two ranges. `sign` is 1 for the range after the token, and -1 for the range before it.
    fn slide_into(&self, place: usize, (start, end): (Token, Token), sign: f64) -> Slide {
        let (slope, curvature) = self.effect(place, (start, end), sign);
        let length = start.distance_to(end);
        let room = length.saturating_sub(u64::MAX / self.ring.len() as u64 / SHORTEST_DIVISOR).min(u64::MAX / 4);
        if slope >= 0.0 || room == 0 {
            return Slide::default();
        }
        let fraction = (-slope / curvature).min(room as f64 / length as f64);
        let expected = Slide {
            gain: -fraction * (2.0 * slope + curvature * fraction),
            distance: (sign * fraction * length as f64) as i64,
        };
        if self.measured(place, expected.distance).gain >= expected.gain / 2.0 {
            return expected;
        }
        // The range's bytes are far from evenly spread, as with a large partition. Find the distance at which the loads overshoot.
        let (mut short, mut long) = (0, sign as i64 * room as i64);
        while (long - short).abs() > 1 {
            let middle = short.midpoint(long);
            let (slope, curvature) = self.effect(place, self.slice(place, middle), sign);
            *(if slope + curvature < 0.0 { &mut short } else { &mut long }) = middle;
        }
        let [short, long] = [short, long].map(|distance| self.measured(place, distance));
        if long.gain > short.gain { long } else { short }
    }

    /// The slope and the curvature of the unevenness while a token slides over these tokens.
    fn effect(&self, place: usize, (start, end): (Token, Token), sign: f64) -> (f64, f64) {
        let (mut slope, mut curvature) = (0.0, 0.0);
        for of_member in self.differences[place].chunk_by(|a, b| a.member == b.member) {
            let member = of_member[0].member;
            let change: f64 =
                of_member.iter().map(|one| sign * one.side * self.goal.datasets[one.dataset].load(start, end)).sum();
            slope += change * (self.goal.ratio(&self.loads, member) - 1.0);
            curvature += change * change / self.goal.shares[member];
        }
        (slope, curvature)
    }

    /// A slide with the gain that the bytes of its slice give.
    fn measured(&self, place: usize, distance: i64) -> Slide {
        if distance == 0 {
            return Slide::default();
        }
        let (slope, curvature) = self.effect(place, self.slice(place, distance), distance.signum() as f64);
        Slide { gain: -(2.0 * slope + curvature), distance }
    }

    /// The tokens over which a token slides. The distance is not 0.
    fn slice(&self, place: usize, distance: i64) -> (Token, Token) {
        let from = self.ring[place].0;
        let to = Token(from.0.wrapping_add(distance));
        if distance > 0 { (from, to) } else { (to, from) }
    }

    fn carry_out(&mut self, place: usize, distance: i64) {
        let (start, end) = self.slice(place, distance);
        for Difference { member, dataset, side } in self.differences[place].iter().filter(|_| distance != 0) {
            self.loads[*member] += distance.signum() as f64 * side * self.goal.datasets[*dataset].load(start, end);
        }
        self.ring[place].0 = if distance > 0 { end } else { start };
    }
}
