//! No acknowledged write loses to an earlier write because a server's clock was wrong.

use std::collections::BTreeMap;

use starling_ring::ConsistencyLevel;

use super::table::{Kind, Probe};

/// Good clocks may order two writes wrongly if less than this lies between them, in microseconds.
const SKEW_US: u64 = 4_000_000;

/// An acknowledged write.
#[derive(Debug)]
struct Write {
    probe: Probe,
    ended_us: u64,
    /// Whether all replicas were healthy.
    has_reached_all: bool,
}

impl Write {
    fn is_at_quorum(&self) -> bool {
        matches!(self.probe.level, ConsistencyLevel::Quorum | ConsistencyLevel::All)
    }

    fn must_replace(&self, earlier: &Write) -> bool {
        // The nodes cannot know that a driver's clock is better than their own clocks.
        let is_of_driver = |write: &Write| write.probe.kind == Kind::WriteWithDriverTimestamp;
        self.probe.key == earlier.probe.key
            && self.probe.began_us > earlier.ended_us + SKEW_US
            && self.is_at_quorum()
            && (earlier.is_at_quorum() || self.has_reached_all)
            && (is_of_driver(self) || !is_of_driver(earlier))
    }
}

/// The acknowledged writes, by their values.
#[derive(Default)]
pub(super) struct LastWrites(BTreeMap<i64, Write>);

impl LastWrites {
    pub fn acknowledged(&mut self, value: i64, probe: Probe, ended_us: u64, has_reached_all: bool) {
        self.0.insert(value, Write { probe, ended_us, has_reached_all });
    }

    /// The write that a read at QUORUM has lost, if it shows this value.
    pub fn problem(&self, shown: i64) -> Option<String> {
        let earlier = self.0.get(&shown)?;
        let (value, lost) = self.0.range(shown..).find(|(_, later)| later.must_replace(earlier))?;
        Some(format!("sim.probes shows {shown} of {earlier:?}, and has lost {value} of {lost:?}"))
    }
}
