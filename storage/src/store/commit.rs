//! Commits a batch of writes to the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_model::format::fragment;
use starling_model::header::Header;
use starling_model::key;
use starling_model::model::{Mutation, Partition, REPEATED_KEY_BYTES_MAX, TableId, TableRef};
use starling_planted::{Bug, is_planted};
use starling_ring::Token;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Store;
use crate::committer::{Group, Record, Write};
use crate::engine::large_values::LARGE_VALUE_BYTES;
use crate::engine::{Batch, Durability, EngineError, Space};
use crate::hints::Hint;
use crate::indexes::{EntryRoom, Indexes};
use crate::outbox::{Captures, Outbox};
use crate::purge::dropped_columns;
use crate::shared::deferral::Deferrals;
use crate::shared::shards::LockedShard;
use crate::shared::tables::Tables;
use crate::shared::{Refusal, StoreError};
use crate::trees::CommitMarks;

/// Size of the repeated partition keys in one piece of a mutation that is too large for a batch, in bytes.
const PIECE_KEY_BYTES: usize = 2 << 20;

/// The outcome of a batch: all mutations not listed here were applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// Indexes of refused mutations, ascending, each with the reason.
    pub refused: Vec<(usize, Refusal)>,
}

/// A borrowed [`Write`].
#[derive(Clone, Copy, Debug)]
pub enum WriteRef<'a> {
    /// A mutation of this node's own data.
    Apply(&'a Mutation),
    /// A hint for another replica.
    Hint(&'a Hint),
    /// Mutations that are applied together or not at all.
    Group(&'a Group),
    /// A change of the node's own metadata.
    Record(&'a Record),
}

impl<'a> WriteRef<'a> {
    /// The mutations of this node's own tables.
    pub(crate) fn mutations(self) -> &'a [Mutation] {
        match self {
            WriteRef::Apply(mutation) => std::slice::from_ref(mutation),
            WriteRef::Group(group) => &group.mutations,
            WriteRef::Hint(_) | WriteRef::Record(_) => &[],
        }
    }
}

impl<'a> From<&'a Mutation> for WriteRef<'a> {
    fn from(mutation: &'a Mutation) -> Self {
        WriteRef::Apply(mutation)
    }
}

impl<'a> From<&'a Write> for WriteRef<'a> {
    fn from(write: &'a Write) -> Self {
        match write {
            Write::Apply(mutation) => WriteRef::Apply(mutation),
            Write::Hint(hint) => WriteRef::Hint(hint),
            Write::Group(group) => WriteRef::Group(group),
            Write::Record(record) => WriteRef::Record(record),
        }
    }
}

/// The schema, which stays locked while a batch is put together. The fields are in lock order.
struct LockedSchema<'a> {
    tables: &'a Tables,
    indexes: &'a Indexes,
    outboxes: &'a BTreeMap<TableId, Arc<Outbox>>,
}

fn add_record(Record { key, value, .. }: &Record, batch: &mut Batch) {
    match value {
        Some(value) => batch.put(Space::Meta, key.clone(), value.clone()),
        None => batch.delete(Space::Meta, key.clone()),
    }
}

/// Work that follows the commit of a batch.
struct Gathered<'a> {
    commit_marks: CommitMarks<'a>,
    /// Keys with many fragments, to be folded.
    hot_keys: Vec<(Space, Bytes)>,
    entry_room: EntryRoom,
    captures: Captures,
}

impl<'a> Gathered<'a> {
    fn new(commit_marks: CommitMarks<'a>) -> Self {
        Gathered { commit_marks, hot_keys: Vec::new(), entry_room: EntryRoom::default(), captures: Captures::default() }
    }
}

impl Store {
    /// Applies mutations in one atomic batch. Fragments are written without a read, and merged by the engine later.
    /// Mutations of outdated tables are refused, the others applied. A mutation above [`REPEATED_KEY_BYTES_MAX`], which only
    /// a repair or a restore can bring, follows the batch in several pieces.
    pub fn commit(&self, mutations: &[Mutation], durability: Durability) -> Result<Committed, StoreError> {
        self.commit_each(mutations.iter(), durability)
    }

    /// Like [`Store::commit`], for an iterator of any writes.
    pub fn commit_each<'m, W: Into<WriteRef<'m>>>(
        &self,
        writes: impl Iterator<Item = W> + Clone,
        durability: Durability,
    ) -> Result<Committed, StoreError> {
        let mut committed = Committed::default();
        let (mut hints, mut too_large, mut must_sync) = (Vec::new(), Vec::new(), false);
        let mut guards = self.shared.shards.lock_of(writes.clone().filter_map(|write| match write.into() {
            WriteRef::Apply(mutation) => Some(mutation.partition.token),
            WriteRef::Group(group) => Some(group.token),
            WriteRef::Hint(_) | WriteRef::Record(_) => None,
        }));
        let (mut batch, mut gathered) = (Batch::new(), Gathered::new(self.trees.commit_marks()));
        {
            let schema = LockedSchema {
                tables: &self.shared.tables.read(),
                indexes: &self.indexer.indexes.read(),
                outboxes: &self.outboxes.by_table.read(),
            };
            for (index, write) in writes.clone().enumerate() {
                let added = match write.into() {
                    WriteRef::Apply(mutation) if mutation.partition.repeated_key_bytes() > REPEATED_KEY_BYTES_MAX => {
                        too_large.push((index, mutation));
                        Ok(())
                    }
                    WriteRef::Apply(mutation) => {
                        self.add_plain(&schema, mutation, &mut guards, &mut batch, &mut gathered)
                    }
                    WriteRef::Group(group) => self.check_group(schema.tables, group).and_then(|()| {
                        must_sync |= !is_planted(Bug::GroupNotSynced);
                        let add =
                            |mutation| self.add_if_current(&schema, mutation, &mut guards, &mut batch, &mut gathered);
                        group.mutations.iter().try_for_each(add)
                    }),
                    WriteRef::Hint(hint) => {
                        must_sync |= hint.must_sync;
                        hints.push((index, hint));
                        Ok(())
                    }
                    WriteRef::Record(record) => {
                        must_sync |= record.value.is_some();
                        add_record(record, &mut batch);
                        Ok(())
                    }
                };
                committed.refused.extend(added.err().map(|refusal| (index, refusal)));
            }
        }
        if gathered.entry_room.has_overflowed {
            writes.map(Into::into).try_for_each(|write| self.write_entries(write))?;
        }
        let kept = (!hints.is_empty()).then(|| self.hints.add(&hints, &mut batch, &mut committed.refused));
        gathered.commit_marks.finish(&mut batch);
        if !batch.is_empty() {
            self.write_batch(batch, if must_sync { Durability::Sync } else { durability }, &mut guards)?;
        }
        if let Some(kept) = kept {
            kept.written();
            committed.refused.sort_unstable_by_key(|(index, _)| *index);
        }
        gathered.commit_marks.written();
        gathered.captures.committed(&self.outboxes);
        drop(guards);
        self.folds.add(gathered.hot_keys);
        for (index, mutation) in too_large {
            self.commit_in_pieces(index, mutation, durability, &mut committed)?;
        }
        debug_assert!(committed.refused.is_sorted_by(|a, b| a.0 < b.0), "callers match refusals to writes in order");
        Ok(committed)
    }

    pub(crate) fn deferrals(&self) -> &Deferrals {
        &self.shared.deferrals
    }

    /// The tokens of a table that were written since the last call. `None` means that any token may have been written. A table can have
    /// only one caller.
    #[doc(hidden)]
    pub fn take_written_tokens(&self, table: TableRef) -> Option<BTreeSet<Token>> {
        let shards = &self.shared.shards;
        let taken = Vec::from_iter((0..shards.count()).map(|shard| shards.recent(shard).take_written_tokens(table)));
        taken.iter().all(Option::is_some).then(|| taken.into_iter().flatten().flatten().collect())
    }

    fn write_batch(
        &self,
        mut batch: Batch,
        durability: Durability,
        guards: &mut [LockedShard<'_>],
    ) -> Result<(), EngineError> {
        batch.has_locked_rows = true;
        let is_synced = !is_planted(Bug::LoseUnsyncedTail);
        let written = self.shared.engine.write(batch, if is_synced { durability } else { Durability::NoSync });
        if written.is_err() {
            guards.iter_mut().for_each(LockedShard::touch_all);
            self.range_transfers.received.forget_sums();
        }
        match written {
            Err(EngineError::Io(_)) if is_planted(Bug::IgnoreDiskError) => Ok(()),
            Err(EngineError::Full(_)) if is_planted(Bug::IgnoreFullDisk) => Ok(()),
            written => written,
        }
    }

    /// Writes the index entries of a write ahead of its batch, which has no room for them.
    #[cold]
    fn write_entries(&self, write: WriteRef<'_>) -> Result<(), EngineError> {
        let written =
            write.mutations().iter().try_for_each(|one| self.indexer.write_entries(one.table, &one.partition));
        // The batch of the rows will not be written.
        written.inspect_err(|_| self.range_transfers.received.forget_sums())
    }

    /// Commits the mutation with this index in batches of its own, the deletions first.
    #[cold]
    fn commit_in_pieces(
        &self,
        index: usize,
        mutation: &Mutation,
        durability: Durability,
        committed: &mut Committed,
    ) -> Result<(), StoreError> {
        let Mutation { table, issue_stamp, ref partition } = *mutation;
        let empty = || Partition::empty(partition.token, partition.key.clone());
        let count = (PIECE_KEY_BYTES / partition.key.len().max(1)).max(1);
        let ranges = partition
            .range_tombstones
            .chunks(count)
            .map(|ranges| Partition { range_tombstones: ranges.to_vec(), ..empty() });
        let rows = partition.rows.chunks(count).map(|rows| Partition { rows: rows.to_vec(), ..empty() });
        let head = Partition { deletion: partition.deletion, static_row: partition.static_row.clone(), ..empty() };
        for partition in std::iter::once(head).chain(ranges).chain(rows) {
            let piece = self.commit(&[Mutation { table, issue_stamp, partition }], durability)?;
            if let Some((_, refusal)) = piece.refused.first() {
                committed.refused.push((index, *refusal));
                committed.refused.sort_unstable_by_key(|(index, _)| *index);
                break;
            }
        }
        Ok(())
    }

    /// Refuses all groups from before this epoch, in which the replicas of a range have changed. When this returns, no such
    /// group is being written any more, so a new replica that copies the range afterwards misses none.
    pub fn fence_groups(&self, epoch: u64) {
        if self.fenced_epoch.swap(epoch, Ordering::SeqCst) < epoch {
            self.shared.shards.wait_for_commits();
        }
    }

    fn check_group(&self, tables: &Tables, group: &Group) -> Result<(), Refusal> {
        debug_assert!(group.mutations.iter().all(|mutation| mutation.partition.token == group.token));
        if self.fenced_epoch.load(Ordering::SeqCst) > group.epoch {
            return Err(Refusal::Behind);
        }
        group.mutations.iter().try_for_each(|mutation| tables.check(mutation.table))
    }

    /// Adds a mutation that is no part of a group. Only such a write makes a table keep its large values separately, because the
    /// proposals of Paxos are soon replaced.
    #[inline]
    fn add_plain(
        &self,
        schema: &LockedSchema<'_>,
        mutation: &Mutation,
        guards: &mut [LockedShard<'_>],
        batch: &mut Batch,
        gathered: &mut Gathered<'_>,
    ) -> Result<(), Refusal> {
        let before_bytes = batch.size_bytes();
        self.add_if_current(schema, mutation, guards, batch, gathered)?;
        if batch.size_bytes() - before_bytes >= LARGE_VALUE_BYTES
            && !batch.separable_tables.contains(&mutation.table.id)
        {
            batch.separable_tables.push(mutation.table.id);
        }
        Ok(())
    }

    /// Adds a mutation to the batch without its dropped columns, and captures it for the change stream. Refuses an outdated table.
    fn add_if_current(
        &self,
        schema: &LockedSchema<'_>,
        mutation: &Mutation,
        guards: &mut [LockedShard<'_>],
        batch: &mut Batch,
        gathered: &mut Gathered<'_>,
    ) -> Result<(), Refusal> {
        match schema.tables.check(mutation.table) {
            Err(Refusal::Gone) if is_planted(Bug::LateWriteAfterTruncate) => {
                if let Some(table) = schema.tables.current(mutation.table.id) {
                    self.add(schema, &Mutation { table, ..mutation.clone() }, None, batch, gathered);
                }
                return Ok(());
            }
            checked => checked?,
        }
        if let Some(outbox) = schema.outboxes.get(&mutation.table.id) {
            gathered.captures.add_write(&self.outboxes, outbox, mutation, batch);
        }
        let shard = self.shared.shards.number_of(mutation.partition.token);
        let locked = guards.iter_mut().find(|locked| locked.number == shard);
        debug_assert!(locked.is_some(), "a partition is written only under the lock of its shard");
        let stripped = match schema.tables.dropped_columns(mutation.table.id) {
            [] => None,
            dropped => dropped_columns::stripped(mutation, dropped),
        };
        self.add(schema, stripped.as_ref().unwrap_or(mutation), locked, batch, gathered);
        Ok(())
    }

    /// Adds the fragments of a mutation to the batch, with their journal entry or dirty marks, their index entries and their entry in the
    /// purge index.
    fn add(
        &self,
        schema: &LockedSchema<'_>,
        mutation: &Mutation,
        mut locked: Option<&mut LockedShard<'_>>,
        batch: &mut Batch,
        Gathered { commit_marks, hot_keys, entry_room, .. }: &mut Gathered<'_>,
    ) {
        let partition = &mutation.partition;
        let (record, mut hash, mut size_bytes) = (commit_marks.record_of(mutation.table), 0, 0);
        let mut merge =
            |batch: &mut Batch, locked: Option<&mut &mut LockedShard<'_>>, space, key: Vec<u8>, value: Vec<u8>| {
                let is_hot = locked.is_some_and(|locked| locked.recent.heavy_hitters.add(&key));
                if record.is_some() {
                    (hash, size_bytes) =
                        (xxh3_64_with_seed(&xxh3_64(&value).to_be_bytes(), hash), size_bytes + key.len() + value.len());
                }
                let key = Bytes::from(key);
                for changed in [&self.range_transfers.changed_keys, &self.range_transfers.received] {
                    changed.note((mutation.table, partition.token), space, (&key, &value), batch);
                }
                if is_hot {
                    hot_keys.push((space, key.clone()));
                }
                batch.merge(space, key, value);
            };
        let mut prefix = key::partition_prefix(mutation.table, partition.token, &partition.key);
        if let Some(locked) = locked.as_mut() {
            locked.touch(&prefix, mutation);
        }
        self.purger.inboxes.note_write(batch, (&self.shared, schema.outboxes), mutation.table, &prefix, partition);
        schema.indexes.note_write(batch, entry_room, mutation.table, &prefix, partition);
        if let Some(header) = Header::of(partition) {
            // Before the write, so that reads that follow it look up the header.
            self.shared.filter.insert(&prefix);
            if record.is_none() {
                commit_marks.touch_header(mutation.table, &prefix, partition, batch);
            }
            merge(batch, locked.as_mut(), Space::Headers, prefix.clone(), fragment(&header));
        }
        for (clustering, row) in &partition.rows {
            let key = match partition.rows.len() {
                // The only use that is left of it.
                1 if clustering.is_empty() => std::mem::take(&mut prefix),
                _ => [&prefix, clustering.as_ref()].concat(),
            };
            if record.is_none() {
                commit_marks.touch(mutation.table, &key, batch);
            }
            merge(batch, locked.as_mut(), Space::Rows, key, fragment(row));
        }
        if let Some(record) = record.filter(|_| size_bytes > 0) {
            commit_marks.add_entry(record, mutation, hash, size_bytes, batch);
        }
    }
}
