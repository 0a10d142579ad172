//! Threads that serve requests have short time slices, which background work does not inherit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::demo::Demo;
use crate::harness::{Cluster, admin_ok, skip, wait_until};
use crate::log::client::Client;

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
    expect_short_slices(demo.node_processes()[0]);
}

/// Every other thread takes locks that requests need, or has work that must keep up with the clients.
#[test]
fn only_password_hashing_has_a_raised_nice_value() {
    let mut cluster = Cluster::of("nice-values", 1);
    // RocksDB sets the priority of a thread when that thread gets work.
    let mut client = Client::connect(cluster.address(0));
    client.texts("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    client.texts("CREATE TABLE k.t (k int PRIMARY KEY)");
    client.texts("INSERT INTO k.t (k) VALUES (1)");
    admin_ok(cluster.address(0), &["compact"]);
    let name_and_nice = |thread: &Path| {
        let stat = std::fs::read_to_string(thread.join("stat")).ok()?;
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
        Some((name.to_owned(), fields.split(' ').nth(16)?.to_owned()))
    };
    let (_, usual) = name_and_nice(Path::new("/proc/self")).unwrap();
    let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.node(0).pid().unwrap())).unwrap();
    let threads: Vec<_> = threads.flatten().filter_map(|entry| name_and_nice(&entry.path())).collect();
    assert!(threads.iter().any(|(name, _)| name == "stream-in"), "{threads:?}");
    assert!(threads.iter().all(|(name, nice)| *nice == usual || name == "passwords"), "{threads:?}");
}

/// `.ci/summary` names the tests that call this, because older kernels skip them.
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
        ("repair", (SCHED_OTHER, usual_ns)),
        ("scrub", (SCHED_BATCH, usual_ns)),
    ] {
        // A thread sets it once it runs. Some of RocksDB's have the name of the runtime's thread that started them.
        wait_until(&format!("{name} has {expected:?}"), || {
            of_threads(pid).get(name).is_some_and(|found| found.contains(&expected))
        });
    }
}
