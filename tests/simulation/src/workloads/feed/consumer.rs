//! Keeps a copy of `sim.feed` from its change stream, as the driver's consumer groups do: it reads each changed row again at QUORUM.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_assembly::client::{ClientRequest, Parameters};
use starling_query::plan::{BoundValues, Page};
use starling_ring::ConsistencyLevel::Quorum;

use super::oracle::{Oracle, Seen};
use super::writes::Key;
use crate::platform::EPOCH_US;
use crate::world::{Phase, World};

/// How long the copy may differ from the table in the same row, in microseconds. The touch of an expired row takes some seconds.
const DIFFERENT_US_MAX: u64 = 20_000_000;

/// The page size of a scan. With shrunken limits, a page of hundreds of rows would time out.
const SCAN_PAGE_ROWS: u32 = 30;

type Cells = [Option<Bytes>];

/// The request in flight.
#[derive(Clone, Copy)]
enum Read {
    Heads,
    /// The changes of a shard after a sequence number. A second reader would read those before the cursor.
    Changes(u16, u64),
    Row(Key),
    /// The initial scan, or the final comparison.
    Table,
}

#[derive(Default)]
struct Shard {
    /// The changes that were read, from sequence number 1 on.
    changes: Vec<Vec<Option<Bytes>>>,
    last_sequence: u64,
    complete_until_ms: Option<i64>,
    is_truncated: bool,
}

pub(super) struct Consumer {
    shards: Vec<Shard>,
    read: Read,
    needs_scan: bool,
    /// The rows that the scan in flight has read, and its paging state.
    scanned: (Vec<Vec<Option<Bytes>>>, Option<Bytes>),
    /// The rows to read again.
    touched: BTreeSet<Key>,
    copy: BTreeMap<Key, i64>,
    /// When the final checks began, in simulated microseconds.
    final_us: Option<u64>,
    /// The first row in which the copy differs from the table, and since when, in simulated microseconds.
    difference: Option<(Key, u64)>,
    is_done: bool,
}

fn number(cell: &Option<Bytes>) -> Option<i64> {
    let bytes = cell.as_deref()?;
    bytes
        .try_into()
        .map(i64::from_be_bytes)
        .or_else(|_| bytes.try_into().map(|int| i32::from_be_bytes(int).into()))
        .ok()
}

impl Consumer {
    pub fn new(shards: u16, is_captured_at_once: bool) -> Self {
        let (touched, copy, final_us, difference, is_done) = Default::default();
        let shards = (0..shards).map(|_| Shard::default()).collect();
        Consumer {
            shards,
            read: Read::Heads,
            needs_scan: !is_captured_at_once,
            scanned: Default::default(),
            touched,
            copy,
            final_us,
            difference,
            is_done,
        }
    }

    /// Whether each shard has had a `complete_until`.
    pub fn has_started(&self) -> bool {
        self.shards.iter().all(|shard| shard.complete_until_ms.is_some())
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// A TRUNCATE makes a paging state invalid.
    pub fn restart_scan(&mut self) {
        self.scanned = Default::default();
    }

    fn choose(&mut self, world: &mut World) -> Read {
        self.final_us = self.final_us.or((world.phase == Phase::Final).then(|| world.now()));
        // A shard waits at its truncation until all shards have reached theirs.
        let may_go_on = |shard: &Shard| !shard.is_truncated || self.shards.iter().all(|other| other.is_truncated);
        let is_behind = |shard: &Shard| (shard.changes.len() as u64) < shard.last_sequence;
        let behind: Vec<u16> =
            (0..).zip(&self.shards).filter(|(_, shard)| is_behind(shard) && may_go_on(shard)).map(|(n, _)| n).collect();
        let is_past = |at_us: u64| {
            self.shards.iter().all(|shard| shard.complete_until_ms > Some((EPOCH_US + at_us as i64) / 1_000))
        };
        if self.scanned.1.is_some() {
            Read::Table
        } else if let Some(key) = self.touched.first() {
            Read::Row(*key)
        } else if self.needs_scan {
            if self.has_started() { Read::Table } else { Read::Heads }
        } else if !behind.is_empty() {
            let shard = world.random.pick(&behind);
            let cursor = self.shards[usize::from(shard)].changes.len() as u64;
            Read::Changes(shard, if world.random.one_in(8) { world.random.below(cursor + 1) } else { cursor })
        } else if self.final_us.is_some_and(is_past) && world.random.one_in(4) {
            Read::Table
        } else {
            Read::Heads
        }
    }

    pub fn next_request(&mut self, world: &mut World) -> ClientRequest {
        self.read = self.choose(world);
        let text = match self.read {
            Read::Heads => {
                // A scan costs many more messages.
                let shards = if world.random.one_in(20) { "" } else { "WHERE shard IN (0, 1, 2)" };
                format!("SELECT DISTINCT shard, last_sequence, complete_until FROM sim.feed_changes {shards}")
            }
            Read::Changes(shard, after) => format!(
                "SELECT sequence, operation, p, c, v, s, write_timestamp, stamp, change_id FROM sim.feed_changes \
                 WHERE shard = {shard} AND sequence > {after} LIMIT {}",
                world.random.pick(&[1, 10, 100, 100])
            ),
            Read::Row((p, Some(c))) => format!("SELECT v FROM sim.feed WHERE p = {p} AND c = {c}"),
            Read::Row((p, None)) => format!("SELECT DISTINCT s FROM sim.feed WHERE p = {p}"),
            Read::Table => "SELECT p, c, s, v, ttl(s), ttl(v) FROM sim.feed".to_owned(),
        };
        let mut parameters = Parameters::new(Quorum, BoundValues::NONE);
        if matches!(self.read, Read::Table) {
            (parameters.page_size, parameters.paging_state) = (Some(SCAN_PAGE_ROWS), self.scanned.1.clone());
        }
        ClientRequest::Query { text, parameters }
    }

    /// Takes the result of the last request. Returns whether the next request follows at once.
    pub fn on_page(&mut self, world: &World, oracle: &mut Oracle, page: &Page) -> Result<bool, String> {
        match self.read {
            Read::Heads => {
                for row in page.rows() {
                    let shard = &mut self.shards[number(&row[0]).unwrap_or(0) as usize];
                    shard.last_sequence = number(&row[1]).unwrap_or(0).unsigned_abs();
                    // A head of a later time says more about earlier writes than one that has no `complete_until`.
                    shard.complete_until_ms = number(&row[2]).or(shard.complete_until_ms.map(|_| 0));
                }
            }
            Read::Changes(shard, after) => self.on_changes(oracle, (shard, after), page)?,
            Read::Row(key) => {
                let value = page.cells.first().and_then(number);
                oracle.check_readable(key, value)?;
                self.touched.remove(&key);
                self.copy.remove(&key);
                self.copy.extend(value.map(|value| (key, value)));
            }
            Read::Table => {
                self.scanned.0.extend(page.rows().map(<[_]>::to_vec));
                self.scanned.1.clone_from(&page.paging_state);
                if page.paging_state.is_some() {
                    return Ok(true);
                }
                self.on_table(world.now(), oracle)?;
            }
        }
        for (number, shard) in
            (0..).zip(&self.shards).filter(|(_, shard)| shard.changes.len() as u64 >= shard.last_sequence)
        {
            shard.complete_until_ms.map_or(Ok(()), |until_ms| oracle.check_complete(number, until_ms))?;
        }
        Ok(matches!(self.read, Read::Changes(..) | Read::Row(_)))
    }

    fn on_changes(&mut self, oracle: &mut Oracle, (shard, after): (u16, u64), page: &Page) -> Result<(), String> {
        let all_were_truncated = self.shards.iter().all(|shard| shard.is_truncated);
        for (sequence, row) in (after + 1..).zip(page.rows()) {
            let state = &mut self.shards[usize::from(shard)];
            let known = state.changes.get(sequence as usize - 1);
            if number(&row[0]) != Some(sequence as i64) || known.is_some_and(|known| known != row) {
                return Err(format!("change {sequence} of shard {shard} is {row:?}, and was {known:?}"));
            }
            if known.is_none() && (!state.is_truncated || all_were_truncated) {
                state.changes.push(row.to_vec());
                self.on_change(oracle, shard, row)?;
            } else if known.is_none() {
                break;
            }
        }
        if !all_were_truncated && self.shards.iter().all(|shard| shard.is_truncated) {
            self.copy.clear();
        }
        Ok(())
    }

    fn on_change(&mut self, oracle: &mut Oracle, shard: u16, row: &Cells) -> Result<(), String> {
        let [p, c, v, s, timestamp, stamp] = [2, 3, 4, 5, 6, 7].map(|column| number(&row[column]));
        let (operation, stamp) = (row[1].as_deref().unwrap_or_default(), stamp.unwrap_or(0).unsigned_abs());
        let state = &mut self.shards[usize::from(shard)];
        if operation == b"truncate" {
            (state.is_truncated, oracle.truncated_at) = (true, Some(stamp));
        }
        if let Some(timestamp) = timestamp {
            let seen = Seen { stamp, timestamp, follows_truncation: state.is_truncated && operation != b"obsolete" };
            oracle.appears(v.or(s).unwrap_or(timestamp), shard, seen)?;
        }
        // The rows under a range or partition deletion get touches.
        if !matches!(operation, b"delete_range" | b"delete_partition" | b"obsolete") {
            self.touched.extend(p.map(|p| (p as i32, c.map(|c| c as i32))));
        }
        Ok(())
    }

    fn on_table(&mut self, now_us: u64, oracle: &Oracle) -> Result<(), String> {
        let (mut table, mut expiring) = (BTreeMap::new(), BTreeSet::new());
        for row in std::mem::take(&mut self.scanned.0) {
            let [p, c, s, v, static_ttl, ttl] = [0, 1, 2, 3, 4, 5].map(|column| number(&row[column]));
            for (c, value, ttl) in [(None, s, static_ttl), (c, v, ttl)] {
                let key = (p.unwrap_or(0) as i32, c.map(|c| c as i32));
                table.extend(value.map(|value| (key, value)));
                expiring.extend(ttl.map(|_| key));
            }
        }
        if std::mem::take(&mut self.needs_scan) {
            self.copy = table;
            return Ok(());
        }
        oracle.check_appeared(|_, _| true)?;
        // A value that has not expired yet was written by a clock that was ahead. By that clock it may have expired before.
        let differs = |key: &&Key| table.get(key) != self.copy.get(key) && !expiring.contains(key);
        let key = table.keys().chain(self.copy.keys()).find(differs).copied();
        self.difference = key.map(|key| self.difference.filter(|known| known.0 == key).unwrap_or((key, now_us)));
        self.is_done = key.is_none();
        match self.difference.filter(|(_, since_us)| now_us > since_us + DIFFERENT_US_MAX) {
            Some((key, _)) => Err(format!(
                "row {key:?} is {:?} in the table, and {:?} in the copy",
                table.get(&key),
                self.copy.get(&key)
            )),
            None => Ok(()),
        }
    }
}
