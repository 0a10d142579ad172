//! Tells operators about wrong clocks, and about data from the future.

use std::sync::atomic::Ordering;

use starling_ring::HostId;

use super::election::Reading;
use super::{NodeClock, describe_offset, lead_us};

/// The clock's figures for the metrics page.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClockMetrics {
    /// Whether the clock agrees with the cluster's time, and no stored timestamp is in the future.
    pub is_trusted: bool,
    /// Wall clock minus the median of the other nodes' wall clocks, in microseconds.
    pub ahead_us: i64,
    /// How far the latest issued or stored timestamp is ahead of the [stamp time](NodeClock::stamp_now), in microseconds.
    pub drawn_us: u64,
    /// Number of other nodes' clocks that were compared.
    pub compared: usize,
    /// Number of other nodes' timestamps that were rejected as beyond the allowed skew.
    pub beyond: u64,
    /// Number of requests refused because of the clock.
    pub refused: u64,
}

impl NodeClock {
    /// The clock's figures, for the metrics page.
    pub fn metrics(&self) -> ClockMetrics {
        let mut leads_us: Vec<i64> = self.comparison.lock().clocks().map(|(clock, _)| clock.lead_us).collect();
        leads_us.sort_unstable();
        let own_us = lead_us(self.platform.monotonic_us(), self.platform.wall_us());
        let middle = [leads_us.len().saturating_sub(1) / 2, leads_us.len() / 2];
        let offsets_us = middle.into_iter().filter_map(|place| Some(own_us.saturating_sub(*leads_us.get(place)?)));
        ClockMetrics {
            is_trusted: self.problem().is_none(),
            ahead_us: offsets_us.min_by_key(|offset_us| offset_us.unsigned_abs()).unwrap_or(0),
            drawn_us: self.hybrid.last().max(self.stored.latest()).saturating_sub(self.stamp_now()),
            compared: leads_us.len(),
            beyond: self.beyond.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
        }
    }

    /// The problems with this node's clock and with the stored timestamps, if there are any. The node usually serves all the same.
    pub fn problem(&self) -> Option<String> {
        let problems: Vec<String> = [self.clock_problem(), self.data_problem()].into_iter().flatten().collect();
        (!problems.is_empty()).then(|| problems.join("; "))
    }

    /// The other nodes whose clocks disagree with this node's time, each with words like "3.5 s ahead of".
    pub(crate) fn disagreeing(&self) -> Vec<(HostId, String)> {
        let comparison = self.comparison.lock();
        let time = Reading::exact(comparison.time.lead_us);
        let clocks = comparison.peers.iter().filter_map(|(host, peer)| Some((*host, peer.clock?.0)));
        let disagreeing = clocks.filter(|(_, clock)| !clock.agrees(time, self.max_skew_us));
        disagreeing.map(|(host, clock)| (host, describe_offset(clock.lead_us.saturating_sub(time.lead_us)))).collect()
    }

    fn clock_problem(&self) -> Option<String> {
        let is_disputed = self.earliest_disputed_us().is_some();
        let comparison = self.comparison.lock();
        // A single member with another time is usually about to adopt the cluster's time.
        let is_disputed = is_disputed || comparison.count_apart(self.max_skew_us) > 1;
        let own = Reading::exact(lead_us(self.platform.monotonic_us(), self.platform.wall_us()));
        let votes = || {
            let disagree = comparison.clocks().filter(|(clock, _)| !clock.agrees(own, self.max_skew_us)).count();
            format!("{disagree} of {} other nodes' clocks disagree with it", comparison.clocks().count())
        };
        let ahead_us = own.lead_us.saturating_sub(comparison.time.lead_us);
        if comparison.is_in_doubt(self.platform.monotonic_us()) {
            None
        } else if ahead_us.unsigned_abs() > self.max_skew_us {
            let offset = describe_offset(ahead_us);
            Some(format!("its clock is {offset} the cluster's time, which it uses instead ({})", votes()))
        } else {
            self.reason_to_refuse(&comparison)
                .or_else(|| is_disputed.then(|| format!("its clock may be wrong ({})", votes())))
        }
    }

    fn data_problem(&self) -> Option<String> {
        let ahead_us = self.stored.latest().saturating_sub(self.stamp_now());
        (ahead_us > self.max_skew_us).then(|| {
            format!(
                "stored timestamps are up to {:.1} s in the future, so each write first reads the rows that it changes. If the \
                 clocks are right now, `starling admin accept-clocks` ends that",
                ahead_us as f64 / 1e6
            )
        })
    }

    /// Logs the beginning and the end of each problem.
    pub(super) fn log_problems(&self) {
        let problems = [
            (self.clock_problem(), "this node's clock agrees with the cluster's time again"),
            (self.data_problem(), "no stored timestamp is in the future any more"),
        ];
        for ((problem, end), is_logged) in problems.into_iter().zip(&mut *self.logged.lock()) {
            match (std::mem::replace(is_logged, problem.is_some()), problem) {
                (false, Some(problem)) => tracing::error!("this node has a clock problem: {problem}"),
                (true, None) => tracing::info!("{end}"),
                _ => {}
            }
        }
    }
}
