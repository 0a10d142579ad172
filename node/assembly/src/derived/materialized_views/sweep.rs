//! Removes stale entries. Reads report some stale entries, and a walk through the view finds the rest.
//!
//! The walk goes as fast as it pays. Each write to the base table earns it a little credit, and each entry that it removes earns
//! more. So it keeps up with a table whose keys change all the time, and costs little otherwise.

use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::ReadCommand;
use starling_storage::walk::TableWalk;

use super::batches::{BATCH_ROWS, RING, batch_command};
use super::judging::judge;
use super::work::Work;

/// The walk reads one entry for so many written rows.
const WRITES_PER_ENTRY: i64 = 8;
/// It reads so many further entries for each entry that it removes. It then finds at most half of the entries stale.
const CREDIT_PER_REMOVAL: i64 = 2;
/// Without credit, it reads at most one batch in so many milliseconds, until a whole lap has seen no writes.
const SLOW_INTERVAL_MS: u64 = 1_000;
/// These slow batches have an allowance. It grows by so many entries for each written row, and by `IDLE_ENTRIES` in each interval.
const SLOW_ENTRIES_PER_WRITE: i64 = 4;
const IDLE_ENTRIES: i64 = 4;
/// A slow batch has at least so many entries. The allowance is at most four such batches while no lap is due, and otherwise `ALLOWANCE_MAX`.
const SLOW_BATCH_MIN: i64 = 32;
const ALLOWANCE_MAX: i64 = 64 * BATCH_ROWS as i64;
/// Reading so many bytes of rows costs as much as one more entry.
const BYTES_PER_ENTRY: u64 = 1 << 10;
/// Time between two batches of reported entries, in milliseconds. Reads report an entry again and again if it has to stay.
const REPORTED_INTERVAL_MS: u64 = 200;

/// The state of the walk through one view.
#[derive(Default)]
pub(super) struct Sweep {
    /// The ranges that are left of the present lap, the next one last.
    lap: Vec<TableWalk>,
    /// The credit, in written rows.
    credit: i64,
    /// The allowance of slow batches, in entries. Like the credit, it is negative after large rows were read.
    allowance: i64,
    /// Whether the credit pays for the walk's batch in flight, or the allowance; `None` for reported entries.
    is_on_credit: Option<bool>,
    /// The monotonic times of the next batch without credit, of the next batch of reported entries, and of the next lap, in
    /// milliseconds.
    slow_at_ms: u64,
    reported_at_ms: u64,
    lap_at_ms: u64,
}

impl Sweep {
    /// Has another lap begin by this monotonic time, in milliseconds.
    pub fn come_back_by(&mut self, at_ms: u64) {
        self.lap_at_ms = self.lap_at_ms.min(at_ms);
    }

    /// Credits the walk for removed entries, and for the bytes of their rows.
    pub fn note_removals(&mut self, count: u64, size_bytes: u64) {
        let entries = cost(count, size_bytes);
        self.credit += entries * CREDIT_PER_REMOVAL * WRITES_PER_ENTRY;
        self.allow(entries * SLOW_ENTRIES_PER_WRITE);
    }

    fn allow(&mut self, entries: i64) {
        self.allowance = (self.allowance + entries).min(ALLOWANCE_MAX);
    }

    /// Charges the walk for the entries and bytes that its batch has read.
    pub fn charge(&mut self, entries: usize, size_bytes: u64) {
        let entries = cost(entries as u64, size_bytes);
        match self.is_on_credit {
            Some(true) => self.credit -= entries * WRITES_PER_ENTRY,
            Some(false) => self.allowance -= entries,
            None => {}
        }
    }

    /// The size of the walk's next batch, if one is due.
    fn next_batch(&mut self, now_ms: u64) -> Option<u32> {
        let is_on_credit = self.credit >= i64::from(BATCH_ROWS) * WRITES_PER_ENTRY;
        if !is_on_credit && now_ms < self.slow_at_ms {
            return None;
        }
        (self.slow_at_ms, self.is_on_credit) = (now_ms + SLOW_INTERVAL_MS, Some(is_on_credit));
        if is_on_credit {
            self.charge(BATCH_ROWS as usize, 0);
            return Some(BATCH_ROWS);
        }
        self.allow(IDLE_ENTRIES);
        if self.lap.is_empty() && self.lap_at_ms == u64::MAX {
            self.allowance = self.allowance.min(4 * SLOW_BATCH_MIN);
        }
        let is_due = self.allowance > 0 && (!self.lap.is_empty() || now_ms >= self.lap_at_ms);
        is_due.then(|| self.allowance.clamp(SLOW_BATCH_MIN, BATCH_ROWS.into()) as u32)
    }

    pub fn note_writes(&mut self, rows: u64) {
        if rows > 0 {
            // The limit keeps a long failure from being followed by a long burst.
            self.credit = (self.credit + rows.cast_signed()).min(1_024 * i64::from(BATCH_ROWS) * WRITES_PER_ENTRY);
            self.allow(rows.cast_signed() * SLOW_ENTRIES_PER_WRITE);
            self.lap_at_ms = 0;
        }
    }
}

/// The cost of reading entries and their rows, in entries.
fn cost(entries: u64, size_bytes: u64) -> i64 {
    (entries + size_bytes / BYTES_PER_ENTRY).cast_signed()
}

pub(super) fn remove_reported(work: &mut Work<'_>, now_s: i64) {
    let now_ms = work.now_ms();
    if now_ms >= work.upkeep.sweep.reported_at_ms {
        let entries = work.context().view_requests.take_stale(work.plan.table.table.id, BATCH_ROWS as usize);
        if !entries.is_empty() {
            work.upkeep.sweep.reported_at_ms = now_ms + REPORTED_INTERVAL_MS;
            work.upkeep.sweep.is_on_credit = None;
            judge(work, entries, now_s);
        }
    }
}

pub(super) fn begin_batch(work: &mut Work<'_>, now_s: i64) {
    let now_ms = work.now_ms();
    let Some(row_limit) = work.upkeep.sweep.next_batch(now_ms) else { return };
    let Sweep { lap, lap_at_ms, .. } = &mut work.upkeep.sweep;
    if lap.is_empty() {
        // Each node walks the whole ring, because any node may get all the writes. A random start keeps the nodes apart.
        let start = Token(work.job.context.platform.random().cast_signed()).max(Token(RING.0.0 + 1));
        (*lap, *lap_at_ms) = (vec![TableWalk::new((RING.0, start)), TableWalk::new((start, RING.1))], u64::MAX);
    }
    let Some(command) = lap.last().map(|walk| batch_command(walk, &work.plan.table, now_s)) else { return };
    work.read(ReadCommand { row_limit, ..command }, ConsistencyLevel::One, move |work, found| {
        let sweep = &mut work.upkeep.sweep;
        if sweep.is_on_credit == Some(false) {
            sweep.charge(found.partitions.iter().map(|partition| partition.rows.len()).sum(), 0);
        }
        sweep.lap.pop_if(|walk| walk.advance(found.truncated_at));
        match work.plan.lasting_entries(&found.partitions, now_s) {
            Ok(entries) => judge(work, entries, now_s),
            Err(error) => work.fail(&error),
        }
    });
}

#[test]
fn a_walk_that_finds_half_of_the_entries_stale_goes_on_at_any_row_size() {
    for row_bytes in [0, 1 << 10, 100 << 10] {
        let (mut sweep, rows) = (Sweep::default(), u64::from(BATCH_ROWS));
        sweep.note_writes(rows * WRITES_PER_ENTRY.unsigned_abs());
        for _ in 0..10 {
            assert_eq!(sweep.next_batch(0), Some(BATCH_ROWS), "rows of {row_bytes} bytes");
            sweep.charge(0, rows * row_bytes);
            sweep.note_removals(rows / 2, rows / 2 * row_bytes);
        }
    }
}
