//! Results of a phase: latencies, errors and throughput.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use hdrhistogram::Histogram;

use crate::timeline::Sample;

/// Kinds of failures that a tally tells apart; the rest are counted together, so that memory stays bounded.
const ERRORS_MAX: usize = 100;

/// Longest latency that the histogram distinguishes, in microseconds: one hour.
const LATENCY_US_MAX: u64 = 3_600_000_000;

/// An empty histogram of latencies in microseconds, with three significant digits.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("bounds that fit")
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Counts and latencies of operations.
#[derive(Clone)]
pub struct Tally {
    /// Latencies of successful operations in microseconds, one histogram for each kind of operation.
    pub latency_us: Vec<Histogram<u64>>,
    /// Number of failed operations for each error message.
    pub errors: BTreeMap<String, u64>,
    /// How long failed operations took, in microseconds.
    pub failure_us: Histogram<u64>,
    /// Number of reads that returned fewer rows than were written.
    pub missing: u64,
    /// Number of operations of an open loop that this program started late.
    pub late: u64,
}

impl Tally {
    /// Counts operations of that many kinds.
    pub fn new(kinds: usize) -> Tally {
        let latency_us = (0..kinds).map(|_| histogram()).collect();
        Tally { latency_us, errors: BTreeMap::new(), failure_us: histogram(), missing: 0, late: 0 }
    }

    /// Counts a successful operation.
    pub fn success(&mut self, kind: usize, latency: Duration) {
        self.latency_us[kind].saturating_record(microseconds(latency));
    }

    /// Counts a failed operation.
    pub fn failure(&mut self, message: String, latency: Duration) {
        self.failure_us.saturating_record(microseconds(latency));
        self.count_failures(message, 1);
    }

    fn count_failures(&mut self, mut message: String, count: u64) {
        if self.errors.len() >= ERRORS_MAX && !self.errors.contains_key(&message) {
            message = "other failures".into();
        }
        *self.errors.entry(message).or_default() += count;
    }

    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Tally) {
        for (into, from) in self.latency_us.iter_mut().zip(&other.latency_us) {
            into.add(from).expect("histograms of the same bounds");
        }
        for (message, count) in &other.errors {
            self.count_failures(message.clone(), *count);
        }
        self.failure_us.add(&other.failure_us).expect("histograms of the same bounds");
        self.missing += other.missing;
        self.late += other.late;
    }

    /// Adds the counts of `other` and resets it.
    pub fn take(&mut self, other: &mut Tally) {
        self.add(other);
        other.latency_us.iter_mut().for_each(Histogram::reset);
        other.errors.clear();
        other.failure_us.reset();
        (other.missing, other.late) = (0, 0);
    }

    /// Number of successful operations.
    pub fn successes(&self) -> u64 {
        self.latency_us.iter().map(Histogram::len).sum()
    }

    /// Number of failed operations.
    pub fn failures(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Latencies of all kinds together, in microseconds.
    pub fn together_us(&self) -> Histogram<u64> {
        let mut together = histogram();
        for part in &self.latency_us {
            together.add(part).expect("histograms of the same bounds");
        }
        together
    }
}

/// The results of a completed phase.
#[derive(Clone)]
pub struct PhaseResult {
    /// Counts and latencies of its operations.
    pub tally: Tally,
    /// Time from its start to the last response.
    pub elapsed: Duration,
    /// Number of operations of an open loop that were not started, because the servers were too far behind.
    pub given_up: u64,
    /// The successful operations of a closed loop's slowest client, as a fraction of an equal share.
    pub slowest_client_share: Option<f64>,
    /// How it went, second by second.
    pub samples: Vec<Sample>,
}

/// The lowest of these counts as a fraction of their mean; `None` if all are zero.
pub fn slowest_share(successes: &[u64]) -> Option<f64> {
    let (lowest, total) = (*successes.iter().min()?, successes.iter().sum::<u64>());
    (total > 0).then(|| lowest as f64 * successes.len() as f64 / total as f64)
}

impl PhaseResult {
    /// Returns an error if any operation failed.
    pub fn require_success(&self) -> Result<()> {
        match self.tally.errors.iter().next() {
            Some((message, _)) => bail!("{} operations failed, the first with: {message}", self.tally.failures()),
            None => Ok(()),
        }
    }

    /// Successful operations per second.
    pub fn throughput(&self) -> f64 {
        self.tally.successes() as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_add_up() {
        let (mut total, mut part) = (Tally::new(2), Tally::new(2));
        part.success(1, Duration::from_micros(150));
        part.success(0, Duration::from_secs(1 << 20));
        part.failure("slow".into(), Duration::from_millis(3));
        part.missing = 1;
        for _ in 0..2 {
            total.take(&mut part);
        }
        assert_eq!((total.successes(), total.failures(), total.missing), (2, 1, 1));
        assert_eq!((total.failure_us.len(), total.failure_us.min()), (1, 3_000));
        assert_eq!(total.latency_us[1].max(), 150);
        assert_eq!((total.together_us().len(), total.together_us().min()), (2, 150));
        assert_eq!(part.successes() + part.failures() + part.missing, 0);
    }

    #[test]
    fn the_slowest_client_is_compared_with_an_equal_share() {
        assert_eq!(slowest_share(&[5, 5]), Some(1.0));
        assert_eq!(slowest_share(&[7, 1, 4]), Some(0.25));
        assert_eq!(slowest_share(&[9, 0]), Some(0.0));
        assert_eq!(slowest_share(&[0, 0]), None);
    }

    #[test]
    fn kinds_of_failures_are_bounded() {
        let mut tally = Tally::new(1);
        (0..1_000).for_each(|number| tally.failure(format!("failure {number}"), Duration::ZERO));
        assert_eq!((tally.failures(), tally.errors.len(), tally.errors["other failures"]), (1_000, 101, 900));
    }
}
