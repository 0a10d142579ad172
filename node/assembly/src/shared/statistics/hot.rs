//! Finds the partitions with the most requests, in a sample of the requests and with bounded memory (Misra-Gries).

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::model::TableId;

/// One request in this many is counted.
pub(crate) const SAMPLE_ONE_IN: u8 = 16;
/// Number of counters. A partition is found if it gets more than one in this many of the sampled requests.
const COUNTERS: usize = 256;
/// Rates are taken over the present window and the one before it.
const WINDOW_US: u64 = 30_000_000;
/// A rate is never computed from a shorter time, in which a single sample would look like a high rate.
const SPAN_US_MIN: u64 = 1_000_000;
/// A longer key is not kept. Its partition is then shown by its token.
const KEY_BYTES_MAX: usize = 1 << 10;

/// A partition with many reads, or with many writes.
#[derive(Clone, Debug, PartialEq)]
pub struct HotPartition {
    /// The partition's table.
    pub table: TableId,
    /// The partition's token.
    pub token: Token,
    /// The partition's key, unless it is very long.
    pub key: Option<Bytes>,
    /// Whether the requests are writes.
    pub is_written: bool,
    /// The estimated rate of the requests.
    pub per_second: f64,
}

type Counts = BTreeMap<(TableId, Token, bool), (u64, Option<Bytes>)>;

#[derive(Default)]
pub(crate) struct HotPartitions {
    present: Counts,
    previous: Counts,
    /// The monotonic times at which the windows began.
    present_from_us: u64,
    previous_from_us: u64,
}

impl HotPartitions {
    pub fn add(&mut self, now_us: u64, (table, token, key): (TableId, Token, &[u8]), is_written: bool) {
        self.advance(now_us);
        if let Some((count, _)) = self.present.get_mut(&(table, token, is_written)) {
            *count += 1;
        } else if self.present.len() < COUNTERS {
            // A copy, because the key may be a part of a large request.
            let key = (key.len() <= KEY_BYTES_MAX).then(|| Bytes::copy_from_slice(key));
            self.present.insert((table, token, is_written), (1, key));
        } else {
            self.present.retain(|_, (count, _)| {
                *count -= 1;
                *count > 0
            });
        }
    }

    fn advance(&mut self, now_us: u64) {
        let age_us = now_us.saturating_sub(self.present_from_us);
        if age_us >= 2 * WINDOW_US || self.present.is_empty() && self.previous.is_empty() {
            *self = HotPartitions { present_from_us: now_us, previous_from_us: now_us, ..HotPartitions::default() };
        } else if age_us >= WINDOW_US {
            self.previous = std::mem::take(&mut self.present);
            self.previous_from_us = self.present_from_us;
            self.present_from_us += WINDOW_US;
        }
    }

    /// The hottest partition is first. A partition that was sampled only once is left out.
    pub fn hottest(&mut self, now_us: u64) -> Vec<HotPartition> {
        self.advance(now_us);
        let mut counts = self.previous.clone();
        for (partition, (count, key)) in &self.present {
            counts.entry(*partition).or_insert((0, key.clone())).0 += count;
        }
        let seconds = now_us.saturating_sub(self.previous_from_us).max(SPAN_US_MIN) as f64 / 1e6;
        let repeated = counts.into_iter().filter(|(_, (count, _))| *count > 1);
        let mut hot: Vec<HotPartition> = repeated
            .map(|((table, token, is_written), (count, key))| {
                let per_second = count as f64 * f64::from(SAMPLE_ONE_IN) / seconds;
                HotPartition { table, token, key, is_written, per_second }
            })
            .collect();
        hot.sort_by(|one, other| other.per_second.total_cmp(&one.per_second));
        hot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_partition_is_found_among_many_and_forgotten_when_it_cools() {
        let mut hot = HotPartitions::default();
        // Forty seconds, with 100 samples of the hot partition in each.
        for number in 0..40_000_i64 {
            let token = Token(if number % 10 == 0 { -1 } else { number });
            hot.add(5_000_000 + number as u64 * 1_000, (TableId(1), token, b"key"), false);
            assert!(hot.present.len() <= COUNTERS);
        }
        let found = hot.hottest(45_000_000);
        assert_eq!(found.iter().map(|partition| partition.token).collect::<Vec<_>>(), [Token(-1)]);
        assert!((1_500.0..=1_600.0).contains(&found[0].per_second), "{found:?}");
        assert_eq!(hot.hottest(110_000_000), []);
    }
}
