//! A clock that is ahead of the only other known clock wins that tie. It first waits for a third clock, which may show that it is wrong.

use starling_ordering::time::{PeerClocks, Verdict};

use super::lead_us;

/// How long a node waits for a third clock, in microseconds.
const PATIENCE_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct Tie {
    pub has_three_members: bool,
    /// Monotonic time since which a third member's clock could break the tie, in microseconds.
    since_us: Option<u64>,
    /// Wall clock minus monotonic clock when another node's clock last agreed, in microseconds.
    confirmed_lead_us: Option<i64>,
}

impl Tie {
    /// Takes a verdict, and returns whether the node has to wait for a third clock before it acts on that verdict.
    pub fn must_wait(
        &mut self,
        clocks: &PeerClocks,
        verdict: Verdict,
        (now_us, wall_us): (u64, i64),
        max_skew_us: u64,
    ) -> bool {
        let (is_trusted, lead_us) = (verdict == Verdict::Trusted, lead_us(now_us, wall_us));
        if is_trusted && clocks.is_confirmed(now_us, wall_us, max_skew_us) {
            self.confirmed_lead_us = Some(lead_us);
        }
        // If this clock has run steadily since both clocks agreed, the other clock has jumped.
        let is_steady = self.confirmed_lead_us.is_some_and(|before_us| before_us.abs_diff(lead_us) <= max_skew_us / 2);
        let is_tied = is_trusted && !is_steady && clocks.known() == 1 && self.has_three_members;
        self.since_us = is_tied.then_some(self.since_us.unwrap_or(now_us));
        self.since_us.is_some_and(|since_us| now_us < since_us + PATIENCE_US)
    }
}
