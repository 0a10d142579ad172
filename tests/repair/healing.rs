//! A replica that has missed writes and deletions, without hints, has them all by itself soon after it is back; so has one that
//! has just become a replica.

use std::time::{Duration, Instant};

use starling_driver::ConsistencyLevel::{All, One};

use super::replicas::{Replicas, is_full, value};
use crate::harness::{Cluster, Exposition, wait_at_most, wait_until};
use crate::log::client::Client;

#[test]
fn what_was_missed_is_there_when_that_replica_is_asked_alone() {
    let rows: i64 = if is_full() { 100_000 } else { 5_000 };
    let mut replicas = Replicas::new("repair-healing", &[]);
    let keys: Vec<i64> = (0..rows).collect();
    let (deleted, changed): (Vec<i64>, Vec<i64>) = keys.iter().partition(|key| *key % 10 == 0);
    replicas.write(&deleted, Some(0), All);
    replicas.without_second(|replicas| {
        replicas.write(&deleted, None, One);
        replicas.write(&changed, Some(1), One);
    });
    let began = Instant::now();
    // Nobody asks for it.
    wait_until("all rows have gone over", || replicas.counters().rows >= rows as f64);
    println!("{rows} rows are level {:.1} s after the return", began.elapsed().as_secs_f64());
    replicas.compare();
    let asked: Vec<i64> = keys.iter().copied().step_by(keys.len() / 1_000).collect();
    let found = replicas.read_second_alone(&asked);
    for (key, found) in asked.iter().zip(found) {
        assert_eq!(found, (key % 10 != 0).then(|| value(*key, 1)), "row {key}");
    }
}

#[test]
fn a_new_replica_of_a_range_gets_what_there_is() {
    let factor = |factor: u32| {
        format!("ALTER KEYSPACE sync WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}")
    };
    let mut replicas = Replicas::new("repair-factor", &[]);
    replicas.change(&[&factor(1)]);
    wait_until("the others count no more", || replicas.moved_bytes().is_some());
    let keys: Vec<i64> = (0..2_000).collect();
    replicas.write(&keys, Some(0), One);
    replicas.change(&[&factor(2)]);
    // Nobody asks for it.
    wait_until("the rows have gone over", || replicas.moved_bytes() > Some(0.0));
    let found = replicas.read_second_alone(&keys);
    assert!(keys.iter().zip(found).all(|(key, found)| found == Some(value(*key, 0))));
}

/// The peer never sees such a replica as down. The two nodes take turns, because only one of them initiates the sessions.
#[test]
fn a_replica_that_restarts_within_two_seconds_is_repaired_at_once() {
    let mut replicas = Replicas::new("repair-restart", &[]);
    let cluster = &mut replicas.cluster;
    let rows =
        |cluster: &Cluster, index| Exposition::of(cluster.address(index)).sum("starling_anti_entropy_rows_total", &[]);
    for round in 0..if is_full() { 20 } else { 4 } {
        let (away, other) = (round % 2, 1 - round % 2);
        let (before, mut client) = (rows(cluster, other), Client::connect(cluster.address(other)));
        cluster.node(away).kill();
        for key in 0..50 {
            client.query(&format!("INSERT INTO sync.rows (k, v) VALUES ({key}, '{round}')"), One).unwrap();
        }
        std::thread::sleep(Duration::from_secs(if round % 4 < 2 { 2 } else { 0 }));
        let began = Instant::now();
        cluster.node(away).start();
        // The limit is below the timeout of a session. The next regular session is a day away.
        wait_at_most(Duration::from_secs(25), "repair has sent the rows", || {
            rows(cluster, away) + rows(cluster, other) >= before + 50.0
        });
        println!("round {round}: in sync {:.1} s after the start", began.elapsed().as_secs_f64());
    }
    let logs: String = cluster.nodes().iter().map(|node| std::fs::read_to_string(&node.stderr_path).unwrap()).collect();
    assert!(logs.contains("repair of differing rows has begun") && logs.contains("repair of differing rows has ended"));
}
