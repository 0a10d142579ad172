//! Anti-entropy: what was compared, what that moved and took, and how equal replicas are.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use starling_assembly::Node;
use starling_query::system::RangeInSync;
use starling_storage::store::Store;

use super::page::Page;
use crate::server::machine::process::clock::moment;
use crate::server::platform::operations::repairs::failures;

fn value(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

pub(super) fn write(page: &mut Page<'_>, node: &Node, store: &Store) -> fmt::Result {
    let figures = &node.anti_entropy.metrics;
    let ended = [("level", value(&figures.completed)), ("failed", value(&figures.failed))];
    page.counters(
        "anti_entropy_comparisons",
        "Comparisons of a table with another replica that this node led, by how they ended.",
        ended.map(|(how, count)| ([("outcome", how)], count)),
    )?;
    let moved = [("sent", value(&figures.rows_sent)), ("received", value(&figures.rows_received))];
    page.counters(
        "anti_entropy_rows",
        "Rows that one of two replicas lacked, in comparisons that this node led.",
        moved.map(|(way, count)| ([("direction", way)], count)),
    )?;
    let counters = [
        (
            "anti_entropy_leaves_differing",
            "Leaves that were not the same on both sides, in comparisons that this node led.",
            value(&figures.leaves_differing),
        ),
        ("anti_entropy_row_bytes", "What those rows took.", value(&figures.row_bytes)),
        (
            "stream_received_bytes",
            "Data of ranges that this node has become a replica of.",
            value(&figures.stream_bytes_received),
        ),
        ("stream_sent_bytes", "The same, sent to other nodes.", value(&figures.stream_bytes_sent)),
        (
            "stream_spliced_bytes",
            "The received data that was stored as compressed blocks, without being decoded.",
            node.anti_entropy.spliced_bytes(),
        ),
        ("anti_entropy_rows_hashed", "Rows that repair has read and hashed.", value(&figures.rows_hashed)),
        ("anti_entropy_leaves_hashed", "Leaves that were hashed.", value(&figures.leaves_hashed)),
        (
            "anti_entropy_rows_verified",
            "Rows that were hashed again without reason, by scrubs too.",
            value(&figures.rows_verified),
        ),
        (
            "anti_entropy_leaves_altered",
            "Leaves whose data had changed without a write.",
            value(&figures.leaves_altered),
        ),
        (
            "anti_entropy_leaves_unreadable",
            "Leaves whose data could not be read when they were verified.",
            value(&figures.leaves_unreadable),
        ),
        (
            "anti_entropy_marks",
            "Journal entries and dirty marks that writes have added.",
            store.trees().tree_stats().marks,
        ),
        ("anti_entropy_messages_dropped", "Messages of other replicas that found no room.", value(&figures.dropped)),
    ];
    for (name, help, count) in counters {
        page.counter(name, help, count)?;
    }
    write_tables(page, node)?;
    write_state(page, node, store)
}

/// What it has taken, and how far it is.
fn write_state(page: &mut Page<'_>, node: &Node, store: &Store) -> fmt::Result {
    let (figures, status) = (&node.anti_entropy.metrics, node.anti_entropy.status());
    let busy_s = value(&figures.busy_us) as f64 / 1e6;
    page.gauge("anti_entropy_busy_seconds", "Time that this node has spent on it since its start.", busy_s)?;
    let cpu_s = value(&figures.cpu_us) as f64 / 1e6;
    page.counter("anti_entropy_cpu_seconds", "Time of a processor that it took.", cpu_s)?;
    page.gauge(
        "anti_entropy_settled_seconds",
        "Repair watermark, since 1970: replicas have exchanged the writes that they had by then. 0: not known yet.",
        node.settled_s(),
    )?;
    page.gauge(
        "stream_changed_keys_bytes",
        "Memory for the keys that are written while their ranges are copied from this node.",
        store.range_transfers().changed_keys_bytes() as u64,
    )?;
    page.gauge(
        "stream_cpu_share_ratio",
        "The share of one core that streaming may use while this node serves requests.",
        value(&figures.stream_share_percent) as f64 / 100.0,
    )?;
    let tables = node.cluster_state().map(|cluster| Vec::from_iter(cluster.stored_tables().map(|table| table.table)));
    let journals = tables.into_iter().flatten().filter_map(|table| Some(store.trees().journal(table)?.offsets()));
    let journal_bytes: u64 = journals.map(|offsets| offsets.end - offsets.start).sum();
    page.gauge(
        "anti_entropy_journal_bytes",
        "Size of the lists of recent writes that repair compares.",
        journal_bytes,
    )?;
    page.gauge("anti_entropy_due", "Comparisons that this node leads and that are due.", status.due as u64)?;
    page.gauge(
        "anti_entropy_known_leaves",
        "Leaves that writes know of, in memory.",
        store.trees().tree_stats().known_leaves,
    )
}

/// What there is of each table, all its ranges together.
fn write_tables(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let mut tables: BTreeMap<(String, String), Vec<RangeInSync>> = BTreeMap::new();
    for range in node.anti_entropy.ranges() {
        tables.entry((range.keyspace.clone(), range.table.clone())).or_default().push(range);
    }
    let each = |value: fn(&RangeInSync) -> u64| {
        tables.iter().map(move |((keyspace, table), ranges)| {
            ([("keyspace", keyspace.as_str()), ("table", table.as_str())], ranges.iter().map(value).sum::<u64>())
        })
    };
    let rows = |range: &RangeInSync| range.rows_sent + range.rows_received;
    page.counters("anti_entropy_table_rows", "Rows that one of two replicas lacked, by table.", each(rows))?;
    page.counters("anti_entropy_table_row_bytes", "What those rows took.", each(|range| range.row_bytes))?;
    let cpu = each(|range| range.cpu_us).map(|(labels, cpu_us)| (labels, cpu_us as f64 / 1e6));
    page.counters("anti_entropy_table_cpu_seconds", "Time of a processor that each table took.", cpu)?;
    let level = tables.iter().map(|((keyspace, table), ranges)| {
        let oldest_ms = ranges.iter().map(|range| range.level_at_ms.unwrap_or_default()).min().unwrap_or_default();
        ([("keyspace", keyspace.as_str()), ("table", table.as_str())], oldest_ms as f64 / 1e3)
    });
    let help = "When all replicas of each of this node's ranges were equal last, since 1970. 0: not yet.";
    page.gauges("anti_entropy_table_last_in_sync_seconds", help, level)?;
    let cluster = node.cluster_state();
    let watermarks = cluster.iter().flat_map(|cluster| cluster.user_tables()).map(|table| {
        (
            [("keyspace", table.keyspace.as_str()), ("table", table.name.as_str())],
            node.table_watermark_s(table.table.id),
        )
    });
    let help =
        "Repair watermark, since 1970: the table's replicas have exchanged what they had by then. 0: not known yet.";
    page.gauges("anti_entropy_table_watermark_seconds", help, watermarks)
}

/// For `starling admin transfers`.
pub fn transfers_of(node: &Node) -> Value {
    let transfers = node.anti_entropy.transfers().into_iter().map(|transfer| {
        json!({
            "keyspace": transfer.keyspace,
            "table": transfer.table,
            "sources": transfer.sources,
            "ranges": transfer.ranges,
            "ranges_left": transfer.ranges_left,
            "percent_done": transfer.done * 100.0,
            "bytes": transfer.bytes,
            "bytes_per_second": transfer.bytes_per_s(),
            "seconds_left": transfer.left_s(),
        })
    });
    let moving = node.cluster_state().map_or(0, |cluster| cluster.metadata.all_movements().count());
    json!({ "transfers": transfers.collect::<Vec<Value>>(), "ranges_moving": moving })
}

/// For `starling admin repair status`.
pub fn repair_of(node: &Node) -> Value {
    let (status, figures) = (node.anti_entropy.status(), &node.anti_entropy.metrics);
    let tables: Vec<_> = status.pairs.iter().map(|(pair, _)| pair.table).collect();
    let ranges = node.anti_entropy.ranges().into_iter().map(|range| {
        json!({
            "keyspace": range.keyspace,
            "table": range.table,
            "start_token": range.start.0.to_string(),
            "end_token": range.end.0.to_string(),
            "replicas": range.others.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "last_in_sync": range.level_at_ms.map(moment),
            "rows_sent": range.rows_sent,
            "rows_received": range.rows_received,
            "row_bytes": range.row_bytes,
            "busy_us": range.busy_us,
            "cpu_us": range.cpu_us,
        })
    });
    let ranges: Vec<Value> = ranges.collect();
    let (ended, failed) = (value(&figures.completed), value(&figures.failed));
    json!({
        "enabled": node.anti_entropy.is_enabled(),
        "ranges": ranges,
        "failures": failures(node, &status, &tables),
        "comparisons": { "led": status.led, "due": status.due, "ended": ended, "failed": failed },
        "verifying": status.verifying,
        "rows_verified": value(&figures.rows_verified),
        "leaves_altered": value(&figures.leaves_altered),
        "leaves_unreadable": value(&figures.leaves_unreadable),
    })
}
