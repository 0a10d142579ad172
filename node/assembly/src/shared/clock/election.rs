//! Chooses the time that a node uses, from the clocks of the live members. Pure.
//!
//! Every time is given as its *lead* over this node's monotonic clock, in microseconds. A lead stays the same until its clock is set.

/// A time that follows other nodes is adjusted once it is off by this much, in microseconds.
const DRIFT_US: u64 = 10_000;

/// How many clocks have confirmed a time. A time keeps its support when those clocks jump or their nodes stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Support {
    /// Only this node's own clock.
    Own,
    /// At least two clocks.
    Several,
    /// The clocks of more than half of the members.
    Majority,
}

/// The time that a node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    pub lead_us: i64,
    pub support: Support,
    /// Whether it is the time of the node's own clock.
    pub is_own: bool,
}

/// A measured time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub lead_us: i64,
    /// Half of the round trip: the time was read at some moment between the question and the answer.
    pub error_us: u64,
}

/// The inputs of a choice.
pub(super) struct Election {
    /// The result of the last choice.
    pub held: Time,
    /// This node's clock.
    pub own_us: i64,
    /// The clocks of the live members with their datacenters, including this node's clock if the node is a member.
    pub clocks: Vec<(Reading, u16)>,
    /// The times that other members use, if those have the support of a majority.
    pub vouched: Vec<Reading>,
    /// The number of members, alive or not.
    pub members: usize,
    pub max_skew_us: u64,
}

impl Reading {
    pub fn exact(lead_us: i64) -> Self {
        Reading { lead_us, error_us: 0 }
    }

    pub fn agrees(self, other: Reading, max_skew_us: u64) -> bool {
        self.lead_us.abs_diff(other.lead_us) <= max_skew_us + self.error_us + other.error_us
    }
}

impl Election {
    /// The time with the best support. A majority of present clocks beats a majority of the past.
    pub fn choose(&self) -> Time {
        let (held, own) = (Reading::exact(self.held.lead_us), Reading::exact(self.own_us));
        let votes = |time: &Reading| self.showing(*time).count();
        let has_majority = self.held.support == Support::Majority;
        if has_majority && self.is_shown_by_a_datacenter(held) {
            return self.follow(held, Support::Majority);
        }
        // This compares every clock with every other clock, so it comes after the usual case.
        // Of equal maxima the last one wins, so the held time stays in a tie.
        let commonest = self.clocks.iter().map(|(clock, _)| *clock).chain([held]).max_by_key(votes).unwrap_or(held);
        if 2 * votes(&commonest) > self.members {
            return self.follow(commonest, Support::Majority);
        }
        let vouched = || self.vouched.iter().copied().chain(has_majority.then_some(held));
        let vouchers = |time: &Reading| vouched().filter(|other| other.agrees(*time, self.max_skew_us)).count();
        match vouched().max_by_key(|time| (vouchers(time), votes(time))) {
            Some(time) => self.follow(time, Support::Majority),
            // The held time may only be that of the clocks that a starting node has heard first.
            None if votes(&own) >= votes(&commonest).max(2) => self.follow(own, Support::Several),
            None if votes(&commonest) > 1 => self.follow(commonest, Support::Several),
            None if self.held.support == Support::Several => self.follow(held, Support::Several),
            None => Time { lead_us: self.own_us, support: Support::Own, is_own: true },
        }
    }

    fn showing(&self, time: Reading) -> impl Iterator<Item = &(Reading, u16)> {
        self.clocks.iter().filter(move |(clock, _)| clock.agrees(time, self.max_skew_us))
    }

    /// Whether most clocks of some datacenter show a time, and at least two. The clocks of a datacenter often share their time server,
    /// so a larger datacenter must not outvote them.
    fn is_shown_by_a_datacenter(&self, time: Reading) -> bool {
        self.showing(time).any(|(_, datacenter)| {
            let is_there = |(_, other): &&(Reading, u16)| other == datacenter;
            let votes = self.showing(time).filter(is_there).count();
            votes > 1 && 2 * votes > self.clocks.iter().filter(is_there).count()
        })
    }

    /// Uses this node's own clock if that shows the chosen time, and otherwise the median of the clocks that do.
    fn follow(&self, chosen: Reading, support: Support) -> Time {
        let mut clocks: Vec<Reading> = self.showing(chosen).map(|(clock, _)| *clock).collect();
        clocks.sort_by_key(|clock| clock.lead_us);
        let median = clocks.get(clocks.len() / 2).copied().unwrap_or(chosen);
        // The two limits differ, so that a clock near the limit does not make the time go back and forth.
        let allowed_us = if self.held.is_own { self.max_skew_us + median.error_us } else { self.max_skew_us / 2 };
        let is_own = self.own_us.abs_diff(median.lead_us) <= allowed_us;
        let lead_us = match is_own {
            true => self.own_us,
            false if median.agrees(Reading::exact(self.held.lead_us), DRIFT_US) => self.held.lead_us,
            false => median.lead_us,
        };
        Time { lead_us, support, is_own }
    }
}

#[cfg(test)]
mod tests {
    use super::Support::{Majority, Own, Several};
    use super::*;

    /// Times are seconds. Each slice has the clocks of one datacenter, and the very first clock is the node's own.
    fn choose(held: (i64, Support), datacenters: &[&[i64]], vouched: &[i64], members: usize) -> (i64, Support) {
        let reading = |at_s: &i64| Reading::exact(at_s.saturating_mul(1_000_000));
        let clocks = datacenters.iter().zip(0..).flat_map(|(all, at)| all.iter().map(move |one| (reading(one), at)));
        let election = Election {
            held: Time { lead_us: reading(&held.0).lead_us, support: held.1, is_own: true },
            own_us: reading(&datacenters[0][0]).lead_us,
            clocks: clocks.collect(),
            vouched: vouched.iter().map(reading).collect(),
            members,
            max_skew_us: 2_000_000,
        };
        let time = election.choose();
        (time.lead_us / 1_000_000, time.support)
    }

    #[test]
    fn a_jump_counts_only_once_a_majority_has_made_it() {
        assert_eq!(choose((0, Majority), &[&[60, 0, 0]], &[0, 0], 3), (0, Majority));
        assert_eq!(choose((0, Majority), &[&[60, 60]], &[0], 5), (0, Majority));
        assert_eq!(choose((0, Majority), &[&[60]], &[], 3), (0, Majority));
        assert_eq!(choose((0, Several), &[&[60, 0]], &[], 5), (0, Several));
        assert_eq!(choose((0, Majority), &[&[0, 60, 60]], &[0, 0], 3), (60, Majority));
        assert_eq!(choose((0, Majority), &[&[60]], &[], 1), (60, Majority));
    }

    #[test]
    fn a_larger_datacenter_does_not_outvote_a_steady_one() {
        assert_eq!(choose((0, Majority), &[&[60, 60, 60], &[0, 0]], &[], 5), (0, Majority));
        assert_eq!(choose((0, Majority), &[&[60, 60, 60], &[60, 0]], &[], 5), (60, Majority));
    }

    #[test]
    fn a_starting_node_follows_only_a_confirmed_time() {
        assert_eq!(choose((-10, Own), &[&[-10, 0]], &[0], 3), (0, Majority));
        assert_eq!(choose((60, Own), &[&[60, 0, 0]], &[], 5), (0, Several));
        assert_eq!(choose((0, Own), &[&[0, 60]], &[], 5), (0, Own));
        assert_eq!(choose((60, Own), &[&[0]], &[], 5), (0, Own));
    }

    #[test]
    fn equal_datacenters_that_never_agreed_keep_their_own_times() {
        assert_eq!(choose((25, Several), &[&[0, 0, 0], &[25, 25, 25]], &[], 6), (0, Several));
    }

    /// The monotonic clock stands still while a machine is suspended.
    #[test]
    fn a_resumed_node_follows_its_only_live_peer() {
        assert_eq!(choose((0, Majority), &[&[60, 60]], &[60], 5), (60, Majority));
    }

    #[test]
    fn a_clock_within_the_skew_is_used_as_it_is() {
        assert_eq!(choose((0, Majority), &[&[2, 0, 0]], &[0, 0], 3), (2, Majority));
        assert_eq!(choose((4, Own), &[&[4, 2, 0, 0, 0]], &[], 5), (0, Majority));
        assert_eq!(choose((0, Majority), &[&[0, i64::MIN, i64::MAX]], &[], 3), (0, Majority));
    }
}
