//! The header of an encrypted file.
//!
//! # Format
//!
//! RocksDB's tables, logs and MANIFESTs begin with 4,096 bytes, which have the following header twice, at 0 and at 2,048. One whole
//! copy is enough. The rest of the file is encrypted with AES-256 in counter mode (NIST SP 800-38A), which counts from the nonce on at
//! offset 0.
//!
//! | length | content |
//! | --- | --- |
//! | 8 | `FF FF FF FF FF FF`, `SE`: the beginning of no other file of RocksDB's |
//! | 1 | cipher: `01` |
//! | 7 | 0 |
//! | 8 | id of the key: the first half of the block `starling key id.`, encrypted with it |
//! | 16 | nonce: random, another one for each file |
//! | 8 | XXH3-64 of the 40 bytes before, little-endian |
//!
//! In logs and MANIFESTs, blocks of 16 zeros are not decrypted: nothing was written there before a power failure.

use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::keys::KeyId;

/// Space that the header takes, in bytes: a page, so that those of the data stay whole.
pub const HEADER_BYTES: usize = 4096;
/// Where its two copies are: a damaged one must not cost the file.
const COPIES: [usize; 2] = [0, HEADER_BYTES / 2];
/// No record of a log and no block of a table begins like this: it would be longer than they may be.
const MAGIC: [u8; 8] = *b"\xff\xff\xff\xff\xff\xffSE";
/// AES-256 in counter mode.
const AES_256_CTR: u8 = 1;
const CHECKED_BYTES: usize = 40;
const COPY_BYTES: usize = CHECKED_BYTES + 8;

/// A cipher that this release does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("it is encrypted in a way (number {0}) that only a newer release knows")]
pub struct UnknownCipher(u8);

/// Says with which key a file is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileHeader {
    /// The key.
    pub key: KeyId,
    /// The first block that the cipher counts from: random, and another one for each file.
    pub nonce: [u8; 16],
}

impl FileHeader {
    /// Reads the header from the beginning of a file; `None` if the file is not encrypted.
    ///
    /// # Errors
    /// If it is, but in a way that only a newer release knows.
    pub fn read(beginning: &[u8]) -> Result<Option<FileHeader>, UnknownCipher> {
        COPIES.iter().find_map(|at| copy(beginning.get(*at..at + COPY_BYTES)?)).transpose()
    }

    /// The beginning of a new file.
    pub fn write(&self) -> [u8; HEADER_BYTES] {
        let mut copy = [0; COPY_BYTES];
        copy[..8].copy_from_slice(&MAGIC);
        copy[8] = AES_256_CTR;
        copy[16..24].copy_from_slice(&self.key.0);
        copy[24..40].copy_from_slice(&self.nonce);
        let checksum = xxh3_64(&copy[..CHECKED_BYTES]);
        copy[CHECKED_BYTES..].copy_from_slice(&checksum.to_le_bytes());
        let mut header = [0; HEADER_BYTES];
        for at in COPIES {
            header[at..at + COPY_BYTES].copy_from_slice(&copy);
        }
        header
    }
}

/// Whether a file with this content is empty, or ends before the first copy of its header does.
pub(crate) fn is_incomplete(content: &[u8]) -> bool {
    content.len() < COPY_BYTES && content.iter().zip(MAGIC).all(|(byte, expected)| *byte == expected)
}

fn copy(bytes: &[u8]) -> Option<Result<FileHeader, UnknownCipher>> {
    let (checked, checksum) = bytes.split_at_checked(CHECKED_BYTES)?;
    if !checked.starts_with(&MAGIC) || checksum != xxh3_64(checked).to_le_bytes() {
        return None;
    }
    let key = KeyId(checked[16..24].try_into().ok()?);
    let nonce = checked[24..40].try_into().ok()?;
    let cipher = checked[8];
    Some(if cipher == AES_256_CTR { Ok(FileHeader { key, nonce }) } else { Err(UnknownCipher(cipher)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: FileHeader = FileHeader { key: KeyId([7; 8]), nonce: [9; 16] };

    #[test]
    fn one_whole_copy_is_enough() {
        let written = HEADER.write();
        assert_eq!(FileHeader::read(&written), Ok(Some(HEADER)));
        for at in 0..COPY_BYTES {
            let mut damaged = written;
            damaged[at] ^= 1;
            assert_eq!(FileHeader::read(&damaged), Ok(Some(HEADER)), "byte {at}");
            damaged[HEADER_BYTES / 2 + at] ^= 1;
            assert_eq!(FileHeader::read(&damaged), Ok(None), "byte {at} of both");
        }
        assert_eq!(FileHeader::read(&written[..COPY_BYTES]), Ok(Some(HEADER)));
        assert_eq!(FileHeader::read(&written[..COPY_BYTES - 1]), Ok(None));
    }

    #[test]
    fn other_files_have_none_and_newer_ones_say_so() {
        assert_eq!(FileHeader::read(b""), Ok(None));
        assert_eq!(FileHeader::read(&[0; HEADER_BYTES]), Ok(None));
        let mut newer = HEADER.write();
        newer[8] = 2;
        let checksum = xxh3_64(&newer[..CHECKED_BYTES]).to_le_bytes();
        newer[CHECKED_BYTES..COPY_BYTES].copy_from_slice(&checksum);
        assert_eq!(FileHeader::read(&newer), Err(UnknownCipher(2)));
    }
}
