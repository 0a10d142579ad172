//! Detects damage at the end of a log before RocksDB opens it. RocksDB takes a damaged last record for an incomplete
//! write, and drops it silently.

use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use starling_encryption::{DecryptedFile, Keys};

use super::{BLOCK_BYTES, EngineError, RecordHeader};

/// Checks the last block of each log and MANIFEST in the directory.
pub(super) fn check(folder: &Path, keys: &Keys) -> Result<(), EngineError> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Ok(()) };
    for entry in entries.flatten() {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        if !name.ends_with(".log") && !name.starts_with("MANIFEST-") {
            continue;
        }
        let (block, at) =
            last_block(&path, keys).map_err(|error| EngineError::Io(format!("{}: {error}", path.display())))?;
        if let Some(record) = damaged_length(&block) {
            return Err(EngineError::Corrupt(format!(
                "{}: the length of the record at byte {} is damaged: its checksum fits another length",
                path.display(),
                at + record as u64
            )));
        }
    }
    Ok(())
}

/// The last block of a file, and its offset.
fn last_block(path: &Path, keys: &Keys) -> std::io::Result<(Vec<u8>, u64)> {
    let mut file = DecryptedFile::open(path, keys)?;
    let length = file.length_bytes()?;
    let at = length.saturating_sub(1) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    file.seek(SeekFrom::Start(at))?;
    let mut block = Vec::new();
    file.take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
    Ok((block, at))
}

/// Offset of a record that extends beyond the end although its checksum fits a shorter length: its length field is
/// damaged.
///
/// Two kinds of lengths are tried: those with one bit flipped, and the one that ends with the file. For a record that
/// is really incomplete, the probability that one fits is 1 in 250 million.
fn damaged_length(block: &[u8]) -> Option<usize> {
    let mut at = 0;
    while let Some(header) = RecordHeader::at(block, at) {
        let end = at + header.size_bytes() + usize::from(header.length);
        if end <= block.len() {
            at = end;
            continue;
        }
        let payload = at + header.size_bytes();
        let rest = block.len().checked_sub(payload)?;
        let flipped = (0..u16::BITS).map(|bit| usize::from(header.length ^ (1 << bit)));
        let fits = flipped.chain([rest]).any(|length| length <= rest && header.fits(block, at, payload + length));
        return fits.then_some(at);
    }
    None
}

/// Whether the only damage is in the last block of the newest log.
pub(super) fn is_only_end_damaged(folder: &Path, keys: &Keys) -> std::io::Result<bool> {
    let mut logs = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            logs.push(path);
        }
    }
    // The names are numbers with the same number of digits.
    logs.sort_unstable();
    let Some(newest) = logs.pop() else { return Ok(false) };
    for log in &logs {
        if first_damaged_block(DecryptedFile::open(log, keys)?)?.is_some() {
            return Ok(false);
        }
    }
    Ok(first_damaged_block(DecryptedFile::open(&newest, keys)?)? == Some(true))
}

/// Finds the first block with a damaged or incomplete record. Returns whether it is the last block.
fn first_damaged_block(mut file: impl Read) -> std::io::Result<Option<bool>> {
    let (mut block, mut next) = (Vec::new(), Vec::new());
    file.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
    while !block.is_empty() {
        next.clear();
        file.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut next)?;
        if is_damaged(&block) {
            return Ok(Some(next.is_empty()));
        }
        std::mem::swap(&mut block, &mut next);
    }
    Ok(None)
}

fn is_damaged(block: &[u8]) -> bool {
    let mut at = 0;
    while let Some(header) = RecordHeader::at(block, at) {
        // Preallocated space.
        if block.get(at..).is_some_and(|rest| rest.iter().all(|byte| *byte == 0)) {
            return false;
        }
        let end = at + header.size_bytes() + usize::from(header.length);
        if end > block.len() || !header.fits(block, at, end) {
            return true;
        }
        at = end;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::super::{HEADER_BYTES, record};
    use super::*;

    #[test]
    fn a_damaged_length_is_distinguished_from_an_incomplete_record() {
        let (first, second) = (record(1, &[7; 300]), record(1, &[9; 40]));
        let log = [first.clone(), second.clone()].concat();
        assert_eq!(damaged_length(&log), None);
        for torn in 0..log.len() {
            assert_eq!(damaged_length(&log[..torn]), None, "torn at {torn}");
        }
        for (at, length) in [(0, 300), (first.len(), 40)] {
            for bit in 0..16 {
                let mut damaged = log.clone();
                damaged[at + 4 + bit / 8] ^= 1 << (bit % 8);
                let reaches = at + HEADER_BYTES + (length ^ (1 << bit)) > log.len();
                if reaches {
                    assert_eq!(damaged_length(&damaged), Some(at), "bit {bit} of the length at {at}");
                }
            }
        }
    }

    #[test]
    fn damage_is_at_the_end_only_in_the_last_block() {
        let mut log = Vec::new();
        while log.len() < 2 * BLOCK_BYTES + 500 {
            let left = BLOCK_BYTES - log.len() % BLOCK_BYTES;
            log.extend(record(1, &vec![7; (left - HEADER_BYTES).min(293)]));
            if BLOCK_BYTES - log.len() % BLOCK_BYTES < HEADER_BYTES {
                log.resize(log.len().next_multiple_of(BLOCK_BYTES), 0);
            }
        }
        assert_eq!(first_damaged_block(&log[..]).unwrap(), None);
        for (at, is_last) in
            [(20, false), (BLOCK_BYTES + 90, false), (2 * BLOCK_BYTES + 90, true), (log.len() - 1, true)]
        {
            let mut damaged = log.clone();
            damaged[at] ^= 4;
            assert_eq!(first_damaged_block(&damaged[..]).unwrap(), Some(is_last), "at {at}");
        }
    }

    #[test]
    fn a_length_with_more_bits_flipped_is_found_where_the_record_is_the_last() {
        let mut log = record(1, &[9; 40]);
        (log[4], log[5]) = (0xFF, 0x7F);
        assert_eq!(damaged_length(&log), Some(0));
    }
}
