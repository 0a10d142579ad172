//! Blocks without their compression: entries that share the start of the key before them, and then the offsets of the whole keys.

use std::io::Result;

use starling_columns::{Entry, shared_length, take_entry};

use crate::layout::{Handle, put_varint, take_length};
use crate::{PREFIX_BYTES, malformed};

/// The last bytes of a key in a data block: its type, and its sequence number.
pub const TRAILER_BYTES: usize = 8;
pub const MERGE: u8 = 2;
pub const MERGE_TRAILER: [u8; TRAILER_BYTES] = [MERGE, 0, 0, 0, 0, 0, 0, 0];
const PUT: u8 = 1;
/// Flags beside the number of whole keys. Any other flag makes that number too large.
const HAS_HASH_INDEX: u32 = 1 << 31;
const HAS_UNIFORM_KEYS: u32 = 1 << 29;
/// The bucket of a hash index that makes a lookup search the block.
const COLLISION: u8 = 254;

pub struct Block<'a> {
    entries: &'a [u8],
    restarts: &'a [[u8; 4]],
    buckets: usize,
}

impl<'a> Block<'a> {
    pub fn parse(block: &'a [u8]) -> Option<Self> {
        let (mut rest, footer) = block.split_last_chunk()?;
        let (footer, mut buckets) = (u32::from_le_bytes(*footer), 0);
        if footer & HAS_HASH_INDEX != 0 {
            buckets = u16::from_le_bytes(*rest.last_chunk()?).into();
            rest = &rest[..rest.len().checked_sub(buckets + 2)?];
        }
        let count = (footer & !(HAS_HASH_INDEX | HAS_UNIFORM_KEYS)) as usize;
        let (entries, restarts) = rest.split_at(rest.len().checked_sub(count.checked_mul(4)?)?);
        Some(Block { entries, restarts: restarts.as_chunks().0, buckets })
    }

    /// The entries of an index, from the last one whose key `is_before` on. RocksDB stores each key of an index whole.
    pub fn handles(
        self,
        has_lengths: bool,
        is_before: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = Option<(&'a [u8], Handle)>> {
        let entry = move |offset: &[u8; 4]| {
            let mut rest = self.entries.get(u32::from_le_bytes(*offset) as usize..)?.strip_prefix(&[0])?;
            let length = take_length(&mut rest)?;
            if has_lengths {
                take_length(&mut rest)?;
            }
            let entry = (rest.split_off(..length)?, Handle::take(&mut rest)?);
            rest.first().is_none_or(|shared| *shared == 0).then_some(entry)
        };
        let restarts = if self.entries.is_empty() { &[] } else { self.restarts };
        let before = restarts.partition_point(|offset| entry(offset).is_some_and(|(key, _)| is_before(key)));
        restarts[before.saturating_sub(1)..].iter().map(entry)
    }
}

/// Calls `visit` with each key, the next `N` bytes of the stored key, and the value.
pub fn for_each<const N: usize>(block: &[u8], mut visit: impl FnMut(&[u8], &[u8; N], &[u8])) -> Result<()> {
    let mut walk = || {
        let (mut rest, mut key) = (Block::parse(block)?.entries, Vec::new());
        while !rest.is_empty() {
            let Entry { shared, key_suffix: own, value } =
                take_entry(&mut rest).filter(|entry| entry.shared <= key.len())?;
            key.truncate(shared);
            key.extend_from_slice(own);
            let (key, trailer) = key.split_last_chunk()?;
            visit(key, trailer, value);
        }
        Some(())
    };
    walk().ok_or_else(|| malformed("a block"))
}

/// Gives all keys of a data block this prefix, and makes its values merge operands without a sequence number. Fails for a block that has
/// a deletion, several prefixes, or a key that begins with the key before it and that key's type.
pub fn relabel(block: &mut [u8], prefix: &[u8]) -> bool {
    let mut walk = || {
        let Block { entries, restarts, buckets } = Block::parse(block).filter(|_| prefix.len() == PREFIX_BYTES)?;
        let (end, hash_index) = (entries.len(), entries.len() + 4 * restarts.len());
        let (mut at, mut last_length, mut is_renamed) = (0, 0, false);
        while at < end {
            let mut rest = &block[at..end];
            let Entry { shared, key_suffix: own, value } = take_entry(&mut rest)?;
            at = end - rest.len();
            let own = at - value.len() - own.len()..at - value.len();
            let (key, trailer) = block[own].split_last_chunk_mut::<TRAILER_BYTES>()?;
            if shared == 0 {
                is_renamed |= key.get(..PREFIX_BYTES)? != prefix;
                key[..PREFIX_BYTES].copy_from_slice(prefix);
            } else if !(PREFIX_BYTES..=last_length).contains(&shared) {
                return None;
            }
            *trailer = matches!(trailer[0], PUT | MERGE).then_some(MERGE_TRAILER)?;
            last_length = shared + key.len();
        }
        if is_renamed {
            block[hash_index..][..buckets].fill(COLLISION);
        }
        Some(())
    };
    walk().is_some()
}

/// Builds a block in which every `INTERVAL`th key is whole.
#[derive(Default)]
pub struct Builder<const INTERVAL: usize> {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    entries: usize,
    /// Without its trailer, which no key shares.
    pub last_key: Vec<u8>,
}

impl<const INTERVAL: usize> Builder<INTERVAL> {
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn add(&mut self, key: &[u8], trailer: &[u8], value: &[u8]) {
        if self.entries.is_multiple_of(INTERVAL) {
            self.restarts.push(self.bytes.len() as u32);
            self.last_key.clear();
        }
        let shared = shared_length(key, &self.last_key);
        for length in [shared, key.len() - shared + trailer.len(), value.len()] {
            put_varint(&mut self.bytes, length as u64);
        }
        [&key[shared..], trailer, value].into_iter().for_each(|part| self.bytes.extend_from_slice(part));
        key.clone_into(&mut self.last_key);
        self.entries += 1;
    }

    /// The last key and the block.
    pub fn finish(mut self) -> (Vec<u8>, Vec<u8>) {
        self.restarts.push(self.restarts.len() as u32);
        self.bytes.extend(self.restarts.iter().flat_map(|number| number.to_le_bytes()));
        (self.last_key, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(entries: &[(&[u8], u8)]) -> Vec<u8> {
        let mut block = Builder::<2>::default();
        entries.iter().for_each(|(key, kind)| block.add(key, &[*kind, 9, 0, 0, 0, 0, 0, 0], b"value"));
        block.finish().1
    }

    #[test]
    fn a_label_renames_all_keys_and_makes_them_operands() {
        let (mut block, mut found) =
            (block(&[(b"old name1", PUT), (b"old name12", MERGE), (b"old name3", PUT)]), Vec::new());
        assert!(relabel(&mut block, b"new name"));
        for_each(&block, |key, trailer, value| found.push(([key, value].concat(), *trailer))).expect("a block");
        let expected = ["new name1value", "new name12value", "new name3value"];
        assert_eq!(found, expected.map(|entry| (entry.as_bytes().to_vec(), MERGE_TRAILER)));
    }

    #[test]
    fn a_deletion_or_another_table_cannot_be_relabelled() {
        assert!(!relabel(&mut block(&[(b"old name1", 0)]), b"new name"));
        assert!(!relabel(&mut block(&[(b"table 1 1", PUT), (b"table 2 1", PUT)]), b"new name"));
    }

    #[test]
    fn a_damaged_block_that_is_relabelled_can_be_walked() {
        let intact = block(&[(b"old name1", PUT), (b"old name2", MERGE), (b"old name3", PUT)]);
        for (at, byte) in (0..intact.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut block = intact.clone();
            block[at] = byte;
            let check = |key: &[u8], _: &[u8; TRAILER_BYTES], _: &[u8]| assert!(key.starts_with(b"new name"));
            assert!(!relabel(&mut block, b"new name") || for_each(&block, check).is_ok());
        }
    }
}
