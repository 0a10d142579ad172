//! Finds rows that have the same key, by hashes of the keys.

use std::collections::HashSet;

use starling_driver::Value;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of keys that are remembered. The full set takes 72 MiB.
pub(super) const KEYS_MAX: usize = 7_000_000;

/// A hash of some values. Another `seed` gives an independent hash.
pub(super) fn hash<'a>(seed: u64, values: impl Iterator<Item = &'a Value>) -> u64 {
    values.fold(seed, |seed, value| match (value, value.as_i64()) {
        (_, Some(number)) => xxh3_64_with_seed(&number.to_le_bytes(), seed),
        (Value::Timestamp(number), _) => xxh3_64_with_seed(&number.to_le_bytes(), seed),
        (Value::Date(days), _) => xxh3_64_with_seed(&days.to_le_bytes(), seed),
        (Value::Text(text), _) => xxh3_64_with_seed(text.as_bytes(), seed),
        (Value::Blob(bytes), _) => xxh3_64_with_seed(bytes, seed),
        (Value::Uuid(id), _) => xxh3_64_with_seed(id.as_bytes(), seed),
        _ => xxh3_64_with_seed(value.to_literal().as_bytes(), !seed),
    })
}

#[derive(Default)]
pub(super) struct KeySet(HashSet<u64>);

impl KeySet {
    /// Returns whether the key is new, as far as the set knows.
    pub fn insert(&mut self, hash: u64) -> bool {
        if self.is_full() { !self.0.contains(&hash) } else { self.0.insert(hash) }
    }

    /// Whether further keys are only compared with the remembered keys.
    pub fn is_full(&self) -> bool {
        self.0.len() >= KEYS_MAX
    }
}
