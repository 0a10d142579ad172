//! Reads how much memory Linux gives this process: that of the machine, and the limit of its cgroup (version 1 or 2).

use std::path::{Path, PathBuf};

use super::units::Size;

/// Version 1 reports "no limit" as a number just below 2^63.
const UNLIMITED_MIN_BYTES: u64 = 1 << 62;

/// The memory that is available to a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MachineMemory {
    /// The machine's memory; `None` if it is not known.
    pub total: Option<Size>,
    /// The lowest limit of the process's cgroup and of the cgroups above it.
    pub container_limit: Option<Size>,
}

impl MachineMemory {
    pub fn of_process() -> Self {
        Self::read(&|path| std::fs::read_to_string(path).ok())
    }

    fn read(file: &dyn Fn(&Path) -> Option<String>) -> Self {
        let text = |path: &str| file(Path::new(path)).unwrap_or_default();
        let total_kib = text("/proc/meminfo")
            .lines()
            .find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok());
        let groups = text("/proc/self/cgroup");
        let limit_bytes = text("/proc/self/mountinfo")
            .lines()
            .filter_map(|mount| limit_files(mount, &groups))
            .flatten()
            // Version 2 reports "no limit" as `max`.
            .filter_map(|path| file(&path)?.trim().parse::<u64>().ok())
            .filter(|bytes| *bytes < UNLIMITED_MIN_BYTES)
            .min();
        MachineMemory {
            total: total_kib.map(|kib| Size { bytes: kib.saturating_mul(1_024) }),
            container_limit: limit_bytes.map(|bytes| Size { bytes }),
        }
    }
}

/// The files that may limit the memory of this process, under the mount that a line of `/proc/self/mountinfo` describes. `groups`
/// is the text of `/proc/self/cgroup`.
fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let has_memory = |list: &str| list.split(',').any(|item| item == "memory");
    let (place, kind) = mount.split_once(" - ")?;
    let (is_version_2, names) = match kind.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => (true, &["memory.max", "memory.high"][..]),
        ["cgroup", _, options, ..] if has_memory(options) => (false, &["memory.limit_in_bytes"][..]),
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        (if is_version_2 { controllers.is_empty() } else { has_memory(controllers) }).then_some(group)
    })?;
    // Spaces and backslashes are escaped in this file. The names of systemd's cgroups can have backslashes.
    let mut paths = place.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let (mounted_group, directory) = (paths.next()?, PathBuf::from(paths.next()?));
    let own = Path::new(group).strip_prefix(mounted_group).ok()?;
    let directories = own.ancestors().map(|ancestor| directory.join(ancestor));
    Some(directories.flat_map(|directory| names.iter().map(move |name| directory.join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::units::{gib, mib};

    fn limit(groups: &str, mount: &str, limits: &[(&str, &str)]) -> Option<Size> {
        let mounts = format!("22 1 8:1 / / rw - ext4 /dev/sda1 rw\n36 22 0:32 {mount}\n");
        let memory = MachineMemory::read(&|path| match path.to_str()? {
            "/proc/meminfo" => Some("MemTotal:       16777216 kB\nMemFree: 1 kB\n".to_owned()),
            "/proc/self/cgroup" => Some(groups.to_owned()),
            "/proc/self/mountinfo" => Some(mounts.clone()),
            path => limits.iter().find(|(name, _)| path == format!("/cg/{name}")).map(|(_, text)| format!("{text}\n")),
        });
        assert_eq!(memory.total, Some(gib(16)));
        memory.container_limit
    }

    #[test]
    fn version_2_gives_the_lowest_limit_of_the_cgroup_and_its_parents() {
        let mount = "/ /cg rw shared:9 - cgroup2 cgroup2 rw,nsdelegate";
        assert_eq!(limit("0::/\n", mount, &[("memory.max", "536870912"), ("memory.high", "max")]), Some(mib(512)));
        assert_eq!(limit("0::/\n", mount, &[("memory.max", "max")]), None);
        let nested = [("a/b/memory.max", "2147483648"), ("a/memory.high", "1073741824"), ("c/memory.max", "4096")];
        assert_eq!(limit("0::/a/b\n", mount, &nested), Some(gib(1)));
    }

    #[test]
    fn version_1_is_read_on_a_host_and_in_a_container() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/a\\x2db\n0::/\n";
        let (host, none) = ("/ /cg rw - cgroup cgroup rw,memory", "9223372036854771712");
        let limits = [("memory.limit_in_bytes", none), ("docker/a\\x2db/memory.limit_in_bytes", "1073741824")];
        assert_eq!(limit(groups, host, &limits), Some(gib(1)));
        assert_eq!(limit(groups, host, &limits[..1]), None);
        let container = "/docker/a\\134x2db /cg ro - cgroup cgroup rw,memory";
        assert_eq!(limit(groups, container, &[("memory.limit_in_bytes", "536870912")]), Some(mib(512)));
    }

    #[test]
    fn nothing_is_known_without_the_files() {
        assert_eq!(MachineMemory::read(&|_| None), MachineMemory::default());
    }
}
