//! Copies of what a cursor shows, several in one allocation.

use bytes::{Bytes, BytesMut};

/// Size of an allocation, in bytes. It is kept as long as any copy in it. 1 to 8 KiB.
const BLOCK_BYTES: usize = 4 << 10;

/// Makes the copies.
#[derive(Default)]
pub(super) struct Arena(BytesMut);

impl Arena {
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > self.0.capacity() {
            if bytes.len() > BLOCK_BYTES / 4 {
                return Bytes::copy_from_slice(bytes);
            }
            self.0 = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.0.extend_from_slice(bytes);
        self.0.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_stay_as_they_were_and_small_ones_are_neighbours() {
        let mut arena = Arena::default();
        let originals: Vec<Vec<u8>> = (0..200).map(|number| vec![number; usize::from(number) * 23]).collect();
        let copies: Vec<Bytes> = originals.iter().map(|original| arena.copy(original)).collect();
        assert_eq!(copies, originals);
        assert_eq!(copies[1].as_ptr_range().end, copies[2].as_ptr());
    }
}
