//! Threads that serve requests have short time slices, which background work does not inherit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::demo::Demo;
use crate::harness::{Cluster, skip, wait_until};

const SCHED_OTHER: u64 = 0;
const SCHED_BATCH: u64 = 3;

/// The policy of a thread and its time slice in nanoseconds, if the kernel tells them.
fn scheduling(thread: &Path) -> Option<(u64, u64)> {
    let text = std::fs::read_to_string(thread.join("sched")).ok()?;
    let number = |name: &str| text.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse().ok();
    number("policy").zip(number("se.slice"))
}

/// Those of a process's threads, by their name without its number.
fn of_threads(pid: u32) -> BTreeMap<String, BTreeSet<(u64, u64)>> {
    let mut found: BTreeMap<String, BTreeSet<(u64, u64)>> = BTreeMap::new();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten().map(|entry| entry.path()) {
        let name = std::fs::read_to_string(thread.join("comm")).unwrap_or_default();
        let name = name.trim_end_matches(|letter: char| !letter.is_alphabetic());
        found.entry(name.to_owned()).or_default().extend(scheduling(&thread));
    }
    found
}

fn has_slices_of_choice() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let version: Vec<u32> = release.split(['.', '-']).take(2).filter_map(|part| part.parse().ok()).collect();
    version >= vec![6, 12]
}

#[test]
fn requests_have_short_slices_and_flushes_do_not() {
    let mut cluster = Cluster::of("time-slices", 1);
    expect_short_slices(cluster.node(0).pid().unwrap());
}

#[test]
fn the_demo_has_the_slices_of_a_node() {
    let cluster = Cluster::new("time-slices-demo");
    let mut demo = Demo::start(&cluster, cluster.folder(), &[]);
    demo.wait_until_ready();
    expect_short_slices(demo.child.id());
}

fn expect_short_slices(pid: u32) {
    let Some((SCHED_OTHER, usual_ns)) = scheduling(Path::new("/proc/self")).filter(|_| has_slices_of_choice()) else {
        return skip("time slices", "this is not Linux 6.12 or newer with the normal policy, or it does not show them");
    };
    for (name, expected) in [
        ("tokio-rt-worker", (SCHED_OTHER, 300_000)),
        ("committer", (SCHED_OTHER, 300_000)),
        ("disk-reader", (SCHED_BATCH, usual_ns)),
        ("rocksdb:high", (SCHED_OTHER, usual_ns)),
        ("rocksdb:low", (SCHED_OTHER, usual_ns)),
        ("anti-entropy", (SCHED_OTHER, usual_ns)),
    ] {
        // A thread sets it once it runs. Some of RocksDB's have the name of the runtime's thread that started them.
        wait_until(&format!("{name} has {expected:?}"), || {
            of_threads(pid).get(name).is_some_and(|found| found.contains(&expected))
        });
    }
}
