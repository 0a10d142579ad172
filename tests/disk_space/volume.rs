//! A small volume for a node's data: a tmpfs in a mount namespace of the test's own.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::Cluster;
use crate::harness::namespace::within;

/// Runs the test `name` of this directory where it may mount volumes.
pub fn with_mounts(name: &str, body: impl FnOnce()) {
    within(&format!("disk_space::{name}"), "mount -t tmpfs -o size=1m none /mnt", body);
}

/// A mounted volume. Dropping it unmounts it.
pub struct Volume(PathBuf);

impl Volume {
    pub fn mount(cluster: &Cluster, size_bytes: u64) -> Volume {
        let volume = Volume(cluster.folder().join("volume"));
        fs::create_dir(&volume.0).unwrap();
        volume.mount_with(&format!("size={size_bytes}"));
        volume
    }

    pub fn resize(&self, size_bytes: u64) {
        self.mount_with(&format!("remount,size={size_bytes}"));
    }

    fn mount_with(&self, options: &str) {
        let mut mount = Command::new("mount");
        let mounted = mount.args(["--options-mode=ignore", "-t", "tmpfs", "-o", options, "none"]).arg(&self.0).status();
        assert!(mounted.unwrap().success(), "mount -o {options}");
    }

    pub fn data_dir(&self) -> PathBuf {
        self.0.join("data")
    }

    /// Takes all free space, as another program would. The space stays taken.
    pub fn fill(&self) {
        self.fill_but(0);
    }

    /// Like [`Volume::fill`], but then gives `free_bytes` back.
    pub fn fill_but(&self, free_bytes: u64) {
        let mut file = OpenOptions::new().create(true).append(true).open(self.0.join("filler")).unwrap();
        let chunk = vec![1; 1 << 20];
        let error = std::iter::repeat_with(|| file.write_all(&chunk)).find_map(Result::err).unwrap();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        file.set_len(file.metadata().unwrap().len().saturating_sub(free_bytes)).unwrap();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Lazily, because a node may still run on it.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Size of the sorted files and logs in a data directory, including those that wait to be deleted, in bytes.
pub fn stored_bytes(data_dir: &Path) -> u64 {
    let is_data = |path: &Path| {
        path.extension().is_some_and(|end| end == "sst" || end == "blob" || end == "log" || end == "trash")
    };
    let files = fs::read_dir(data_dir).unwrap().flatten().filter(|entry| is_data(&entry.path()));
    files.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}
