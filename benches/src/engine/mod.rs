//! `starling bench engine`: runs a load directly on the storage engine in this process. It shows what storage costs
//! without network, CQL and replication.

mod rows;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use starling_storage::committer::CommitterLimits;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Direction, Durability, Space};
use starling_storage::store::{Store, StoreError, StoreSettings};
use starling_storage::threads::{CommitterThreads, Completion, SyncMode};

use crate::args::Length;
use crate::keys;
use crate::outcome::histogram;
use crate::processes::{self, Processes};
use rows::Rows;

/// A node's default `commitlog_sync_period`, in milliseconds.
const SYNC_INTERVAL_MS: u64 = 1_000;
/// Rows per commit while the data is loaded.
const LOAD_BATCH: u64 = 128;
/// RocksDB settings, with the sizes of a node with default configuration.
const ROCKS: RocksSettings = RocksSettings {
    block_cache_bytes: 256 << 20,
    write_buffer_bytes: (128 << 20) / 3,
    wal_bytes_max: 256 << 20,
    background_jobs: 2,
    open_files_max: 512,
    successive_merges_max: 0,
    may_lose_tail: false,
};

/// Arguments of `starling bench engine`.
#[derive(Args, Clone, Debug)]
pub struct EngineArgs {
    /// What to do.
    #[arg(long, value_enum, default_value = "write")]
    pub workload: EngineWorkload,
    /// When a write is acknowledged: `commitlog_sync` of a node.
    #[arg(long, value_enum, default_value = "batch")]
    pub durability: CommitlogSync,
    /// Keys that operations choose from, uniformly.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..=1 << 40))]
    pub keys: u64,
    /// Size of a value in bytes.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(0..=16 << 20))]
    pub value_bytes: u32,
    /// Writes in flight.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=16_000))]
    pub in_flight: u32,
    /// Threads that read; each has one read in flight.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub readers: u32,
    /// Size of the block cache, in MiB.
    #[arg(long, value_name = "MIB", default_value_t = 256, value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub block_cache: u64,
    /// Encrypt the files.
    #[arg(long)]
    pub encrypted: bool,
    /// Seconds before measuring.
    #[arg(long, value_name = "SECONDS", default_value_t = 2)]
    pub warmup: u64,
    /// Operations before measuring, instead of seconds.
    #[arg(long, value_name = "N", conflicts_with = "warmup", value_parser = clap::value_parser!(u64).range(1..=1 << 50))]
    pub warmup_operations: Option<u64>,
    /// Seconds of measuring.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub duration: u64,
    /// Seed of the sequence of keys.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Parent of the temporary data directory, which is removed at the end. Default: the system's temporary directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Write the figures to a file as JSON.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

/// What a run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EngineWorkload {
    /// Writes of one row, through the committer threads.
    Write,
    /// Reads of one row by its key, one after the other.
    Read,
    /// Walks over all rows with RocksDB's iterator, without decoding them. An operation is one whole walk.
    Scan,
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CommitlogSync {
    /// After the sync of its batch.
    Batch,
    /// After it is written; the log is synced twice a second.
    Periodic,
}

impl CommitlogSync {
    /// All modes.
    pub const ALL: [CommitlogSync; 2] = [CommitlogSync::Batch, CommitlogSync::Periodic];

    /// The value of a node's setting `commitlog_sync`.
    pub fn name(self) -> &'static str {
        match self {
            CommitlogSync::Batch => "batch",
            CommitlogSync::Periodic => "periodic",
        }
    }

    fn mode(self) -> SyncMode {
        match self {
            CommitlogSync::Batch => SyncMode::Batch,
            CommitlogSync::Periodic => SyncMode::Periodic { interval_ms: SYNC_INTERVAL_MS },
        }
    }
}

/// Runs the load and prints the results.
///
/// # Errors
/// The store cannot be opened, or an operation fails.
pub fn run(args: &EngineArgs) -> Result<()> {
    let parent = args.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("starling-bench-engine-").tempdir_in(&parent);
    let folder = folder.with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    let figures = measure(args, folder.path())?;
    crate::output::print(&format!("{}\n", line(args, &figures)))?;
    if let Some(path) = &args.json {
        let text = serde_json::to_string_pretty(&figures)?;
        std::fs::write(path, text + "\n").with_context(|| format!("{} cannot be written", path.display()))?;
    }
    Ok(())
}

fn measure(args: &EngineArgs, folder: &Path) -> Result<Value> {
    // Any key costs the same.
    let keys = if args.encrypted { Keys::parse(&"5a".repeat(32))? } else { Keys::default() };
    let settings = RocksSettings { block_cache_bytes: (args.block_cache << 20) as usize, ..ROCKS };
    let engine = Arc::new(RocksEngine::open_encrypted(folder, &settings, &keys)?);
    let store = Arc::new(Store::open(engine, StoreSettings::default())?);
    let rows = Rows::new(args.seed, args.keys, args.value_bytes as usize);
    let warmup = args.warmup_operations.map_or(Length::Seconds(args.warmup), Length::Operations);
    let duration = Length::Seconds(args.duration);
    match args.workload {
        EngineWorkload::Write => {
            share_marks(&store, &rows)?;
            let committers = CommitterThreads::start(store, CommitterLimits::default(), args.durability.mode())?;
            let mut load = WriteLoad::new(&rows, &committers, args.in_flight);
            load.run(!args.seed, warmup)?;
            observed(args.duration, || load.run(args.seed, duration))
        }
        EngineWorkload::Read => {
            fill(&store, &rows, args.keys)?;
            read_in_parallel(args.readers, &rows, &store, !args.seed, warmup)?;
            observed(args.duration, || read_in_parallel(args.readers, &rows, &store, args.seed, duration))
        }
        EngineWorkload::Scan => {
            fill(&store, &rows, args.keys)?;
            scan(&store, args.keys, warmup)?;
            observed(args.duration, || scan(&store, args.keys, duration))
        }
    }
}

/// Lets writes share their mark for anti-entropy, as a node does after a table's first write. Else each would write two keys.
fn share_marks(store: &Store, rows: &Rows) -> Result<()> {
    store.commit(&[rows.mutation(0, 0)], Durability::NoSync)?;
    Ok(store.trees().learn_leaves()?)
}

/// Writes each row once.
fn fill(store: &Store, rows: &Rows, keys: u64) -> Result<()> {
    share_marks(store, rows)?;
    for start in (0..keys).step_by(LOAD_BATCH as usize) {
        let batch: Vec<_> = (start..keys.min(start + LOAD_BATCH)).map(|key| rows.mutation(key, 1)).collect();
        store.commit(&batch, Durability::NoSync)?;
    }
    settle(store);
    Ok(())
}

/// Walks over all rows again and again and returns how long that took, in microseconds.
fn scan(store: &Store, keys: u64, length: Length) -> Result<Histogram<u64>> {
    let (mut latency_us, start) = (histogram(), Instant::now());
    while !length.is_over(start.elapsed(), latency_us.len()) {
        let (began, snapshot, mut found) = (Instant::now(), store.engine().snapshot()?, 0);
        let mut cursor = snapshot.cursor(Space::Rows, &[], &[0xFF], Direction::Forward)?;
        while cursor.advance()? {
            found += u64::from(!cursor.key().is_empty() && !cursor.value().is_empty());
        }
        if found != keys {
            bail!("{found} of {keys} rows are found");
        }
        latency_us.saturating_record(u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    Ok(latency_us)
}

/// Waits until what was written is compacted, or for ten minutes.
fn settle(store: &Store) {
    let is_busy = || store.engine().stats().is_some_and(|stats| stats.compactions_running + stats.flushes_running > 0);
    let (mut quiet, began) = (0, Instant::now());
    while quiet < 5 && began.elapsed() < Duration::from_secs(600) {
        std::thread::sleep(Duration::from_millis(100));
        quiet = if is_busy() { 0 } else { quiet + 1 };
    }
}

/// Runs `work` and returns its throughput and latencies, with the CPU time that each group of threads used.
fn observed(duration_s: u64, work: impl FnOnce() -> Result<Histogram<u64>>) -> Result<Value> {
    let pid = std::process::id();
    let process = Processes::new(&[pid])?;
    let (before, threads_before) = (process.sample()?, processes::threads(pid)?);
    let started = Instant::now();
    let latency_us = work()?;
    let elapsed = started.elapsed().max(Duration::from_secs(duration_s));
    let usage = process.sample()?.since(&before);
    let operations = latency_us.len().max(1) as f64;
    let per_operation = |time: Duration| time.as_micros() as f64 / operations;
    let threads: BTreeMap<String, f64> = processes::threads(pid)?
        .into_iter()
        .map(|(name, time)| {
            let used = time.saturating_sub(threads_before.get(&name).copied().unwrap_or_default());
            (name, per_operation(used))
        })
        .collect();
    // Leaves out the thread that generates the load and waits for it.
    let of_engine: f64 = threads
        .iter()
        .filter(|(name, _)| ["committer", "rocksdb"].iter().any(|prefix| name.starts_with(prefix)))
        .map(|(_, time)| time)
        .sum();
    let quantile = |quantile| latency_us.value_at_quantile(quantile);
    let total: Duration = usage.0.iter().map(|usage| usage.user + usage.system).sum();
    Ok(json!({
        "operations": latency_us.len(),
        "throughput_per_s": operations / elapsed.as_secs_f64(),
        "latency_us": {"p50": quantile(0.5), "p99": quantile(0.99), "p99.9": quantile(0.999), "max": latency_us.max()},
        "cpu_us_per_operation": per_operation(total),
        "engine_threads_cpu_us_per_operation": of_engine,
        "threads_cpu_us_per_operation": threads,
        "resident_bytes": usage.0.first().map(|usage| usage.resident_bytes),
    }))
}

fn line(args: &EngineArgs, figures: &Value) -> String {
    let number = |name: &str| figures[name].as_f64().unwrap_or(0.0);
    let latency_ms = |name: &str| figures["latency_us"][name].as_f64().unwrap_or(0.0) / 1e3;
    format!(
        "{:?} {}: {:.0}/s  p50 {:.3} ms  p99 {:.3} ms  CPU {:.2} us/op, of it committer and RocksDB {:.2}",
        args.workload,
        args.durability.name(),
        number("throughput_per_s"),
        latency_ms("p50"),
        latency_ms("p99"),
        number("cpu_us_per_operation"),
        number("engine_threads_cpu_us_per_operation")
    )
}

/// Reports the end of a write to the thread that submitted it.
struct Ticket {
    started: Instant,
    done: SyncSender<(Instant, Result<(), StoreError>)>,
}

impl Completion for Ticket {
    fn complete(self, outcome: Result<(), StoreError>) {
        // The channel has room for all writes in flight. After the run it has no receiver, which is fine.
        let _ = self.done.try_send((self.started, outcome));
    }
}

struct WriteLoad<'a> {
    rows: &'a Rows,
    committers: &'a CommitterThreads<Ticket>,
    in_flight: u32,
    /// Timestamp of the last write in microseconds, increased for each one like those of a node.
    timestamp_us: i64,
}

impl<'a> WriteLoad<'a> {
    fn new(rows: &'a Rows, committers: &'a CommitterThreads<Ticket>, in_flight: u32) -> Self {
        WriteLoad { rows, committers, in_flight, timestamp_us: 0 }
    }

    /// Writes for the given length and returns the latencies, in microseconds.
    fn run(&mut self, seed: u64, length: Length) -> Result<Histogram<u64>> {
        let mut latency_us = histogram();
        let (done, ended) = mpsc::sync_channel(self.in_flight as usize);
        let start = Instant::now();
        let mut in_flight = 0;
        let mut index = 0;
        loop {
            let is_over = length.is_over(start.elapsed(), index);
            if is_over && in_flight == 0 {
                return Ok(latency_us);
            }
            while !is_over && in_flight < self.in_flight {
                self.submit(keys::random(seed, index), &done)?;
                in_flight += 1;
                index += 1;
            }
            in_flight -= take(&ended, &mut latency_us)?;
        }
    }

    fn submit(&mut self, random: u64, done: &SyncSender<(Instant, Result<(), StoreError>)>) -> Result<()> {
        self.timestamp_us += 1;
        let mutation = self.rows.mutation(self.rows.key(random), self.timestamp_us);
        let ticket = Ticket { started: Instant::now(), done: done.clone() };
        match self.committers.submit(mutation, ticket) {
            Ok(()) => Ok(()),
            Err((_, error)) => bail!("a write is refused: {error}"),
        }
    }
}

/// Waits until a write has ended. Returns how many have ended by then, and records their latencies.
fn take(ended: &Receiver<(Instant, Result<(), StoreError>)>, latency_us: &mut Histogram<u64>) -> Result<u32> {
    let mut count = 0;
    let mut next = Some(ended.recv()?);
    while let Some((started, outcome)) = next {
        outcome?;
        latency_us.saturating_record(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
        count += 1;
        next = ended.try_recv().ok();
    }
    Ok(count)
}

/// Reads rows on several threads, each of other keys.
fn read_in_parallel(threads: u32, rows: &Rows, store: &Store, seed: u64, length: Length) -> Result<Histogram<u64>> {
    let length = match length {
        Length::Operations(count) => Length::Operations(count.div_ceil(u64::from(threads))),
        seconds => seconds,
    };
    std::thread::scope(|scope| {
        let reading: Vec<_> = (0..threads)
            .map(|thread| scope.spawn(move || read(rows, store, keys::random(seed, u64::from(thread)), length)))
            .collect();
        let mut latency_us = histogram();
        for thread in reading {
            latency_us.add(thread.join().map_err(|_| anyhow!("a reader has panicked"))??)?;
        }
        Ok(latency_us)
    })
}

/// Reads rows one after the other for the given length and returns the latencies, in microseconds.
fn read(rows: &Rows, store: &Store, seed: u64, length: Length) -> Result<Histogram<u64>> {
    let mut latency_us = histogram();
    let start = Instant::now();
    let mut before = start;
    let mut index = 0;
    while !length.is_over(before - start, index) {
        let key = rows.key(keys::random(seed, index));
        if store.read(&rows.read(key))?.partitions.is_empty() {
            bail!("key {key} is not found");
        }
        let now = Instant::now();
        latency_us.saturating_record(u64::try_from((now - before).as_micros()).unwrap_or(u64::MAX));
        before = now;
        index += 1;
    }
    Ok(latency_us)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let engine = Arc::new(RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap());
        let store = Arc::new(Store::open(engine, StoreSettings::default()).unwrap());
        let rows = Rows::new(1, 1, 200);
        assert!(read(&rows, &store, 1, Length::Operations(1)).is_err(), "nothing is there yet");
        assert!(scan(&store, 1, Length::Operations(1)).is_err());
        let committers = CommitterThreads::start(store.clone(), CommitterLimits::default(), SyncMode::Batch).unwrap();
        share_marks(&store, &rows).unwrap();
        let mut load = WriteLoad::new(&rows, &committers, 16);
        assert!(load.run(1, Length::Operations(100)).unwrap().len() >= 100);
        assert_eq!(store.trees().tree_stats().marks, 2, "that of the first row, and that of the table");
        assert_eq!(read(&rows, &store, 1, Length::Operations(5)).unwrap().len(), 5);
        assert_eq!(scan(&store, 1, Length::Operations(2)).unwrap().len(), 2);
        assert_eq!(read_in_parallel(3, &rows, &store, 1, Length::Operations(9)).unwrap().len(), 9);
    }
}
