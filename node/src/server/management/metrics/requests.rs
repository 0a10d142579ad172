//! What clients asked, how it ended, how long it took and where it arrived.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Node;
use starling_assembly::metrics::{Locality, OperationKind, RequestMetrics, RequestOutcome};
use starling_ring::ConsistencyLevel;

use super::page::Page;

/// Label of operations to which a consistency level means nothing.
const NO_LEVEL: &str = "none";

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let figures = node.metrics();
    page.counters("requests", "Completed client requests.", ended(figures))?;
    page.durations(
        "request_duration_seconds",
        "Time from a request's arrival to its response. The buckets range from 50 microseconds to 30 s.",
        OperationKind::ALL
            .into_iter()
            .map(|operation| ([("operation", operation.name())], figures.durations(operation))),
    )?;
    for (name, help, locality) in [
        (
            "requests_local",
            "Single-partition requests whose coordinator was a replica of the partition.",
            Locality::Local,
        ),
        (
            "requests_remote",
            "Single-partition requests whose coordinator was not a replica. If this rises for prepared \
             statements, a client's load balancing is not token-aware or does not know this datacenter.",
            Locality::Remote,
        ),
        ("requests_several", "Requests for more than one partition: scans, `IN` and batches.", Locality::Several),
    ] {
        page.counters(name, help, arrived(figures, locality))?;
    }
    write_counters(page, figures)?;
    let depths = node.depths();
    page.bounded(
        "operations_under_way",
        "Operations in flight at this coordinator. The limit is divided among its shards, and a full shard \
         refuses requests.",
        depths.operations,
    )?;
    page.gauge("timers", "Pending timers. Each operation in flight has a few.", depths.timers)?;
    page.bounded("prepared_statements", "Prepared statements in the cache.", depths.prepared)?;
    page.bounded(
        "prepared_statements_bytes",
        "Memory of the cached statements. The limit is `prepared_statements_cache_size`.",
        depths.prepared_bytes,
    )?;
    page.counter(
        "prepared_statements_evicted",
        "Statements evicted from the full cache. If this rises, a client prepares statements with literal \
         values and should use bind markers.",
        depths.prepared_evicted,
    )?;
    page.bounded(
        "changes_waiting",
        "Schema and membership changes queued at this node. At the limit, further changes are refused.",
        depths.changes,
    )
}

fn write_counters(page: &mut Page<'_>, figures: &RequestMetrics) -> fmt::Result {
    let counters = [
        (
            "speculative_reads",
            "Reads that were sent to an additional replica because a replica was slow. If this rises, look for \
             the slow node.",
            &figures.speculative_reads,
        ),
        (
            "read_repairs",
            "Reads whose replicas disagreed. If this rises although no node was down, messages are being dropped.",
            &figures.read_repairs,
        ),
        (
            "overloaded",
            "Requests refused because too many operations were in flight. If this rises, replicas are slow or \
             clients send too much.",
            &figures.overloaded,
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value.load(Ordering::Relaxed))?;
    }
    Ok(())
}

type EndedLabels = [(&'static str, &'static str); 3];

/// Every combination that has come up, and success in any case: a rate needs a beginning.
fn ended(figures: &RequestMetrics) -> impl Iterator<Item = (EndedLabels, u64)> {
    let levels = |operation: OperationKind| -> Vec<Option<ConsistencyLevel>> {
        match operation.has_level() {
            true => ConsistencyLevel::ALL_LEVELS.into_iter().map(Some).collect(),
            false => vec![None],
        }
    };
    let cases = OperationKind::ALL.into_iter().flat_map(move |operation| {
        levels(operation)
            .into_iter()
            .flat_map(move |level| RequestOutcome::ALL.map(|outcome| (operation, level, outcome)))
    });
    cases.filter_map(|(operation, level, outcome)| {
        let count = figures.requests(operation, level, outcome);
        let labels = [
            ("operation", operation.name()),
            ("consistency", level.map_or(NO_LEVEL, ConsistencyLevel::name)),
            ("outcome", outcome.name()),
        ];
        (count > 0 || outcome == RequestOutcome::Success).then_some((labels, count))
    })
}

fn arrived(
    figures: &RequestMetrics,
    locality: Locality,
) -> impl Iterator<Item = ([(&'static str, &'static str); 2], u64)> {
    let operations = match locality {
        Locality::Several => {
            &[OperationKind::Read, OperationKind::Write, OperationKind::Batch, OperationKind::Scan][..]
        }
        Locality::Local | Locality::Remote => &[OperationKind::Read, OperationKind::Write, OperationKind::Batch],
    };
    let cases = operations.iter().flat_map(|operation| [(*operation, false), (*operation, true)]);
    cases.map(move |(operation, is_prepared)| {
        let prepared = if is_prepared { "true" } else { "false" };
        let labels = [("operation", operation.name()), ("prepared", prepared)];
        (labels, figures.arrivals(operation, is_prepared, locality))
    })
}
