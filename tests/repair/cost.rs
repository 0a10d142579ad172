//! What comparing costs follows what differs.

use std::time::Instant;

use starling_driver::ConsistencyLevel::{All, One};

use super::replicas::{Replicas, is_full, neighbours};
use crate::harness::{Exposition, wait_until};

#[test]
fn the_cost_follows_the_difference() {
    let rows: i64 = if is_full() { 1_000_000 } else { 20_000 };
    let mut replicas = Replicas::new("repair-cost", &[]);
    replicas.write(&(0..rows).collect::<Vec<_>>(), Some(0), All);
    let data_bytes = rows as f64 * 300.0;
    replicas.compare();
    // Each step of a comparison also takes a step of the hashing, if any is left.
    wait_until("the loaded table is hashed in the background", || {
        let before = replicas.counters();
        replicas.compare();
        replicas.counters().since(before).leaves_hashed == 0.0
    });
    println!("{rows} rows, {:.0} MB", data_bytes / 1e6);
    println!("differing            bytes moved  of the data   leaves     rows   seconds  CPU seconds");
    let before = replicas.counters();
    let began = Instant::now();
    replicas.compare();
    let unchanged = replicas.counters().since(before);
    report("nothing", unchanged, data_bytes, began.elapsed().as_secs_f64());
    assert_eq!((unchanged.leaves_hashed, unchanged.rows), (0.0, 0.0));
    assert!(unchanged.bytes <= data_bytes / 10_000.0, "{unchanged:?}");
    let counts: &[usize] = if is_full() { &[100, 1_000, 10_000] } else { &[20, 200] };
    for (version, count) in (1..).zip(counts.iter().flat_map(|count| [(*count, false), (*count, true)])) {
        let (count, is_scattered) = count;
        let keys = match is_scattered {
            true => (0..count as i64).map(|key| key * (rows / count as i64)).collect(),
            false => neighbours(rows, count),
        };
        let before = replicas.counters_of_first();
        replicas.without_second(|replicas| replicas.write(&keys, Some(version), One));
        let began = Instant::now();
        replicas.compare();
        let cost = replicas.counters().since(before);
        let name = format!("{count} {}", if is_scattered { "scattered" } else { "clustered" });
        report(&name, cost, data_bytes, began.elapsed().as_secs_f64());
        assert_eq!(cost.rows, count as f64, "each row goes once");
        let allowed = 1.5 * cost.row_bytes + 256.0 * cost.rows + 4_096.0;
        assert!(cost.bytes <= allowed, "{name}: {} bytes, {allowed} allowed", cost.bytes);
        assert!(cost.bytes <= data_bytes / 10.0, "{name}: {} bytes", cost.bytes);
    }
}

#[test]
fn writes_that_all_replicas_have_are_not_read_also_after_a_kill() {
    let mut replicas = Replicas::new("repair-journal", &[]);
    replicas.write(&Vec::from_iter(0..5_000), Some(0), All);
    replicas.compare();
    let before = replicas.counters_of_first();
    replicas.write(&Vec::from_iter(0..200), Some(1), All);
    replicas.cluster.node(1).kill();
    replicas.cluster.node(1).start();
    replicas.compare();
    assert_eq!(replicas.counters().since(before).rows_hashed, 0.0);
    replicas.compare();
    for node in replicas.cluster.nodes() {
        wait_until("the journal is empty", || {
            Exposition::of(node.address).value("starling_anti_entropy_journal_bytes") == Some(0.0)
        });
    }
}

fn report(name: &str, cost: super::replicas::Counters, data_bytes: f64, seconds: f64) {
    println!(
        "{name:<20} {:>11.0}  {:>10.4}%  {:>7}  {:>7}  {seconds:>8.2}  {:>11.3}",
        cost.bytes,
        100.0 * cost.bytes / data_bytes,
        cost.leaves_differing,
        cost.rows,
        cost.cpu_s,
    );
}
