//! Removes stale entries. Reads report some stale entries, and a walk through the view finds the rest.
//!
//! The walk goes as fast as it pays. Each write to the base table earns it a little credit, and each entry that it removes earns
//! more. So it keeps up with a table whose keys change all the time, and costs little otherwise.

use starling_planted::{Bug, is_planted};
use starling_query::plan::{RowFetch, Standing, StoredEntry};
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::walk::TableWalk;

use super::batches::{BATCH_ROWS, RING, batch_command};
use super::work::Work;
use crate::coordinator::write::entries::EntryLevel;

/// The walk reads one entry for so many written rows.
const WRITES_PER_ENTRY: u64 = 8;
/// It reads so many further entries for each entry that it removes. It then finds at most half of the entries stale.
const CREDIT_PER_REMOVAL: u64 = 2;
/// Without credit, it reads one batch in so many milliseconds, until a whole lap has seen no writes.
const SLOW_INTERVAL_MS: u64 = 1_000;
/// Time between two batches of reported entries, in milliseconds. Reads report an entry again and again if it has to stay.
const REPORTED_INTERVAL_MS: u64 = 200;
/// An entry whose row does not match stays for this long behind the repair watermark, or for `gc_grace_seconds` if that is shorter.
/// By then its write has reached all replicas, or it will come with a new entry. In seconds.
const UNMATCHED_GRACE_S: u32 = 3_600;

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
        match work.plan.stored_entries(&found.partitions, now_s) {
            Ok(entries) => judge(work, entries, now_s),
            Err(error) => work.fail(&error),
        }
    });
}

/// Reads the rows of entries, and deletes the stale entries.
fn judge(work: &mut Work<'_>, mut entries: Vec<StoredEntry>, now_s: i64) {
    // A deletion must not cover the entry of a later write, whose coordinator may have a slower clock.
    let skew_us = work.context().config.settings.max_clock_skew.ms * 1_000;
    let now_us = work.context().clock.stamp_now();
    let young_us = now_us.saturating_sub(skew_us).cast_signed();
    let has_young = entries
        .iter()
        .any(|entry| (young_us..now_us.saturating_add(skew_us).cast_signed()).contains(&entry.timestamp_us));
    entries.retain(|entry| entry.timestamp_us < young_us);
    if has_young {
        work.upkeep.sweep.lap_at_ms = 0;
    }
    let rows =
        RowFetch::new(&work.plan.base, entries.iter().flat_map(|entry| &entry.rows).cloned(), now_s).with_deletions();
    // The watermark is taken first: the rows that are read afterwards have all writes that it has passed.
    let (context, base) = (work.context(), &work.plan.base);
    let settled_s = context
        .watermark
        .of_table_s(base.table.id)
        .saturating_sub(base.options.gc_grace_s.min(UNMATCHED_GRACE_S).into());
    judge_read_rows(work, Judging { entries, rows, settled_s, stale: Vec::new() });
}

/// Entries whose rows are being read.
struct Judging {
    entries: Vec<StoredEntry>,
    rows: RowFetch,
    /// An older entry has no write in flight, in seconds since 1970.
    settled_s: i64,
    stale: Vec<StoredEntry>,
}

fn judge_read_rows(work: &mut Work<'_>, mut judging: Judging) {
    let Judging { entries, rows, settled_s, stale } = &mut judging;
    for entry in entries.extract_if(.., |entry| !entry.rows.iter().any(|row| rows.is_pending(row))) {
        let is_settled =
            work.context().clock.stamp_time.issued_s(entry.timestamp_us.max(0).cast_unsigned()) < *settled_s;
        match work.plan.standing(&entry, rows) {
            Standing::Current => {}
            Standing::Unmatched if !is_settled && !is_planted(Bug::SweepUnmatchedEntry) => {
                let grace_ms = u64::from(work.plan.base.options.gc_grace_s.min(UNMATCHED_GRACE_S)) * 1_000;
                work.upkeep.sweep.lap_at_ms = work.upkeep.sweep.lap_at_ms.min(work.now_ms() + grace_ms);
            }
            Standing::Unmatched | Standing::Superseded => stale.push(entry),
        }
    }
    rows.keep_only(&entries.iter().flat_map(|entry| &entry.rows).collect());
    // Every later read at QUORUM or LOCAL_QUORUM sees what this level has seen.
    if let Some(command) = rows.next_command() {
        return work.read(command, ConsistencyLevel::EachQuorum, |work, found| {
            judging.rows.feed(found, None);
            judge_read_rows(work, judging);
        });
    }
    let (context, count) = (work.context(), judging.stale.len() as u64);
    let (now_s, stamp) = (context.wall_s(), context.present_stamp(work.cluster));
    if count > 0 {
        let deletions = judging.stale.into_iter().map(|entry| entry.into_deletion(now_s, stamp)).collect();
        work.write(deletions, EntryLevel::Unhinted, move |work| {
            work.count(|counts| counts.entries_removed += count);
            work.upkeep.sweep.credit += count * CREDIT_PER_REMOVAL * WRITES_PER_ENTRY;
        });
    }
}
