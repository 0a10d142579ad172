//! Latency of each replica's reads: used to prefer near replicas, and to decide when to send a speculative read.
//!
//! Estimated like TCP's round-trip time (RFC 6298): a moving mean and mean deviation.

use std::collections::BTreeMap;

use starling_ring::HostId;

/// When to send a speculative read to another replica (speculative retry). Delays are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct SpeculationConfig {
    /// Minimum delay. A shorter one improves tail latencies and causes more duplicate reads. 1 to 100.
    pub delay_ms_min: u64,
    /// Maximum delay. 10 to 1,000.
    pub delay_ms_max: u64,
    /// Delay while a replica's latency is not known; between the other two.
    pub delay_ms_initial: u64,
}

impl Default for SpeculationConfig {
    fn default() -> Self {
        SpeculationConfig { delay_ms_min: 5, delay_ms_max: 200, delay_ms_initial: 30 }
    }
}

/// How many speculative reads may be sent, in tenths. Each answer allows a tenth of one, so that a cluster which is slow because it has
/// too much to do gets little more. One that has overtaken the slow replica is given back: all reads may go round a replica that hangs.
#[derive(Clone, Debug)]
struct SpeculationBudget(u32);

/// Speculative reads that may be sent at once, in tenths: more than are under way while a replica hangs.
const SPECULATIONS_MAX: u32 = 10_000;

impl Default for SpeculationBudget {
    fn default() -> Self {
        SpeculationBudget(SPECULATIONS_MAX)
    }
}

impl SpeculationBudget {
    fn give(&mut self, tenths: u32) {
        self.0 = (self.0 + tenths).min(SPECULATIONS_MAX);
    }

    fn take(&mut self) -> bool {
        let left = self.0.checked_sub(10);
        self.0 = left.unwrap_or(self.0);
        left.is_some()
    }
}

/// Mean latency from which on a replica counts as busy, in milliseconds: the longest delay is then below its 99th percentile.
pub(super) const BUSY_MS: u64 = 100;
/// A replica that has answered nothing for so long is not busy but hangs, in microseconds. 0.2 to 1 s.
const SILENT_US: u64 = 500_000;
/// A spare that is so many times faster than a busy replica has time for more. 4 to 32.
const FASTER_TIMES: u64 = 16;

#[derive(Clone, Copy, Debug, Default)]
struct Estimate {
    mean_us: u64,
    deviation_us: u64,
    /// Monotonic time of the last answer.
    answered_us: u64,
}

/// Latency estimates of the replicas.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    estimates: BTreeMap<HostId, Estimate>,
    speculation: SpeculationBudget,
}

impl Latencies {
    /// Records that `host` answered a read after `elapsed_us` microseconds.
    pub fn record(&mut self, host: HostId, elapsed_us: u64) {
        self.record_at(host, elapsed_us, 0);
    }

    /// The same, with the monotonic time of the answer.
    pub fn record_at(&mut self, host: HostId, elapsed_us: u64, answered_us: u64) {
        self.speculation.give(1);
        match self.estimates.get_mut(&host) {
            None => {
                self.estimates
                    .insert(host, Estimate { mean_us: elapsed_us, deviation_us: elapsed_us / 2, answered_us });
            }
            Some(e) => {
                e.deviation_us = (3 * e.deviation_us + e.mean_us.abs_diff(elapsed_us)) / 4;
                e.mean_us = (7 * e.mean_us + elapsed_us) / 8;
                e.answered_us = answered_us;
            }
        }
    }

    /// Whether a read that `asked` has had since `since_us` only waits in line, as it would at `spare`. Asking both would add to an
    /// overload.
    pub(super) fn are_both_busy(&self, asked: HostId, spare: HostId, since_us: u64, now_us: u64) -> bool {
        let (Some(asked), Some(spare)) = (self.estimates.get(&asked), self.estimates.get(&spare)) else { return false };
        asked.mean_us >= BUSY_MS * 1_000
            && now_us.saturating_sub(asked.answered_us) < SILENT_US
            && now_us.saturating_sub(since_us) < 2 * asked.mean_us + 4 * asked.deviation_us
            && spare.mean_us > asked.mean_us / FASTER_TIMES
    }

    /// Whether a replica has long had a read, since `since_us`, and has answered no other read lately.
    pub(super) fn is_silent(&self, host: HostId, since_us: u64, now_us: u64) -> bool {
        now_us >= self.estimates.get(&host).map_or(since_us, |estimate| estimate.answered_us.max(since_us)) + SILENT_US
    }

    /// Whether one more speculative read may be sent; it then counts as sent.
    pub fn may_speculate(&mut self) -> bool {
        self.speculation.take()
    }

    /// Records that a speculative read was answered before the slow replica.
    pub fn speculation_helped(&mut self) {
        self.speculation.give(10);
    }

    /// Rank of a replica by latency; lower is nearer. Coarse, so that small differences do not send all reads to one
    /// replica.
    pub fn rank(&self, host: HostId) -> u64 {
        self.estimates.get(&host).map_or(0, |e| u64::from((e.mean_us / 2_000).checked_ilog2().map_or(0, |l| l + 1)))
    }

    /// How long to wait for `host` before a speculative read goes to another replica, in milliseconds.
    pub fn speculation_delay_ms(&self, config: &SpeculationConfig, host: HostId) -> u64 {
        self.estimates.get(&host).map_or(config.delay_ms_initial, |e| {
            let wait_us = e.mean_us.saturating_mul(2).saturating_add(e.deviation_us.saturating_mul(4));
            wait_us.div_ceil(1_000).clamp(config.delay_ms_min, config.delay_ms_max)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speculative_reads_are_few_unless_they_help() {
        let (host, mut latencies) = (HostId(uuid::Uuid::from_u128(1)), Latencies::default());
        let mut sent = |helps: bool| {
            let mut sent = 0;
            for _ in 0..20_000 {
                if latencies.may_speculate() {
                    sent += 1;
                    (0..u32::from(helps)).for_each(|_| latencies.speculation_helped());
                }
                latencies.record(host, 1_000);
            }
            sent
        };
        assert_eq!(sent(true), 20_000);
        assert!((2_990..=3_000).contains(&sent(false)));
        assert!(sent(true) > 19_980, "one that helps allows the next");
    }

    #[test]
    fn a_slow_replica_ranks_behind_and_is_waited_for_within_bounds() {
        let (near, far) = (HostId(uuid::Uuid::from_u128(1)), HostId(uuid::Uuid::from_u128(2)));
        let config = SpeculationConfig::default();
        let mut latencies = Latencies::default();
        assert_eq!(latencies.speculation_delay_ms(&config, near), config.delay_ms_initial);
        for _ in 0..50 {
            latencies.record(near, 500);
            latencies.record(far, 900_000);
        }
        assert!(latencies.rank(near) < latencies.rank(far));
        assert_eq!(latencies.speculation_delay_ms(&config, near), config.delay_ms_min);
        assert_eq!(latencies.speculation_delay_ms(&config, far), config.delay_ms_max);
    }
}
