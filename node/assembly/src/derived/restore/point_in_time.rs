//! Restores a table to a point in time: its snapshot, and the logged mutations whose issue stamps are not later.
//!
//! Mutations are chosen by their stamp and never by their write timestamp, so a batch or a transaction is restored whole.

use std::sync::Arc;

use starling_catalog::schema::{ChangeStream, Schema, Table};
use starling_format::record;
use starling_settings::Settings;
use starling_storage::changes::EntryKind;
use starling_storage::changes::block::{Block, Head};
use starling_storage::model::{ColumnId, Mutation, Partition, TableRef};
use starling_storage::store::Store;

use super::ChangeLog;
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
}

/// A table at a point in time.
pub struct PointInTime {
    /// A schema with the table as it was defined then.
    pub schema: Schema,
    /// Whether the table was truncated after the snapshot, so that the snapshot's rows are not restored.
    pub is_truncated: bool,
    table: TableRef,
    until: u64,
    sequences: Vec<(u64, u64)>,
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
        let latest = heads.iter().map(|head| head.mark.saturating_sub(margin_us)).min().unwrap_or(0);
        let earliest = taken_at.max(stream.altered_at()).max(stream.truncations.last().copied().unwrap_or(0));
        // A node that learned of the stream late has uncaptured writes, and `latest_write` does not cover those.
        let started = heads.iter().map(|head| head.first_marked_at).min().filter(|_| stream.created_in_epoch.is_none());
        let earliest = earliest.max(started.map_or(0, |stamp| stamp + skew_us));
        Ok(History { table: table.clone(), sequences, earliest, latest })
    }

    /// The table at a stamp. `schema` is that of the snapshot.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn at(self, log: &ChangeLog<'_>, schema: &Schema, until: u64) -> Result<PointInTime, String> {
        let (mut table, mut schema) = (self.table.table, schema.only(&self.table));
        let mut altered_at = self.table.stream.as_ref().map_or(0, ChangeStream::altered_at);
        let (mut logged_at, mut has_later_truncation) = (altered_at, false);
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
                    let later: Schema = record::decode(&item.content)
                        .map_err(|error| format!("a logged schema is damaged: {error}"))?;
                    let streams = || later.tables().flat_map(|table| &table.stream);
                    if logged_at <= until && streams().any(|stream| stream.may_lack_alteration(logged_at, until)) {
                        return Err(too_often("altered"));
                    }
                    logged_at = item.id.stamp;
                    // One event stands for several changes that follow each other closely.
                    let mut stamps = streams().flat_map(|stream| &stream.alterations);
                    let is_altered = stamps.any(|stamp| altered_at < *stamp && *stamp <= until);
                    drop(stamps);
                    if is_altered {
                        schema = if item.id.stamp <= until { later } else { with_columns_of_both(&schema, later)? };
                        altered_at = item.id.stamp;
                    }
                }
            }
            Ok(())
        };
        // Each shard has all of the table's events.
        self.sequences.first().map_or(Ok(()), |sequences| log.visit(0, *sequences, &mut follow))?;
        Ok(PointInTime { schema, is_truncated: table != self.table.table, table, until, sequences: self.sequences })
    }
}

fn too_often(changed: &str) -> String {
    format!(
        "the table was {changed} so often around that time that the stream lacks the exact times. Choose an earlier or a later time"
    )
}

/// The schema for a time between two logged definitions of a table. Rows may use the columns of both.
fn with_columns_of_both(earlier: &Schema, mut later: Schema) -> Result<Schema, String> {
    let Some((before, after)) = earlier.tables().next().zip(later.tables().next()) else { return Ok(later) };
    let mut table = Table::clone(after);
    if (before.next_column_id..after.next_column_id).any(|id| after.column_by_id(ColumnId(id)).is_none()) {
        return Err(
            "a column was added and dropped around that time, and the stream lacks its definition. Choose another time"
                .into(),
        );
    }
    for dropped in before.columns.iter().filter(|column| after.column_by_id(column.id).is_none()) {
        table.restore_column(dropped.clone());
    }
    later.replace(table);
    Ok(later)
}

impl PointInTime {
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
        let mut replay_block = |block: &Block| {
            for item in block.items.iter().filter(|item| item.kind.is_mutation() && item.id.stamp <= self.until) {
                let mutation =
                    Mutation::decode(&item.content).map_err(|error| format!("a logged change is damaged: {error}"))?;
                if mutation.table == self.table {
                    write(mutation.partition)?;
                }
            }
            Ok(())
        };
        (0..).zip(&self.sequences).try_for_each(|(shard, sequences)| log.visit(shard, *sequences, &mut replay_block))
    }
}
