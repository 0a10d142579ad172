//! The values that a read at QUORUM may find in each cell.
//!
//! A version of a cell is *certain* once its write was acknowledged, or a query has returned it. A query finds the newest version
//! that was certain when the query began, or any newer version that was not refused. The model never reads from the cluster, so
//! it causes no read repair, and replicas stay as stale as the faults have left them.

use std::collections::BTreeMap;

use super::table::{Cell, Column, Place};
use super::write::Write;
use crate::oracle::Outcome;
use crate::platform::EPOCH_US;

/// When a query ran. TRUNCATE raises the table's incarnation.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The start of the first page and the end of the last page, in simulated microseconds.
    pub began_us: u64,
    pub ended_us: u64,
    /// The time that the query carries for TTLs, in seconds since 1970.
    pub now_s: i64,
    /// The lowest and the highest incarnation that a coordinator of the query may have used.
    pub incarnations: (u32, u32),
}

struct Version {
    write: usize,
    timestamp: i64,
    value: Option<i32>,
    /// In seconds since 1970.
    expiry_s: Option<i64>,
    seen: Option<Certain>,
}

/// Since when a write or a version is on a quorum, and in which incarnation.
#[derive(Clone, Copy)]
struct Certain {
    since_us: u64,
    incarnation: u32,
}

struct Fate {
    /// The lowest and the highest incarnation that the write may have gone to.
    incarnations: (u32, u32),
    is_refused: bool,
    acknowledged: Option<Certain>,
}

/// All writes of a run.
#[derive(Default)]
pub struct Model {
    /// Each cell's versions, by ascending timestamp.
    cells: BTreeMap<(Place, Cell), Vec<Version>>,
    fates: Vec<Fate>,
}

impl Model {
    /// Records a write that begins, and returns its number. No two writes have the same timestamp.
    pub fn write_begins(&mut self, write: &Write, timestamp: i64, now_s: i64, incarnation: u32) -> usize {
        let number = self.fates.len();
        self.fates.push(Fate { incarnations: (incarnation, u32::MAX), is_refused: false, acknowledged: None });
        for &(place, cell, value) in &write.effects {
            let expiry_s = (write.ttl_s > 0).then_some(now_s + write.ttl_s);
            let versions = self.cells.entry((place, cell)).or_default();
            let at = versions.partition_point(|version| version.timestamp < timestamp);
            versions.insert(at, Version { write: number, timestamp, value, expiry_s, seen: None });
        }
        number
    }

    /// Records the coordinator's response to a write. `incarnation` is the highest that any node has known so far.
    pub fn write_ends(&mut self, write: usize, outcome: Outcome, at_us: u64, incarnation: u32) {
        let fate = &mut self.fates[write];
        fate.incarnations.1 = incarnation;
        fate.is_refused = outcome == Outcome::Refused;
        let is_certain = outcome == Outcome::Acknowledged && fate.incarnations.0 == incarnation;
        fate.acknowledged = is_certain.then_some(Certain { since_us: at_us, incarnation });
    }

    /// The versions that a query may find, from the newest to the oldest; `None` stands for a cell that was never written.
    fn visible(&self, key: (Place, Cell), window: &Window) -> Vec<Option<(usize, &Version)>> {
        let (lowest, highest) = window.incarnations;
        let is_certain =
            |certain: Certain| certain.since_us < window.began_us && certain.incarnation == lowest && lowest == highest;
        let mut visible = Vec::new();
        for (at, version) in self.cells.get(&key).map_or(&[][..], Vec::as_slice).iter().enumerate().rev() {
            let fate = &self.fates[version.write];
            if fate.is_refused || fate.incarnations.1 < lowest || fate.incarnations.0 > highest {
                continue;
            }
            visible.push(Some((at, version)));
            if fate.acknowledged.is_some_and(is_certain) || version.seen.is_some_and(is_certain) {
                return visible;
            }
        }
        visible.push(None);
        visible
    }

    /// The values that a query may find in a cell of a row. The static column counts as a cell of every row.
    pub fn possible(&self, place: Place, cell: Cell, window: &Window) -> Vec<Option<i32>> {
        // A value that has expired by the true time may be purged, even if the query carries an earlier time.
        let latest_s = window.now_s.max((EPOCH_US + window.ended_us as i64) / 1_000_000);
        let mut values = Vec::new();
        for version in self.visible(key(place, cell), window) {
            let (value, expiry_s) = version.map_or((None, None), |(_, version)| (version.value, version.expiry_s));
            if expiry_s.is_none_or(|expiry_s| expiry_s > window.now_s) {
                values.push(value);
            }
            if expiry_s.is_some_and(|expiry_s| expiry_s <= latest_s) {
                values.push(None);
            }
        }
        values.sort_unstable();
        values.dedup();
        values
    }

    /// The number of the write whose value a query must find in a cell, and that value; `None` if several are possible.
    pub fn only_write(&self, place: Place, cell: Cell, window: &Window) -> Option<(usize, i32)> {
        let [Some((_, version))] = self.visible(key(place, cell), window)[..] else { return None };
        Some((version.write, version.value?))
    }

    /// Records that a query has returned a value. Reads at QUORUM are monotonic, so later queries find no older value.
    pub fn learn(&mut self, place: Place, cell: Cell, value: i32, window: &Window) {
        let (lowest, highest) = window.incarnations;
        let visible = self.visible(key(place, cell), window);
        let oldest = visible.into_iter().flatten().rfind(|(_, version)| version.value == Some(value)).map(|(at, _)| at);
        if let Some(at) = oldest.filter(|_| lowest == highest)
            && let Some(versions) = self.cells.get_mut(&key(place, cell))
        {
            versions[at].seen.get_or_insert(Certain { since_us: window.ended_us, incarnation: lowest });
        }
    }
}

fn key(place: Place, cell: Cell) -> (Place, Cell) {
    (if cell.0 == Column::Static { Place { c: None, ..place } } else { place }, cell)
}
