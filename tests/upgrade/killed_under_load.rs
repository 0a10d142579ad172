//! The writes that were in flight when the nodes of a data set were killed. Each client raises its own number by one at a time. So
//! after the upgrade, the number is the last one that was acknowledged, or one more.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use starling_driver::ConsistencyLevel::{self, All, Quorum, Serial};
use starling_driver::{QueryOptions, Session};
use tokio::task::JoinSet;

use super::data::{self, KEEP};
use crate::harness::{Cluster, Exposition, wait_until, wait_until_async};

const CLIENTS: usize = 16;
/// Writes of each client before the nodes are killed.
const WRITES_MIN: i64 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Conditional,
    CounterWithId,
    Counter,
    /// Writes the number to two partitions.
    LoggedBatch,
}

impl Kind {
    fn of(client: usize) -> Kind {
        [Kind::Conditional, Kind::CounterWithId, Kind::Counter, Kind::LoggedBatch][client % 4]
    }
}

/// Raises a client's number to `next`. Returns whether that was acknowledged.
async fn raise(session: &Session, client: usize, next: i64) -> bool {
    let set = |key| format!("UPDATE busy.numbers SET n = {next} WHERE k = {key}");
    let statement = match Kind::of(client) {
        Kind::Conditional if next == 1 => format!("{} IF n = null", set(client)),
        Kind::Conditional => format!("{} IF n = {}", set(client), next - 1),
        Kind::CounterWithId | Kind::Counter => format!("UPDATE busy.counters SET n += 1 WHERE k = {client}"),
        Kind::LoggedBatch => format!("BEGIN BATCH {}; {}; APPLY BATCH", set(client), set(client + CLIENTS)),
    };
    let session = if Kind::of(client) == Kind::Counter { &session.without_request_ids() } else { session };
    session.query(&statement, &[], &QueryOptions::default().consistency(Quorum)).await.is_ok()
}

/// Reads a client's number. The other partition of a batch and the index must agree with it.
async fn read(session: &Session, client: usize) -> i64 {
    let select = async |table: &str, key: usize, level: ConsistencyLevel| {
        let query = format!("SELECT n FROM busy.{table} WHERE k = {key}");
        session.cql(&query, ()).consistency(level).one::<(i64,)>().await.unwrap().0
    };
    let number = match Kind::of(client) {
        Kind::Counter => return select("counters", client, All).await,
        Kind::CounterWithId => return select("counters", client, Serial).await,
        Kind::Conditional => select("numbers", client, Serial).await,
        Kind::LoggedBatch => select("numbers", client + CLIENTS, All).await,
    };
    let indexed = session.cql("SELECT k FROM busy.numbers WHERE n = ?", (number,)).consistency(All);
    assert!(indexed.all::<(i32,)>().await.unwrap().contains(&(client as i32,)), "client {client} at {number}");
    number
}

/// Run while all nodes are up.
pub async fn create_tables(session: &Session) {
    let statements = [
        "CREATE KEYSPACE busy WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        &format!("CREATE TABLE busy.numbers (k int PRIMARY KEY, n bigint) WITH {KEEP}"),
        &format!("CREATE TABLE busy.counters (k int PRIMARY KEY, n counter) WITH {KEEP}"),
        "CREATE INDEX ON busy.numbers (n)",
    ];
    data::run(session, &statements, All).await;
    for client in 0..CLIENTS {
        assert!(raise(session, client, 1).await);
    }
}

/// Kills the first two nodes while all clients write, and stores the acknowledged numbers in `file`.
pub async fn kill(cluster: &mut Cluster, session: &Session, file: &Path) {
    let numbers: Arc<[AtomicI64]> = (0..CLIENTS).map(|_| AtomicI64::new(1)).collect();
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (session, numbers) = (session.clone(), numbers.clone());
        clients.spawn(async move {
            while raise(&session, client, numbers[client].load(Ordering::SeqCst) + 1).await {
                numbers[client].fetch_add(1, Ordering::SeqCst);
            }
        });
    }
    let acknowledged = || numbers.iter().map(|number| number.load(Ordering::SeqCst));
    wait_until_async("all clients write", async || acknowledged().all(|number| number >= WRITES_MIN)).await;
    (0..2).for_each(|index| cluster.node(index).kill());
    clients.join_all().await;
    std::fs::write(file, serde_json::to_string(&Vec::from_iter(acknowledged())).unwrap() + "\n").unwrap();
}

/// Waits until the nodes have found the unfinished proposals and batches of the data set. It must contain both.
pub fn wait_for_recovery(cluster: &Cluster) {
    let sum = |name| (0..3).map(|index| Exposition::of(cluster.address(index)).sum(name, &[])).sum::<f64>();
    wait_until("an abandoned proposal is found", || sum("starling_paxos_abandoned_total") > 0.0);
    wait_until("a batch is replayed", || sum("starling_batch_log_replays_total") > 0.0);
    wait_until("the batch logs are empty", || sum("starling_batch_log_bytes") == 0.0);
}

/// Decides the writes that are still unfinished, so that the numbers no longer change.
pub async fn settle(session: &Session) {
    for client in 0..CLIENTS {
        read(session, client).await;
    }
}

/// Checks that no acknowledged write is lost or counted twice, and that each client can continue.
pub async fn check(session: &Session, file: &Path) {
    let numbers: [i64; CLIENTS] = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    for (client, acknowledged) in numbers.into_iter().enumerate() {
        let (found, kind) = (read(session, client).await, Kind::of(client));
        assert!((acknowledged..=acknowledged + 1).contains(&found), "{kind:?} {client}: {found}, not {acknowledged}");
        assert!(raise(session, client, found + 1).await, "{kind:?} {client}");
        assert_eq!(read(session, client).await, found + 1, "{kind:?} {client}");
    }
}
