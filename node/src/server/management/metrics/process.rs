//! The process: memory, CPU time, descriptors. Read from `/proc`; where there is none, these are left out.

use std::fmt;
use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use super::page::Page;
use crate::server::machine::process::usage;

/// What of a process does not change.
#[derive(Clone, Copy)]
pub(super) struct Process {
    start_time_s: f64,
}

impl Process {
    pub(super) fn started_now() -> Self {
        Process { start_time_s: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64()) }
    }
}

pub(super) fn write(page: &mut Page<'_>, process: &Process) -> fmt::Result {
    page.info("build", "The label `version` is the version of the binary.", &[("version", env!("CARGO_PKG_VERSION"))])?;
    page.gauge("process_start_time_seconds", "When the process started, as a Unix time.", process.start_time_s)?;
    if let Some(bytes) = usage::resident_bytes() {
        page.gauge("process_resident_memory_bytes", "Resident memory.", bytes)?;
    }
    if let Some((cpu_s, threads)) = usage::cpu_seconds_and_threads() {
        page.counter("process_cpu_seconds", "CPU time of all threads.", cpu_s)?;
        page.gauge("process_threads", "Number of threads.", threads)?;
    }
    if let Ok(descriptors) = fs::read_dir("/proc/self/fd") {
        // One of them is the directory that is being read.
        page.gauge(
            "process_open_fds",
            "Open file descriptors. At the limit, the node cannot open connections or files, so raise `ulimit -n`.",
            descriptors.count().saturating_sub(1) as u64,
        )?;
    }
    if let Some(limit) = fs::read_to_string("/proc/self/limits").ok().as_deref().and_then(descriptor_limit) {
        page.limit("process_open_fds", limit)?;
    }
    Ok(())
}

fn descriptor_limit(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_linux_says_is_understood() {
        let limits =
            "Limit  Soft  Hard  Units\nMax open files            1024                 4096                 files\n";
        assert_eq!(descriptor_limit(limits), Some(1024));
    }

    #[test]
    fn nonsense_is_left_out() {
        assert_eq!(descriptor_limit("Max open files unlimited"), None);
    }
}
