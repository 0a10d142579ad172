//! The marks of idle shards of change streams, which this node has proven without an append (docs/CHANGE-STREAMS.md).
//!
//! An idle mark holds for any head that is read at QUORUM *afterwards*. So a reader must take the mark first.
//!
//! # Format
//!
//! The metadata key `node/idle_marks` has a record with each log's table id and its runs of shards: their number, their mark, its step,
//! and `complete_until` before and after that step.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use starling_format::{FormatVersion, record};
use starling_storage::engine::Durability;
use starling_storage::model::TableId;
use starling_storage::store::{Store, StoreError};

use super::clock::NodeClock;

/// The first format version with idle checks.
pub(crate) const IDLE_CHECKS_SINCE: FormatVersion = FormatVersion::new(8).expect("8 is a version");
const KEY: &[u8] = b"node/idle_marks";
/// Clients see marks in steps of the wall clock, each from a delay after its start. In microseconds. All healthy nodes have proven the same
/// mark by then, so `complete_until` does not go back when a client asks another node.
const STEP_US: i64 = 4_000_000;
const SHOWN_DELAY_US: i64 = 1_200_000;
/// The number of flags for written tables. Tables that share a flag only cause needless reads.
const FLAGS: usize = 4_096;

/// The default is no mark. Times are in microseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdleMark {
    /// As in a head.
    pub stamp: u64,
    /// The start of the step of the last check.
    step_us: i64,
    /// `complete_until` before that step is shown, and afterwards.
    until_us: [i64; 2],
}

/// The start of the step that has this time.
pub(crate) fn step_of(wall_us: i64) -> i64 {
    wall_us - wall_us.rem_euclid(STEP_US)
}

impl IdleMark {
    /// Takes the stamp that a check has proven. The check began at `began_us`, and stamps are `lead_us` ahead of the wall clock.
    pub fn raise(&mut self, stamp: u64, began_us: i64, lead_us: u64, skew_us: u64) {
        self.stamp = self.stamp.max(stamp);
        if step_of(began_us) > self.step_us {
            (self.step_us, self.until_us[0]) = (step_of(began_us), self.until_us[1]);
        } else if began_us >= self.step_us + SHOWN_DELAY_US {
            return;
        }
        let proven_us = stamp.saturating_sub(lead_us).cast_signed().min(self.step_us);
        self.until_us[1] = self.until_us[1].max(proven_us.saturating_sub_unsigned(skew_us));
    }

    /// Whether the mark comes from clocks that were wrong, by the latest stamp and the time of the present.
    pub fn is_ahead(&self, latest: u64, now_us: i64) -> bool {
        self.stamp > latest || self.step_us > now_us + STEP_US
    }
}

/// The mark of each shard, by stream.
pub(crate) type Marks = BTreeMap<TableId, Vec<IdleMark>>;
/// The stored form: for each stream, the runs of shards with equal marks.
type Runs = Vec<(u32, Vec<(u16, IdleMark)>)>;

pub(crate) struct IdleMarks {
    pub marks: RwLock<Marks>,
    written: Box<[AtomicBool; FLAGS]>,
}

/// The marks that the store of a node or a checkpoint has saved.
pub(crate) fn saved_marks(store: &Store) -> Result<Marks, String> {
    let Some(saved) = store.meta().get(KEY).map_err(|error| error.to_string())? else { return Ok(Marks::new()) };
    let streams: Runs = record::decode(&saved).map_err(|error| error.to_string())?;
    let expand = |(count, mark): (u16, IdleMark)| std::iter::repeat_n(mark, count.into());
    Ok(streams.into_iter().map(|(id, runs)| (TableId(id), runs.into_iter().flat_map(expand).collect())).collect())
}

impl IdleMarks {
    pub fn new(store: &Store) -> Self {
        let marks = saved_marks(store).unwrap_or_else(|error| {
            tracing::warn!(%error, "the marks of idle change streams cannot be read, and will be proven again");
            Marks::new()
        });
        IdleMarks { marks: RwLock::new(marks), written: Box::new([const { AtomicBool::new(false) }; FLAGS]) }
    }

    /// Saves the marks for backups and restarts.
    pub fn save(&self, store: &Store) -> Result<(), StoreError> {
        let runs = |marks: &[IdleMark]| marks.chunk_by(|a, b| a == b).map(|run| (run.len() as u16, run[0])).collect();
        let streams: Runs = self.marks.read().iter().map(|(id, marks)| (id.0, runs(marks))).collect();
        let encoded = record::encode(IDLE_CHECKS_SINCE, &streams).expect("a shard takes a few bytes");
        store.meta().put_all(&[(KEY, Some(&encoded))], Durability::Sync)
    }

    /// The marks of a stream's shards. A mark from the future counts as no mark.
    pub fn of(&self, stream: TableId, clock: &NodeClock) -> Vec<IdleMark> {
        let latest = clock.reachable();
        let checked = |mark: &IdleMark| if mark.stamp <= latest { *mark } else { IdleMark::default() };
        self.marks.read().get(&stream).into_iter().flatten().map(checked).collect()
    }

    /// The `complete_until` of each shard for clients, in microseconds since 1970.
    pub fn shown_us(&self, stream: TableId, clock: &NodeClock) -> Vec<i64> {
        let now_us = clock.now_us();
        let shown = |mark: IdleMark| mark.until_us[usize::from(now_us >= mark.step_us + SHOWN_DELAY_US)];
        self.of(stream, clock).into_iter().map(shown).collect()
    }

    /// Notes a write, so that heads and cursors are only read after they have changed.
    #[inline]
    pub fn note_write(&self, table: TableId) {
        let flag = &self.written[table.0 as usize % FLAGS];
        if !flag.load(Ordering::Relaxed) {
            flag.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the given tables that may have been written since the last call.
    pub fn take_written(&self, tables: impl Iterator<Item = TableId>) -> Vec<TableId> {
        let flag = |table: &TableId| &self.written[table.0 as usize % FLAGS];
        let written: Vec<TableId> = tables.filter(|table| flag(table).load(Ordering::Relaxed)).collect();
        written.iter().for_each(|table| flag(table).store(false, Ordering::Relaxed));
        written
    }
}
