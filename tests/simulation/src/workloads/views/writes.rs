//! Draws the writes to `sim.people`. Few rows and few values of `k` make writers meet, and keys come back.

use crate::random::Random;
use crate::world::World;

/// The number of rows in a partition, and of values of `k`.
pub(super) const ROWS: i32 = 4;
pub(super) const VALUES: i32 = 3;

/// A row by its partition key and its clustering key.
pub(super) type Key = (i32, i32);

pub(super) struct Writer {
    partitions: u64,
    count: i64,
}

impl Writer {
    pub fn new(random: &mut Random) -> Self {
        Writer { partitions: random.pick(&[1, 3, 8]), count: 0 }
    }

    /// A statement, and the rows that it may change.
    pub fn draw(&mut self, world: &mut World) -> (Vec<Key>, String) {
        match world.random.below(10) {
            0 => {
                let ((p, c), k, v) = self.draw_row(world);
                let text = match world.random.one_in(2) {
                    true => format!("INSERT INTO sim.people (p, c, k, v) VALUES ({p}, {c}, {k}, {v}) IF NOT EXISTS"),
                    false => format!("UPDATE sim.people SET k = {k} WHERE p = {p} AND c = {c} IF k != {k}"),
                };
                (vec![(p, c)], text)
            }
            1 => {
                let ((mut rows, first), (more, second)) = (self.draw_plain(world), self.draw_plain(world));
                rows.extend(more);
                (rows, format!("BEGIN {}BATCH {first}; {second}; APPLY BATCH", world.random.pick(&["", "UNLOGGED "])))
            }
            _ => self.draw_plain(world),
        }
    }

    /// A row, a value for `k`, and a new value for `v`.
    fn draw_row(&mut self, world: &mut World) -> (Key, u64, i64) {
        self.count += 1;
        let random = &mut world.random;
        (
            (random.below(self.partitions) as i32, random.below(ROWS as u64) as i32),
            random.below(VALUES as u64),
            self.count,
        )
    }

    fn draw_plain(&mut self, world: &mut World) -> (Vec<Key>, String) {
        let ((p, c), k, v) = self.draw_row(world);
        let (now, random) = (world.next_timestamp(), &mut world.random);
        // Tiny timestamps can be equal, so that the values or the TTLs decide.
        let timestamp = match random.below(8) {
            0 => self.count / 4,
            1 => now - random.below(8_000_000) as i64,
            _ => now,
        };
        let ttl_s = if random.one_in(3) { random.pick(&[1, 2, 3, 10, 30]) } else { 0 };
        let (using, row) = (format!("USING TIMESTAMP {timestamp}"), format!("WHERE p = {p} AND c = {c}"));
        let all = || (0..ROWS).map(|c| (p, c)).collect();
        let text = match random.below(24) {
            0 => return (all(), format!("DELETE FROM sim.people {using} WHERE p = {p}")),
            1 => return (all(), format!("DELETE FROM sim.people {using} WHERE p = {p} AND c >= {c}")),
            2 | 3 => format!("DELETE FROM sim.people {using} {row}"),
            4 => format!("DELETE k FROM sim.people {using} {row}"),
            5 => format!("DELETE v FROM sim.people {using} {row}"),
            6..=8 => format!("UPDATE sim.people {using} AND TTL {ttl_s} SET v = {v} {row}"),
            9..=16 => format!("UPDATE sim.people {using} AND TTL {ttl_s} SET k = {k} {row}"),
            _ => format!("INSERT INTO sim.people (p, c, k, v) VALUES ({p}, {c}, {k}, {v}) {using} AND TTL {ttl_s}"),
        };
        (vec![(p, c)], text)
    }
}
