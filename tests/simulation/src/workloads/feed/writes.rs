//! Draws the writes to `sim.feed`. Each has a unique id, which is the value that it writes or the timestamp of its deletion.

use starling_ring::ConsistencyLevel::{self, LocalQuorum, One, Quorum};

use crate::random::Random;
use crate::world::World;

/// The rows of the partitions from this key on are written once, and never deleted.
pub(super) const KEPT_FROM: i32 = 100;
/// The partitions from this key on get such rows while the stream has not started.
pub(super) const UNCAPTURED_FROM: i32 = 200;
/// The number of rows in a partition whose rows are overwritten and deleted.
const ROWS: u64 = 5;

/// A row by its partition key and its clustering key, which the static row lacks.
pub(super) type Key = (i32, Option<i32>);

/// What a write does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Set {
        key: Key,
        has_ttl: bool,
    },
    /// Deletes the rows between two clustering keys, inclusive. Without them it deletes the partition.
    Delete {
        partition: i32,
        rows: Option<(i32, i32)>,
    },
}

impl Effect {
    pub fn partition(self) -> i32 {
        let (Effect::Set { key: (partition, _), .. } | Effect::Delete { partition, .. }) = self;
        partition
    }

    /// Whether it writes or deletes a row.
    pub fn covers(self, (partition, row): Key) -> bool {
        match self {
            Effect::Set { key, .. } => key == (partition, row),
            Effect::Delete { rows, .. } => {
                self.partition() == partition
                    && rows.is_none_or(|(first, last)| row.is_some_and(|row| (first..=last).contains(&row)))
            }
        }
    }

    fn statement(self, id: i64, timestamp: i64, ttl_s: u64) -> String {
        let using = |has_ttl: bool| format!("USING TIMESTAMP {timestamp} AND TTL {}", if has_ttl { ttl_s } else { 0 });
        let delete = format!("DELETE FROM sim.feed USING TIMESTAMP {id} WHERE p = {}", self.partition());
        match self {
            Effect::Set { key: (p, Some(c)), has_ttl } => {
                format!("INSERT INTO sim.feed (p, c, v) VALUES ({p}, {c}, {id}) {}", using(has_ttl))
            }
            Effect::Set { key: (p, None), has_ttl } => {
                format!("UPDATE sim.feed {} SET s = {id} WHERE p = {p}", using(has_ttl))
            }
            Effect::Delete { rows: None, .. } => delete,
            Effect::Delete { rows: Some((first, last)), .. } if first == last => format!("{delete} AND c = {first}"),
            Effect::Delete { rows: Some((first, last)), .. } => format!("{delete} AND c >= {first} AND c <= {last}"),
        }
    }
}

/// A statement, with the ids and the effects of its writes.
pub(super) struct Request {
    pub text: String,
    pub level: ConsistencyLevel,
    pub writes: Vec<(i64, Effect)>,
}

pub(super) struct Writer {
    partitions: u64,
    /// Whether some timestamps are tiny. A table whose tombstones are purged cannot take those.
    has_old_timestamps: bool,
    count: i32,
}

impl Writer {
    pub fn new(random: &mut Random, has_old_timestamps: bool) -> Self {
        Writer { partitions: random.between(1, 4), has_old_timestamps, count: 0 }
    }

    fn draw_write(&mut self, world: &mut World, is_captured: bool) -> (i64, Effect) {
        self.count += 1;
        let id =
            if self.has_old_timestamps && world.random.one_in(8) { self.count.into() } else { world.next_timestamp() };
        let random = &mut world.random;
        let (partition, row, other) =
            (random.below(self.partitions) as i32, random.below(ROWS) as i32, random.below(ROWS) as i32);
        let effect = match random.below(20) {
            _ if !is_captured => Effect::Set { key: (UNCAPTURED_FROM + partition, Some(self.count)), has_ttl: false },
            0 => Effect::Delete { partition, rows: None },
            1 | 2 => Effect::Delete { partition, rows: Some((row.min(other), row.max(other))) },
            3 => Effect::Delete { partition, rows: Some((row, row)) },
            4 | 5 => Effect::Set { key: (partition, None), has_ttl: random.one_in(3) },
            6..=12 => Effect::Set { key: (partition, Some(row)), has_ttl: random.one_in(4) },
            _ => Effect::Set { key: (KEPT_FROM + partition, Some(self.count)), has_ttl: false },
        };
        (id, effect)
    }

    pub fn draw(&mut self, world: &mut World, is_captured: bool) -> Request {
        let (id, effect) = self.draw_write(world, is_captured);
        let (level, ttl_s) = (world.random.pick(&[One, Quorum, Quorum, LocalQuorum]), world.random.between(1, 4));
        let level = if level == LocalQuorum && world.shape.datacenters == 1 { Quorum } else { level };
        match (world.random.below(8), effect) {
            (0, Effect::Set { key: (p, Some(c)), has_ttl: false }) => {
                let text = format!("INSERT INTO sim.feed (p, c, v) VALUES ({p}, {c}, {id}) IF NOT EXISTS");
                Request { text, level: Quorum, writes: vec![(id, effect)] }
            }
            (1, Effect::Set { key, .. }) => {
                // The second write is to a row of another partition, or deletes the first write with the same timestamp.
                let (other_id, other) = match (self.draw_write(world, is_captured), key) {
                    ((other_id, other), _) if other.partition() != key.0 => (other_id, other),
                    ((other_id, _), (partition @ ..KEPT_FROM, Some(row))) => {
                        (other_id, Effect::Delete { partition, rows: Some((row, row + 1)) })
                    }
                    _ => return Request { text: effect.statement(id, id, ttl_s), level, writes: vec![(id, effect)] },
                };
                let (first, second) =
                    (effect.statement(id, other_id, ttl_s), other.statement(other_id, other_id, ttl_s));
                Request {
                    text: format!("BEGIN BATCH {first}; {second}; APPLY BATCH"),
                    level,
                    writes: vec![(id, effect), (other_id, other)],
                }
            }
            _ => Request { text: effect.statement(id, id, ttl_s), level, writes: vec![(id, effect)] },
        }
    }
}
