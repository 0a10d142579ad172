//! The rates and latencies of the last hour, so that the web page has a chart as soon as it opens.

use std::collections::VecDeque;
use std::time::Instant;

use parking_lot::Mutex;
use starling_assembly::metrics::{Histogram, HistogramValues, OperationKind, RequestMetrics, RequestOutcome};
use starling_query::system::{Fact, ReportRow};
use starling_ring::ConsistencyLevel;

use crate::server::machine::process::clock;

/// One hour of samples. The oldest is dropped for a new one.
pub(super) const SAMPLES_MAX: usize = 720;
const READS: [OperationKind; 2] = [OperationKind::Read, OperationKind::Scan];
const WRITES: [OperationKind; 2] = [OperationKind::Write, OperationKind::Batch];

/// The counters since the node's start.
struct Totals {
    at: Instant,
    reads: HistogramValues,
    writes: HistogramValues,
    errors: u64,
}

#[derive(Default)]
pub(super) struct History {
    last: Mutex<Option<Totals>>,
    samples: Mutex<VecDeque<ReportRow>>,
}

impl History {
    pub fn rows(&self) -> Vec<ReportRow> {
        self.samples.lock().iter().cloned().collect()
    }

    pub fn sample(&self, metrics: &RequestMetrics) {
        let (now, mut last) = (Totals::of(metrics), self.last.lock());
        if let Some(before) = &*last {
            let seconds = now.at.duration_since(before.at).as_secs_f64();
            let [reads, writes] = [(&now.reads, &before.reads), (&now.writes, &before.writes)]
                .map(|(now, before)| combine(now, before, u64::saturating_sub));
            let mut samples = self.samples.lock();
            if samples.len() >= SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back(vec![
                ("measured_at", Fact::Time(clock::wall_us() / 1_000)),
                ("reads_per_second", (reads.count() as f64 / seconds).into()),
                ("writes_per_second", (writes.count() as f64 / seconds).into()),
                ("errors_per_second", (now.errors.saturating_sub(before.errors) as f64 / seconds).into()),
                ("read_p99_us", reads.quantile_us(0.99).into()),
                ("write_p99_us", writes.quantile_us(0.99).into()),
            ]);
        }
        *last = Some(now);
    }
}

impl Totals {
    fn of(metrics: &RequestMetrics) -> Totals {
        let durations = |kinds: [OperationKind; 2]| {
            let add = |sum, kind| combine(&sum, &metrics.durations(kind), u64::saturating_add);
            kinds.into_iter().fold(Histogram::default().values(), add)
        };
        let mut errors = 0;
        for (kind, level) in
            READS.into_iter().chain(WRITES).flat_map(|kind| ConsistencyLevel::ALL_LEVELS.map(|level| (kind, level)))
        {
            let failures = RequestOutcome::ALL.into_iter().filter(|outcome| outcome.is_failure());
            errors += failures.map(|outcome| metrics.requests(kind, Some(level), outcome)).sum::<u64>();
        }
        Totals { at: Instant::now(), reads: durations(READS), writes: durations(WRITES), errors }
    }
}

pub(super) fn combine(
    one: &HistogramValues,
    other: &HistogramValues,
    operation: fn(u64, u64) -> u64,
) -> HistogramValues {
    let buckets = std::array::from_fn(|place| operation(one.buckets[place], other.buckets[place]));
    HistogramValues { buckets, sum_us: operation(one.sum_us, other.sum_us) }
}
