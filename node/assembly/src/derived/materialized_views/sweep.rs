//! Removes stale entries. Reads report some stale entries, and a walk through the view finds the rest.
//!
//! The walk goes as fast as it pays. Each write to the base table earns it a little credit, and each entry that it removes earns
//! more. So it keeps up with a table whose keys change all the time, and costs little otherwise.

use starling_ring::{ConsistencyLevel, Token};
use starling_storage::walk::TableWalk;

use super::batches::{BATCH_ROWS, RING, batch_command};
use super::judging::judge;
use super::work::Work;

/// The walk reads one entry for so many written rows.
const WRITES_PER_ENTRY: u64 = 8;
/// It reads so many further entries for each entry that it removes. It then finds at most half of the entries stale.
const CREDIT_PER_REMOVAL: u64 = 2;
/// Without credit, it reads one batch in so many milliseconds, until a whole lap has seen no writes.
const SLOW_INTERVAL_MS: u64 = 1_000;
/// Time between two batches of reported entries, in milliseconds. Reads report an entry again and again if it has to stay.
const REPORTED_INTERVAL_MS: u64 = 200;

/// The state of the walk through one view.
#[derive(Default)]
pub(super) struct Sweep {
    /// The ranges that are left of the present lap, the next one last.
    lap: Vec<TableWalk>,
    /// The credit, in written rows.
    credit: u64,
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

    pub fn note_removals(&mut self, count: u64) {
        self.credit += count * CREDIT_PER_REMOVAL * WRITES_PER_ENTRY;
    }

    pub fn note_writes(&mut self, rows: u64) {
        if rows > 0 {
            // The limit keeps a long failure from being followed by a long burst.
            self.credit = (self.credit + rows).min(1_024 * u64::from(BATCH_ROWS) * WRITES_PER_ENTRY);
            self.lap_at_ms = 0;
        }
    }
}

pub(super) fn remove_reported(work: &mut Work<'_>, now_s: i64) {
    let now_ms = work.now_ms();
    if now_ms >= work.upkeep.sweep.reported_at_ms {
        let entries = work.context().view_requests.take_stale(work.plan.table.table.id, BATCH_ROWS as usize);
        if !entries.is_empty() {
            work.upkeep.sweep.reported_at_ms = now_ms + REPORTED_INTERVAL_MS;
            judge(work, entries, now_s);
        }
    }
}

pub(super) fn begin_batch(work: &mut Work<'_>, now_s: i64) {
    let (now_ms, price) = (work.now_ms(), u64::from(BATCH_ROWS) * WRITES_PER_ENTRY);
    let Sweep { lap, credit, slow_at_ms, lap_at_ms, .. } = &mut work.upkeep.sweep;
    if *credit < price && (now_ms < *slow_at_ms || lap.is_empty() && now_ms < *lap_at_ms) {
        return;
    }
    if lap.is_empty() {
        // Each node walks the whole ring, because any node may get all the writes. A random start keeps the nodes apart.
        let start = Token(work.job.context.platform.random().cast_signed()).max(Token(RING.0.0 + 1));
        (*lap, *lap_at_ms) = (vec![TableWalk::new((RING.0, start)), TableWalk::new((start, RING.1))], u64::MAX);
    }
    (*credit, *slow_at_ms) = (credit.saturating_sub(price), now_ms + SLOW_INTERVAL_MS);
    let Some(command) = lap.last().map(|walk| batch_command(walk, &work.plan.table, now_s)) else { return };
    work.read(command, ConsistencyLevel::One, move |work, found| {
        let lap = &mut work.upkeep.sweep.lap;
        lap.pop_if(|walk| walk.advance(found.truncated_at));
        match work.plan.lasting_entries(&found.partitions, now_s) {
            Ok(entries) => judge(work, entries, now_s),
            Err(error) => work.fail(&error),
        }
    });
}
