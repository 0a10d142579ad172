//! Keeps a node with a wrong clock from joining. Enough such members would outvote the right clocks.

use starling_message::{ClockMessage, Destination};
use starling_ring::HostId;

use super::{NodeClock, describe_offset};

/// The time of the question in an answer that nobody has asked for. Older releases ignore such an answer.
pub(super) const UNASKED: u64 = u64::MAX;
/// Maximum number of remembered applicants. Each request to join renews its entry.
const APPLICANTS_MAX: usize = 64;

impl NodeClock {
    /// Sends this machine's clock ahead of a request to join.
    pub(crate) fn introduce(&self, seed: Destination) {
        self.send(seed, ClockMessage::Answer { asked_us: UNASKED, wall_us: self.platform.wall_us() });
    }

    pub(super) fn note_applicant(&self, host: HostId, wall_us: i64) {
        let mut applicants = self.applicants.lock();
        if applicants.len() >= APPLICANTS_MAX {
            applicants.pop_first();
        }
        applicants.insert(host, wall_us.saturating_sub(self.now_us()));
    }

    /// Why a node's clock keeps it from joining. A delayed message looks like a clock that is behind, so the node should ask again.
    pub(crate) fn objection_to(&self, applicant: HostId) -> Option<String> {
        let ahead_us = *self.applicants.lock().get(&applicant)?;
        (ahead_us.unsigned_abs() > self.max_skew_us).then(|| {
            format!(
                "this node's clock is {} the cluster's time, which is more than max_clock_skew: correct the wrong clock",
                describe_offset(ahead_us)
            )
        })
    }
}
