//! Tables whose live data has a constant size keep a bounded size on disk while they are written all the time.

use std::path::Path;
use std::time::{Duration, Instant};

use starling_driver::{ConsistencyLevel, QueryOptions, Session, SessionOptions, Value};

use super::replicas::{Replicas, is_full};
use crate::faults::draw::Draw;
use crate::harness::wait_until;
use crate::log::client::Client;

const GC_GRACE_S: u64 = 2;
/// Cassandra's default.
const LONG_GC_GRACE_S: u64 = 864_000;
/// How long a row is alive. An expired value stays about 12 seconds longer, mostly because the repair watermark lags.
const LIFE_S: u64 = 48;
const ROWS_PER_S: u64 = 25;
const VALUE_BYTES: usize = 20_000;
const LIVE_BYTES: u64 = LIFE_S * ROWS_PER_S * VALUE_BYTES as u64;

/// The table files and commit logs in a data directory.
fn data_files(directory: &Path) -> impl Iterator<Item = std::fs::DirEntry> {
    let files = std::fs::read_dir(directory).unwrap().flatten();
    files.filter(|file| {
        file.path().extension().is_some_and(|extension| extension == "sst" || extension == "blob" || extension == "log")
    })
}

/// Writes row after row at a constant rate, with the further statements that `more` gives for each row's number. Returns
/// each node's size in each second of the run's second half, in multiples of the live size, and the number of rows written.
fn sizes_under_load(replicas: &Replicas, insert: &str, more: impl Fn(u64) -> Option<String>) -> (Vec<f64>, u64) {
    let rows = ROWS_PER_S * LIFE_S * if is_full() { 12 } else { 4 };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let sizes = runtime.block_on(async {
        let session = Session::connect(replicas.cluster.contact_points(), SessionOptions::default()).await.unwrap();
        let (insert, options) = (session.prepare(insert).await.unwrap(), QueryOptions::default());
        let options = options.consistency(ConsistencyLevel::All);
        let (mut draw, began, mut sizes) = (Draw::of(1), Instant::now(), Vec::new());
        for row in 0..rows {
            tokio::time::sleep_until((began + Duration::from_millis(row * 1_000 / ROWS_PER_S)).into()).await;
            let value: Vec<u8> = (0..VALUE_BYTES / 8).flat_map(|_| draw.below(u64::MAX).to_le_bytes()).collect();
            session.execute(&insert, &[Value::BigInt(row as i64), Value::Blob(value.into())], &options).await.unwrap();
            if let Some(statement) = more(row) {
                session.query(&statement, &[], &options).await.unwrap();
            }
            for node in replicas.cluster.nodes().iter().filter(|_| row >= rows / 2 && row % ROWS_PER_S == 0) {
                let bytes: u64 = data_files(&node.data_dir).filter_map(|file| Some(file.metadata().ok()?.len())).sum();
                sizes.push(bytes as f64 / LIVE_BYTES as f64);
            }
        }
        sizes
    });
    (sizes, rows)
}

fn replicas_with(name: &str, gc_grace_s: u64, options: &str) -> Replicas {
    // Other tests write gigabytes to the same disk meanwhile, which can hold up a sync.
    let settings = [("STARLING_ANTI_ENTROPY_INTERVAL", "3s"), ("STARLING_WRITE_REQUEST_TIMEOUT", "60s")];
    let replicas = Replicas::new(name, &settings);
    let columns = "(k int, n bigint, v blob, PRIMARY KEY (k, n))";
    replicas.change(&[&format!("CREATE TABLE sync.t {columns} WITH gc_grace_seconds = {gc_grace_s} {options}")]);
    replicas
}

/// The median, because a compaction holds its input and its output for a moment.
fn assert_within_three_times(mut sizes: Vec<f64>) {
    sizes.sort_by(f64::total_cmp);
    let (median, largest) = (sizes[sizes.len() / 2], sizes[sizes.len() - 1]);
    println!("size on disk: median {median:.2}, largest {largest:.2} times the live size");
    assert!(median <= 3.0, "{sizes:?}");
}

#[test]
fn a_queue_stays_within_three_times_its_live_size() {
    let replicas = replicas_with("steady-queue", GC_GRACE_S, "");
    // The consumer deletes single rows, and now and then all rows so far.
    let consume = |row: u64| {
        let operator = if row.is_multiple_of(100) { "<=" } else { "=" };
        row.checked_sub(LIFE_S * ROWS_PER_S).map(|old| format!("DELETE FROM sync.t WHERE k = 0 AND n {operator} {old}"))
    };
    let (sizes, rows) = sizes_under_load(&replicas, "INSERT INTO sync.t (k, n, v) VALUES (0, ?, ?)", consume);
    assert_within_three_times(sizes);
    let left =
        Client::connect(replicas.cluster.address(0)).query("SELECT n FROM sync.t WHERE k = 0", ConsistencyLevel::All);
    let expected: Vec<u64> = (rows - LIFE_S * ROWS_PER_S..rows).collect();
    let numbers =
        left.unwrap().into_iter().map(|row| u64::from_be_bytes(row[0].as_deref().unwrap().try_into().unwrap()));
    assert_eq!(numbers.collect::<Vec<u64>>(), expected);
}

fn check_time_series(name: &str, gc_grace_s: u64) {
    let options = format!("AND default_time_to_live = {LIFE_S} AND CLUSTERING ORDER BY (n DESC)");
    let replicas = replicas_with(name, gc_grace_s, &options);
    assert_within_three_times(sizes_under_load(&replicas, "INSERT INTO sync.t (k, n, v) VALUES (0, ?, ?)", |_| None).0);
}

#[test]
fn a_time_series_stays_within_three_times_its_live_size() {
    check_time_series("steady-series", GC_GRACE_S);
}

#[test]
fn a_time_series_with_a_long_grace_stays_within_three_times_its_live_size() {
    check_time_series("steady-grace", LONG_GC_GRACE_S);
}

/// `then` runs between the write and the DROP.
fn check_dropped_value_leaves_the_disk(name: &str, then: &str, rows_left: usize) {
    let replicas = Replicas::new(name, &[]);
    let secret = "qJ7x2LpZ0vWk9RtY";
    let is_on_disk = || {
        let files = replicas.cluster.nodes().iter().flat_map(|node| data_files(&node.data_dir));
        let mut contents = files.filter_map(|file| std::fs::read(file.path()).ok());
        contents.any(|bytes| bytes.windows(secret.len()).any(|window| window == secret.as_bytes()))
    };
    let mut client = Client::connect(replicas.cluster.address(0));
    client.query(&format!("INSERT INTO sync.rows (k, v) VALUES (1, '{secret}')"), ConsistencyLevel::All).unwrap();
    client.query(then, ConsistencyLevel::All).unwrap();
    assert!(is_on_disk());
    replicas.change(&["ALTER TABLE sync.rows DROP v"]);
    wait_until("no file has the value", || !is_on_disk());
    assert_eq!(client.query("SELECT k FROM sync.rows", ConsistencyLevel::All).unwrap().len(), rows_left);
}

#[test]
fn the_values_of_a_dropped_column_leave_the_disk() {
    check_dropped_value_leaves_the_disk("dropped-values", "SELECT v FROM sync.rows", 1);
}

#[test]
fn a_deleted_value_leaves_the_disk_when_its_column_is_dropped() {
    check_dropped_value_leaves_the_disk("dropped-deleted", "DELETE FROM sync.rows WHERE k = 1", 0);
}
