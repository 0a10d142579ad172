//! Counters are exact: through our driver while nodes are killed and join, and after a restore.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use starling_driver::{CqlError, DriverError, QueryOptions, Session, SessionOptions, Value};
use starling_ring::ConsistencyLevel::{All, Quorum};
use tokio::task::JoinSet;

use super::{is_full, kill_and_join, numbers, repeat_until_answered, three_nodes};
use crate::harness::{HANG_GUARD, STREAMING_GUARD, admin_ok, wait_at_most};
use crate::log::client::Client;

const TABLE: &str = "totals (k bigint PRIMARY KEY, total counter)";
const CLIENTS: usize = 64;
const COUNTERS: i64 = 20;

/// What the clients share.
#[derive(Default)]
struct Progress {
    started: AtomicI64,
    completed: AtomicI64,
    has_failed: AtomicBool,
    is_over: AtomicBool,
}

/// Increment number `n` adds `n` to counter `n % COUNTERS`, so that a lost and a repeated increment do not cancel out.
async fn increment_until_over(session: Session, progress: Arc<Progress>) -> Result<(), DriverError> {
    let increment = session.prepare("UPDATE ks.totals SET total = total + ? WHERE k = ?").await?;
    let options = QueryOptions::default().consistency(Quorum).timeout_ms(HANG_GUARD.as_millis() as u64);
    // The pause between two increments leaves CPU time for the joining node.
    let pause = Duration::from_millis(if is_full() { 20 } else { 200 });
    while !progress.is_over.load(Ordering::Relaxed) {
        let number = progress.started.fetch_add(1, Ordering::Relaxed) + 1;
        let values = [Value::Counter(number), Value::BigInt(number % COUNTERS)];
        loop {
            let result = session.execute(&increment, &values, &options).await;
            tokio::time::sleep(pause).await;
            match result {
                Ok(_) => break,
                // A busy machine can make a live node seem down. The sums prove that such a request did nothing.
                Err(DriverError::Server(CqlError::Unavailable { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        progress.completed.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

fn totals(address: std::net::Ipv4Addr, keyspace: &str) -> BTreeMap<i64, i64> {
    let rows = numbers(address, &format!("SELECT k, total FROM {keyspace}.totals"), Quorum);
    rows.iter().map(|row| (row[0], row[1])).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_through_our_driver_give_the_exact_sum() {
    let mut cluster = three_nodes("increments", 3, &[TABLE]);
    let session = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap();
    let progress = Arc::new(Progress::default());
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let (session, progress) = (session.clone(), progress.clone());
        clients.spawn(async move {
            if let Err(error) = increment_until_over(session, progress.clone()).await {
                println!("an increment has failed: {error}");
                progress.has_failed.store(true, Ordering::Relaxed);
            }
        });
    }
    let await_completed = |wanted: i64| {
        wait_at_most(STREAMING_GUARD, "more increments are completed", || {
            assert!(!progress.has_failed.load(Ordering::Relaxed), "an increment has failed");
            progress.completed.load(Ordering::Relaxed) >= wanted
        });
    };
    let (step, at_least) = if is_full() { (7_000, 200_000) } else { (300, 2_000) };
    kill_and_join(&mut cluster, || await_completed(progress.completed.load(Ordering::Relaxed) + step));
    await_completed(at_least);
    progress.is_over.store(true, Ordering::Relaxed);
    clients.join_all().await;
    let count = progress.started.load(Ordering::Relaxed);
    await_completed(count);

    let mut expected = BTreeMap::new();
    for number in 1..=count {
        *expected.entry(number % COUNTERS).or_default() += number;
    }
    for node in cluster.nodes() {
        assert_eq!(totals(node.address, "ks"), expected, "after {count} increments, read through {}", node.address);
    }
    println!("{count} increments");
}

#[test]
fn counters_are_restored_and_can_be_incremented_afterwards() {
    let cluster = three_nodes("counter-restore", 3, &[TABLE]);
    let first = cluster.address(0);
    let mut next_id = 0;
    // Adds 6 to counters 1 and 2. Counter 1 gets updates from each node without an id, counter 2 with an id.
    let mut add_six = |keyspace: &str| {
        for (node, amount) in cluster.nodes().iter().zip([10, -7, 3]) {
            let update = |key| format!("UPDATE {keyspace}.totals SET total = total + {amount} WHERE k = {key}");
            Client::connect(node.address).query(&update(1), All).unwrap();
            next_id += 1;
            repeat_until_answered(&mut Client::connect(node.address).with_request_id(next_id), &update(2), All);
        }
    };
    let both = |total: i64| BTreeMap::from([(1, total), (2, total)]);
    add_six("ks");
    admin_ok(first, &["snapshot", "--name", "nightly"]);
    add_six("ks");

    admin_ok(first, &["restore", "nightly", "--into", "copy"]);
    assert_eq!((totals(first, "copy"), totals(first, "ks")), (both(6), both(12)));
    add_six("copy");
    assert_eq!((totals(first, "copy"), totals(first, "ks")), (both(12), both(12)));

    Client::connect(first).query("DROP TABLE ks.totals", Quorum).unwrap();
    admin_ok(first, &["restore", "nightly"]);
    assert_eq!(totals(first, "ks"), both(6));
    add_six("ks");
    add_six("ks");
    assert_eq!(totals(first, "ks"), both(18));
}
