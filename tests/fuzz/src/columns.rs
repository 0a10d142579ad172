//! Blocks of data files that are stored by column.

use starling_columns::{decode, decoded_length, encode, key_suffixes};

/// Takes the bytes as a stored block, and as a block to store.
pub fn run(bytes: &[u8]) {
    if let Ok(block) = decode(bytes) {
        assert_eq!(decoded_length(bytes), Ok(block.len()));
        store(&block);
    }
    store(bytes);
}

fn store(block: &[u8]) {
    if let Some(stored) = encode(block, 1) {
        let decoded = decode(&stored).expect("a stored block decodes");
        assert!(key_suffixes(&decoded).eq(key_suffixes(block)) && block.starts_with(&decoded[..decoded.len() - 4]));
    }
}
