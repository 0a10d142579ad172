//! Clients of conditional writes, counters, logged batches and indexes. Each workload keeps numbers that only grow, under a fixed
//! set of keys, so its live data has a constant size.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use starling_ring::ConsistencyLevel::{self, Quorum, Serial};

use crate::faults::draw::Draw;
use crate::faults::load::Over;
use crate::harness::wait_until;
use crate::log::client::{Cells, Client, Failure};

/// The tables of the workloads, in the keyspace `faults`.
pub const SCHEMA: [&str; 6] = [
    "CREATE TABLE faults.bank (p int, account bigint, version bigint static, balance bigint, PRIMARY KEY (p, account))",
    "CREATE TABLE faults.totals (k bigint PRIMARY KEY, total counter)",
    "CREATE TABLE faults.debits (k bigint PRIMARY KEY, n bigint) WITH gc_grace_seconds = 30",
    "CREATE TABLE faults.credits (k bigint PRIMARY KEY, n bigint) WITH gc_grace_seconds = 30",
    "CREATE TABLE faults.documents (k bigint PRIMARY KEY, n bigint, tags set<bigint>, body blob) WITH gc_grace_seconds = 30",
    "CREATE INDEX ON faults.documents (tags)",
];
const ACCOUNTS: i64 = 8;
/// Keys of the batches and of the documents.
const KEYS: i64 = 200;
/// Size of a document, which does not compress.
pub const DOCUMENT_BYTES: usize = 16 << 10;
/// Size of the newest versions of all documents.
pub const LIVE_DOCUMENT_BYTES: usize = KEYS as usize * DOCUMENT_BYTES;
const PAUSE: Duration = Duration::from_millis(25);
const TIMEOUT: Duration = Duration::from_secs(15);

/// A number for each key.
pub type Numbers = BTreeMap<i64, i64>;

/// What a client does, and how its data is read.
pub struct Workload {
    pub name: &'static str,
    clients: usize,
    step: fn(&mut Client, &Progress) -> Result<(), Failure>,
    /// Reads the numbers from a keyspace. An error says which invariant does not hold.
    read: fn(&mut Client, &str) -> Result<Numbers, String>,
}

pub const WORKLOADS: [Workload; 4] = [
    Workload { name: "transfers", clients: 2, step: transfer, read: read_bank },
    Workload { name: "increments", clients: 1, step: increment, read: read_total },
    Workload { name: "batches", clients: 1, step: write_batch, read: read_batches },
    Workload { name: "documents", clients: 1, step: write_document, read: read_documents },
];

/// The highest numbers that the clients of a workload have sent, and the highest that were acknowledged.
#[derive(Default)]
pub struct Progress {
    sent: Mutex<Numbers>,
    acknowledged: Mutex<Numbers>,
}

fn raise(numbers: &Mutex<Numbers>, key: i64, number: i64) {
    numbers.lock().unwrap().entry(key).and_modify(|known| *known = number.max(*known)).or_insert(number);
}

fn highest(numbers: &Mutex<Numbers>) -> i64 {
    numbers.lock().unwrap().values().copied().max().unwrap_or(0)
}

impl Progress {
    pub fn sent(&self) -> Numbers {
        self.sent.lock().unwrap().clone()
    }

    pub fn acknowledged(&self) -> Numbers {
        self.acknowledged.lock().unwrap().clone()
    }

    /// The highest number that was acknowledged.
    pub fn count(&self) -> i64 {
        highest(&self.acknowledged)
    }
}

/// Whether the error reports the state of the cluster, and not a wrong request or a bug.
fn is_transient(failure: &Failure) -> bool {
    match failure {
        Failure::Error(error) => (0x1000..0x2000).contains(&error.code()),
        Failure::Lost(_) => true,
    }
}

/// The cells of bigints and counters. Null is 0.
fn bigints(rows: &Cells) -> Vec<Vec<i64>> {
    let number = |cell: &Option<bytes::Bytes>| cell.as_deref().map_or(0, |c| i64::from_be_bytes(c.try_into().unwrap()));
    rows.iter().map(|row| row.iter().map(number).collect()).collect()
}

fn select(client: &mut Client, cql: &str, level: ConsistencyLevel) -> Result<Vec<Vec<i64>>, String> {
    client.query(cql, level).map(|rows| bigints(&rows)).map_err(|failure| format!("{cql}: {failure:?}"))
}

fn select_numbers(client: &mut Client, cql: &str) -> Result<Numbers, String> {
    Ok(select(client, cql, Quorum)?.iter().map(|row| (row[0], row[1])).collect())
}

/// Moves money between two accounts of one partition, whose balances always add up to 0. The number is the partition's version.
fn transfer(client: &mut Client, progress: &Progress) -> Result<(), Failure> {
    let at_least = progress.count();
    let rows = bigints(&client.query("SELECT version, account, balance FROM faults.bank WHERE p = 0", Serial)?);
    let version = rows.first().map_or(0, |row| row[0]);
    assert!(version >= at_least, "a serial read finds version {version} after {at_least} was acknowledged");
    assert_eq!(rows.iter().map(|row| row[2]).sum::<i64>(), 0, "{rows:?}");
    let (next, expected) = (version + 1, if version == 0 { "null".to_owned() } else { version.to_string() });
    let change = |account: i64, amount: i64| {
        let balance = rows.iter().find(|row| row[1] == account).map_or(0, |row| row[2]) + amount;
        format!("UPDATE faults.bank SET balance = {balance} WHERE p = 0 AND account = {account};")
    };
    let changes = change(next % ACCOUNTS, -next) + &change((next + 3) % ACCOUNTS, next);
    let claim = format!("UPDATE faults.bank SET version = {next} WHERE p = 0 IF version = {expected};");
    raise(&progress.sent, 0, next);
    if client.query(&format!("BEGIN BATCH {claim} {changes} APPLY BATCH"), Quorum)?[0][0].as_deref() == Some(&[1]) {
        raise(&progress.acknowledged, 0, next);
    }
    Ok(())
}

/// The balances must be those of exactly the first `version` transfers.
fn read_bank(client: &mut Client, keyspace: &str) -> Result<Numbers, String> {
    let rows = select(client, &format!("SELECT version, account, balance FROM {keyspace}.bank WHERE p = 0"), Serial)?;
    let (version, mut expected) = (rows.first().map_or(0, |row| row[0]), Numbers::new());
    for number in 1..=version {
        *expected.entry(number % ACCOUNTS).or_default() -= number;
        *expected.entry((number + 3) % ACCOUNTS).or_default() += number;
    }
    let is_prefix = rows.iter().map(|row| (row[1], row[2])).collect::<Numbers>() == expected;
    is_prefix
        .then(|| Numbers::from([(0, version)]))
        .ok_or_else(|| format!("the balances are {rows:?}, not {expected:?}"))
}

/// Adds 1 to a counter. An increment that has failed is repeated with the same request id.
fn increment(client: &mut Client, progress: &Progress) -> Result<(), Failure> {
    let next = progress.count() + 1;
    raise(&progress.sent, 0, next);
    client.set_request_id(next.unsigned_abs().into());
    client.query("UPDATE faults.totals SET total = total + 1 WHERE k = 0", Quorum)?;
    raise(&progress.acknowledged, 0, next);
    Ok(())
}

fn read_total(client: &mut Client, keyspace: &str) -> Result<Numbers, String> {
    select_numbers(client, &format!("SELECT k, total FROM {keyspace}.totals"))
}

/// Writes one number into two partitions, which mostly have different replicas.
fn write_batch(client: &mut Client, progress: &Progress) -> Result<(), Failure> {
    let next = highest(&progress.sent) + 1;
    let key = next % KEYS;
    let insert = |table: &str, key: i64| format!("INSERT INTO faults.{table} (k, n) VALUES ({key}, {next});");
    let inserts = insert("debits", key) + &insert("credits", key + KEYS);
    raise(&progress.sent, key, next);
    client.query(&format!("BEGIN BATCH USING TIMESTAMP {next} {inserts} APPLY BATCH"), Quorum)?;
    raise(&progress.acknowledged, key, next);
    Ok(())
}

fn read_batches(client: &mut Client, keyspace: &str) -> Result<Numbers, String> {
    let debits = select_numbers(client, &format!("SELECT k, n FROM {keyspace}.debits"))?;
    let credits = select_numbers(client, &format!("SELECT k, n FROM {keyspace}.credits"))?;
    let credits: Numbers = credits.into_iter().map(|(key, number)| (key - KEYS, number)).collect();
    match (0..KEYS).find(|key| debits.get(key) != credits.get(key)) {
        Some(key) => Err(format!("half a batch: key {key} has {:?} and {:?}", debits.get(&key), credits.get(&key))),
        None => Ok(debits),
    }
}

/// Replaces a document. The index must find it by its new tag, and not by its former one.
fn write_document(client: &mut Client, progress: &Progress) -> Result<(), Failure> {
    let next = highest(&progress.sent) + 1;
    let (key, mut draw) = (next % KEYS, Draw::of(next.unsigned_abs()));
    let body: Vec<u8> = (0..DOCUMENT_BYTES / 8).flat_map(|_| draw.below(u64::MAX).to_le_bytes()).collect();
    let values = format!("({key}, {next}, {{{next}}}, ?) USING TIMESTAMP {next}");
    raise(&progress.sent, key, next);
    client.query_bound(
        &format!("INSERT INTO faults.documents (k, n, tags, body) VALUES {values}"),
        &[&body],
        Quorum,
    )?;
    raise(&progress.acknowledged, key, next);
    let (tag, expected) = if next % 3 == 0 { (next - KEYS, vec![]) } else { (next, vec![[key]]) };
    let found = client.query(&format!("SELECT k FROM faults.documents WHERE tags CONTAINS {tag}"), Quorum)?;
    assert_eq!(bigints(&found), expected, "the keys with tag {tag}, after document {next}");
    Ok(())
}

fn read_documents(client: &mut Client, keyspace: &str) -> Result<Numbers, String> {
    let numbers = select_numbers(client, &format!("SELECT k, n FROM {keyspace}.documents"))?;
    for (key, tag) in &numbers {
        let found = select(client, &format!("SELECT k FROM {keyspace}.documents WHERE tags CONTAINS {tag}"), Quorum)?;
        if found != [[*key]] {
            return Err(format!("the index has {found:?} for tag {tag} of document {key}"));
        }
    }
    Ok(numbers)
}

impl Workload {
    /// Runs one client, which goes to the next node after a failure, and every hundred steps.
    fn run(&self, nodes: &[Ipv4Addr], first_node: usize, progress: &Progress, is_over: &AtomicBool) {
        for node in nodes.iter().cycle().skip(first_node).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            std::thread::sleep(PAUSE);
            let Ok(mut client) = Client::open(*node, TIMEOUT) else { continue };
            for _ in (0..100).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                if let Err(failure) = (self.step)(&mut client, progress) {
                    assert!(is_transient(&failure), "{} through {node}: {failure:?}", self.name);
                    break;
                }
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// Checks the workload's invariant in a keyspace, and that each number lies between the two bounds. The invariant gets time to
    /// hold, because a logged batch may still be replayed.
    pub fn check(&self, node: Ipv4Addr, keyspace: &str, at_least: &Numbers, at_most: &Numbers) {
        let (name, mut found) = (self.name, Numbers::new());
        wait_until(&format!("the {name} in {keyspace} are consistent"), || {
            let read = (self.read)(&mut Client::connect(node), keyspace);
            read.map(|numbers| found = numbers).inspect_err(|error| println!("{name}: {error}")).is_ok()
        });
        for key in at_least.keys().chain(found.keys()) {
            let [least, number, most] =
                [at_least, &found, at_most].map(|numbers| numbers.get(key).copied().unwrap_or(0));
            assert!(
                (least..=most).contains(&number),
                "{name} in {keyspace}: {key} has {number}, not {least} to {most}"
            );
        }
    }
}

/// Runs the clients of all workloads for as long as `body` lasts. `progress` has one entry for each workload.
pub fn under_workloads<T>(nodes: &[Ipv4Addr], progress: &[Progress], body: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let clients = WORKLOADS.iter().zip(progress).flat_map(|pair| std::iter::repeat_n(pair, pair.0.clients));
        for (number, (workload, progress)) in clients.enumerate() {
            let is_over = &is_over;
            scope.spawn(move || workload.run(nodes, number, progress, is_over));
        }
        let _over = Over(&is_over);
        body()
    })
}
