//! The file that keeps the statements of earlier sessions. Statements that may contain a password are left out.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustyline::history::{FileHistory, History};

use crate::password::may_be_in;

/// The path of the file; `None` if the user has no home directory.
pub fn path() -> Option<PathBuf> {
    let data = std::env::var_os("XDG_DATA_HOME").filter(|directory| !directory.is_empty()).map(PathBuf::from);
    let data = data.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/share")))?;
    Some(data.join("starling/shell-history"))
}

/// Replaces the file, which only its owner can read. This also removes the passwords that earlier releases have saved.
pub fn save(history: &FileHistory, path: &Path) -> rustyline::Result<()> {
    let mut kept = FileHistory::new();
    for entry in history.iter().filter(|entry| !may_be_in(entry)) {
        kept.add(entry)?;
    }
    if kept.is_empty() && !history.is_empty() && path.is_file() {
        // Saving an empty history would leave the file as it is.
        fs::write(path, "")?;
    }
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    kept.save(path)
}
