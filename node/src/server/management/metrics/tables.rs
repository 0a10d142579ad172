//! Metrics by table, and those of statistics and tracing. Latencies are summed up and not in buckets, so that a schema with
//! hundreds of tables keeps the page small.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_catalog::schema::Table;

use super::page::Page;
use crate::server::management::reports::Reports;

fn labels(table: &Table) -> [(&'static str, String); 2] {
    [("keyspace", table.keyspace.clone()), ("table", table.name.clone())]
}

pub(super) fn write(page: &mut Page<'_>, reports: &Reports) -> fmt::Result {
    let (cluster, statistics) = (reports.node.cluster_state(), reports.node.statistics());
    let (shown, omitted) = reports.tables_with_metrics();
    page.gauge("metrics_tables_omitted", "Tables beyond `metrics_tables_max`.", omitted as u64)?;
    let shown =
        cluster.iter().flat_map(|cluster| cluster.tables_and_views()).filter(|table| shown.contains(&table.table.id));
    let shown = Vec::from_iter(shown);
    let tables: Vec<_> = shown
        .iter()
        .map(|table| (labels(table), reports.survey.of(table), statistics.statements.table(table.table.id)))
        .collect();
    let gauges = [
        ("table_disk_bytes", "Size of the table's part of this node's data files."),
        ("table_rows", "Live rows on this node, as last measured."),
        ("table_tombstones", "Tombstones on this node, as last measured."),
        ("table_largest_partition_bytes", "Size of the largest partition on this node, as last measured."),
        ("table_data_bytes", "Uncompressed size of the table on this node, as last measured."),
        ("table_expired_bytes", "The expired part of `starling_table_data_bytes`."),
    ];
    for (place, (name, help)) in gauges.into_iter().enumerate() {
        let values = tables.iter().map(|(labels, found, _)| {
            let largest = found.largest.first().map_or(0, |largest| largest.amount.bytes);
            (
                labels.clone(),
                [
                    found.disk_bytes,
                    found.total.rows,
                    found.total.tombstones,
                    largest,
                    found.total.bytes,
                    found.total.expired_bytes,
                ][place],
            )
        });
        page.gauges(name, help, values)?;
    }
    let windows = shown.iter().map(|table| (labels(table), reports.world.store.window_count(table.table).0 as u64));
    page.gauges("table_windows", "The table's time windows on this node, at most 192.", windows)?;
    let by_operation = tables.iter().flat_map(|([keyspace, table], _, counters)| {
        [("read", &counters.reads), ("write", &counters.writes)].map(|(operation, durations)| {
            ([keyspace.clone(), table.clone(), ("operation", operation.to_owned())], durations.values())
        })
    });
    let by_operation: Vec<_> = by_operation.collect();
    let counts = by_operation.iter().map(|(labels, durations)| (labels.clone(), durations.count()));
    page.counters("table_requests", "Reads and writes that this node has coordinated.", counts)?;
    let seconds = by_operation.iter().map(|(labels, durations)| (labels.clone(), durations.sum_us as f64 / 1e6));
    page.counters(
        "table_request_seconds",
        "Total duration of the reads and writes that this node has coordinated. To get the mean latency, \
         divide the rate of this metric by the rate of `starling_table_requests_total`.",
        seconds,
    )?;
    write_diagnosis(page, reports)
}

fn write_diagnosis(page: &mut Page<'_>, Reports { node, world, .. }: &Reports) -> fmt::Result {
    let (statistics, spans) = (node.statistics(), &world.spans.counts);
    page.counter(
        "slow_requests",
        "Requests that took longer than `slow_query_log_timeout`.",
        statistics.slow_request_count(),
    )?;
    page.bounded(
        "statement_fingerprints",
        "Distinct statements that this node tracks for `starling admin statements`. Statements that differ \
         only in their values count as one. At the limit, the node stops tracking the statements that have \
         taken the least total time.",
        statistics.statements.depth(),
    )?;
    page.bounded(
        "traces_running",
        "Traced requests in flight. At the limit, further requests run without a trace.",
        node.traces().depth(),
    )?;
    page.bounded(
        "spans_waiting",
        "Spans that wait to be sent to `otlp_endpoint`. At the limit, further spans are dropped.",
        world.spans.depth(),
    )?;
    let counters = [
        ("tombstone_warnings", "Reads whose client was warned of many tombstones.", &statistics.tombstone_warnings),
        (
            "large_partition_warnings",
            "Reads whose client was warned of a large partition.",
            &statistics.large_partition_warnings,
        ),
        (
            "statements_untracked",
            "Executions of new statements that arrived while `starling_statement_fingerprints` was at its limit, \
             and may be missing from `starling admin statements`.",
            &statistics.statements.untracked,
        ),
        (
            "traces_refused",
            "Requests that ran without a trace because `starling_traces_running` was at its limit.",
            &node.traces().refused,
        ),
        ("spans_exported", "Spans that the collector has accepted.", &spans.exported),
        (
            "spans_dropped",
            "Spans dropped because the queue was full or the collector did not accept them.",
            &spans.dropped,
        ),
    ];
    counters.into_iter().try_for_each(|(name, help, counter)| page.counter(name, help, counter.load(Ordering::Relaxed)))
}
