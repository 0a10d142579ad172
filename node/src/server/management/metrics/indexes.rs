//! Secondary indexes: their builds, sizes and lookups.

use std::fmt;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use starling_assembly::{LocalIndex, Node};
use starling_storage::store::Store;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node, store: &Store) -> fmt::Result {
    let (indexes, stats) = (node.indexes(), store.stats());
    let building = indexes.iter().filter(|local| !local.status.is_built).count();
    page.gauge("indexes_building", "Indexes that this node has not finished building.", building as u64)?;
    let disk_bytes: u64 = indexes.iter().map(|local| local.status.disk_bytes).sum();
    page.gauge("index_disk_bytes", "Estimated size of all index entries in files.", disk_bytes)?;
    let recall = |local: &LocalIndex| {
        Some(([("keyspace", local.table.keyspace.clone()), ("index", local.index.name.clone())], local.status.recall?))
    };
    let help = "Share of the nearest rows that recent samples of approximate searches have found.";
    page.gauges("index_vector_recall", help, indexes.iter().filter_map(recall))?;
    let counters = [
        ("index_lookups", "Index lookups that were answered from entries.", &stats.index_lookups),
        ("index_unbuilt_scans", "Lookups that scanned the table for want of entries.", &stats.index_unbuilt_scans),
        ("index_wide_scans", "Lookups that scanned the table because that was faster.", &stats.index_wide_scans),
        (
            "index_vector_lookups",
            "Exact vector searches that were answered from the index.",
            &stats.index_vector_lookups,
        ),
        ("index_vector_scans", "Vector searches that scanned the table.", &stats.index_vector_scans),
        ("index_vector_approximations", "Approximate vector searches.", &stats.index_vector_approximations),
        (
            "index_recall_expected_rows",
            "Nearest rows of the sampled approximate searches.",
            &stats.index_recall_expected,
        ),
        ("index_recall_found_rows", "Nearest rows that the sampled searches have found.", &stats.index_recall_found),
        ("index_entries_built", "Entries that index builds have written.", &stats.index_entries_built),
        ("index_entries_swept", "Stale index entries that were removed.", &stats.index_entries_swept),
        ("index_entries_missing", "Index entries that a verification found missing.", &stats.index_entries_missing),
    ];
    counters.into_iter().try_for_each(|(name, help, value)| page.counter(name, help, value.load(Ordering::Relaxed)))
}

/// The answer to `GET /v1/indexes`.
pub fn indexes_of(node: &Node) -> Value {
    let describe = |local: &LocalIndex| {
        json!({
            "keyspace": local.table.keyspace,
            "index": local.index.name,
            "table": local.table.name,
            "column": local.column_name(),
            "built": local.status.is_built,
            "percent_built": local.status.done * 100.0,
            "entries": local.status.entries,
            "size_bytes": local.status.disk_bytes,
            "vector_search": local.index.vector_search().map(|search| format!("{search:?}").to_lowercase()),
            "recall": local.status.recall,
        })
    };
    json!({ "indexes": node.indexes().iter().map(describe).collect::<Vec<Value>>() })
}
