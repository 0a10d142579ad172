//! Checkpoints: named point-in-time copies of the store. A checkpoint can be trimmed so that it keeps only some tables.

use std::sync::Arc;

use bytes::Bytes;
use starling_model::key;
use starling_model::model::TableId;

use super::Meta;
use crate::engine::{Batch, Durability, Engine, Space};
use crate::outbox;
use crate::shared::StoreError;

/// Prefix of the metadata keys that list the checkpoints; the checkpoint's name follows it. If the checkpoint has yet
/// to be trimmed, the value lists the tables to keep. Otherwise the value is empty.
/// The ids of the tables are u32, big-endian.
const CHECKPOINT_KEY: &[u8] = b"checkpoint/";
/// Metadata key inside a trimmed checkpoint. Its value lists the tables that the checkpoint contains.
const TABLES_KEY: &[u8] = b"checkpoint-tables";
/// A key after all stored keys.
const KEYS_END: [u8; 64] = [0xFF; 64];

/// Creates, trims and removes the checkpoints of a store.
pub struct Checkpointer {
    engine: Arc<dyn Engine>,
    meta: Meta,
}

impl Checkpointer {
    pub(super) fn new(engine: Arc<dyn Engine>) -> Self {
        Checkpointer { meta: Meta::new(engine.clone()), engine }
    }

    /// Takes a checkpoint of all data. Once this returns, the checkpoint is complete and survives a crash. If `only` is
    /// not empty, the checkpoint is marked to be trimmed to those tables later; see
    /// [`Checkpointer::untrimmed`].
    ///
    /// # Errors
    /// If the disk fails or is full. No checkpoint is recorded in that case.
    pub fn create(&self, name: &str, only: &[TableId]) -> Result<(), StoreError> {
        self.engine.checkpoint(name)?;
        self.meta.put_all(&[(&checkpoint_key(name), Some(&encode(only)))], Durability::Sync)
    }

    /// The names of all checkpoints.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn names(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.all_checkpoints()?.into_iter().map(|(name, _)| name).collect())
    }

    /// Whether any checkpoint has yet to be trimmed.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_untrimmed(&self) -> Result<bool, StoreError> {
        Ok(self.all_checkpoints()?.iter().any(|(_, tables)| !tables.is_empty()))
    }

    /// The name of a checkpoint that has yet to be trimmed, and the tables to keep. The checkpoint stays marked until
    /// [`Checkpointer::mark_trimmed`] is called.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn untrimmed(&self) -> Result<Option<(String, Vec<TableId>)>, StoreError> {
        Ok(self.all_checkpoints()?.into_iter().find(|(_, tables)| !tables.is_empty()))
    }

    /// Records that an existing checkpoint has been trimmed.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn mark_trimmed(&self, name: &str) -> Result<(), StoreError> {
        self.meta.put_all(&[(&checkpoint_key(name), Some(&[]))], Durability::Sync)
    }

    /// Trims a checkpoint: removes the rows and index entries of all tables except `tables`.
    ///
    /// # Errors
    /// If the disk fails. The checkpoint is then either unchanged or completely trimmed.
    pub fn trim(&self, name: &str, tables: &[TableId]) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        batch.put(Space::Meta, TABLES_KEY, encode(tables));
        let mut reclaimed = Vec::new();
        for (start, end) in ranges_of_other_tables(tables) {
            for space in [Space::Rows, Space::Headers, Space::Indexes] {
                batch.delete_range(space, start.clone(), end.clone());
                reclaimed.push((space, start.clone(), end.clone()));
            }
        }
        Ok(self.engine.change_checkpoint(name, batch, &reclaimed)?)
    }

    /// Trims a checkpoint so that its files contain nothing but the rows of `tables` and some metadata: the keys that
    /// begin with `kept_prefix`, and the entries in `meta`. Unlike [`Checkpointer::trim`], this rewrites files. The log of a change
    /// stream keeps its outbox.
    ///
    /// # Errors
    /// If the disk fails or is full. The call can be repeated.
    pub fn strip(
        &self,
        name: &str,
        tables: &[TableId],
        kept_prefix: &[u8],
        meta: &[(&[u8], &[u8])],
    ) -> Result<(), StoreError> {
        let (mut batch, encoded) = (Batch::new(), encode(tables));
        let mut kept_meta = vec![(kept_prefix.to_vec(), [kept_prefix, &KEYS_END].concat())];
        for (key, value) in meta.iter().copied().chain([(TABLES_KEY, &encoded[..])]) {
            batch.put(Space::Meta, key.to_vec(), value.to_vec());
            kept_meta.push((key.to_vec(), [key, &[0]].concat()));
        }
        let mut erased = Vec::new();
        for space in Space::ALL {
            let ranges = match space {
                Space::Rows | Space::Headers => ranges_of_other_tables(tables),
                Space::Meta => ranges_outside(kept_meta.clone(), KEYS_END.to_vec()),
                Space::Indexes => {
                    ranges_outside(tables.iter().copied().map(outbox::key_range).collect(), KEYS_END.to_vec())
                }
                Space::Hints | Space::Trees => vec![(Vec::new(), KEYS_END.to_vec())],
            };
            erased.extend(ranges.into_iter().map(|(start, end)| (space, start, end)));
        }
        Ok(self.engine.erase_from_checkpoint(name, batch, &erased)?)
    }

    /// If this store is a trimmed checkpoint, returns the tables that it contains.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn tables(&self) -> Result<Option<Vec<TableId>>, StoreError> {
        Ok(self.meta.get(TABLES_KEY)?.map(|stored| decode(&stored)))
    }

    /// Removes a checkpoint. This frees the space of the files that it shares with neither the store nor another
    /// checkpoint.
    ///
    /// # Errors
    /// If the disk fails. Some of the checkpoint's files may then remain; another call removes them.
    pub fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.engine.remove_checkpoint(name)?;
        self.meta.put_all(&[(&checkpoint_key(name), None)], Durability::Sync)
    }

    fn all_checkpoints(&self) -> Result<Vec<(String, Vec<TableId>)>, StoreError> {
        let stored = self.meta.scan(CHECKPOINT_KEY, None, usize::MAX)?;
        let name = |key: &Bytes| String::from_utf8_lossy(&key[CHECKPOINT_KEY.len()..]).into_owned();
        Ok(stored.iter().map(|(key, tables)| (name(key), decode(tables))).collect())
    }
}

fn checkpoint_key(name: &str) -> Vec<u8> {
    [CHECKPOINT_KEY, name.as_bytes()].concat()
}

fn encode(tables: &[TableId]) -> Vec<u8> {
    tables.iter().flat_map(|table| table.0.to_be_bytes()).collect()
}

fn decode(stored: &[u8]) -> Vec<TableId> {
    stored.as_chunks().0.iter().map(|id| TableId(u32::from_be_bytes(*id))).collect()
}

/// The engine key ranges that cover all tables except `tables`.
fn ranges_of_other_tables(tables: &[TableId]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let kept = tables.iter().map(|table| key::whole_table(*table)).collect();
    ranges_outside(kept, key::whole_table(TableId(u32::MAX)).1)
}

/// The key ranges before `keys_end` that lie outside the disjoint ranges `kept`.
fn ranges_outside(mut kept: Vec<(Vec<u8>, Vec<u8>)>, keys_end: Vec<u8>) -> Vec<(Vec<u8>, Vec<u8>)> {
    kept.sort_unstable();
    let starts = std::iter::once(Vec::new()).chain(kept.iter().map(|(_, end)| end.clone()));
    let ends = kept.iter().map(|(start, _)| start.clone()).chain([keys_end]);
    starts.zip(ends).filter(|(start, end)| start < end).collect()
}
