//! The tables and the writes of each [`RepairTrouble`].

use std::collections::VecDeque;

use super::RepairTrouble;
use crate::platform::EPOCH_US;
use crate::random::Random;

const TABLES: u32 = 3;
/// The number of tables while messages are slow. Their surveys have many idle tables.
const SURVEYED_TABLES: u32 = 12;
const TIME_SERIES: &str = "WITH default_time_to_live = 900 AND gc_grace_seconds = 900 AND \
    compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'MINUTES'}";
const SENSORS: u32 = 3;
/// A table with so few writes gets windows only for past periods.
const READINGS_AGE_MS: i64 = 300_000;
/// A `gc_grace_seconds` under which tombstones are purged during a run.
const SHORT_GRACE_S: u32 = 5;
/// How far the timestamps of deletions are ahead with [`RepairTrouble::FutureDeletions`], in microseconds.
const FUTURE_US: i64 = 300_000_000;
/// The least time between the two writes of a row that is both deleted and inserted, in microseconds.
const SECOND_WRITE_AFTER_US: u64 = 6_000_000;

/// The state that a row must have at the end of the run, if its statement is acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) enum Promise {
    /// The row with this key is in the table with this number.
    Stored {
        table: u32,
        key: u32,
    },
    /// The row with this key is not in the first table.
    Deleted {
        key: u32,
    },
    /// The row with this key has the first of its two writes.
    FirstWrite {
        key: u32,
        timestamp_us: i64,
    },
    Nothing,
}

pub(super) struct Statements {
    trouble: RepairTrouble,
    /// The number of statements so far.
    pub count: u32,
    /// The rows that wait for their second write: when the first write was acknowledged, the key, and that write's timestamp.
    half_written: VecDeque<(u64, u32, i64)>,
}

impl Statements {
    pub fn new(trouble: RepairTrouble) -> Self {
        Statements { trouble, count: 0, half_written: VecDeque::new() }
    }

    pub fn setup(&self) -> Vec<String> {
        let (tables, options) = match self.trouble {
            RepairTrouble::SlowMessages => (SURVEYED_TABLES, String::new()),
            RepairTrouble::FullJournalsOfTimeSeries => (TABLES, TIME_SERIES.into()),
            RepairTrouble::LateWrites | RepairTrouble::FutureDeletions => {
                (1, format!("WITH gc_grace_seconds = {SHORT_GRACE_S}"))
            }
            _ => (TABLES, String::new()),
        };
        let columns = "k int, at timestamp, v int, PRIMARY KEY (k, at)";
        (0..tables).map(|table| format!("CREATE TABLE sim.missed_{table} ({columns}) {options}")).collect()
    }

    /// The next statement, at a simulated time.
    pub fn next(&mut self, random: &mut Random, now_us: u64) -> (String, Promise) {
        self.count += 1;
        if self.trouble.deletes_rows() {
            return self.next_with_deletions(random, now_us);
        }
        let ((table, key), value) = (self.next_row(), self.count);
        let at_ms = match self.trouble {
            RepairTrouble::Overwrites => 0,
            _ => (EPOCH_US + now_us as i64) / 1_000 - READINGS_AGE_MS,
        };
        let insert = format!("INSERT INTO sim.missed_{table} (k, at, v) VALUES ({key}, {at_ms}, {value})");
        (insert, Promise::Stored { table, key })
    }

    /// The table and the partition of the next insertion.
    fn next_row(&self) -> (u32, u32) {
        // Each table gets an eighth of the writes of the table before it, so the last tables are often idle.
        let (number, table) = (self.count, (self.count.trailing_zeros() / 3).min(TABLES - 1));
        match self.trouble {
            RepairTrouble::SlowMessages if table > 0 => (1 + number / 8 % (SURVEYED_TABLES - 1), number),
            RepairTrouble::FullJournalsOfTimeSeries => (table, number % SENSORS),
            // One partition fills the journal, so the other leaves stay hashed.
            RepairTrouble::FullJournals if number % 8 != 1 => (table, 0),
            RepairTrouble::Overwrites => (0, number / 2),
            _ => (table, number),
        }
    }

    /// Each row gets an insertion, and a deletion with a higher timestamp. The trouble decides which of them is sent first.
    fn next_with_deletions(&mut self, random: &mut Random, now_us: u64) -> (String, Promise) {
        let insert =
            |key, at_us| format!("INSERT INTO sim.missed_0 (k, at, v) VALUES ({key}, 0, 1) USING TIMESTAMP {at_us}");
        let delete = |key, at_us| format!("DELETE FROM sim.missed_0 USING TIMESTAMP {at_us} WHERE k = {key}");
        if self.trouble == RepairTrouble::Absences && random.one_in(40) {
            let grace_s = random.pick(&[SHORT_GRACE_S, SHORT_GRACE_S, 864_000]);
            return (format!("ALTER TABLE sim.missed_0 WITH gc_grace_seconds = {grace_s}"), Promise::Nothing);
        }
        let is_due =
            |(since_us, ..): &mut (u64, u32, i64)| *since_us + SECOND_WRITE_AFTER_US < now_us && !random.one_in(3);
        let (key, timestamp_us) = (self.count, EPOCH_US + now_us as i64);
        match (self.trouble, self.half_written.pop_front_if(is_due)) {
            (RepairTrouble::Absences, None) => (insert(key, timestamp_us), Promise::FirstWrite { key, timestamp_us }),
            (RepairTrouble::Absences, Some((_, key, _))) => (delete(key, timestamp_us), Promise::Deleted { key }),
            (RepairTrouble::LateWrites, Some((_, key, deleted_us))) => (insert(key, deleted_us - 1), Promise::Nothing),
            (_, Some((_, key, _))) => (insert(key, timestamp_us), Promise::Nothing),
            (trouble, None) => {
                let ahead_us = if trouble == RepairTrouble::FutureDeletions { FUTURE_US } else { 0 };
                (delete(key, timestamp_us + ahead_us), Promise::FirstWrite { key, timestamp_us })
            }
        }
    }

    /// Ends the writes. Returns the promises about the inserted rows that no client has tried to delete.
    pub fn finish(&mut self) -> impl Iterator<Item = Promise> {
        let inserts_first = self.trouble == RepairTrouble::Absences;
        self.half_written.drain(..).filter(move |_| inserts_first).map(|(_, key, _)| Promise::Stored { table: 0, key })
    }

    pub fn on_acknowledged(&mut self, promise: Promise, now_us: u64) {
        if let Promise::FirstWrite { key, timestamp_us } = promise {
            self.half_written.push_back((now_us, key, timestamp_us));
        }
    }
}
