//! The entries of secondary indexes. docs/INDEXES.md describes the design, and `keys.rs` the keys.
//!
//! An index maps *terms*, which are computed from a column's values, to rows. An *entry* is a term followed by the key
//! of a row. A *hit* is an entry that a lookup finds. An entry is *stale* if its value was overwritten or deleted, or
//! has expired. A *sweep* removes stale entries.
//!
//! Lookups miss no row because of one invariant: every live value has its entries, or its row has an entry for
//! [`crate::index::UNKNOWN_TERM`]. The only exceptions are the key ranges that the index's state lists as unindexed.
//! Stale entries do no harm, because a lookup checks each hit against its row.
//!
//! - [`write`] adds entries to the batches of writes and streams.
//! - [`lookup`] answers lookups, in the steps of [`pace`].
//! - [`area`] says which rows a read covers, [`scan`] lists them, and [`values`] reads their indexed values.
//! - [`vectors`] has the code that is specific to vector indexes, and [`text`] that for text indexes.
//! - [`maintain`] schedules the background work: [`build`], [`sweep`], and deleting dropped indexes.
//!
//! Lock order: `Indexer::work`, the shards, `Shared::tables`, `Indexer::indexes`, the progress of an index, its [`rewrites`].

mod area;
mod build;
mod expiries;
mod keys;
mod lookup;
mod maintain;
mod pace;
mod rewrites;
mod run;
mod scan;
mod state;
mod sweep;
mod terms;
mod text;
mod values;
mod vectors;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_model::index::{IndexDefinition, IndexId};
use starling_model::index_status::IndexStatus;
use starling_model::model::TableRef;
use starling_sharded_lock::ShardedLock;

pub use build::{IndexCheck, IndexVerification};
pub use lookup::RunningLookup;
pub use maintain::{IndexRules, IndexStep};
pub(crate) use write::EntryRoom;

use crate::engine::{Batch, Direction, Durability, Engine, Space};
use crate::shared::{IndexSettings, Refusal, Shared, StoreError};
use keys::IndexRef;
use state::{IndexState, Progress};

/// The indexes of the schema, and the dropped indexes whose entries are not deleted yet.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    by_table: BTreeMap<TableRef, Vec<LocalIndex>>,
    /// Whether the schema has been loaded. No index is deleted before that.
    is_set: bool,
}

#[derive(Clone, Debug)]
struct LocalIndex {
    /// `None` for an index that was dropped, and for all indexes until the schema is known.
    definition: Option<IndexDefinition>,
    state: Arc<IndexState>,
}

impl Indexes {
    /// Finds the stored indexes, with one seek for each index.
    ///
    /// If the tail of the commit log was lost, all indexes are rebuilt. An ingested file may have survived the crash
    /// while the record that marks its rows as unindexed did not.
    pub(crate) fn load(engine: &dyn Engine, is_read_only: bool) -> Result<Indexes, StoreError> {
        let (mut indexes, mut forgotten) = (Indexes::default(), Batch::new());
        if is_read_only {
            return Ok(indexes);
        }
        let has_lost_tail = engine.has_lost_tail();
        let snapshot = engine.snapshot()?;
        let mut cursor = snapshot.cursor(Space::Indexes, &[], &crate::outbox::PREFIX, Direction::Forward)?;
        while cursor.advance()? {
            let index = IndexRef::of_key(cursor.key())?;
            let is_trusted = cursor.key() == index.state_key() && !has_lost_tail;
            let progress = is_trusted.then(|| Progress::decode(cursor.value()).ok()).flatten();
            if progress.is_none() {
                forgotten.delete(Space::Indexes, index.state_key());
            }
            let state = IndexState::new(index, progress.unwrap_or_else(|| Progress::unbuilt(index.table)));
            indexes.by_table.entry(index.table).or_default().push(LocalIndex { definition: None, state });
            cursor.seek(&index.end_key());
        }
        if has_lost_tail && !forgotten.is_empty() {
            engine.write(forgotten, Durability::Sync)?;
        }
        Ok(indexes)
    }

    fn of(&self, table: TableRef) -> &[LocalIndex] {
        self.by_table.get(&table).map_or(&[], Vec::as_slice)
    }

    fn all(&self) -> impl Iterator<Item = &LocalIndex> {
        self.by_table.values().flatten()
    }

    fn set(&mut self, definitions: Vec<(TableRef, IndexDefinition)>) {
        self.is_set = true;
        self.by_table.values_mut().flatten().for_each(|index| index.definition = None);
        for (table, definition) in definitions {
            let (id, indexes) = (definition.id, self.by_table.entry(table).or_default());
            let known = indexes.iter().position(|index| index.state.index.id == id).map(|at| indexes.remove(at).state);
            let state = known.filter(|state| !state.is_outdated.load(Ordering::SeqCst));
            let state = state.unwrap_or_else(|| IndexState::new(IndexRef { table, id }, Progress::unbuilt(table)));
            indexes.push(LocalIndex { definition: Some(definition), state });
        }
    }

    /// Requests a full sweep of a table's indexes, because rows of the table were removed without a write.
    pub(crate) fn request_full_sweep(&self, table: TableRef) {
        self.of(table).iter().for_each(|index| index.state.wants_full_sweep.store(true, Ordering::Relaxed));
    }

    /// Counts rows that the purge has removed or rewritten towards the next sweeps of a table's indexes.
    pub(crate) fn note_purged(&self, table: TableRef, rows: usize) {
        self.of(table).iter().for_each(|index| _ = index.state.vanished_rows.fetch_add(rows as u64, Ordering::Relaxed));
    }

    /// Forgets a dropped index whose entries are deleted.
    fn forget(&mut self, state: &Arc<IndexState>) {
        if let Some(indexes) = self.by_table.get_mut(&state.index.table) {
            indexes.retain(|index| !Arc::ptr_eq(&index.state, state));
        }
        self.by_table.retain(|_, indexes| !indexes.is_empty());
    }
}

/// Builds, sweeps, verifies and searches the secondary indexes of a store.
pub struct Indexer {
    shared: Arc<Shared>,
    pub(crate) indexes: Arc<ShardedLock<Indexes>>,
    /// The index that background work served last. This lock is held during each step of background work, and while
    /// files are ingested.
    work: Mutex<Option<IndexRef>>,
    sampler: Mutex<vectors::RecallSampler>,
}

impl Indexer {
    pub(crate) fn new(shared: Arc<Shared>, indexes: Arc<ShardedLock<Indexes>>) -> Self {
        Indexer { shared, indexes, work: Mutex::default(), sampler: Mutex::default() }
    }

    /// Pauses builds and sweeps until the returned guard is dropped.
    pub(crate) fn pause(&self) -> impl Sized {
        self.work.lock()
    }

    /// Sets the indexes of all tables. Writes maintain these indexes from now on. [`Indexer::maintain`] builds the new
    /// indexes, and deletes the entries of all indexes that are not listed.
    ///
    /// Call this method before `Store::set_tables`. Otherwise a new index counts as dropped for a moment.
    pub fn set_indexes(&self, definitions: Vec<(TableRef, IndexDefinition)>) {
        self.indexes.write().set(definitions);
    }

    /// The state of an index; `None` if this replica does not know the index.
    pub fn status(&self, table: TableRef, id: IndexId) -> Option<IndexStatus> {
        let (_, state) = defined(&self.shared, &self.indexes, table, id).ok()?;
        let disk_bytes =
            self.shared.engine.range_bytes(Space::Indexes, &state.index.state_key(), &state.index.end_key());
        let recall = state.recall.lock().share();
        let progress = state.progress.lock();
        let is_built = progress.unindexed.is_empty();
        let done = if is_built { 1.0 } else { progress.done(table) };
        Some(IndexStatus { is_built, done, entries: progress.entries, disk_bytes, recall })
    }
}

/// An index that the schema has.
fn defined(
    shared: &Shared,
    indexes: &ShardedLock<Indexes>,
    table: TableRef,
    id: IndexId,
) -> Result<(IndexDefinition, Arc<IndexState>), Refusal> {
    let (tables, indexes) = (shared.tables.read(), indexes.read());
    tables.check(table)?;
    let index = indexes.of(table).iter().find(|index| index.state.index.id == id);
    let defined = index.and_then(|index| Some((index.definition.clone()?, index.state.clone())));
    defined.ok_or_else(|| tables.refusal_of_index(id))
}
