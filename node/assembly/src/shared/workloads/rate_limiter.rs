//! Rate limits for any number of keys, in 2 MiB.
//!
//! Each key has a leaky bucket that holds one second. A request adds its part of a second. The nodes tell each other what they have added to busy
//! buckets, so a limit holds for the whole cluster. What they admit too much before they hear of each other is deducted afterwards.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

const SECOND_NS: u64 = 1_000_000_000;
/// A burst through many nodes blocks its key for no longer than this.
const DEBT_NS_MAX: u64 = 10 * SECOND_NS;
const SHARDS: usize = 64;
/// A key has its bucket in one of a shard's sets. If that set is full, the key takes the emptiest bucket.
const SETS: usize = 128;
const BUCKETS_PER_SET: usize = 8;
/// Maximum number of keys in one message. Half of them are kept for keys with more than one request.
const CHARGES_MAX: usize = 2_048;

#[derive(Clone, Copy, Default)]
struct Bucket {
    key: u64,
    /// The monotonic time at which the bucket is empty.
    empty_at_ns: u64,
    /// What this node has added since `unsent_since_ns`, and has not told the other nodes.
    unsent_ns: u64,
    unsent_since_ns: u64,
}

/// The limit of one role, or of the reads or the writes of one partition.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    key: u64,
    request_ns: u64,
}

impl Limit {
    /// Limits of different `kind` or rate never share a bucket. So a raised limit holds at once.
    pub fn new(kind: u64, name: &[u8], per_s: u32) -> Limit {
        let key = xxhash_rust::xxh3::xxh3_64_with_seed(name, kind << 30 | u64::from(per_s));
        Limit { key, request_ns: SECOND_NS / u64::from(per_s.max(1)) }
    }
}

pub struct RateLimiter {
    /// A shard is empty until its first use.
    shards: Vec<Mutex<Vec<[Bucket; BUCKETS_PER_SET]>>>,
    charges: Mutex<BTreeMap<u64, u64>>,
    /// How often a bucket or a message had no room. A limit is then less strict.
    pub overflows: AtomicU64,
}

impl Default for RateLimiter {
    fn default() -> Self {
        RateLimiter {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            charges: Mutex::default(),
            overflows: AtomicU64::new(0),
        }
    }
}

impl RateLimiter {
    /// Counts a request for all its `limits`, or for none. The error is the index of a limit that is reached.
    pub(crate) fn admit(&self, limits: &[Limit], nodes: usize, now_us: u64) -> Result<(), usize> {
        let now_ns = now_us * 1_000;
        let is_reached = |limit: &Limit| {
            self.with_bucket(limit.key, now_ns, |bucket| {
                let is_full = bucket.empty_at_ns + limit.request_ns > now_ns + SECOND_NS;
                bucket.empty_at_ns += if is_full { 0 } else { limit.request_ns };
                is_full
            })
        };
        if let Some(reached) = limits.iter().position(is_reached) {
            for limit in &limits[..reached] {
                self.with_bucket(limit.key, now_ns, |bucket| {
                    bucket.empty_at_ns = bucket.empty_at_ns.saturating_sub(limit.request_ns)
                });
            }
            return Err(reached);
        }
        for limit in limits.iter().filter(|_| nodes > 1) {
            self.with_bucket(limit.key, now_ns, |bucket| {
                self.note_for_others(bucket, limit.request_ns, nodes as u64, now_ns)
            });
        }
        Ok(())
    }

    /// Rare requests are not sent. On all nodes together, those are less than a quarter of the limit.
    fn note_for_others(&self, bucket: &mut Bucket, request_ns: u64, nodes: u64, now_ns: u64) {
        if bucket.unsent_ns == 0 || now_ns > bucket.unsent_since_ns + SECOND_NS {
            (bucket.unsent_ns, bucket.unsent_since_ns) = (0, now_ns);
        }
        bucket.unsent_ns += request_ns;
        if bucket.unsent_ns * 4 * nodes < SECOND_NS {
            return;
        }
        let mut charges = self.charges.lock();
        if charges.len() < if bucket.unsent_ns > request_ns { CHARGES_MAX } else { CHARGES_MAX / 2 } {
            *charges.entry(bucket.key).or_default() += std::mem::take(&mut bucket.unsent_ns);
        } else {
            self.overflows.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Takes the charges that the other nodes have to be told.
    pub(crate) fn take_charges(&self) -> Vec<(u64, u64)> {
        std::mem::take(&mut *self.charges.lock()).into_iter().collect()
    }

    /// Adds the charges of another node.
    pub(super) fn add_charges(&self, charges: &[(u64, u64)], now_us: u64) {
        for (key, charge_ns) in charges {
            self.with_bucket(*key, now_us * 1_000, |bucket| {
                bucket.empty_at_ns = bucket.empty_at_ns.saturating_add(*charge_ns).min(now_us * 1_000 + DEBT_NS_MAX)
            });
        }
    }

    fn with_bucket<T>(&self, key: u64, now_ns: u64, change: impl FnOnce(&mut Bucket) -> T) -> T {
        let mut sets = self.shards[key as usize % SHARDS].lock();
        sets.resize_with(SETS, Default::default);
        let set = sets[key as usize / SHARDS % SETS].iter_mut();
        let bucket = set.min_by_key(|bucket| (bucket.key != key, bucket.empty_at_ns)).expect("a set has buckets");
        if bucket.key != key && std::mem::replace(bucket, Bucket { key, ..Bucket::default() }).empty_at_ns > now_ns {
            self.overflows.fetch_add(1, Ordering::Relaxed);
        }
        bucket.empty_at_ns = bucket.empty_at_ns.max(now_ns);
        change(bucket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of admitted requests in a minute. They go to the nodes in turn, and the nodes exchange their charges every 50 ms.
    fn admitted(nodes: usize, limit: u32, offered_per_s: u64) -> u64 {
        let limiters: Vec<RateLimiter> = (0..nodes).map(|_| RateLimiter::default()).collect();
        let (limits, mut exchanged_us, mut admitted) = ([Limit::new(0, b"hot", limit)], 0, 0);
        for request in 0..60 * offered_per_s {
            let now_us = request * 1_000_000 / offered_per_s;
            while now_us >= exchanged_us + 50_000 {
                exchanged_us += 50_000;
                for (sender, charges) in limiters.iter().map(RateLimiter::take_charges).enumerate() {
                    (0..nodes)
                        .filter(|node| *node != sender)
                        .for_each(|node| limiters[node].add_charges(&charges, exchanged_us));
                }
            }
            admitted += u64::from(limiters[request as usize % nodes].admit(&limits, nodes, now_us).is_ok());
        }
        admitted
    }

    #[test]
    fn a_limit_holds_for_the_cluster_and_refuses_nothing_below_it() {
        for (nodes, limit) in [(1, 2), (1, 100), (3, 2), (3, 100), (12, 10), (12, 500)] {
            let (per_s, flooded) = (u64::from(limit), admitted(nodes, limit, 5_000));
            assert!((59 * per_s..=75 * per_s).contains(&flooded), "{nodes} nodes, limit {limit}: {flooded}");
            assert_eq!(admitted(nodes, limit, per_s * 9 / 10), 60 * (per_s * 9 / 10), "{nodes} nodes, limit {limit}");
        }
    }

    #[test]
    fn a_refused_request_uses_none_of_its_limits() {
        let (limiter, hot, other) = (RateLimiter::default(), Limit::new(0, b"hot", 1), Limit::new(0, b"other", 1));
        let outcomes = [&[hot][..], &[other, hot], &[other], &[other]].map(|limits| limiter.admit(limits, 1, 7));
        assert_eq!(outcomes, [Ok(()), Err(1), Ok(()), Err(0)]);
    }

    #[test]
    fn many_cold_keys_are_not_refused_and_do_not_displace_a_hot_key() {
        let (limiter, hot) = (RateLimiter::default(), [Limit::new(0, b"hot", 10)]);
        assert_eq!((0..20).filter(|_| limiter.admit(&hot, 3, 0).is_ok()).count(), 10);
        assert!((0..300_000_u32).all(|key| limiter.admit(&[Limit::new(0, &key.to_be_bytes(), 10)], 3, 0).is_ok()));
        assert_eq!(limiter.admit(&hot, 3, 0), Err(0));
        assert!(limiter.take_charges().len() <= CHARGES_MAX && limiter.overflows.into_inner() > 0);
    }
}
