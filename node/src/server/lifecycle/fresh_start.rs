//! Empties the data directory of a node that has left its cluster, so that it can join as a new one.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use anyhow::{Context, Result};

/// File that is there while the directory is being emptied: what is left of the data must not be opened.
const MARKER: &str = "being-emptied";
/// What stays, besides directories (snapshots and the audit log).
const KEPT: [&str; 2] = [MARKER, crate::server::machine::security::first_superuser::PASSWORD_FILE];

/// Deletes the data in `folder`.
pub fn begin(folder: &Path) -> Result<()> {
    let create = || -> io::Result<()> {
        File::create(folder.join(MARKER))?.sync_all()?;
        File::open(folder)?.sync_all()
    };
    create().with_context(|| format!("emptying {}", folder.display()))?;
    end(folder)
}

/// Goes on where the process was ended meanwhile.
pub fn end(folder: &Path) -> Result<()> {
    if !folder.join(MARKER).exists() {
        return Ok(());
    }
    let empty = || -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            if entry.file_type()?.is_file() && !KEPT.iter().any(|kept| entry.file_name() == *kept) {
                fs::remove_file(entry.path())?;
            }
        }
        File::open(folder)?.sync_all()?;
        fs::remove_file(folder.join(MARKER))
    };
    empty().with_context(|| format!("emptying {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_ends_what_was_begun_and_nothing_else() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name);
        let fill = || {
            fs::create_dir_all(path("snapshots/nightly")).expect("a folder");
            for name in ["CURRENT", "000012.sst", "snapshots/nightly/CURRENT"] {
                fs::write(path(name), "x").expect("a file");
            }
        };
        fill();
        end(folder.path()).expect("nothing to do");
        assert!(path("CURRENT").exists());
        begin(folder.path()).expect("emptied");
        let left = || ["CURRENT", "000012.sst", "snapshots/nightly/CURRENT", MARKER].map(|name| path(name).exists());
        assert_eq!(left(), [false, false, true, false]);
        fill();
        fs::write(path(MARKER), "").expect("a file");
        end(folder.path()).expect("emptied");
        assert_eq!(left(), [false, false, true, false], "a process that was killed goes on");
    }
}
