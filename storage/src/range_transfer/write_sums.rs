//! Sums of the hashes of what was written to a range while it was copied.
//!
//! The source and the new replica both keep such sums, in buckets by key. Where their sums are equal, the new replica has had the same
//! writes, so neither side has to read those keys. Writes that are in flight at the start or the end make only a few buckets differ.
//!
//! A request for changes has the new replica's sums before its position: `FE`, the number of buckets that are not zero, and for each of
//! them its index and its sum. All numbers are varints.

use bytes::Bytes;
use starling_model::format::FormatError;
use starling_model::format::wire::{Reader, put_varint};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::stream::StreamPosition;

const BUCKETS: usize = 2_048;
/// No position begins with this byte.
const MARK: u8 = 0xFE;

/// For each bucket, the wrapping sum of the hashes of its keys' fragments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteSums(Box<[u64; BUCKETS]>);

impl Default for WriteSums {
    fn default() -> Self {
        WriteSums(Box::new([0; BUCKETS]))
    }
}

fn bucket_of(key_hash: u64) -> usize {
    (key_hash % BUCKETS as u64) as usize
}

impl WriteSums {
    pub(super) fn add(&mut self, key: &[u8], fragment: &[u8]) {
        let key_hash = xxh3_64(key);
        let sum = &mut self.0[bucket_of(key_hash)];
        *sum = sum.wrapping_add(xxh3_64_with_seed(fragment, key_hash));
    }

    /// Whether both have had the same writes to a key.
    pub(super) fn agrees_with(&self, other: &WriteSums, key: &[u8]) -> bool {
        let bucket = bucket_of(xxh3_64(key));
        self.0[bucket] == other.0[bucket]
    }

    /// Encodes the sums. An encoded position must follow.
    pub fn encode(&self) -> Bytes {
        let used = || self.0.iter().enumerate().filter(|(_, sum)| **sum != 0);
        let mut encoded = vec![MARK];
        put_varint(&mut encoded, used().count() as u64);
        for (bucket, sum) in used() {
            put_varint(&mut encoded, bucket as u64);
            put_varint(&mut encoded, *sum);
        }
        encoded.into()
    }

    /// Decodes a request's position, and the sums before it if there are any.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode_with_position(bytes: &Bytes) -> Result<(Option<WriteSums>, StreamPosition), FormatError> {
        let mut reader = Reader::new(bytes);
        if reader.byte()? != MARK {
            return Ok((None, StreamPosition::decode(bytes)?));
        }
        let mut sums = WriteSums::default();
        for _ in 0..reader.count(2)? {
            let sum = sums.0.get_mut(reader.varint_u32()? as usize).ok_or(FormatError::Malformed("bucket of sums"))?;
            *sum = reader.varint()?;
        }
        Ok((Some(sums), StreamPosition::decode(&bytes.slice(bytes.len() - reader.remaining()..))?))
    }
}
