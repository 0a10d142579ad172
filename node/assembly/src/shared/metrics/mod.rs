//! Counters and latencies of clients' requests: relaxed atomics, without locks or allocations. Pure: durations come in
//! as arguments.

#[doc(hidden)]
pub mod attempts;
mod histogram;
mod transactions;

use std::sync::atomic::{AtomicU64, Ordering};

use starling_cql_lite::ast::Statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;

pub use histogram::{BOUNDS_US, Histogram, HistogramValues};
pub use transactions::TransactionMetrics;

use starling_query::plan::{Operation as Planned, Prepared};

/// Kind of a client's request, for the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names of CQL's statements")]
pub enum OperationKind {
    /// SELECT of partitions given by their keys.
    Read,
    /// SELECT over token ranges.
    Scan,
    /// SELECT from a virtual system table, answered from memory.
    System,
    Write,
    Batch,
    Truncate,
    Schema,
    Describe,
    Use,
    Prepare,
    /// The request failed before its kind was known.
    Unknown,
}

impl OperationKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [OperationKind; 11] = [
        OperationKind::Read,
        OperationKind::Scan,
        OperationKind::System,
        OperationKind::Write,
        OperationKind::Batch,
        OperationKind::Truncate,
        OperationKind::Schema,
        OperationKind::Describe,
        OperationKind::Use,
        OperationKind::Prepare,
        OperationKind::Unknown,
    ];

    /// Label of the kind on the metrics page.
    pub fn name(self) -> &'static str {
        match self {
            OperationKind::Read => "read",
            OperationKind::Scan => "scan",
            OperationKind::System => "system",
            OperationKind::Write => "write",
            OperationKind::Batch => "batch",
            OperationKind::Truncate => "truncate",
            OperationKind::Schema => "schema",
            OperationKind::Describe => "describe",
            OperationKind::Use => "use",
            OperationKind::Prepare => "prepare",
            OperationKind::Unknown => "unknown",
        }
    }

    /// Kind of a prepared statement before its values are bound.
    pub(crate) fn expected(prepared: &Prepared) -> Self {
        match prepared {
            prepared if prepared.is_read() => OperationKind::Read,
            prepared if prepared.is_modification() => OperationKind::Write,
            prepared if prepared.is_batch() => OperationKind::Batch,
            _ => OperationKind::Unknown,
        }
    }

    /// Kind of a bound statement.
    pub(crate) fn of(planned: &Planned, is_batch: bool) -> Self {
        match planned {
            Planned::Write(_) | Planned::ReadThenWrite(_) | Planned::Conditional(_) | Planned::Count(_) => {
                if is_batch {
                    OperationKind::Batch
                } else {
                    OperationKind::Write
                }
            }
            Planned::Read(read) if read.is_virtual() => OperationKind::System,
            Planned::Read(read) if read.is_scan() => OperationKind::Scan,
            Planned::Read(_) => OperationKind::Read,
            Planned::Use(_) => OperationKind::Use,
            Planned::Truncate { .. } => OperationKind::Truncate,
            Planned::Other(statement) if matches!(**statement, Statement::Describe(_)) => OperationKind::Describe,
            Planned::Other(_) => OperationKind::Schema,
        }
    }

    /// Whether the consistency level has a meaning for this kind of request.
    pub fn has_level(self) -> bool {
        matches!(self, OperationKind::Read | OperationKind::Scan | OperationKind::Write | OperationKind::Batch)
    }
}

/// How a request ended, for the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The request was carried out.
    Success,
    /// Too few replicas answered in time; a write may have been applied.
    Timeout,
    /// Too few replicas were alive; nothing was done.
    Unavailable,
    /// Replicas failed; a write may have been applied.
    Failure,
    /// Too many requests were under way; nothing was done.
    Overloaded,
    /// The request is wrong: syntax, names, values or permissions.
    Invalid,
    /// The prepared statement is not in the cache; the client has to prepare it again.
    Unprepared,
    /// Any other error.
    Error,
}

impl RequestOutcome {
    /// Whether the application sees an error. After UNPREPARED, its driver prepares the statement and sends the request again.
    #[doc(hidden)]
    pub fn is_failure(self) -> bool {
        !matches!(self, RequestOutcome::Success | RequestOutcome::Unprepared)
    }

    /// All outcomes, in the order of their numbers.
    pub const ALL: [RequestOutcome; 8] = [
        RequestOutcome::Success,
        RequestOutcome::Timeout,
        RequestOutcome::Unavailable,
        RequestOutcome::Failure,
        RequestOutcome::Overloaded,
        RequestOutcome::Invalid,
        RequestOutcome::Unprepared,
        RequestOutcome::Error,
    ];

    /// Label of the outcome on the metrics page.
    pub fn name(self) -> &'static str {
        match self {
            RequestOutcome::Success => "success",
            RequestOutcome::Timeout => "timeout",
            RequestOutcome::Unavailable => "unavailable",
            RequestOutcome::Failure => "failure",
            RequestOutcome::Overloaded => "overloaded",
            RequestOutcome::Invalid => "invalid",
            RequestOutcome::Unprepared => "unprepared",
            RequestOutcome::Error => "error",
        }
    }
}

impl From<&CqlError> for RequestOutcome {
    fn from(error: &CqlError) -> Self {
        match error {
            CqlError::WriteTimeout { .. } | CqlError::ReadTimeout { .. } => RequestOutcome::Timeout,
            CqlError::Unavailable { .. } => RequestOutcome::Unavailable,
            CqlError::ReadFailure { .. } | CqlError::WriteFailure { .. } | CqlError::FunctionFailure { .. } => {
                RequestOutcome::Failure
            }
            CqlError::Overloaded(_) => RequestOutcome::Overloaded,
            CqlError::Invalid(_)
            | CqlError::Syntax(_)
            | CqlError::Unauthorized(_)
            | CqlError::Config(_)
            | CqlError::AlreadyExists { .. } => RequestOutcome::Invalid,
            CqlError::Unprepared { .. } => RequestOutcome::Unprepared,
            _ => RequestOutcome::Error,
        }
    }
}

/// Whether a request reached a replica of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locality {
    /// The coordinator is a replica of the partition.
    Local,
    /// The coordinator is no replica of the partition and has to ask others.
    Remote,
    /// The request is for more than one partition, so that no node is the best coordinator.
    Several,
}

/// Number of consistency levels, plus one for requests to which a level means nothing.
const LEVELS: usize = ConsistencyLevel::ALL_LEVELS.len() + 1;

/// Counters of one kind of operation.
#[derive(Debug, Default)]
struct OperationMetrics {
    /// Ended requests by consistency level, then outcome.
    ended: [[AtomicU64; RequestOutcome::ALL.len()]; LEVELS],
    durations: Histogram,
    /// Requests by locality, then whether they were prepared.
    localities: [[AtomicU64; 2]; 3],
}

/// Counters of the requests that this node coordinates.
#[derive(Debug, Default)]
pub struct RequestMetrics {
    /// Lightweight transactions, counter updates and logged batches.
    pub transactions: TransactionMetrics,
    operations: [OperationMetrics; OperationKind::ALL.len()],
    /// Number of speculative reads: sent to another replica because the first was slow.
    pub speculative_reads: AtomicU64,
    /// Number of reads whose replicas returned different data, which was repaired.
    pub read_repairs: AtomicU64,
    /// Number of requests refused because too many were under way.
    pub overloaded: AtomicU64,
    /// Number of rounds of scans, index queries and vector searches. A round asks its replicas in parallel.
    pub range_rounds: AtomicU64,
    /// Number of deferred reads that were dropped because their time was up.
    pub late_reads: AtomicU64,
    /// Number of operations restarted because the owners of their data had changed.
    pub begun_anew: AtomicU64,
}

impl RequestMetrics {
    /// Counts a request that has ended.
    pub(crate) fn ended(
        &self,
        operation: OperationKind,
        level: Option<ConsistencyLevel>,
        outcome: RequestOutcome,
        duration_us: u64,
    ) {
        let figures = &self.operations[operation as usize];
        let level = level.filter(|_| operation.has_level()).map_or(LEVELS - 1, |level| usize::from(level.code()));
        if let Some(outcomes) = figures.ended.get(level) {
            outcomes[outcome as usize].fetch_add(1, Ordering::Relaxed);
        }
        figures.durations.record(duration_us);
    }

    /// Counts whether a request arrived at a replica.
    pub(crate) fn arrived(&self, operation: OperationKind, is_prepared: bool, locality: Locality) {
        self.operations[operation as usize].localities[locality as usize][usize::from(is_prepared)]
            .fetch_add(1, Ordering::Relaxed);
    }

    /// Number of ended requests by kind, level and outcome. `level` is `None` for operations to which a level means
    /// nothing.
    pub fn requests(&self, operation: OperationKind, level: Option<ConsistencyLevel>, outcome: RequestOutcome) -> u64 {
        let level = level.map_or(LEVELS - 1, |level| usize::from(level.code()));
        let outcomes = self.operations[operation as usize].ended.get(level);
        outcomes.map_or(0, |outcomes| outcomes[outcome as usize].load(Ordering::Relaxed))
    }

    /// Latencies of an operation's requests, whatever their outcome.
    pub fn durations(&self, operation: OperationKind) -> HistogramValues {
        self.operations[operation as usize].durations.values()
    }

    /// Number of an operation's requests by where they arrived.
    pub fn arrivals(&self, operation: OperationKind, is_prepared: bool, locality: Locality) -> u64 {
        self.operations[operation as usize].localities[locality as usize][usize::from(is_prepared)]
            .load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_level_and_outcome_has_a_counter_of_its_own() {
        let figures = RequestMetrics::default();
        let levels = ConsistencyLevel::ALL_LEVELS;
        for level in levels {
            for outcome in RequestOutcome::ALL {
                figures.ended(OperationKind::Write, Some(level), outcome, 10);
                assert_eq!(figures.requests(OperationKind::Write, Some(level), outcome), 1, "{level} {outcome:?}");
            }
        }
        figures.ended(OperationKind::Prepare, Some(ConsistencyLevel::One), RequestOutcome::Success, 10);
        assert_eq!(
            figures.requests(OperationKind::Prepare, None, RequestOutcome::Success),
            1,
            "its level means nothing"
        );
        assert_eq!(figures.durations(OperationKind::Write).count(), 11 * 8);
    }

    #[test]
    fn places_are_those_of_the_lists() {
        assert!(OperationKind::ALL.iter().enumerate().all(|(place, one)| *one as usize == place));
        assert!(RequestOutcome::ALL.iter().enumerate().all(|(place, one)| *one as usize == place));
        let mut names: Vec<&str> = OperationKind::ALL.iter().map(|one| one.name()).collect();
        names.dedup();
        assert_eq!(names.len(), OperationKind::ALL.len());
    }
}
