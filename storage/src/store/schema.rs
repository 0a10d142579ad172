//! Makes the store follow the schema. The setters are the steps of [`Store::apply_schema`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering;

use starling_model::index::IndexDefinition;
use starling_model::model::{ColumnId, TableId, TableRef};
use starling_model::table_options::{BlockOptions, StorageOptions};
use starling_ring::Token;

use super::Store;
use crate::engine::{Batch, Durability, Space};
use crate::outbox::CapturedTable;
use crate::shared::{Refusal, StoreError};
use crate::windows::{WINDOWS_MAX, Wish};

/// With a table's id, the key of the block options that its files have, or that a queued compaction gives them.
/// The value says whether the table has clustering columns and whether it is uncompressed. Then come its chunk length in KiB (u16,
/// big-endian), and its Zstandard level if it has one.
const BLOCKS_PREFIX: &[u8] = b"blocks/";

fn key_of(id: TableId) -> Vec<u8> {
    [BLOCKS_PREFIX, &id.0.to_be_bytes()].concat()
}

/// All that a store has to know of the schema.
pub struct StoreSchema {
    pub tables: Vec<TableRef>,
    pub next_table_id: u32,
    pub kept_tables: BTreeSet<TableRef>,
    pub indexes: Vec<(TableRef, IndexDefinition)>,
    pub capture: Capture,
    /// `None` until the cluster's format version has these options.
    pub options: Option<BTreeMap<TableRef, StorageOptions>>,
    pub dropped_columns: HashMap<TableId, Vec<ColumnId>>,
    pub transient_tables: Vec<TableId>,
    pub has_stubs: bool,
    pub has_blob_files: bool,
    pub fenced_epoch: u64,
}

/// The change streams of the schema.
pub struct Capture {
    pub tables: Vec<CapturedTable>,
    /// The streams that automatic snapshots keep.
    pub kept_streams: BTreeSet<TableId>,
    pub has_lost_tail: bool,
    pub now_stamp: u64,
}

impl Store {
    /// Follows a new schema. Call it before any request uses that schema.
    #[doc(hidden)]
    pub fn apply_schema(&self, schema: StoreSchema) {
        self.set_kept_tables(schema.kept_tables);
        // The indexes and the capture of a new table come first, so that they miss no write.
        self.indexer.set_indexes(schema.indexes);
        self.apply_capture(&schema.capture);
        schema.options.into_iter().for_each(|options| self.set_storage_options(options));
        self.set_tables(&schema.tables, schema.next_table_id);
        // The store now refuses the writes to dropped tables, so their capture can end.
        self.apply_capture(&schema.capture);
        self.set_dropped_columns(schema.dropped_columns);
        self.purger.set_transient_tables(schema.transient_tables);
        self.shared.has_stubs.fetch_or(schema.has_stubs, Ordering::Relaxed);
        self.engine().large_values().into_iter().filter(|_| schema.has_blob_files).for_each(|large| large.enable());
        self.fence_groups(schema.fenced_epoch);
    }

    /// Follows only the change streams of a new schema, for a checkpoint that is taken before the rest applies.
    #[doc(hidden)]
    pub fn apply_capture(&self, capture: &Capture) {
        // A stream that an automatic snapshot keeps must not miss the last writes to its table.
        let is_written = |id| self.check_table(TableRef { id, incarnation: u32::MAX }) != Err(Refusal::Gone);
        let mut captured = capture.tables.clone();
        for (table, outbox) in self.outboxes.all() {
            if is_written(table) && capture.kept_streams.contains(&outbox.stream()) {
                // The outbox exists, and keeps its number of shards.
                captured.push(CapturedTable { table, stream: outbox.stream(), shards: 0 });
            }
        }
        self.outboxes.set_captured(captured.into_iter(), capture.has_lost_tail, capture.now_stamp);
    }

    /// Sets the current tables and incarnations. Other ids below `next_table_id` were dropped; higher ones are not
    /// known yet.
    pub fn set_tables(&self, tables: &[TableRef], next_table_id: u32) {
        self.shared.tables.write().set(tables, next_table_id);
    }

    /// Sets the tables and incarnations whose data [`Store::drop_gone_tables`] leaves alone. Call it before
    /// [`Store::set_tables`] takes them away.
    pub fn set_kept_tables(&self, kept: BTreeSet<TableRef>) {
        let mut tables = self.shared.tables.write();
        if !tables.kept.is_subset(&kept) {
            self.outboxes.look_for_orphans();
        }
        tables.kept = kept;
    }

    /// Sets the dropped columns of the tables that have any, in ascending order. Their values are no longer written, and the
    /// next purge removes the stored ones.
    pub fn set_dropped_columns(&self, dropped: HashMap<TableId, Vec<ColumnId>>) {
        self.shared.tables.write().dropped_columns = dropped;
    }

    /// Lets purging make [stubs](crate::stub), and hashes expiring cells accordingly. All replicas must understand stubs.
    pub fn enable_stubs(&self) {
        self.shared.has_stubs.store(true, Ordering::Relaxed);
    }

    /// Sets the options of all tables. Call it before [`Store::set_tables`], so that a new table's first rows are in windows.
    #[doc(hidden)]
    pub fn set_storage_options(&self, tables: BTreeMap<TableRef, StorageOptions>) {
        let blocks = Vec::from_iter(tables.iter().map(|(table, options)| (table.id, options.blocks)));
        self.shared.engine.set_block_options(&blocks);
        self.shared.settling.configure(&tables);
        for (table, options) in &tables {
            let is_new = self.shared.tables.read().current(table.id) != Some(*table);
            let window_bytes_min = if self.shared.engine.has_files() { options.window_bytes_min } else { 0 };
            let wish = |(window_s, grace_s)| Wish { window_s, grace_s, window_bytes_min };
            // A table that takes writes already is left to the purge, which also repeats a census that has failed.
            if self.shared.windows.configure(*table, options.window_s.zip(options.grace_s).map(wish))
                && is_new
                && self.is_empty(*table)
                && let Ok(Some(mut census)) = self.shared.windows.begin_census(*table, 0)
            {
                _ = census.step(&self.shared.windows, 1);
            }
            if is_new {
                // A failure costs a scan and a compaction later.
                _ = self.note_empty(*table, options.blocks);
            }
        }
        *self.block_options.lock() = tables.into_iter().map(|(table, options)| (table, options.blocks)).collect();
    }

    fn is_empty(&self, table: TableRef) -> bool {
        self.shared.has_data_in(table, Token::MIN, Token::MAX) == Ok(false)
    }

    /// Records that an empty table has no data from earlier releases or options, before any range is streamed into it.
    fn note_empty(&self, table: TableRef, blocks: BlockOptions) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        self.purger.note_empty(table, &mut batch)?;
        if !batch.is_empty() && self.is_empty(table) {
            batch.put(Space::Meta, key_of(table.id), blocks.to_bytes());
            self.shared.engine.write(batch, Durability::NoSync)?;
        }
        Ok(())
    }

    /// Queues the compaction of each table whose files were written with other block options.
    #[doc(hidden)]
    pub fn follow_block_options(&self) -> Result<(), StoreError> {
        let mut stored = BTreeMap::from_iter(self.meta.scan(BLOCKS_PREFIX, None, usize::MAX)?);
        let tables = self.block_options.lock().clone();
        for (table, options) in &tables {
            let (key, wanted) = (key_of(table.id), options.to_bytes());
            if stored.remove(&key[..]).map_or(*options != BlockOptions::default(), |stored| stored != wanted) {
                if self.reclaimer.table_file_bytes(*table) > 0 {
                    self.reclaimer.reclaim_purged(*table)?;
                }
                self.meta.put_all(&[(&key, Some(&wanted))], Durability::NoSync)?;
            }
        }
        stored.keys().try_for_each(|dropped| self.meta.put_all(&[(dropped, None)], Durability::NoSync))
    }

    /// The number of a table's time windows, and its limit.
    #[doc(hidden)]
    pub fn window_count(&self, table: TableRef) -> (usize, usize) {
        (self.shared.windows.of(table).len(), WINDOWS_MAX)
    }

    /// The reason why most recent writes of a table that asks for time windows have stayed outside them.
    #[doc(hidden)]
    pub fn window_obstacle(&self, table: TableRef) -> Option<&'static str> {
        self.shared.windows.obstacle(table)
    }
}
