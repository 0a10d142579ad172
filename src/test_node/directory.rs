//! The temporary data directory of a test node.
//!
//! A node that is killed cannot remove its directory. So each node locks its directory, and removes the unlocked directories of
//! earlier nodes.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use uuid::Uuid;

const PREFIX: &str = "starling-test-node-";

/// Dropping this removes the directory.
pub struct Directory {
    path: PathBuf,
    lock: File,
}

impl Directory {
    pub fn create() -> Result<Directory> {
        let shared = std::env::temp_dir();
        let directory = Self::create_in(&shared).with_context(|| {
            format!("cannot create a directory in {}; TMPDIR names another place", shared.display())
        })?;
        remove_abandoned(&shared, directory.lock.metadata()?.uid());
        Ok(directory)
    }

    fn create_in(shared: &Path) -> io::Result<Directory> {
        let name = format!("{PREFIX}{}", Uuid::new_v4().simple());
        // The directory gets its name only when it is locked, so that no other node takes it for abandoned.
        let (unlocked, path) = (shared.join(format!(".{name}")), shared.join(name));
        DirBuilder::new().mode(0o700).create(&unlocked)?;
        let mut directory = Directory { lock: File::open(&unlocked)?, path: unlocked };
        directory.lock.lock()?;
        fs::rename(&directory.path, &path)?;
        directory.path = path;
        Ok(directory)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            eprintln!("starling: {} cannot be removed: {error}", self.path.display());
        }
    }
}

/// A directory that cannot be removed is no reason not to start, so errors are ignored.
fn remove_abandoned(shared: &Path, user: u32) {
    for entry in fs::read_dir(shared).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if id.is_some_and(|id| Uuid::try_parse(id).is_ok())
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
