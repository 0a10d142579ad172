//! Draws the clients' requests.

use std::collections::BTreeMap;

use starling_ring::ConsistencyLevel::{self, All, Any, LocalQuorum, LocalSerial, One, Quorum, Serial};

use super::model::{Answer, Contents, Operation};
use super::profile::Profile;
use super::request::{Increment, Request, Work};
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::shape::Shape;

/// Rows of a partition.
const ROWS: u64 = 3;
/// Partitions of counters.
const COUNTER_KEYS: usize = 3;
/// Places for logged batches.
const PLACES: u64 = 8;
/// Clients move on by one partition after this time, in microseconds. The partitions that they leave have their
/// proposals finished in the background, and are purged.
const KEY_SHIFT_US: u64 = 2_500_000;

/// What the draw of a request depends on.
pub(super) struct Situation<'a> {
    pub shape: &'a Shape,
    pub profile: &'a Profile,
    pub now_us: u64,
    /// The datacenter of the coordinator.
    pub datacenter: usize,
    /// Whether the coordinator knows the table of counters.
    pub has_counters: bool,
    /// Whether the request may have an id.
    pub may_retry: bool,
}

/// The state of the load.
#[derive(Default)]
pub(super) struct Load {
    /// The last value, batch number or request id that was used. None is used twice.
    last_number: i64,
    /// By partition: its contents as the clients believe them to be. Conditions are built from them.
    believed: BTreeMap<i32, Contents>,
    /// The partitions that are read next, because the outcome of a write is unknown.
    doubtful: Vec<i32>,
    /// By partition: the number of counter updates so far.
    increments: [u32; COUNTER_KEYS],
    /// The number and one place of the last batch with a client's timestamp.
    deletable: Option<(i32, i32)>,
}

/// The datacenter that uses a partition alone, with LOCAL_SERIAL; `None` if all use it, with SERIAL.
pub(super) fn home_of(shape: &Shape, key: i32) -> Option<usize> {
    (shape.datacenters > 1).then(|| (key as usize % 3).checked_sub(1)).flatten()
}

impl Load {
    /// Draws the next request.
    pub fn draw(&mut self, random: &mut Random, situation: &Situation<'_>) -> Request {
        self.last_number += 1;
        let id = (situation.may_retry && random.one_in(4)).then_some(self.last_number as u128);
        let shape = situation.shape;
        // A write on a single replica is lost with that replica's disk.
        let level = if !shape.may_lose_disk && random.one_in(4) { One } else { Quorum };
        if shape.changes_replication() && random.one_in(200) {
            let replication = shape.replication(random.pick(&[shape.replicas, 4]));
            return Request::new(Work::Cql(format!("ALTER KEYSPACE sim WITH replication = {replication}")));
        }
        match random.below(100) {
            0..=11 if !situation.has_counters => Request::new(Work::Cql(situation.profile.create_counters())),
            0..=8 => Request { id, ..Request::new(self.draw_count(random)).at(level) },
            9..=11 => Request::new(Work::ReadCounters(random.below(COUNTER_KEYS as u64) as i32)),
            // Counter updates are always synced. The parts of a batch are not.
            12..=17 if situation.profile.is_all_periodic => self.draw_on_partition(random, situation, id),
            12..=17 if shape.is_periodic => self.draw_batch(random, situation.now_us),
            12..=17 => self.draw_batch(random, situation.now_us).at(level),
            _ => self.draw_on_partition(random, situation, id),
        }
    }

    fn draw_count(&mut self, random: &mut Random) -> Work {
        let increments = (0..random.pick(&[1, 1, 1, 2])).map(|_| {
            let key = random.below(COUNTER_KEYS as u64) as usize;
            self.increments[key] += 1;
            Increment { key: key as i32, number: self.increments[key] - 1 }
        });
        Work::Count(increments.collect())
    }

    fn draw_batch(&mut self, random: &mut Random, now_us: u64) -> Request {
        let now_us = EPOCH_US + now_us as i64;
        if let Some((number, place)) = self.deletable.take().filter(|_| random.one_in(2)) {
            return Request { timestamp_us: Some(now_us + 1), ..Request::new(Work::DeletePart(number, place)) };
        }
        let (number, first, stride) = (self.last_number as i32, random.below(PLACES), random.pick(&[1, 3]));
        let places: Vec<i32> = (0..random.between(2, 4)).map(|n| ((first + n * stride) % PLACES) as i32).collect();
        // Only a client's timestamp is sure to be below that of a later deletion.
        let timestamp_us = random.one_in(2).then_some(now_us);
        self.deletable = timestamp_us.map(|_| (number, places[0]));
        Request { timestamp_us, ..Request::new(Work::Batch(number, places)) }
    }

    fn draw_on_partition(&mut self, random: &mut Random, situation: &Situation<'_>, id: Option<u128>) -> Request {
        let Situation { shape, profile, now_us, datacenter, .. } = *situation;
        let first = now_us / (KEY_SHIFT_US * profile.stretch);
        let key = if random.one_in(12) { random.below(first + 1) } else { first + random.below(profile.hot_keys) };
        let doubtful = self.doubtful.pop();
        let key = doubtful.map_or(key, |key| key as u64);
        let is_elsewhere = home_of(shape, key as i32).is_some_and(|home| home != datacenter);
        let key = if is_elsewhere { key - key % 3 + 1 + datacenter as u64 } else { key } as i32;
        // With one datacenter the local levels are the same as the global ones, and may be mixed with them.
        let is_local = home_of(shape, key).is_some() || shape.datacenters == 1 && random.one_in(4);
        let (serial_level, quorum) = if is_local { (LocalSerial, LocalQuorum) } else { (Serial, Quorum) };
        let operation = if doubtful.is_some() { Operation::Read } else { self.draw_operation(random, key) };
        let id = id.filter(|_| operation.is_write());
        let level = match operation {
            Operation::Read => serial_level,
            Operation::ReadValue(_) => random.pick(&[quorum, quorum, serial_level]),
            _ => commit_level(random, quorum, id.is_some()),
        };
        Request { work: Work::Partition(key, operation), level, serial_level, id, timestamp_us: None }
    }

    fn draw_operation(&mut self, random: &mut Random, key: i32) -> Operation {
        let believed = self.believed.entry(key).or_default();
        let (row, value) = (random.below(ROWS).min(random.below(ROWS)) as i32, self.last_number);
        let other = |by: i32| (row + by) % ROWS as i32;
        match random.below(24) {
            0..=2 => Operation::Read,
            3 | 4 => Operation::ReadValue(row),
            5..=8 => {
                let deleted = random.one_in(3).then_some(other(2));
                Operation::Batch { expected: believed.version, version: value, written: vec![row, other(1)], deleted }
            }
            9..=14 => Operation::Swap(row, believed.value(row), value),
            15 => Operation::Insert(row, value),
            _ if believed.value(row).is_none() && !random.one_in(4) => Operation::Insert(row, value),
            16 => Operation::Overwrite(row, value),
            17 | 18 => Operation::Delete(row, believed.value(row)),
            19 => Operation::Delete(row, None),
            20 => Operation::Prepend(row, value),
            _ => Operation::Append(row, value),
        }
    }

    /// Has the next clients read a partition, as an application does to learn the outcome of a write. They must all agree.
    pub fn doubt(&mut self, key: i32) {
        self.doubtful = vec![key; 2];
    }

    /// Updates what the clients believe from an answer.
    pub fn learn(&mut self, key: i32, operation: &Operation, answer: &Answer) {
        let believed = self.believed.entry(key).or_default();
        match (operation, answer) {
            (_, Answer::Applied) => believed.apply(operation),
            (_, Answer::Contents(contents)) => believed.clone_from(contents),
            (Operation::Batch { .. }, Answer::NotApplied(shown)) => believed.version = shown.value,
            (
                Operation::Insert(row, _) | Operation::Swap(row, ..) | Operation::Delete(row, _),
                Answer::NotApplied(shown),
            ) => _ = believed.rows.insert(*row, shown.clone()),
            _ => {}
        }
    }
}

/// A request with an id is retried until it succeeds, so it must not need a replica that is gone for good.
fn commit_level(random: &mut Random, quorum: ConsistencyLevel, has_id: bool) -> ConsistencyLevel {
    match random.below(32) {
        0 if !has_id => All,
        1..=3 => One,
        4..=9 => Any,
        _ => quorum,
    }
}
