//! One thread's work on operations without a pause: those that end start their next reads, and so on until all wait for
//! other replicas.

use starling_coordinate::Instant;

use super::shard::Ended;
use crate::shared::platform::Deferral;

/// How long a turn may read this node's own data, in microseconds; further reads move to other threads. A shorter time
/// makes gossip and other requests wait less, a longer one moves fewer reads. Sensible: 500 to 50,000.
const PATIENCE_US: u64 = 2_000;

/// One thread's work on operations without a pause.
#[derive(Default)]
pub(crate) struct WorkBatch {
    /// Operations that have ended and are to be continued. They are handled in a loop instead of recursively, so that a
    /// read of many local partitions does not exhaust the stack.
    pub ended: Vec<Ended>,
    began_us: Option<u64>,
    deferral: Option<Deferral>,
}

impl WorkBatch {
    /// Updates how long the turn has taken.
    pub fn note(&mut self, now: Instant) {
        let began_us = *self.began_us.get_or_insert(now.us);
        self.deferral = (now.us.saturating_sub(began_us) > PATIENCE_US).then_some(Deferral::Long);
    }

    /// Has the next read move to another thread without a second attempt on this one.
    pub fn defer(&mut self, deferral: Deferral) {
        self.deferral = Some(deferral);
    }

    /// Why the next read has to move to another thread, if it has.
    pub fn deferral(&self) -> Option<Deferral> {
        self.deferral
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_is_long_by_its_own_time() {
        let mut turn = WorkBatch::default();
        let is_long_at = |turn: &mut WorkBatch, us| {
            turn.note(Instant { us });
            turn.deferral() == Some(Deferral::Long)
        };
        assert!(!is_long_at(&mut turn, 1_000_000));
        assert!(!is_long_at(&mut turn, 1_000_000 + PATIENCE_US));
        assert!(is_long_at(&mut turn, 1_000_001 + PATIENCE_US));
    }
}
