//! Data directories, packed in the repository.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A file of a release's data.
pub fn file(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/upgrade/released").join(name)
}

/// Packs the data directories in `folder` into one file.
pub fn pack(folder: &Path, folders: &[String], into: &Path) {
    tar(&["--sort=name", "--owner=0", "--group=0", "--exclude=LOG*", "--exclude=LOCK", "-czf"], into, folder, folders);
}

/// Unpacks them into `folder`.
pub fn unpack(from: &Path, folder: &Path) {
    tar(&["-xzf"], from, folder, &[]);
}

fn tar(arguments: &[&str], file: &Path, folder: &Path, more: &[String]) {
    let status = Command::new("tar").args(arguments).arg(file).arg("-C").arg(folder).args(more).status().unwrap();
    assert!(status.success(), "tar {}", file.display());
}
