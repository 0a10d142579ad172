//! Counts the partitions that replayed changes add to a snapshot, in bounded memory.

use std::collections::HashMap;

use starling_ring::Token;

/// Up to this many changed partitions, the count is exact. Beyond that, it is estimated from a sample of their tokens.
const TOKENS_MAX: usize = 200_000;
/// The same if each lookup may be a request to another machine.
const REMOTE_TOKENS_MAX: usize = 200;

pub(super) struct NewPartitions {
    /// Whether each token of the sample is new.
    is_new: HashMap<i64, bool>,
    /// The sample has the tokens that end in this many zero bits.
    zero_bits: u32,
    tokens_max: usize,
}

impl NewPartitions {
    pub fn new(is_remote: bool) -> Self {
        NewPartitions {
            is_new: HashMap::new(),
            zero_bits: 0,
            tokens_max: if is_remote { REMOTE_TOKENS_MAX } else { TOKENS_MAX },
        }
    }

    /// Notes a changed partition. `is_new` is called at most once for each token.
    pub fn add<E>(&mut self, Token(token): Token, is_new: impl FnOnce() -> Result<bool, E>) -> Result<(), E> {
        if token.trailing_zeros() >= self.zero_bits && !self.is_new.contains_key(&token) {
            self.is_new.insert(token, is_new()?);
        }
        while self.is_new.len() > self.tokens_max {
            self.zero_bits += 1;
            self.is_new.retain(|token, _| token.trailing_zeros() >= self.zero_bits);
        }
        Ok(())
    }

    pub fn count(&self) -> u64 {
        (self.is_new.values().filter(|is_new| **is_new).count() as u64) << self.zero_bits
    }

    pub fn is_exact(&self) -> bool {
        self.zero_bits == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_partitions_are_estimated_within_two_percent() {
        let mut partitions = NewPartitions::new(false);
        for key in (0..500_000u32).chain(0..100_000) {
            assert_eq!(partitions.add(Token::from_key(&key.to_be_bytes()), || Ok::<_, ()>(key % 2 == 0)), Ok(()));
        }
        assert!(!partitions.is_exact() && partitions.is_new.len() <= TOKENS_MAX);
        assert!(partitions.count().abs_diff(250_000) < 5_000, "{}", partitions.count());
    }
}
