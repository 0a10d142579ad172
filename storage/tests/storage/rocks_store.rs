//! The store on RocksDB: the common behaviours, disk space, and damaged files.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::{HostId, Token};
use starling_storage::committer::Write;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Durability, Engine, EngineError, Space, StagedEntries};
use starling_storage::hints::{Hint, HintLimits};
use starling_storage::key;
use starling_storage::model::*;
use starling_storage::store::stream::Streamed;
use starling_storage::store::*;

use crate::common::*;
use crate::suite::*;

fn small() -> RocksSettings {
    let defaults = RocksSettings::default();
    RocksSettings { block_cache_bytes: 1 << 20, write_buffer_bytes: 256 << 10, successive_merges_max: 3, ..defaults }
}

/// A key for files.
fn keys() -> Keys {
    Keys::parse(&"a1".repeat(32)).unwrap()
}

/// An engine in a temporary directory, with encrypted files.
fn with_engine<T>(run: impl FnOnce(Arc<dyn Engine>) -> T) -> T {
    let folder = tempfile::tempdir().unwrap();
    run(Arc::new(RocksEngine::open_encrypted(folder.path(), &small(), &keys()).unwrap()))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(10) })]

    #[test]
    fn reads_agree_with_the_model(steps in vec(step(), 1..24), reads in vec(random_read(), 1..6)) {
        with_engine(|engine| agrees_with_the_model(engine, steps, reads));
    }

    #[test]
    fn stores_converge(mutations in vec(mutation(), 0..12)) {
        with_engine(|one| with_engine(|other| converges([one, other], mutations)));
    }

    #[test]
    fn streamed_ranges_merge(streamed in vec(mutation(), 0..8), there in vec(mutation(), 0..8)) {
        with_engine(|one| with_engine(|other| streams_merge([one, other], streamed, there)));
    }

    #[test]
    fn what_changes_meanwhile_follows(before in vec(mutation(), 0..8), then in vec(mutation(), 0..8)) {
        with_engine(|one| with_engine(|other| changes_follow_a_copy([one, other], &before, &then)));
    }

    #[test]
    fn maintenance_at_different_times_does_not_change_digests(steps in vec((mutation(), step(), step()), 1..8)) {
        with_engine(|one| with_engine(|other| digests_do_not_tell_of_upkeep([one, other], steps)));
    }

    #[test]
    fn the_engine_is_an_ordered_map(steps in vec(any::<(u8, u8, u8)>(), 0..40)) {
        with_engine(|engine| is_an_ordered_map(engine, steps));
    }

    #[test]
    fn purging_leaves_nothing(mutations in vec(mutation(), 0..12)) {
        with_engine(|engine| purges_to_nothing(engine, mutations));
    }
}

#[test]
fn metadata_and_incarnations() {
    with_engine(keeps_metadata_and_refuses_old_incarnations);
}

#[test]
fn damaged_fragments() {
    with_engine(reports_damaged_fragments);
}

/// Incompressible bytes.
pub fn noise(seed: u64, length: usize) -> Bytes {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    (0..length).map(|_| next()).collect()
}

pub fn row_of(number: u64, expiry: Option<Expiry>) -> Row {
    let content = CellContent::Live { value: noise(number, 1024), expiry };
    let cells = vec![Cell { path: None, timestamp_us: 1, content }];
    Row { marker: None, deletion: None, columns: vec![ColumnData { column: ColumnId(1), deletion: None, cells }] }
}

pub fn mutation_of(number: u64, change: impl FnOnce(&mut Partition)) -> Mutation {
    let (token, key) = (Token(number as i64), Bytes::copy_from_slice(&number.to_be_bytes()));
    let mut partition =
        Partition { token, key, deletion: None, range_tombstones: vec![], static_row: None, rows: vec![] };
    change(&mut partition);
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

#[test]
fn foreign_blocks_change_nothing() {
    let mutations = [1, 2].map(|number| mutation_of(number, |p| p.rows = vec![(clustering(0), row_of(number, None))]));
    with_engine(|engine| refuses_foreign_blocks(engine, &mutations));
}

/// Much data is ingested as files, which merge with newer rows and are there after a restart.
#[test]
fn large_streams_become_files() {
    let row = |number| mutation_of(number, |p| p.rows = vec![(clustering(0), row_of(number, None))]);
    let newer = |number| {
        let mut mutation = row(number);
        restamp(&mut mutation, |timestamp_us| timestamp_us + 1);
        mutation
    };
    let streamed: Vec<Mutation> = (0..32_000).map(row).collect();
    let there: Vec<Mutation> = (0..32_000).step_by(800).map(newer).collect();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ingest-7"), "of a crashed process").unwrap();
    let expected = with_engine(|source| {
        let source = open(&source);
        source.commit(&streamed, Durability::NoSync).unwrap();
        let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open(folder.path(), &small()).unwrap());
        let target = open(&engine);
        target.commit(&there, Durability::NoSync).unwrap();
        let ranges = [(Token::MIN, Token(7_999)), (Token(15_999), Token(24_000)), (Token(24_000), Token::MAX)];
        stream(&source, &target, &ranges, Streamed::All, 100_000);
        let missing = ReadTarget::TokenRange { start: Token(7_999), end: Token(15_999) };
        assert_eq!(target.read(&ReadCommand { target: missing, ..read_all() }).unwrap().partitions.len(), 10);
        stream(&source, &target, &[(Token(7_999), Token(15_999))], Streamed::All, 100_000);
        source.commit(&there, Durability::NoSync).unwrap();
        source.read(&read_all()).unwrap()
    });
    let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open(folder.path(), &small()).unwrap());
    assert!(open(&engine).read(&read_all()).unwrap() == expected);
    assert_eq!(files(folder.path(), "ingest-7"), Vec::<std::path::PathBuf>::new());
}

#[test]
fn deleted_and_expired_data_leaves_the_disk() {
    with_engine(|engine| {
        let store = open(&engine);
        let expiry = Some(Expiry { ttl_s: 10, expires_at_s: NOW_S });
        let rows: Vec<Mutation> = (0..2000)
            .map(|number| {
                let row = row_of(number, expiry.filter(|_| number % 2 == 0));
                mutation_of(number, |partition| partition.rows.push((clustering(1), row)))
            })
            .collect();
        store.commit(&rows, Durability::Sync).unwrap();
        engine.compact().unwrap();
        let full = engine.size().live_bytes;
        assert!(full > 1_500_000, "{full}");
        let deletion = Deletion { timestamp_us: 2, local_deletion_time_s: NOW_S, issue_stamp: 0 };
        let deletions: Vec<Mutation> = (0..2000)
            .filter(|number| number % 2 == 1)
            .map(|number| match number % 3 {
                0 => mutation_of(number, |partition| partition.deletion = Some(deletion)),
                1 => {
                    let row = Row { deletion: Some(deletion), ..Row::default() };
                    mutation_of(number, |partition| partition.rows.push((clustering(1), row)))
                }
                _ => {
                    let range = RangeTombstone { start: clustering(0), end: clustering(5), deletion };
                    mutation_of(number, |partition| partition.range_tombstones.push(range))
                }
            })
            .collect();
        store.commit(&deletions, Durability::Sync).unwrap();
        let (purge_before_s, now_s) = (NOW_S + 90, NOW_S + 100);
        let rules = PurgeRules {
            table: TABLE,
            purge_before_s,
            stub_before_s: now_s,
            now_s,
            gc_grace_s: 10,
            may_be_downgraded: false,
        };
        let mut pass = store.begin_purge(rules).unwrap();
        while !pass.is_done() {
            assert_eq!(store.purge_some(&mut pass, purge_before_s).unwrap().postponed, 0);
        }
        engine.compact().unwrap();
        let left = engine.size().live_bytes;
        assert!(left < full / 50, "{left} of {full} bytes are left");
        assert_eq!(store.read(&read_all()), Ok(ReadResult::default()));
    });
}

fn files(folder: &Path, ending: &str) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.to_string_lossy().ends_with(ending)).collect()
}

fn copy_folder(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        std::fs::copy(&path, to.join(path.file_name().unwrap())).unwrap();
    }
}

/// Whatever byte is flipped, the store reports it or has lost nothing.
#[test]
fn damage_is_reported_never_skipped() {
    for keys in [Keys::default(), keys()] {
        damage_is_reported(&keys);
    }
}

fn damage_is_reported(keys: &Keys) {
    let folder = tempfile::tempdir().unwrap();
    let command = ReadCommand { size_limit_bytes: u32::MAX, ..read_all() };
    let whole = {
        let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open_encrypted(folder.path(), &small(), keys).unwrap());
        let store = open(&engine);
        for number in 0..40 {
            let row = row_of(number, None);
            let mutation = mutation_of(number, |partition| partition.rows.push((clustering(1), row)));
            store.commit(&[mutation], Durability::Sync).unwrap();
            if number == 20 {
                engine.flush().unwrap();
            }
        }
        store.read(&command).unwrap()
    };
    let mut reported = 0;
    let damaged_files: Vec<_> = files(folder.path(), ".sst").into_iter().chain(files(folder.path(), ".log")).collect();
    assert!(damaged_files.len() >= 2);
    for file in damaged_files {
        let length = std::fs::metadata(&file).unwrap().len() as usize;
        for part in 0..8 {
            if length == 0 {
                continue;
            }
            let copy = tempfile::tempdir().unwrap();
            copy_folder(folder.path(), copy.path());
            let damaged = copy.path().join(file.file_name().unwrap());
            let mut bytes = std::fs::read(&damaged).unwrap();
            bytes[part * length / 8 + 9.min(length / 8)] ^= 0x40;
            std::fs::write(&damaged, bytes).unwrap();
            let engine = RocksEngine::open_encrypted(copy.path(), &small(), keys).map_err(StoreError::from);
            let outcome = engine.and_then(|engine| {
                let engine: Arc<dyn Engine> = Arc::new(engine);
                Store::open(engine, settings())?.read(&command)
            });
            match outcome {
                Ok(found) => assert_eq!(found, whole, "{} part {part}: data was skipped", file.display()),
                Err(StoreError::Engine(EngineError::Corrupt(message))) => {
                    reported += 1;
                    let is_named = message.contains(".sst") || message.contains(".log");
                    assert!(is_named, "no file is named: {message}");
                }
                Err(error) => {
                    reported += 1;
                    assert!(matches!(error, StoreError::Engine(EngineError::Open(_))), "{error}");
                }
            }
        }
    }
    assert!(reported >= 8, "{reported}");
}

/// The store itself keeps all tables, and the checkpoint gives back the disk space of those that it is not to have.
#[test]
fn a_checkpoint_is_narrowed_to_some_tables() {
    let folder = tempfile::tempdir().unwrap();
    let rocks = Arc::new(RocksEngine::open_encrypted(folder.path(), &small(), &keys()).unwrap());
    let engine: Arc<dyn Engine> = rocks;
    let tables = [1024, 1025, 1026].map(TableId);
    let key = |id: TableId, number: u32| {
        key::row_key(TableRef { id, incarnation: 3 }, Token(i64::from(number)), &number.to_be_bytes(), &[1])
    };
    for table in tables {
        // So much that each table has a file of its own.
        let entries = (0..18).map(|number| (key(table, number).into(), noise(number.into(), 1 << 20))).collect();
        let StagedEntries::OnDisk(file) = engine.stage(Space::Rows, entries, usize::MAX).unwrap() else {
            panic!("too little for a file")
        };
        engine.ingest(vec![file]).unwrap();
    }
    let store = open(&engine);
    store.checkpoint("some", &[TableId(1025)]).unwrap();
    assert!(store.has_untrimmed_checkpoint().unwrap());
    // A crash while it is narrowed leaves it there.
    let part = folder.path().join("snapshots/some");
    std::fs::rename(&part, folder.path().join("snapshots/.changing-some")).unwrap();
    drop((store, engine));
    let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open_encrypted(folder.path(), &small(), &keys()).unwrap());
    let store = open(&engine);
    assert!(part.is_dir());
    let (name, only) = store.next_untrimmed_checkpoint().unwrap().unwrap();
    assert_eq!((name.as_str(), &only[..]), ("some", &[TableId(1025)][..]));
    assert_eq!(store.next_untrimmed_checkpoint().unwrap(), None);
    store.trim_checkpoint(&name, &only).unwrap();

    let size_bytes: u64 = files(&part, ".sst").iter().map(|file| std::fs::metadata(file).unwrap().len()).sum();
    assert!(size_bytes < 20 << 20, "{size_bytes}");
    let kept: Arc<dyn Engine> = Arc::new(RocksEngine::open_encrypted_checkpoint(&part, &keys()).unwrap());
    for table in tables {
        for number in 0..18 {
            assert!(engine.get(Space::Rows, &key(table, number)).unwrap().is_some());
            assert_eq!(kept.get(Space::Rows, &key(table, number)).unwrap().is_some(), only.contains(&table));
        }
    }
    let kept = Store::open(kept, StoreSettings { is_read_only: true, ..settings() }).unwrap();
    assert_eq!(kept.checkpoint_tables().unwrap(), Some(only));
    store.remove_checkpoint("some").unwrap();
    assert!(!part.exists());
}

#[test]
fn failed_flushes_are_counted() {
    let folder = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(folder.path(), &small()).unwrap();
    let mut batch = Batch::new();
    batch.put(Space::Meta, Bytes::from_static(b"k"), Bytes::from_static(b"v"));
    engine.write(batch, Durability::Sync).unwrap();
    assert_eq!(engine.stats().unwrap().background_errors, 0);
    // Where the next files would be.
    (0..100).for_each(|number| _ = std::fs::create_dir(folder.path().join(format!("{number:06}.sst"))));
    assert!(engine.flush().is_err());
    assert!(engine.stats().unwrap().background_errors > 0);
}

#[test]
fn a_store_is_opened_once() {
    let folder = tempfile::tempdir().unwrap();
    let _engine = RocksEngine::open(folder.path(), &small()).unwrap();
    let staged = folder.path().join("ingest-0");
    std::fs::write(&staged, "of the one that has it open").unwrap();
    assert!(matches!(RocksEngine::open(folder.path(), &small()), Err(EngineError::Open(_))));
    assert!(staged.exists());
}

/// With incompressible hints the size on disk stays below its limit, and is reclaimed.
#[test]
fn hints_stay_within_their_bound_on_disk() {
    let limits = HintLimits { size_bytes_max: 8 << 20, ..HintLimits::default() };
    let target = HostId(uuid::Uuid::from_u128(1));
    let mut noise = 1u64;
    let mut hint = || {
        let mut next = || {
            noise = noise.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
            (noise >> 56) as u8
        };
        let mutation = (0..10_000).map(|_| next()).collect::<Vec<u8>>().into();
        Write::Hint(Hint { target, token: Token(1), created_ms: 1, must_sync: false, mutation })
    };
    with_engine(|engine| {
        let store = Store::open(engine.clone(), StoreSettings { hints: limits, ..settings() }).expect("opens");
        for _ in 0..3 {
            let mut refused = 0;
            for _ in 0..100 {
                let hints: Vec<Write> = (0..20).map(|_| hint()).collect();
                refused += store.commit_each(hints.iter(), Durability::NoSync).expect("commits").refused.len();
            }
            assert!((1_000..1_400).contains(&refused), "{refused} of 2,000 were refused");
            engine.flush().expect("flushes");
            let taken = engine.space_bytes(Space::Hints);
            assert!(taken <= limits.size_bytes_max, "{taken} bytes");
            while let Some((_, summary)) = store.hints().pending().first() {
                let some = store.hints().read(target, summary.first, 100, u64::MAX).expect("reads");
                let size_bytes = some.iter().map(|hint| hint.size_bytes()).sum();
                let before = some.last().expect("what is counted is there").number + 1;
                store.hints().remove(target, before, some.len() as u64, size_bytes).expect("removes");
            }
            store.hints().reclaim_space().expect("gives the disk back");
            let left = engine.space_bytes(Space::Hints);
            assert!(left < 1 << 20, "{left} bytes of what was delivered");
        }
    });
}

/// If it is allowed, a store opens without the damaged end of its log, reports that until it is acknowledged, and has
/// all other data.
#[test]
fn a_damaged_end_of_the_log_is_dropped_only_if_allowed() {
    for keys in [Keys::default(), keys()] {
        a_damaged_end_is_dropped(&keys);
    }
}

fn a_damaged_end_is_dropped(keys: &Keys) {
    let folder = tempfile::tempdir().unwrap();
    let write = |engine: &RocksEngine, number: u32| {
        let mut batch = Batch::new();
        batch.put(Space::Meta, number.to_be_bytes().to_vec(), vec![7; 500]);
        engine.write(batch, Durability::Sync).unwrap();
    };
    let engine = RocksEngine::open_encrypted(folder.path(), &small(), keys).unwrap();
    (0..200).for_each(|number| write(&engine, number));
    drop(engine);
    let logs = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let log = logs.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap();
    let whole = std::fs::read(&log).unwrap();
    let open_damaged = |at: usize, may_lose_tail: bool| {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        std::fs::write(&log, damaged).unwrap();
        RocksEngine::open_encrypted(folder.path(), &RocksSettings { may_lose_tail, ..small() }, keys)
    };
    for (at, may_lose_tail) in [(whole.len() - 20, false), (10_000, false), (10_000, true)] {
        assert!(matches!(open_damaged(at, may_lose_tail), Err(EngineError::Corrupt(_))), "at {at}, {may_lose_tail}");
    }
    let engine = open_damaged(whole.len() - 20, true).unwrap();
    let has = |engine: &RocksEngine, number: u32| engine.get(Space::Meta, &number.to_be_bytes()).unwrap().is_some();
    assert!(engine.has_lost_tail() && has(&engine, 0) && has(&engine, 198) && !has(&engine, 199));
    write(&engine, 199);
    drop(engine);
    let engine = RocksEngine::open_encrypted(folder.path(), &small(), keys).unwrap();
    assert!(engine.has_lost_tail() && has(&engine, 199), "nobody has noted it yet");
    engine.acknowledge_lost_tail().unwrap();
    drop(engine);
    assert!(!RocksEngine::open_encrypted(folder.path(), &small(), keys).unwrap().has_lost_tail());
}

#[test]
fn one_value_is_read_of_a_store_that_has_unknown_spaces() {
    let folder = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(folder.path(), &small()).unwrap();
    let mut batch = Batch::new();
    batch.put(Space::Meta, &b"key"[..], &b"value"[..]);
    engine.write(batch, Durability::Sync).unwrap();
    engine.flush().unwrap();
    drop(engine);
    let names = Space::ALL.map(Space::name);
    let mut newer = rocksdb::DB::open_cf(&rocksdb::Options::default(), folder.path(), names).unwrap();
    newer.create_cf("of_a_newer_release", &rocksdb::Options::default()).unwrap();
    drop(newer);
    assert!(RocksEngine::open(folder.path(), &small()).is_err());
    assert_eq!(RocksEngine::peek(folder.path(), Space::Meta, b"key").unwrap(), Some(Bytes::from_static(b"value")));
}

#[test]
fn the_last_level_is_smaller_than_flushed_files() {
    let folder = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap();
    let value = |number: u32| {
        format!("flight {} is {} minutes late at gate {}", number * 7919 % 9973, number % 61, number % 17)
    };
    let mut batch = Batch::new();
    (0..50_000u32).for_each(|number| batch.put(Space::Rows, number.to_be_bytes().to_vec(), value(number).into_bytes()));
    engine.write(batch, Durability::Sync).unwrap();
    engine.flush().unwrap();
    let file_bytes = || -> u64 {
        let files = std::fs::read_dir(folder.path()).unwrap().map(Result::unwrap);
        let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
        tables.map(|file| file.metadata().unwrap().len()).sum()
    };
    let flushed_bytes = file_bytes();
    engine.compact().unwrap();
    drop(engine);
    let engine = RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap();
    assert!(file_bytes() < flushed_bytes * 3 / 4, "{} of {flushed_bytes} bytes", file_bytes());
    assert_eq!(engine.get(Space::Rows, &777u32.to_be_bytes()).unwrap(), Some(value(777).into()));
}

#[test]
#[cfg(target_arch = "x86_64")]
fn checksums_use_the_instruction_of_the_processor() {
    let folder = tempfile::tempdir().unwrap();
    drop(RocksEngine::open(folder.path(), &small()).unwrap());
    let has_wrapper = option_env!("HOST_CXX").is_some_and(|compiler| compiler.ends_with(".cargo/rocksdb/compile"));
    let is_expected = cfg!(target_feature = "sse4.2") || has_wrapper && is_x86_feature_detected!("sse4.2");
    let log = std::fs::read_to_string(folder.path().join("LOG")).unwrap();
    assert_eq!(log.contains("Fast CRC32 supported: Supported on x86"), is_expected);
}
