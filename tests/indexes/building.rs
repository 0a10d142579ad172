//! An index is built while a client writes, and through kill -9. Queries are right all the time.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicI32, Ordering};
use std::thread;

use super::{assert_indexes_are_complete, create_keyspace, metric, numbers, run, wait_until_built};
use crate::harness::{Cluster, wait_until};

const PARTITIONS: i32 = 100;
const ROWS: i32 = 200;
/// Partitions whose wanted row a client moves before the kill, and again after it.
const MOVED: i32 = 30;

/// In each partition, the row `c` has the value `c`.
fn fill(k: i32) -> String {
    let inserts: String = (0..ROWS).map(|c| format!("INSERT INTO ks.t (k, c, v) VALUES ({k}, {c}, {c}); ")).collect();
    format!("BEGIN UNLOGGED BATCH {inserts}APPLY BATCH")
}

/// Swaps the values of the rows 0 and 1 of a partition in one atomic write.
fn swap(k: i32) -> String {
    let update = |c: i32| format!("UPDATE ks.t SET v = {} WHERE k = {k} AND c = {c};", 1 - c);
    format!("BEGIN UNLOGGED BATCH {} {} APPLY BATCH", update(0), update(1))
}

/// Swaps rows in the next partitions, and meanwhile checks that queries see the acknowledged swaps and the untouched rows.
fn swap_and_query(address: Ipv4Addr, swapped: &AtomicI32) {
    let first = swapped.load(Ordering::SeqCst);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for k in first..first + MOVED {
                run(address, [swap(k)]);
                swapped.store(k + 1, Ordering::SeqCst);
            }
        });
        let mut is_done = false;
        while !is_done {
            is_done = writer.is_finished();
            let least = swapped.load(Ordering::SeqCst);
            let rows = numbers(address, "SELECT c FROM ks.t WHERE v = 0");
            let count = |c: i32| rows.iter().filter(|found| **found == c).count() as i32;
            // One more swap may be in flight.
            let most = swapped.load(Ordering::SeqCst) + i32::from(!is_done);
            assert!((least..=most).contains(&count(1)), "{} swapped rows, not {least} to {most}", count(1));
            assert!((PARTITIONS - most..=PARTITIONS - least).contains(&count(0)), "{} other rows", count(0));
        }
    });
}

#[test]
fn queries_are_right_during_a_build_that_a_kill_interrupts() {
    let mut cluster = Cluster::of("indexes-building", 1);
    let address = cluster.address(0);
    create_keyspace(address, 1);
    run(address, ["CREATE TABLE IF NOT EXISTS ks.t (k int, c int, v int, PRIMARY KEY (k, c))"]);
    run(address, (0..PARTITIONS).map(fill));
    run(address, ["CREATE INDEX IF NOT EXISTS ON ks.t (v)"]);
    let built = || metric(address, "starling_index_entries_built_total");
    wait_until("the build has begun", || built() > 0.0);
    let swapped = AtomicI32::new(0);
    swap_and_query(address, &swapped);
    cluster.node(0).kill_and_restart();
    swap_and_query(address, &swapped);
    wait_until_built(address);
    println!("{} entries were built after the restart", built());
    assert!(built() < f64::from(PARTITIONS * ROWS), "the build began anew");
    swap_and_query(address, &swapped);
    assert_eq!(numbers(address, "SELECT c FROM ks.t WHERE v = 7"), [7; PARTITIONS as usize]);
    assert_indexes_are_complete(&cluster);
}
