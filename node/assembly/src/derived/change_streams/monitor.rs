//! The state of the streams and their consumer groups, for operators. Each node reads the heads and the cursors soon after they have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::schema::{StreamPart, Table};
use starling_ring::Token;
use starling_storage::changes::block::Head;
use starling_storage::changes::log;
use starling_storage::index::{Narrowing, RowKeys};
use starling_storage::live::{LiveRow, live_rows, live_static_row};
use starling_storage::model::{Partition, ReadCommand, ReadTarget, TableId};

use super::idle::IdleChecks;
use super::{ChangeStreams, Tick};

/// Time between two reads, in milliseconds.
const INTERVAL_MS: u64 = 3_000;
/// A table that no node reports as written is read this often, in milliseconds. Repair may have changed it.
const REFRESH_MS: u64 = 600_000;
/// Only this many bytes of cursors are read, which is enough for about 2,000 groups of 16 shards.
const CURSOR_BYTES_MAX: u32 = 4 << 20;
/// A stream is stalled once its `complete_until` is so many seconds old.
const STALLED_S: u64 = 60;
/// A new stream should show its first `complete_until` within so many seconds.
const START_S: u64 = 10;

/// A table's change stream.
#[derive(Clone, Debug)]
pub struct StreamStatus {
    /// The captured table.
    pub table: Arc<Table>,
    /// The number of shards.
    pub shards: u16,
    /// How long the log keeps a change, in seconds.
    pub retention_s: u64,
    /// How far `complete_until` is behind this node's clock, in seconds. Until there is one, the time since this node has known the
    /// stream.
    pub lag_s: u64,
    /// The earliest `complete_until` of the shards, in milliseconds since 1970; `None` until all shards have one.
    pub complete_until_ms: Option<i64>,
    /// The number of changes that were published in all shards.
    pub changes: u64,
    /// The size of this node's outbox, in bytes.
    pub outbox_bytes: u64,
    /// The size from which writes are refused, in bytes.
    pub outbox_bytes_max: u64,
    /// The age of the oldest entry of this node's outbox, in seconds.
    pub outbox_age_s: u64,
    /// The address of a node whose full outbox makes writes fail.
    pub full_at: Option<String>,
    /// The consumer groups, by name.
    pub groups: Vec<GroupStatus>,
}

impl StreamStatus {
    /// Whether `complete_until` has not advanced for a minute.
    pub fn is_stalled(&self) -> bool {
        self.lag_s >= STALLED_S
    }

    /// Whether the first `complete_until` is overdue.
    pub fn is_late_to_start(&self) -> bool {
        self.complete_until_ms.is_none() && self.lag_s >= START_S
    }
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group's name.
    pub name: String,
    /// The number of its live consumers.
    pub consumers: usize,
    /// The number of published changes that it has not committed.
    pub changes_behind: u64,
    /// An upper bound of the age of the oldest such change, in seconds; 0 if there is none. A group of an earlier stream lags by the
    /// whole retention.
    pub lag_s: u64,
    /// The number of shards whose initial scan has not ended.
    pub shards_scanning: usize,
}

/// The last reads of each stream's tables.
#[derive(Default)]
pub(super) struct Monitor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The partitions of each log and each table of cursors.
    partitions: BTreeMap<TableId, Vec<Partition>>,
    /// The monotonic time of the first read of each table, in milliseconds.
    known_since_ms: BTreeMap<TableId, u64>,
    /// The monotonic time until which each table needs no read unless it is written, in milliseconds.
    fresh_until_ms: BTreeMap<TableId, u64>,
    due_ms: u64,
    /// The result of [`ChangeStreams::held_up`], which is kept until the next reads.
    held_up: Option<usize>,
}

impl Monitor {
    pub fn step(&self, Tick { context, coordinator, cluster, now_ms, .. }: &Tick, idle: &mut IdleChecks) {
        let mut state = self.0.lock();
        if *now_ms < state.due_ms || !context.clock.is_open() {
            return;
        }
        (state.due_ms, state.held_up) = (now_ms + INTERVAL_MS, None);
        state.partitions.retain(|table, _| cluster.table(*table).is_some());
        let since_ms = |id: TableId| (id, state.known_since_ms.get(&id).copied().unwrap_or(*now_ms));
        state.known_since_ms = cluster.stream_tables().map(|table| since_ms(table.table.id)).collect();
        let written = idle.take_written();
        state.fresh_until_ms.retain(|table, until_ms| {
            now_ms < until_ms && written.as_ref().is_some_and(|written| !written.contains(table))
        });
        let stale: Vec<_> =
            cluster.stream_tables().filter(|table| !state.fresh_until_ms.contains_key(&table.table.id)).collect();
        drop(state);
        let shards: BTreeMap<TableId, u16> =
            cluster.captured_tables().map(|(_, stream)| (stream.id(), stream.shards)).collect();
        for table in stale {
            let all = ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX };
            let narrowing = shards.get(&table.table.id).map(|shards| Arc::new(heads_only(*shards)));
            let (now_s, gc_grace_s) = (context.wall_s(), table.options.gc_grace_s);
            let command = ReadCommand::of_stored(table.table, true, all);
            let command = ReadCommand { narrowing, now_s, gc_grace_s, size_limit_bytes: CURSOR_BYTES_MAX, ..command };
            let (state, id, until_ms) = (self.0.clone(), table.table.id, now_ms + REFRESH_MS);
            // After a failure the last result stays, and so the lag grows.
            let keep = move |found: Result<starling_storage::model::ReadResult, _>| {
                let (Ok(found), mut state) = (found, state.lock()) else { return };
                state.partitions.insert(id, found.partitions);
                state.fresh_until_ms.insert(id, until_ms);
            };
            coordinator.read_stored(cluster, command, Box::new(keep));
        }
    }
}

/// Narrows a scan of a log to its heads. A plain scan would also read the first blocks of each shard.
fn heads_only(shards: u16) -> Narrowing {
    let partitions: BTreeSet<_> = (0..shards).map(log::partition_of).collect();
    Narrowing::Listed(
        partitions.into_iter().map(|(token, key)| RowKeys { token, key, slices: vec![log::no_blocks()] }).collect(),
    )
}

impl ChangeStreams {
    /// The number of streams that do not advance while some node is down or faulty.
    pub(crate) fn held_up(&self) -> usize {
        if let Some(count) = self.monitor.0.lock().held_up {
            return count;
        }
        let streams = if self.context.troubles.present().is_empty() { Vec::new() } else { self.status() };
        let count = streams.iter().filter(|stream| stream.is_stalled() || stream.is_late_to_start()).count();
        self.monitor.0.lock().held_up = Some(count);
        count
    }

    /// The state of each stream. The heads and the cursors are up to a few seconds old.
    pub fn status(&self) -> Vec<StreamStatus> {
        let Some(cluster) = self.context.cluster_state() else { return Vec::new() };
        let (context, state) = (&self.context, self.monitor.0.lock());
        let partitions = |id: TableId| state.partitions.get(&id).into_iter().flatten();
        let status = cluster.captured_tables().filter_map(|(table, stream)| {
            let head = |partition: &Partition| Some((log::shard_of_key(&partition.key)?, log::head(partition).ok()??));
            let heads: BTreeMap<u16, Head> = partitions(stream.id()).filter_map(head).collect();
            let idle_us = context.idle_marks.shown_us(stream.id(), &context.clock);
            let mark_ms = |shard: u16| {
                let head = heads.get(&shard).filter(|head| head.mark > 0)?;
                Some(head.complete_until_us.max(idle_us.get(usize::from(shard)).copied().unwrap_or(0)) / 1_000)
            };
            let (cursors, outbox) =
                (table.stream_table(StreamPart::Cursors)?, context.store.outboxes().of(table.table.id)?);
            let groups = partitions(cursors.table.id)
                .filter_map(|partition| group(&cursors, partition, &heads, (context.wall_s(), stream.ttl_s)));
            let mut groups: Vec<GroupStatus> = groups.collect();
            groups.sort_by(|a, b| a.name.cmp(&b.name));
            let complete_until_ms = (0..stream.shards).map(mark_ms).min().flatten();
            let known_ms =
                state.known_since_ms.get(&stream.id()).map_or(0, |since_ms| context.now().us / 1_000 - since_ms);
            Some(StreamStatus {
                table: table.clone(),
                shards: stream.shards,
                retention_s: stream.ttl_s.into(),
                lag_s: complete_until_ms
                    .map_or(known_ms, |at_ms| context.wall_ms().saturating_sub(at_ms.unsigned_abs()))
                    / 1_000,
                complete_until_ms,
                changes: heads.values().map(|head| head.last_sequence).sum(),
                outbox_bytes: outbox.size_bytes(),
                outbox_bytes_max: context.outbox_bytes_max(),
                outbox_age_s: outbox
                    .oldest_second()
                    .map_or(0, |second| (context.clock.stamp_now() / 1_000_000).saturating_sub(second)),
                full_at: context.admission.full_at(stream.id()).map(|host| cluster.node_name(host)),
                groups,
            })
        });
        status.collect()
    }
}

/// The group whose cursors are in a partition; `None` if the group was deleted.
fn group(
    cursors: &Table,
    partition: &Partition,
    heads: &BTreeMap<u16, Head>,
    (now_s, ttl_s): (i64, u32),
) -> Option<GroupStatus> {
    let number = |row: &LiveRow<'_>, name: &str| {
        Some(i64::from_be_bytes(*row.cell(cursors.column(name)?.id)?.value.first_chunk()?))
    };
    let members = cursors.column("members")?.id;
    let consumers = live_static_row(partition, now_s).map_or(0, |row| row.cells_of(members).count());
    let mut status =
        GroupStatus { name: String::from_utf8_lossy(&partition.key).into_owned(), consumers, ..GroupStatus::default() };
    live_rows(partition, now_s).next()?;
    for row in live_rows(partition, now_s) {
        // The last two bytes of an encoded `int` are those of a small number.
        let head = row.clustering.last_chunk().and_then(|shard| heads.get(&u16::from_be_bytes(*shard)));
        let sequence = number(&row, "sequence").unwrap_or(0).unsigned_abs();
        let behind = head.map_or(0, |head| head.last_sequence.saturating_sub(sequence));
        let is_lost = head.is_some_and(|head| number(&row, "started_at") != Some(head.started_us / 1_000));
        let complete_until_ms = number(&row, "complete_until").filter(|at_ms| at_ms / 1_000 <= now_s);
        let since_ms = complete_until_ms.or(number(&row, "began_with")).filter(|_| behind > 0 || is_lost);
        let since_s =
            since_ms.map_or(now_s, |at_ms| at_ms / 1_000).min(if is_lost { now_s - i64::from(ttl_s) } else { now_s });
        status.changes_behind += behind;
        status.lag_s = status.lag_s.max(u64::try_from(now_s.saturating_sub(since_s)).unwrap_or(0));
        status.shards_scanning += usize::from(number(&row, "scan_from").is_some());
    }
    Some(status)
}
