//! Remembers across restarts who chooses the compactions of rows.
//!
//! The markers are empty files, because they are needed before the store is open. Errors are ignored: without a marker, a restart only costs
//! some compactions. Checkpoints have no marker, and earlier releases ignore both.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

const TIERS: &str = "compaction-tiers";
/// Its time of modification is when the tiers ended for lack of space, or after a failure.
const LEVELS: &str = "compaction-levels";

pub(super) fn has_tiers(directory: &Path) -> bool {
    directory.join(TIERS).exists()
}

/// The time since the tiers had to end.
pub(super) fn levels_age(directory: &Path) -> Option<Duration> {
    fs::metadata(directory.join(LEVELS)).ok()?.modified().ok()?.elapsed().ok()
}

pub(super) fn note_tiers(directory: &Path) {
    forget_levels(directory);
    _ = File::create(directory.join(TIERS));
}

/// A rename needs no free space.
pub(super) fn note_levels(directory: &Path) {
    _ = fs::rename(directory.join(TIERS), directory.join(LEVELS));
    _ = File::create(directory.join(LEVELS)).and_then(|file| file.set_modified(SystemTime::now()));
}

pub(super) fn forget_levels(directory: &Path) {
    _ = fs::remove_file(directory.join(LEVELS));
}
