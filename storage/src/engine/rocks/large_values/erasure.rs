//! Removes the large values of deleted ranges from a checkpoint.

use std::collections::BTreeSet;

use super::Moved;
use crate::engine::rocks::RocksEngine;
use crate::engine::rocks::errors::shim_error;
use crate::engine::{EngineError, Space};

type KeyRange = (Space, Vec<u8>, Vec<u8>);

impl RocksEngine {
    fn with_separate_parts<'a>(&self, ranges: &'a [KeyRange]) -> impl Iterator<Item = &'a KeyRange> {
        ranges.iter().filter(|(space, start, end)| self.separate_family_in(*space, start, end).is_some())
    }

    /// Deletes the blob files that have no values of other ranges.
    pub(in crate::engine::rocks) fn drop_separate_parts(&self, deleted: &[KeyRange]) -> Result<(), EngineError> {
        match self.db.blob_family().filter(|_| self.with_separate_parts(deleted).next().is_some()) {
            Some(family) if !self.compact_blob_family(family, (&[], &[]), &[])? => {
                Err(EngineError::Full(format!("{}: a compaction has no room", self.path.display())))
            }
            _ => Ok(()),
        }
    }

    /// Also deletes the shared blob files, after it has copied their other values. Fails if those take more than `room_bytes`.
    pub(in crate::engine::rocks) fn erase_separate_parts(
        &self,
        deleted: &[KeyRange],
        room_bytes: u64,
    ) -> Result<(), EngineError> {
        let Some(family) = self.db.blob_family() else { return Ok(()) };
        self.drop_separate_parts(deleted)?;
        let (mut shared, mut copied_bytes) = (BTreeSet::new(), 0);
        for file in family.blob_files().iter().filter(|file| file.garbage_bytes > 0) {
            for (_, start, end) in self.with_separate_parts(deleted) {
                if family.has_keys_in(file, start, end).map_err(|error| shim_error(&error))?
                    && shared.insert(file.number)
                {
                    copied_bytes += file.live_bytes;
                }
            }
        }
        let mut moved = if copied_bytes <= room_bytes { Moved::Some } else { Moved::Postponed };
        while moved == Moved::Some {
            moved = self.move_blobs(family, |files| files.retain(|file| shared.contains(&file.number)))?;
        }
        let full = || EngineError::Full(format!("the disk has no room to copy {copied_bytes} bytes of large values"));
        (moved == Moved::All).then_some(()).ok_or_else(full)
    }
}
