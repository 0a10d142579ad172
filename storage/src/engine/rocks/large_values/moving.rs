//! Empties blob files by moving their live blobs to new files. RocksDB deletes a blob file once it has no live blob.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;

use rocksdb::{ErrorKind, ReadOptions};
use starling_blob_files::{BLOB_FAMILY, Blob, BlobFile, Family};
use starling_model::key::successor;

use crate::engine::EngineError;
use crate::engine::rocks::RocksEngine;
use crate::engine::rocks::errors::{engine_error, shim_error};

/// The keys of one blob file may be in all sorted files, which a pass then rewrites. So a pass empties this fraction of the blob files, if
/// the disk has room for their blobs.
const PASS_SHARE: u64 = 32;
/// A step moves at most this many bytes, and reads at most this many sorted files. Other compactions and a shutdown wait for it.
const STEP_BYTES: u64 = 128 << 20;
const STEP_FILES: usize = 16;

/// One walk over the keys.
struct Pass {
    /// The numbers of the files that it empties, in ascending order.
    files: Vec<u64>,
    next_key: Vec<u8>,
    /// Whether a checkpoint keeps one of the files, so that the pass takes space instead of freeing it.
    has_linked_files: bool,
}

#[derive(Default)]
pub(super) struct Moves {
    pass: Option<Pass>,
    /// The files that have a damaged blob. No further pass takes them.
    damaged: BTreeSet<u64>,
}

impl Moves {
    pub fn is_running(&self) -> bool {
        self.pass.is_some()
    }
}

/// The outcome of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::rocks) enum Moved {
    /// There are no files to empty.
    All,
    Some,
    /// The disk has no room, or a reader still needs the files.
    Postponed,
}

impl RocksEngine {
    /// Takes one step of the running pass, or begins a pass for the first of the files that `choose` leaves in the list.
    pub(in crate::engine::rocks) fn move_blobs(
        &self,
        family: Family<'_>,
        choose: impl FnOnce(&mut Vec<BlobFile>),
    ) -> Result<Moved, EngineError> {
        let mut moves = self.separation.moves.lock();
        let Some(mut pass) = moves.pass.take().or_else(|| self.plan_pass(family, &moves.damaged, choose)) else {
            return Ok(Moved::All);
        };
        let (blobs, is_last) = self.next_blobs(family, &mut pass)?;
        let disk = &self.background.disk;
        let room_bytes = if pass.has_linked_files { disk.spare_bytes() / 2 } else { disk.room_bytes() };
        if blobs.iter().map(|blob| blob.size_bytes).sum::<u64>() > room_bytes {
            return Ok(Moved::Postponed);
        }
        // A compaction that meets a damaged blob stops the whole store.
        let (mut options, mut failure) = (ReadOptions::default(), None);
        options.fill_cache(false);
        let keys = blobs.first().zip(blobs.last()).map(|(first, last)| (first.key.clone(), last.key.clone()));
        let mut readable = Vec::new();
        for blob in blobs {
            match self.db.get_pinned_cf_opt(&family, &blob.key, &options) {
                // The blob of a deleted row was not checked. The compaction drops it without reading it.
                Ok(found) => readable.extend(found.map(|_| blob)),
                Err(error) if error.kind() == ErrorKind::Corruption => {
                    moves.damaged.insert(blob.file);
                    failure =
                        Some(EngineError::Corrupt(format!("{}/{:06}.blob: {error}", self.path.display(), blob.file)));
                }
                Err(error) => return Err(engine_error(&error)),
            }
        }
        if let Some((first, last)) = keys
            && !self.compact_blob_family(family, (&first, &last), &readable)?
        {
            return Ok(Moved::Postponed);
        }
        let count_left =
            || family.blob_files().iter().filter(|file| pass.files.binary_search(&file.number).is_ok()).count();
        let moved = if is_last && count_left() == pass.files.len() { Moved::Postponed } else { Moved::Some };
        moves.pass = (!is_last).then_some(pass);
        failure.map_or(Ok(moved), Err)
    }

    /// Whether a checkpoint has a hard link to a file.
    pub(super) fn is_linked(&self, file: &BlobFile) -> bool {
        self.path.join(file.name()).metadata().is_ok_and(|metadata| metadata.nlink() > 1)
    }

    /// Fails if the store still has a file that could not be emptied because of a damaged blob.
    pub(in crate::engine::rocks) fn check_blob_files(&self) -> Result<(), EngineError> {
        let moves = self.separation.moves.lock();
        let mut files = self.db.blob_family().into_iter().flat_map(Family::blob_files);
        files.find(|file| moves.damaged.contains(&file.number)).map_or(Ok(()), |file| {
            Err(EngineError::Corrupt(format!(
                "{} has a damaged value, so it cannot be rewritten",
                self.path.join(file.name()).display()
            )))
        })
    }

    fn plan_pass(
        &self,
        family: Family<'_>,
        damaged: &BTreeSet<u64>,
        choose: impl FnOnce(&mut Vec<BlobFile>),
    ) -> Option<Pass> {
        let (mut chosen, disk) = (family.blob_files(), &self.background.disk);
        let all_bytes: u64 = chosen.iter().map(|file| file.live_bytes).sum();
        let wanted_bytes = (all_bytes / PASS_SHARE).max(disk.shape.file_bytes() / 2).min(disk.room_bytes() / 2);
        chosen.retain(|file| !damaged.contains(&file.number));
        choose(&mut chosen);
        let (mut files, mut moved_bytes, mut has_linked_files) = (Vec::new(), 0, false);
        for file in chosen {
            moved_bytes += file.live_bytes;
            if moved_bytes > wanted_bytes && !files.is_empty() {
                break;
            }
            files.push(file.number);
            has_linked_files |= self.is_linked(&file);
        }
        files.sort_unstable();
        (!files.is_empty()).then_some(Pass { files, next_key: Vec::new(), has_linked_files })
    }

    /// The blobs of the next step in the order of their keys, and whether it is the last step.
    fn next_blobs(&self, family: Family<'_>, pass: &mut Pass) -> Result<(Vec<Blob>, bool), EngineError> {
        let sorted = self.db.live_files().map_err(|error| engine_error(&error))?.into_iter();
        let ends = sorted.filter(|file| file.column_family_name == BLOB_FAMILY).filter_map(|file| file.end_key);
        let ends: BTreeSet<Vec<u8>> = ends.filter(|end| *end >= pass.next_key).collect();
        let Some(last) = ends.iter().take(STEP_FILES).next_back() else { return Ok((Vec::new(), true)) };
        let mut blobs = family.blobs((&pass.next_key, last), &pass.files).map_err(|error| shim_error(&error))?;
        blobs.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let mut size_bytes = 0;
        let full_at = blobs.iter().position(|blob| {
            size_bytes += blob.size_bytes;
            size_bytes >= STEP_BYTES
        });
        pass.next_key = successor(full_at.map_or(last, |at| &blobs[at].key)).to_vec();
        blobs.truncate(full_at.map_or(usize::MAX, |at| at + 1));
        Ok((blobs, full_at.is_none() && ends.len() <= STEP_FILES))
    }

    /// Returns false if the disk has no room.
    pub(super) fn compact_blob_family(
        &self,
        family: Family<'_>,
        keys: (&[u8], &[u8]),
        moved: &[Blob],
    ) -> Result<bool, EngineError> {
        self.check()?;
        self.check_space()?;
        family.compact(keys, moved).map_err(|error| shim_error(&error))
    }
}
