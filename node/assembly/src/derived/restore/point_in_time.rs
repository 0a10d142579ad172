//! Restores a table to a point in time: its snapshot, and the logged mutations whose issue stamps are not later.
//!
//! Mutations are chosen by their stamp and never by their write timestamp, so a batch or a transaction is restored whole.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::{ChangeStream, Schema, Table};
use starling_settings::Settings;
use starling_storage::changes::EntryKind;
use starling_storage::changes::block::{Block, Head};
use starling_storage::model::{Mutation, Partition, TableRef};
use starling_storage::store::Store;

use super::ChangeLog;
use super::definition::{self, Definitions, too_often};
use crate::replica::batch_log::for_each_logged_batch;
use crate::replica::epoch_log::published::published_sequences;
use crate::shared::clock::stored_stamp;

/// The stamp of the latest captured write in a checkpoint, or a few milliseconds more. A restore to an earlier time must skip that
/// checkpoint. A repaired or streamed row counts as written when it arrived.
///
/// # Errors
/// If the checkpoint's batch log cannot be read.
pub fn latest_write(checkpoint: &Store) -> Result<u64, String> {
    let mut latest = checkpoint.outboxes().highest_stamp();
    for_each_logged_batch(checkpoint, |batch, _| latest = latest.max(batch.stamp))?;
    Ok(latest)
}

/// The part of a stream that follows a snapshot.
pub struct History {
    /// The table as the snapshot defines it.
    table: Arc<Table>,
    /// The first and the last sequence number that each shard has after the snapshot.
    sequences: Vec<(u64, u64)>,
    /// The stamp of the snapshot, or of the last truncation or alteration before it if the clocks have made that later. It is not
    /// before the start of the stream.
    pub earliest: u64,
    /// The latest stamp up to which the log has every acknowledged write; 0 if the stream has not started.
    pub latest: u64,
    /// The same without the changes that were not published before a DROP.
    published: u64,
}

/// A table at a point in time.
pub struct PointInTime {
    /// A schema with the table as it was defined then.
    pub schema: Schema,
    /// Whether the table was truncated after the snapshot, so that the snapshot's rows are not restored.
    pub is_truncated: bool,
    is_definition_certain: bool,
    pub(super) table: TableRef,
    until: u64,
    pub(super) sequences: Vec<(u64, u64)>,
}

impl History {
    /// Finds the changes that follow a snapshot, which was taken at the stamp `taken_at` and has these checkpoints.
    ///
    /// # Errors
    /// If the log cannot be read, or does not reach back to the snapshot.
    pub fn find(
        log: &ChangeLog<'_>,
        (table, stream): (&Arc<Table>, &ChangeStream),
        (taken_at, checkpoints): (u64, &[Store]),
        settings: &Settings,
    ) -> Result<History, String> {
        let skew_us = settings.max_clock_skew.ms * 1_000;
        // A quorum had each mutation before its block was appended. So the snapshot has all blocks from before it began.
        let began_at = checkpoints.iter().map(stored_stamp).max().unwrap_or(0).min(taken_at);
        let since = began_at.saturating_sub(2 * skew_us).max(1);
        let heads: Vec<Head> = (0..stream.shards).map(|shard| log.head(shard)).collect::<Result<_, _>>()?;
        let published = checkpoints.iter().map(published_sequences).collect::<Result<Vec<_>, _>>()?;
        let mut sequences = Vec::new();
        for (shard, head) in (0..).zip(&heads) {
            let saved =
                published.iter().filter_map(|sequences| sequences.get(&(stream.id().0, shard, head.started_us))).max();
            let first = match (log.first_since(shard, head, since)?, saved) {
                // The last write before the snapshot may be older than the stream's ttl.
                (None, Some(last)) => log.first_after(shard, head, *last)?,
                (first, _) => first,
            };
            let first = first.ok_or_else(|| {
                format!(
                    "the change stream of {}.{} does not reach back to the snapshot, because changes are kept only for its ttl. Use a \
                     later snapshot",
                    table.keyspace, table.name
                )
            })?;
            sequences.push((first, head.last_sequence));
        }
        // A write is acknowledged up to a timeout after its stamp.
        let margin_us = skew_us + settings.write_request_timeout.ms * 1_000;
        let published = heads.iter().map(|head| head.mark.saturating_sub(margin_us)).min().unwrap_or(0);
        let mut latest = u64::MAX;
        for (shard, head) in (0..).zip(&heads) {
            let dropped_at = log.unpublished.as_ref().map_or(Ok(None), |rest| rest.complete_until(shard, head))?;
            latest = latest.min(dropped_at.unwrap_or(head.mark.saturating_sub(margin_us)));
        }
        let earliest = taken_at.max(stream.altered_at()).max(stream.truncations.last().copied().unwrap_or(0));
        // A node that learned of the stream late has uncaptured writes, and `latest_write` does not cover those.
        let started = heads.iter().map(|head| head.first_marked_at).min().filter(|_| stream.created_in_epoch.is_none());
        let earliest = earliest.max(started.map_or(0, |stamp| stamp + skew_us));
        Ok(History { table: table.clone(), sequences, earliest, latest, published })
    }

    /// The table at a stamp. `schema` is that of the snapshot.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn at(self, log: &ChangeLog<'_>, schema: &Schema, until: u64) -> Result<PointInTime, String> {
        let (mut table, mut definitions) = (self.table.table, Definitions::new(schema.only(&self.table), until));
        let mut has_later_truncation = false;
        let mut follow = |block: &Block| {
            for item in &block.items {
                if item.kind == EntryKind::Truncate && item.id.stamp <= until {
                    table.incarnation = table.incarnation.max(block.incarnation + 1);
                } else if item.kind == EntryKind::Truncate {
                    let earliest = item.content.first_chunk().map_or(item.id.stamp, |stamp| u64::from_be_bytes(*stamp));
                    if !std::mem::replace(&mut has_later_truncation, true) && earliest <= until {
                        return Err(too_often("truncated"));
                    }
                } else if item.kind == EntryKind::Alter {
                    definitions.add(definition::decode(&item.content)?);
                }
            }
            Ok(())
        };
        // Each shard has all of the table's events.
        self.sequences.first().map_or(Ok(()), |sequences| log.visit(0, *sequences, &mut follow))?;
        if let Some(rest) = &log.unpublished {
            rest.definitions().try_for_each(|schema| schema.map(|schema| definitions.add(schema)))?;
            let last = rest.table.table.incarnation;
            while until > self.published
                && !has_later_truncation
                && let Some(stamp) = rest.stream.truncated_at(table.incarnation, last)
            {
                has_later_truncation = stamp > until;
                if has_later_truncation && rest.stream.is_truncation_forgotten(table.incarnation, last) {
                    return Err(too_often("truncated"));
                }
                table.incarnation += u32::from(!has_later_truncation);
            }
        }
        let (schema, is_definition_certain) = definitions.finish()?;
        Ok(PointInTime {
            schema,
            is_definition_certain,
            is_truncated: table != self.table.table,
            table,
            until,
            sequences: self.sequences,
        })
    }
}

impl PointInTime {
    /// False if the table's definition was changed at an unknown time, or if the definition of that time is lost.
    #[doc(hidden)]
    pub fn is_definition_certain(&self) -> bool {
        self.is_definition_certain
    }

    /// Calls `write` with each mutation that has to be added to the snapshot's rows. The order does not matter, as long as no
    /// tombstone is purged meanwhile.
    ///
    /// # Errors
    /// If the log cannot be read, or `write` fails.
    pub fn replay(
        &self,
        log: &ChangeLog<'_>,
        mut write: impl FnMut(Partition) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut replay = |encoded: &Bytes| {
            let mutation = Mutation::decode(encoded).map_err(|error| format!("a logged change is damaged: {error}"))?;
            if mutation.table == self.table { write(mutation.partition) } else { Ok(()) }
        };
        for (shard, sequences) in (0..).zip(&self.sequences) {
            let rest = log.unpublished.as_ref();
            let mut unpublished =
                rest.map(|rest| rest.mutation_ids(shard, self.until)).transpose()?.unwrap_or_default();
            log.visit(shard, *sequences, &mut |block: &Block| {
                let mut due = block.items.iter().filter(|item| item.kind.is_mutation() && item.id.stamp <= self.until);
                due.try_for_each(|item| {
                    unpublished.remove(&item.id);
                    replay(&item.content)
                })
            })?;
            rest.map_or(Ok(()), |rest| rest.replay(shard, unpublished, &mut replay))?;
        }
        Ok(())
    }
}
