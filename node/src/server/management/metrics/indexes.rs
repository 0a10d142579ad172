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
    page.gauge(
        "indexes_building",
        "Indexes that this node has not finished building. If this does not fall, the disk is nearly full, or \
         the node's log names a damaged row.",
        building as u64,
    )?;
    let disk_bytes: u64 = indexes.iter().map(|local| local.status.disk_bytes).sum();
    page.gauge("index_disk_bytes", "Estimated size of all index entries on disk.", disk_bytes)?;
    let recall = |local: &LocalIndex| {
        Some(([("keyspace", local.table.keyspace.clone()), ("index", local.index.name.clone())], local.status.recall?))
    };
    let help = "The share of the nearest rows that recent samples of approximate searches have found. It appears \
                after the first sample. If it stays below what you need, create the index with `'search': 'exact'`.";
    page.gauges("index_vector_recall", help, indexes.iter().filter_map(recall))?;
    let counters = [
        ("index_lookups", "Lookups that were answered from an index.", &stats.index_lookups),
        (
            "index_unbuilt_scans",
            "Lookups that scanned the table because the index may lack entries. If this rises while no index is \
             being built, a clock is wrong.",
            &stats.index_unbuilt_scans,
        ),
        (
            "index_wide_scans",
            "Lookups that matched so many rows that scanning the table was faster.",
            &stats.index_wide_scans,
        ),
        (
            "index_vector_lookups",
            "Exact vector searches that were answered from an index.",
            &stats.index_vector_lookups,
        ),
        (
            "index_vector_scans",
            "Vector searches that scanned their token range, because the index was not ready or too many vectors \
             were almost equally near.",
            &stats.index_vector_scans,
        ),
        ("index_vector_approximations", "Approximate vector searches.", &stats.index_vector_approximations),
        (
            "index_recall_expected_rows",
            "The nearest rows of all sampled searches, as an exact search finds them.",
            &stats.index_recall_expected,
        ),
        (
            "index_recall_found_rows",
            "The nearest rows that the sampled approximate searches have found.",
            &stats.index_recall_found,
        ),
        ("index_entries_built", "Index entries written by index builds.", &stats.index_entries_built),
        (
            "index_entries_swept",
            "Index entries that were removed because their values had been overwritten or deleted, or had \
             expired.",
            &stats.index_entries_swept,
        ),
        (
            "index_entries_missing",
            "Missing index entries that `starling admin repair --verify` has found and written. If this is above \
             0, queries may have missed rows: check this node's disk and memory.",
            &stats.index_entries_missing,
        ),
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
