//! Tests with real processes and encrypted files: a writer that is killed, one whose disk is full, and one under strace.
//!
//! The writer is this test binary, started with environment variables. It prints a line for each acknowledgement.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::committer::CommitterLimits;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::model::*;
use starling_storage::store::{Store, StoreSettings};
use starling_storage::threads::{CommitterThreads, SyncMode};

const TABLE: TableRef = TableRef { id: TableId(1024), incarnation: 0 };
const FOLDER: &str = "STARLING_TEST_WRITER_FOLDER";
const FIRST: &str = "STARLING_TEST_WRITER_FIRST";
const COUNT: &str = "STARLING_TEST_WRITER_COUNT";
const PERIODIC: &str = "STARLING_TEST_WRITER_PERIODIC";

fn open(folder: &Path) -> Store {
    let keys = Keys::parse(&"a1".repeat(32)).unwrap();
    let engine = RocksEngine::open_encrypted(folder, &RocksSettings::default(), &keys).unwrap();
    Store::open(Arc::new(engine), StoreSettings { shards: 1, ..StoreSettings::default() }).unwrap()
}

fn key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn mutation(number: u64) -> Mutation {
    let content = CellContent::Live { value: Bytes::from(vec![number as u8; 1000]), expiry: None };
    let cells = vec![Cell { path: None, timestamp_us: 1, content }];
    let columns = vec![ColumnData { column: ColumnId(1), deletion: None, cells }];
    let rows = vec![(Bytes::new(), Row { marker: None, deletion: None, columns })];
    let (token, key) = (Token(number as i64), key(number));
    let partition = Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows };
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

/// Prints a line in one system call, bypassing the output capture of the test harness.
fn say(line: &str) {
    std::io::stdout().lock().write_all(format!("{line}\n").as_bytes()).unwrap();
}

/// The writer process; does nothing without its environment variables.
#[test]
fn writer() {
    let Some(folder) = std::env::var_os(FOLDER) else { return };
    let number = |name| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let (first, count) = (number(FIRST), number(COUNT));
    let mode = match std::env::var_os(PERIODIC) {
        Some(_) => SyncMode::Periodic { interval_ms: 3_600_000 },
        None => SyncMode::Batch,
    };
    let store = Arc::new(open(Path::new(&folder)));
    let committers = CommitterThreads::start(store, CommitterLimits::default(), mode).unwrap();
    let (finished, wait) = std::sync::mpsc::channel();
    say("");
    for number in first..first + count {
        let finished = finished.clone();
        let ticket = Box::new(move |outcome: Result<(), _>| {
            match outcome {
                Ok(()) => say(&format!("acked {number}")),
                Err(error) => say(&format!("failed {number} {error}")),
            }
            // The last writes complete while the committers are dropped; nothing waits for them.
            let _ = finished.send(());
        }) as Box<dyn FnOnce(Result<(), starling_storage::store::StoreError>) + Send>;
        if let Err((ticket, error)) = committers.submit(mutation(number), ticket) {
            ticket(Err(error));
        }
        // Up to sixteen writes at a time.
        if number >= first + 16 {
            wait.recv().unwrap();
        }
    }
}

fn writer_command(program: &str, arguments: &[&str], folder: &Path, first: u64, count: u64) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    command.env(FOLDER, folder).env(FIRST, first.to_string()).env(COUNT, count.to_string()).env_remove(PERIODIC);
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

const HARNESS: [&str; 4] = ["rocks_processes::writer", "--exact", "--nocapture", "--test-threads=1"];

fn this_binary() -> String {
    std::env::current_exe().unwrap().to_string_lossy().into_owned()
}

fn acked(line: &str) -> Option<u64> {
    line.strip_prefix("acked ")?.parse().ok()
}

/// Kills the writer after `acks` acknowledgements. Returns all acknowledged writes.
fn kill_after(mut writer: Child, acks: usize) -> Vec<u64> {
    let lines = BufReader::new(writer.stdout.take().unwrap()).lines().map_while(Result::ok);
    let mut numbers = Vec::new();
    for line in lines {
        numbers.extend(acked(&line));
        if numbers.len() == acks {
            writer.kill().unwrap();
        }
    }
    writer.wait().unwrap();
    numbers
}

fn audit(folder: &Path, acked: &[u64]) {
    let store = open(folder);
    for &number in acked {
        let command = ReadCommand {
            table: TABLE,
            has_clustering: false,
            gc_grace_s: 0,
            target: ReadTarget::Partition { token: Token(number as i64), key: key(number) },
            slices: vec![],
            reversed: false,
            row_limit: 1,
            per_partition_limit: 1,
            size_limit_bytes: u32::MAX,
            now_s: 0,
            resume: None,
            narrowing: None,
        };
        let found = store.read(&command).unwrap();
        assert_eq!(found.partitions, [mutation(number).partition], "an acknowledged write is lost");
    }
}

#[test]
fn acknowledged_writes_survive_kill_9() {
    for periodic in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let mut all = Vec::new();
        for round in 0..3 {
            let mut command = writer_command(&this_binary(), &HARNESS, folder.path(), round * 1_000_000, 1_000_000);
            if periodic {
                command.env(PERIODIC, "1");
            }
            let acked = kill_after(command.spawn().unwrap(), 300);
            assert!(acked.len() >= 300, "the writer ended by itself after {}", acked.len());
            all.extend(acked);
            audit(folder.path(), &all);
        }
    }
}

/// After a failed write nothing more is acknowledged, and earlier acknowledged writes are kept.
#[test]
fn after_a_failed_write_nothing_is_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    // A limit on file sizes stands in for a full disk: writes to the log fail.
    let script = "trap '' XFSZ; ulimit -f 600; exec \"$0\" \"$@\"";
    let binary = this_binary();
    let arguments = [&["-c", script, binary.as_str()][..], &HARNESS].concat();
    let mut writer = writer_command("sh", &arguments, folder.path(), 0, 3000).spawn().unwrap();
    let lines = BufReader::new(writer.stdout.take().unwrap()).lines().map_while(Result::ok);
    let (mut numbers, mut failed) = (Vec::new(), 0);
    for line in lines {
        if let Some(number) = acked(&line) {
            assert_eq!(failed, 0, "{line} after a failed write");
            numbers.push(number);
        } else if line.starts_with("failed ") {
            failed += 1;
        }
    }
    writer.wait().unwrap();
    assert!(!numbers.is_empty() && failed > 16, "{} acked, {failed} failed", numbers.len());
    audit(folder.path(), &numbers);
}

/// Counts the acknowledgements in a trace, and those that were printed before the log was synced.
fn unsynced_acknowledgements(trace: &str) -> (usize, usize) {
    let mut is_dirty = false;
    let mut syncing: HashSet<&str> = HashSet::new();
    let (mut acknowledgements, mut unsynced) = (0, 0);
    for line in trace.lines() {
        let (process, call) = line.split_once(' ').unwrap_or((line, ""));
        let call = call.trim_start();
        let is_log = call.contains(".log>");
        let is_sync = call.starts_with("fdatasync(") || call.starts_with("fsync(");
        if call.starts_with("write(") && is_log {
            is_dirty = true;
        } else if is_sync && is_log && call.contains("unfinished") {
            syncing.insert(process);
        } else if (is_sync && is_log || call.contains("sync resumed") && syncing.remove(process))
            && call.ends_with("= 0")
        {
            is_dirty = false;
        } else if call.starts_with("write(1<") && call.contains("\"acked ") {
            acknowledgements += 1;
            unsynced += usize::from(is_dirty);
        }
    }
    (acknowledgements, unsynced)
}

fn trace_writer(periodic: bool) -> Option<(usize, usize)> {
    let folder = tempfile::tempdir().unwrap();
    let trace = folder.path().join("trace");
    let (binary, trace_name) = (this_binary(), trace.to_string_lossy().into_owned());
    let options = ["-f", "-y", "-e", "trace=fsync,fdatasync,write", "-o", &trace_name, &binary];
    let arguments = [&options[..], &HARNESS].concat();
    let mut command = writer_command("strace", &arguments, &folder.path().join("store"), 0, 100);
    if periodic {
        command.env(PERIODIC, "1");
    }
    let mut writer = command.spawn().ok()?;
    let lines = BufReader::new(writer.stdout.take()?).lines().map_while(Result::ok);
    let printed = lines.filter(|line| acked(line).is_some()).count();
    if !writer.wait().ok()?.success() {
        return None;
    }
    assert_eq!(printed, 100);
    Some(unsynced_acknowledgements(&std::fs::read_to_string(&trace).unwrap()))
}

/// In batch mode the log is synced before each acknowledgement. The same check detects a writer that does not sync.
#[test]
fn the_log_is_synced_before_each_acknowledgement() {
    let Some((acknowledgements, unsynced)) = trace_writer(false) else {
        let is_reported =
            std::env::var_os("NEXTEST").is_none() || std::env::var_os("TEST_SKIPS_ARE_REPORTED").is_some();
        assert!(is_reported, "strace is missing or may not trace");
        let note = b"skipped: the_log_is_synced_before_each_acknowledgement (strace is missing or may not trace)\n";
        std::io::stderr().write_all(note).unwrap();
        return;
    };
    assert_eq!((acknowledgements, unsynced), (100, 0));
    let (acknowledgements, unsynced) = trace_writer(true).unwrap();
    assert_eq!(acknowledgements, 100);
    assert!(unsynced > 0, "the check does not notice missing syncs");
}
