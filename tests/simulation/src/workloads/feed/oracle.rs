//! Checks the guarantees of a change stream (docs/CHANGE-STREAMS.md) against the history of the writes.

use std::collections::BTreeMap;

use starling_ring::{ConsistencyLevel, Token};
use starling_storage::changes::shard_of;

use super::writes::{Effect, KEPT_FROM, Key, Request};
use crate::oracle::Outcome;
use crate::platform::EPOCH_US;

/// A client's write. Times are simulated microseconds.
pub(super) struct Write {
    pub effect: Effect,
    /// Whether it began after the stream had started.
    is_owed: bool,
    began_us: u64,
    /// When a quorum or a local quorum had acknowledged it.
    acknowledged_us: Option<u64>,
    pub is_refused: bool,
    level: ConsistencyLevel,
    /// The timestamp of its batch, if it is a part of one. No other request has that timestamp.
    pub batch_timestamp: Option<i64>,
    pub seen: Option<Seen>,
}

/// The first appearance of a write in the stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    pub stamp: u64,
    pub timestamp: i64,
    /// Whether it was written after the truncation.
    pub follows_truncation: bool,
}

pub(super) struct Oracle {
    shards: u16,
    /// How far most clocks may be ahead, in microseconds. `complete_until` is a time of those clocks.
    clock_lead_us: i64,
    pub writes: BTreeMap<i64, Write>,
    may_be_truncated: bool,
    /// The stamp of the truncation, once it has appeared.
    pub truncated_at: Option<u64>,
}

impl Oracle {
    pub fn new(shards: u16, clock_lead_s: i64) -> Self {
        Oracle {
            shards,
            clock_lead_us: clock_lead_s * 1_000_000,
            writes: BTreeMap::new(),
            may_be_truncated: false,
            truncated_at: None,
        }
    }

    /// Returns whether this is the first truncation. A run has at most one.
    pub fn begin_truncation(&mut self) -> bool {
        !std::mem::replace(&mut self.may_be_truncated, true)
    }

    pub fn request_begins(&mut self, request: &Request, is_owed: bool, began_us: u64) {
        let (level, batch_timestamp) = (request.level, request.writes.get(1).map(|(id, _)| *id));
        for (id, effect) in request.writes.iter().copied() {
            let write = Write {
                effect,
                is_owed,
                level,
                batch_timestamp,
                began_us,
                acknowledged_us: None,
                is_refused: false,
                seen: None,
            };
            self.writes.insert(id, write);
        }
    }

    pub fn write_ends(&mut self, id: i64, outcome: Outcome, now_us: u64) -> Option<String> {
        let write = self.writes.get_mut(&id)?;
        write.acknowledged_us =
            (outcome == Outcome::Acknowledged && write.level != ConsistencyLevel::One).then_some(now_us);
        write.is_refused = outcome == Outcome::Refused;
        (write.is_refused && write.seen.is_some())
            .then(|| format!("sim.feed: write {id} is in the stream, and was refused"))
    }

    fn shard_of(&self, partition: i32) -> u16 {
        shard_of(Token::from_key(&partition.to_be_bytes()), self.shards)
    }

    /// Takes a write's appearance in a shard.
    pub fn appears(&mut self, id: i64, shard: u16, seen: Seen) -> Result<(), String> {
        let write = self.writes.get(&id).ok_or_else(|| format!("the stream has write {id}, which nobody sent"))?;
        let partition = write.effect.partition();
        if write.is_refused || write.seen.is_some() || self.shard_of(partition) != shard {
            return Err(format!(
                "write {id} appears in shard {shard} as {seen:?}. Refused: {}. Before: {:?}",
                write.is_refused, write.seen
            ));
        }
        let has_overtaken = |other: &Write| {
            let is_later = write.acknowledged_us.is_some_and(|at_us| at_us < other.began_us)
                && write.is_owed
                && write.level == ConsistencyLevel::Quorum;
            // A write that a concurrent TRUNCATE has removed appears before the truncation, whenever it began.
            let is_truncated = |other: Seen| seen.follows_truncation && !other.follows_truncation;
            is_later
                && other.effect.partition() == partition
                && other.seen.is_some_and(|other| other.stamp > seen.stamp && !is_truncated(other))
        };
        if let Some((other, _)) = self.writes.iter().find(|(_, other)| has_overtaken(other)) {
            return Err(format!("write {other} appears before write {id}, which was acknowledged before it began"));
        }
        self.writes.entry(id).and_modify(|write| write.seen = Some(seen));
        Ok(())
    }

    /// Checks a read at QUORUM of a row that has appeared in the stream.
    pub fn check_readable(&self, key: Key, value: Option<i64>) -> Result<(), String> {
        let is_published = |write: &Write| write.seen.is_some() && write.effect.covers(key);
        match key.0 >= KEPT_FROM && value.is_none() && !self.may_be_truncated && self.writes.values().any(is_published)
        {
            true => Err(format!("row {key:?} is in the stream, and a read at QUORUM misses it")),
            false => Ok(()),
        }
    }

    /// Checks a shard's `complete_until`, once all changes up to its head have appeared.
    pub fn check_complete(&self, shard: u16, until_ms: i64) -> Result<(), String> {
        let until_us = until_ms * 1_000 - EPOCH_US - self.clock_lead_us;
        self.check_appeared(|write, at_us| {
            (at_us as i64) < until_us && self.shard_of(write.effect.partition()) == shard
        })
        .map_err(|problem| format!("shard {shard} is complete until {until_us} us, but {problem}"))
    }

    /// Checks that the chosen writes have appeared, among those that a quorum has acknowledged at some time.
    pub fn check_appeared(&self, is_chosen: impl Fn(&Write, u64) -> bool) -> Result<(), String> {
        let is_missing = |write: &Write| {
            write.is_owed && write.seen.is_none() && write.acknowledged_us.is_some_and(|at_us| is_chosen(write, at_us))
        };
        match self.writes.iter().find(|(_, write)| is_missing(write)) {
            Some((id, write)) => {
                Err(format!("write {id}, acknowledged at {:?} us, has not appeared", write.acknowledged_us))
            }
            None => Ok(()),
        }
    }
}
