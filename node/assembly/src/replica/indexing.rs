//! Lists and verifies the secondary indexes of this node (docs/INDEXES.md).

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::{Index, Table};
use starling_query::system::LocalIndex;
use starling_storage::index::IndexId;
use starling_storage::model::TableRef;
use starling_storage::store::{Store, StoreError};

use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// The indexes of a cluster state. Those that a newer cluster state has dropped or truncated are left out.
pub(crate) fn local_indexes(store: &Store, cluster: &ClusterState) -> Vec<LocalIndex> {
    let local = |(table, index): (&Arc<Table>, &Arc<Index>)| {
        let status = store.indexer().status(table.table, index.id)?;
        Some(LocalIndex { table: table.clone(), index: index.clone(), status })
    };
    indexes_of(cluster).filter_map(local).collect()
}

pub(super) fn indexes_of(cluster: &ClusterState) -> impl Iterator<Item = (&Arc<Table>, &Arc<Index>)> {
    cluster.user_tables().flat_map(|table| table.indexes.iter().map(move |index| (table, index)))
}

/// Checks the indexes of a table against its rows, and writes the missing entries.
#[derive(Debug)]
pub(crate) struct IndexVerifier {
    table: TableRef,
    /// The indexes that are not done, with their names. The last one is being checked.
    indexes: Vec<(IndexId, String)>,
    resume: Bytes,
    missing: usize,
}

impl IndexVerifier {
    /// `None` if the table has no index.
    pub fn new(cluster: &ClusterState, table: TableRef) -> Option<Self> {
        let of = cluster.table(table.id).filter(|of| !of.indexes.is_empty())?;
        let indexes = of.indexes.iter().map(|index| (index.id, format!("{}.{}", of.keyspace, index.name))).collect();
        Some(IndexVerifier { table, indexes, resume: Bytes::new(), missing: 0 })
    }

    /// Checks the next rows. Returns whether all indexes are done.
    pub fn step(&mut self, context: &Context) -> Result<bool, StoreError> {
        let Some((id, name)) = self.indexes.last() else { return Ok(true) };
        let found =
            match context.store.indexer().verify(self.table, *id, &self.resume, context.config.index_rows_per_step) {
                // The index or its table was dropped.
                Err(StoreError::Refused(_)) => Default::default(),
                found => found?,
            };
        self.missing += found.missing;
        if found.resume.is_none() {
            let entries = std::mem::take(&mut self.missing);
            if entries > 0 {
                tracing::error!(index = name, entries, "an index lacked entries, which are written now");
            }
            self.indexes.pop();
        }
        self.resume = found.resume.unwrap_or_default();
        Ok(self.indexes.is_empty())
    }
}
