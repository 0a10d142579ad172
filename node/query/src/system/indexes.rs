//! The state of this node's secondary indexes: `system_views.indexes` and `system."IndexInfo"`.

use std::sync::Arc;

use starling_catalog::schema::{Index, Table};
use starling_cql_lite::types::CqlType;
use starling_storage::store::IndexStatus;

use super::ClusterView;
use super::partitions::PartitionsBuilder;
use super::wire::{bigint, boolean, double, text};

/// An index, and its state on this node.
#[derive(Clone, Debug)]
pub struct LocalIndex {
    /// The indexed table.
    pub table: Arc<Table>,
    /// The index.
    pub index: Arc<Index>,
    /// How far the index is built here, and its size.
    pub status: IndexStatus,
}

impl LocalIndex {
    /// Name of the indexed column.
    pub fn column_name(&self) -> &str {
        self.table.column_by_id(self.index.column).map_or("", |column| column.name.as_str())
    }

    /// The steps of the index's analyser, in words; `None` if it has no analyser.
    fn analyzer(&self) -> Option<String> {
        let analyzer = self.index.analyzer()?;
        let steps = [
            (analyzer.delimiter.is_some(), "split"),
            (analyzer.ignores_case, "ignore case"),
            (analyzer.normalizes, "normalize"),
            (analyzer.folds_to_ascii, "ascii"),
        ];
        Some(steps.iter().filter(|(is_used, _)| *is_used).map(|(_, step)| *step).collect::<Vec<_>>().join(", "))
    }
}

/// `system_views.indexes`. Cassandra's columns about SSTables and shared files are null.
pub fn states(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    let count = |value: u64| bigint(i64::try_from(value).unwrap_or(i64::MAX));
    for local in view.indexes {
        let LocalIndex { table, index, status } = local;
        let row = [
            ("keyspace_name", text(&table.keyspace)),
            ("index_name", text(&index.name)),
            ("table_name", text(&table.name)),
            ("column_name", text(local.column_name())),
            ("is_building", boolean(!status.is_built)),
            // Until the index is built, a query scans the table.
            ("is_queryable", boolean(true)),
            ("is_string", boolean(matches!(index.term_type(table), CqlType::Text | CqlType::Ascii))),
            ("percent_built", double(status.done * 100.0)),
            ("cell_count", count(status.entries)),
            ("per_column_disk_size", count(status.disk_bytes)),
        ];
        builder.row(row.into_iter().chain(local.analyzer().map(|analyzer| ("analyzer", text(&analyzer)))));
    }
}

/// `system."IndexInfo"`: the indexes that are built. As in Cassandra, the column `table_name` holds the keyspace.
pub fn built(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    for LocalIndex { table, index, .. } in view.indexes.iter().filter(|local| local.status.is_built) {
        builder.row([("table_name", text(&table.keyspace)), ("index_name", text(&index.name))]);
    }
}
