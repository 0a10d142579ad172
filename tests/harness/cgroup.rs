//! A memory cgroup (version 1 or 2) for a node, as a container would have. It is a new child of the test's own cgroup, so the
//! limits of the test still apply to the node.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::Node;

/// The files of one version of cgroups.
struct Version {
    mount: &'static str,
    /// The controllers in this version's line of `/proc/self/cgroup`.
    controllers: &'static str,
    limit: &'static str,
    /// If this file has 0, the cgroup does not swap.
    swap: &'static str,
    peak: &'static str,
}

const VERSIONS: [Version; 2] = [
    Version {
        mount: "/sys/fs/cgroup/memory",
        controllers: "memory",
        limit: "memory.limit_in_bytes",
        swap: "memory.swappiness",
        peak: "memory.max_usage_in_bytes",
    },
    Version {
        mount: "/sys/fs/cgroup",
        controllers: "",
        limit: "memory.max",
        swap: "memory.swap.max",
        peak: "memory.peak",
    },
];

/// A cgroup with a memory limit. Dropping it removes it, which works only after its processes have ended.
pub struct MemoryCgroup {
    directory: PathBuf,
    version: &'static Version,
}

impl MemoryCgroup {
    /// Creates the cgroup, or returns why this machine does not allow that. Version 2 allows it only if the test's cgroup passes
    /// the memory controller on to its children.
    pub fn create(limit_mib: u64) -> Result<MemoryCgroup, String> {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let own_group = |version: &'static Version| {
            let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
            let (_, group) = lines.find(|(controllers, _)| *controllers == version.controllers)?;
            Some((version, Path::new(version.mount).join(group)))
        };
        let (version, parent) = VERSIONS.iter().find_map(own_group).ok_or("this process is in no memory cgroup")?;
        let directory = TempDir::with_prefix_in("starling-", parent).map_err(|error| error.to_string())?.keep();
        let cgroup = MemoryCgroup { directory, version };
        cgroup.set(version.limit, limit_mib << 20)?;
        // A kernel that does not account for swap has no such file.
        if cgroup.directory.join(version.swap).exists() {
            cgroup.set(version.swap, 0)?;
        }
        Ok(cgroup)
    }

    fn set(&self, name: &str, value: u64) -> Result<(), String> {
        let path = self.directory.join(name);
        fs::write(&path, value.to_string()).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Runs the node in this cgroup from its next start on.
    pub fn contain(&self, node: &mut Node) {
        let processes = self.directory.join("cgroup.procs");
        node.set_launcher(&["sh", "-c", r#"echo $$ > "$0" && exec "$@""#, processes.to_str().unwrap()]);
    }

    /// The most memory that the cgroup has used, including the page cache. Old kernels do not report it for version 2.
    pub fn peak_mib(&self) -> Option<u64> {
        let bytes = fs::read_to_string(self.directory.join(self.version.peak)).ok()?;
        Some(bytes.trim().parse::<u64>().ok()? >> 20)
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        let removed = fs::remove_dir(&self.directory);
        assert!(removed.is_ok() || std::thread::panicking(), "{}: {removed:?}", self.directory.display());
    }
}
