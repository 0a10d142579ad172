//! Remembers the static values with which all rows of a partition were delivered. Many applications repeat those values in each INSERT,
//! which then need not deliver the whole partition again.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use super::tables::Tables;
use crate::{QueryResult, WireRow};

/// Maximum number of partitions for one shard. Beyond that, the half with the fewest rows is forgotten, which costs only needless events.
const PARTITIONS_MAX: usize = 8_192;

#[derive(Clone, Debug)]
struct Delivered {
    /// The hash of the static values.
    statics: u64,
    rows: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct DeliveredStatics {
    hasher: RandomState,
    /// By the hash of the partition key.
    partitions: HashMap<u64, Delivered>,
    /// The partition in which the last page of a walk has ended.
    walking: Option<u64>,
}

impl DeliveredStatics {
    /// The hashes of a row's partition key and of its static values. A column that is newer than `tables` counts as static.
    fn hashes(&self, tables: &Tables, page: &QueryResult, row: &WireRow) -> (u64, u64) {
        let cells = page.columns().iter().map(|column| &column.name).zip(row.iter()).skip(tables.key_len);
        let statics = Vec::from_iter(cells.filter(|(name, _)| !tables.regular_names.contains(*name)));
        (self.hasher.hash_one(&row[..tables.partition_key_len]), self.hasher.hash_one(statics))
    }

    /// Whether all rows of the page's partition were delivered with the static values that it has now.
    pub fn are_unchanged(&self, tables: &Tables, page: &QueryResult) -> bool {
        let first = page.wire_rows().first().map(|row| self.hashes(tables, page, row));
        first.is_some_and(|(key, statics)| self.partitions.get(&key).is_some_and(|known| known.statics == statics))
    }

    /// Takes a page of a walk over whole partitions. The walk must end before the next call of [`DeliveredStatics::are_unchanged`].
    pub fn note_walk(&mut self, tables: &Tables, page: &QueryResult, is_first_page: bool) {
        self.walking.take_if(|_| is_first_page);
        for row in page.wire_rows().iter().filter(|_| tables.has_statics) {
            let (key, statics) = self.hashes(tables, page, row);
            if self.walking.replace(key) != Some(key) {
                self.make_room();
                self.partitions.insert(key, Delivered { statics, rows: 0 });
            }
            self.partitions.entry(key).and_modify(|known| known.rows += 1);
        }
    }

    /// Takes all rows that are delivered. After a row with other static values, the rows of its partition differ in the copy.
    pub fn note_rows(&mut self, tables: &Tables, page: &QueryResult) {
        for row in if self.partitions.is_empty() { &[][..] } else { page.wire_rows() } {
            let (key, statics) = self.hashes(tables, page, row);
            if self.partitions.get(&key).is_some_and(|known| known.statics != statics) {
                self.partitions.remove(&key);
            }
        }
    }

    fn make_room(&mut self) {
        if self.partitions.len() >= PARTITIONS_MAX {
            let mut all = Vec::from_iter(self.partitions.drain());
            all.sort_unstable_by_key(|(_, known)| known.rows);
            self.partitions.extend(all.into_iter().skip(PARTITIONS_MAX / 2));
        }
    }
}
