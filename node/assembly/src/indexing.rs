//! Tells the store which secondary indexes there are, and drives their background work (docs/INDEXES.md).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_catalog::schema::{Index, Table};
use starling_query::system::LocalIndex;
use starling_storage::index::IndexId;
use starling_storage::model::TableRef;
use starling_storage::store::{IndexRules, IndexStep, Store, StoreError};

use crate::context::Context;
use crate::{Node, View};

impl Node {
    /// Does one step of building, sweeping or deleting an index. One thread that may wait for the disk must call it again and
    /// again. While `is_disk_low`, only dropped indexes are deleted.
    ///
    /// # Errors
    /// If the disk fails or a row is damaged. A later call tries again.
    pub fn maintain_indexes(&self, is_disk_low: bool) -> Result<IndexStep, StoreError> {
        let (config, now_s) = (&self.context.config, self.context.platform.wall_us().div_euclid(1_000_000));
        // A lookup carries its coordinator's time. Entries outlive their values until no such lookup can be in flight.
        let margin_ms = config.settings.range_request_timeout.ms.saturating_add(config.settings.max_clock_skew.ms);
        let expired_s = now_s.saturating_sub_unsigned(margin_ms.div_ceil(1_000));
        let rules = IndexRules { now_s, expired_s, rows_per_step: config.index_rows_per_step, is_disk_low };
        self.context.store.indexer().maintain(&rules)
    }

    /// Number of index entries that verifications have found missing since the start.
    pub fn missing_index_entries(&self) -> u64 {
        self.context.store.stats().index_entries_missing.load(Ordering::Relaxed)
    }

    /// All indexes, by keyspace and table.
    pub fn indexes(&self) -> Vec<LocalIndex> {
        self.view().map_or_else(Vec::new, |view| local_indexes(&self.context.store, &view))
    }
}

/// The indexes of a view. Those that a newer view has dropped or truncated are left out.
pub(crate) fn local_indexes(store: &Store, view: &View) -> Vec<LocalIndex> {
    let local = |(table, index): (&Arc<Table>, &Arc<Index>)| {
        let status = store.indexer().status(table.table, index.id)?;
        Some(LocalIndex { table: table.clone(), index: index.clone(), status })
    };
    indexes_of(view).filter_map(local).collect()
}

fn indexes_of(view: &View) -> impl Iterator<Item = (&Arc<Table>, &Arc<Index>)> {
    view.user_tables().flat_map(|table| table.indexes.iter().map(move |index| (table, index)))
}

/// Gives the store the indexes of a new view, before any request uses that view.
pub(crate) fn configure_store(store: &Store, view: &View) {
    store
        .indexer()
        .set_indexes(indexes_of(view).map(|(table, index)| (table.table, index.definition(table))).collect());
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
    pub fn new(view: &View, table: TableRef) -> Option<Self> {
        let of = view.table(table.id).filter(|of| !of.indexes.is_empty())?;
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
