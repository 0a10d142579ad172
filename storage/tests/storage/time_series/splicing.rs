//! Copies ranges between two stores as compressed blocks. The oracle is a third store, which gets the same ranges as rows.

use std::sync::Arc;

use bytes::Bytes;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Direction, Durability, Space};
use starling_storage::key;
use starling_storage::model::{Deletion, Mutation, Row};
use starling_storage::store::stream::{StagedStream, StreamBatch, StreamPosition, Streamed};
use starling_storage::store::stream_parts::IncomingRange;
use starling_storage::store::{Store, StoreError};
use starling_storage::table_options::StorageOptions;
use tempfile::TempDir;

use super::files::write;
use super::{START_S, TTL_S, clustering, mutation, open, options, purge, row};
use crate::common::TABLE;

type Range = (Token, Token);
const RANGE: Range = (Token(2), Token(27));

struct Replica {
    store: Store,
    directory: TempDir,
}

impl Replica {
    /// An odd `variant` has encrypted files. From 2 on, the files have partitioned indexes.
    fn new(options: StorageOptions, variant: u8) -> Self {
        let keys =
            if variant % 2 == 1 { Keys::parse(&variant.to_string().repeat(64)).unwrap() } else { Keys::default() };
        let settings =
            RocksSettings { block_cache_bytes: if variant < 2 { 64 << 20 } else { 1 }, ..RocksSettings::default() };
        let directory = tempfile::tempdir().unwrap();
        let start =
            || open(Arc::new(RocksEngine::open_encrypted(directory.path(), &settings, &keys).unwrap()), options);
        start().flush().unwrap();
        Replica { store: start(), directory }
    }

    /// Copies a range from a source, and calls `between` after each block. Returns the share of the bytes that were not decoded.
    fn stage(
        &self,
        source: &Store,
        range: Range,
        mut between: impl FnMut(),
    ) -> Result<(Vec<StagedStream>, f64), StoreError> {
        let (transfers, mut incoming) = (self.store.range_transfers(), IncomingRange::new(TABLE, range));
        let (mut at, mut staged, mut sizes) = (StreamPosition::default(), Vec::new(), [0, 0]);
        source.range_transfers().note_new_movement();
        for number in 1.. {
            let block = source.range_transfers().copy_block(TABLE, range, &at, 30_000)?;
            if number % 7 == 0 || !incoming.takes(&block) {
                staged.push(incoming.stage(transfers)?);
            }
            sizes = [sizes[0] + incoming.add(transfers, &block)?, sizes[1] + block.entries.len()];
            at = StreamPosition::decode(&block.next.encode()).unwrap();
            between();
            if at.is_end() {
                break;
            }
        }
        staged.push(incoming.stage(transfers)?);
        Ok((staged, sizes[0] as f64 / sizes[1] as f64))
    }

    fn copy(&self, source: &Store, range: Range) -> f64 {
        let (staged, share) = self.stage(source, range, || ()).unwrap();
        self.store.range_transfers().ingest_stream(staged, &[]).unwrap();
        share
    }
}

fn oracle(source: &Store, range: Range) -> Store {
    let store = open(Arc::new(MemoryEngine::new(MemorySettings::default())), StorageOptions::default());
    let (mut at, mut batch) = (StreamPosition::default(), StreamBatch::new(TABLE));
    while !at.is_end() {
        let block = source.range_transfers().stream_block(TABLE, range, &at, Streamed::All, 1 << 20).unwrap();
        batch.add(range, &block).unwrap();
        at = block.next;
    }
    store.range_transfers().ingest_stream(vec![store.range_transfers().stage_stream(batch).unwrap()], &[]).unwrap();
    store
}

/// The values lack their counts of fragments.
fn rows(store: &Store, (start, end): &(Vec<u8>, Vec<u8>), direction: Direction) -> Vec<(Vec<u8>, Vec<u8>)> {
    let snapshot = store.engine().snapshot().unwrap();
    let mut cursor = snapshot.cursor(Space::Rows, start, end, direction).unwrap();
    std::iter::from_fn(|| cursor.advance().unwrap().then(|| (cursor.key().to_vec(), cursor.value()[2..].to_vec())))
        .collect()
}

fn all_rows(store: &Store) -> Vec<(Vec<u8>, Vec<u8>)> {
    rows(store, &key::token_range(TABLE, Token::MIN, Token::MAX), Direction::Forward)
}

/// Compares a scan, and the lookups and slices that use filters.
#[track_caller]
fn assert_same(copy: &Store, oracle: &Store) {
    let (found, expected) = (all_rows(copy), all_rows(oracle));
    assert_eq!((found.len(), found.iter().zip(&expected).find(|(a, b)| a != b)), (expected.len(), None));
    for (key, value) in expected.iter().step_by(97) {
        assert_eq!(copy.engine().get(Space::Rows, key).unwrap().map(|found| found[2..].to_vec()).as_ref(), Some(value));
    }
    for (sensor, direction) in (0..30).flat_map(|sensor| [(sensor, Direction::Forward), (sensor, Direction::Reverse)]) {
        let prefix = key::partition_prefix(TABLE, Token(sensor.into()), &[sensor]);
        let count = expected.iter().filter(|(key, _)| key.starts_with(&prefix)).count();
        assert_eq!(
            rows(copy, &(prefix.clone(), key::partition_end(&prefix)), direction).len(),
            count,
            "{sensor} {direction:?}"
        );
    }
}

/// Writes to every `step`th row of the first ten seconds.
fn change(store: &Store, step: usize, row: &Row) {
    let rows = Vec::<(Bytes, Row)>::from_iter(
        (0..1_000).step_by(step).map(|at| (clustering(START_S * 1_000 + at * 10, false), row.clone())),
    );
    store
        .commit(&Vec::<Mutation>::from_iter((0..30).map(|sensor| mutation(sensor, rows.clone()))), Durability::NoSync)
        .unwrap();
}

fn cell(column: u32, ttl_s: u32) -> Row {
    row((START_S + 10) * 1_000_000 + i64::from(column), ttl_s, column)
}

fn deletion() -> Row {
    let deletion =
        Deletion { timestamp_us: (START_S + 11) * 1_000_000, local_deletion_time_s: START_S + 11, issue_stamp: 1 };
    Row { deletion: Some(deletion), ..Row::default() }
}

fn compacted(options: StorageOptions, variant: u8) -> Replica {
    let source = Replica::new(options, variant);
    write(&source.store, 0..30, START_S);
    source.store.engine().compact().unwrap();
    source
}

#[test]
fn a_copy_has_the_rows_of_all_layers_no_purged_row_and_its_own_writes() {
    let mut uncompressed = options(Some(10));
    uncompressed.blocks.is_uncompressed = true;
    for (variant, options) in (0..).zip([options(Some(10)), options(None), uncompressed, StorageOptions::default()]) {
        let [source, target, next] =
            [compacted(options, variant), Replica::new(options, 3 - variant), Replica::new(options, 1)];
        // A snapshot keeps two versions of some keys in one file.
        change(&source.store, 1, &cell(2, TTL_S));
        let snapshot = source.store.engine().snapshot().unwrap();
        change(&source.store, 333, &cell(3, TTL_S));
        source.store.flush().unwrap();
        drop(snapshot);
        change(&source.store, 401, &deletion());
        purge(&source.store, START_S + 40);
        assert_eq!(
            all_rows(&source.store).len() == 30 * 997,
            options.window_s.is_none(),
            "only a window keeps its tombstones"
        );
        let expected = oracle(&source.store, RANGE);
        // The target's first window is another one, so the copied keys are renamed.
        for store in [&target.store, &expected] {
            write(store, [5], START_S + 10);
            change(store, 499, &cell(4, TTL_S));
            store.engine().compact().unwrap();
        }
        let share = target.copy(&source.store, RANGE);
        assert!(share > 0.8, "{options:?}: {share}");
        assert_same(&target.store, &expected);

        next.copy(&target.store, (Token(3), Token::MAX));
        assert_same(&next.store, &oracle(&expected, (Token(3), Token::MAX)));
        target.store.engine().compact().unwrap();
        assert_same(&target.store, &expected);
        assert_eq!(target.store.engine().stats().unwrap().background_errors, 0);
    }
}

#[test]
fn a_copy_follows_the_compactions_of_its_source_and_has_its_unflushed_rows() {
    let [source, target] = [compacted(StorageOptions::default(), 2), Replica::new(StorageOptions::default(), 0)];
    let mut blocks = 0;
    let between = || {
        blocks += 1;
        if blocks % 3 == 0 {
            source.store.engine().compact().unwrap();
        }
        // The first block does not reach this sensor.
        let rows = vec![(clustering(0, false), cell(1, 0))];
        source.store.commit(&[mutation(if blocks == 1 { 7 } else { 27 }, rows)], Durability::NoSync).unwrap();
    };
    let (staged, _) = target.stage(&source.store, RANGE, between).unwrap();
    target.store.range_transfers().ingest_stream(staged, &[]).unwrap();
    assert!(blocks > 6, "{blocks}");
    assert_same(&target.store, &oracle(&source.store, RANGE));
}

#[test]
fn a_deleted_range_stays_deleted_and_copied_blocks_can_be_copied_again() {
    let [source, target, next] =
        [compacted(options(Some(10)), 0), Replica::new(options(Some(10)), 0), Replica::new(options(None), 0)];
    write(&source.store, 30..100, START_S);
    source.store.reclaimer().clear_ranges(&[(TABLE, Token(4), Token(6))]).unwrap();
    assert!(target.copy(&source.store, (Token::MIN, Token::MAX)) > 0.3);
    assert!(next.copy(&target.store, (Token(29), Token::MAX)) > 0.5);
    assert_same(&target.store, &source.store);
    assert_same(&next.store, &oracle(&source.store, (Token(29), Token::MAX)));
}

#[test]
fn copied_rows_expire_and_survive_whatever_windows_the_new_replica_has() {
    let source = compacted(options(Some(10)), 0);
    source
        .store
        .commit(&[mutation(9, vec![(clustering(START_S * 1_000 + 5, false), cell(1, 0))])], Durability::NoSync)
        .unwrap();
    for (window_s, is_spliced, is_scanned) in [(Some(10), true, false), (Some(2), false, true), (None, true, true)] {
        let target = Replica::new(options(window_s), 0);
        target
            .store
            .commit(
                &[mutation(1, vec![(clustering(START_S * 1_000, false), row(START_S * 1_000_000, TTL_S, 1))])],
                Durability::NoSync,
            )
            .unwrap();
        assert_eq!(target.copy(&source.store, RANGE) > 0.9, is_spliced, "{window_s:?}");
        assert_eq!(all_rows(&target.store).len(), 25_002);
        assert_eq!(purge(&target.store, START_S + 20) >= 25, is_scanned, "{window_s:?}");
        (0..2).for_each(|pass| _ = purge(&target.store, START_S + 200 + pass));
        assert_eq!(all_rows(&target.store).len(), 1, "{window_s:?}");
    }
}

#[test]
fn the_new_replica_purges_only_the_partitions_that_the_source_lists() {
    let [source, target] = [(); 2].map(|()| Replica::new(options(None), 0));
    change(&source.store, 1, &cell(1, 0));
    let delete = |sensor| {
        source
            .store
            .commit(&[mutation(sensor, vec![(clustering(START_S * 1_000, false), deletion())])], Durability::NoSync)
            .unwrap();
    };
    [1, 3, 27].into_iter().for_each(delete);
    purge(&source.store, START_S + 12);
    [15, 29].into_iter().for_each(delete);
    target.copy(&source.store, RANGE);
    assert_eq!(purge(&target.store, START_S + 200), 3);
    assert_eq!(all_rows(&target.store).len(), 25_000 - 3);
}

#[test]
fn files_are_not_ingested_into_a_window_that_has_gone() {
    let [source, target] = [compacted(options(Some(10)), 0), Replica::new(options(Some(10)), 0)];
    let (staged, _) = target.stage(&source.store, RANGE, || ()).unwrap();
    purge(&target.store, START_S + 200);
    assert!(target.store.range_transfers().ingest_stream(staged, &[]).is_err());
    target.copy(&source.store, RANGE);
    assert_same(&target.store, &oracle(&source.store, RANGE));
}

#[test]
fn damage_on_the_disk_or_on_the_way_is_an_error() {
    let [source, target] = [compacted(options(None), 2), Replica::new(options(None), 0)];
    let mut block =
        source.store.range_transfers().copy_block(TABLE, RANGE, &StreamPosition::default(), 30_000).unwrap();
    let flipped = |bytes: &[u8]| {
        Vec::from_iter(bytes.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == bytes.len() / 4)))
    };
    block.entries = flipped(&block.entries).into();
    assert!(IncomingRange::new(TABLE, RANGE).add(target.store.range_transfers(), &block).is_err());

    let sorted = source.store.engine().sorted_files().unwrap().into_iter().find(|file| file.space == Space::Rows);
    let path = source.directory.path().join(sorted.unwrap().name);
    std::fs::write(&path, flipped(&std::fs::read(&path).unwrap())).unwrap();
    assert!(target.stage(&source.store, RANGE, || ()).unwrap_err().to_string().contains("checksum"));
    assert!(
        !std::fs::read_dir(&target.directory).unwrap().any(|file| file
            .unwrap()
            .file_name()
            .to_string_lossy()
            .starts_with("ingest-"))
    );
}

#[test]
fn a_file_with_gaps_stays_one_file() {
    let mut plain = options(None);
    plain.blocks.is_uncompressed = true;
    let [source, target] = [compacted(plain, 2), Replica::new(plain, 0)];
    write(&source.store, 0..30, START_S + 10);
    let (mut at, mut incoming) = (StreamPosition::default(), IncomingRange::new(TABLE, RANGE));
    while !at.is_end() {
        let block = source.store.range_transfers().copy_block(TABLE, RANGE, &at, 10_000).unwrap();
        incoming.add(target.store.range_transfers(), &block).unwrap();
        at = block.next;
    }
    let staged = incoming.stage(target.store.range_transfers()).unwrap();
    assert_eq!(staged.file_count(), 2);
    target.store.range_transfers().ingest_stream(vec![staged], &[]).unwrap();
    assert_same(&target.store, &oracle(&source.store, RANGE));
}

#[test]
fn the_ranges_of_one_file_do_not_multiply_its_filter() {
    let [source, target] = [(); 2].map(|()| Replica::new(options(None), 0));
    write(&source.store, 0..120, START_S);
    (0..4).for_each(|part| assert!(target.copy(&source.store, (Token(30 * part - 1), Token(30 * part + 29))) > 0.9));
    assert!(
        target.store.reclaimer().table_file_bytes(TABLE) < source.store.reclaimer().table_file_bytes(TABLE) * 5 / 4
    );
    assert_same(&target.store, &source.store);
}

/// Never change these files: nodes send such extents, and store such files.
#[test]
fn an_extent_and_its_spliced_file_stay_readable() {
    let golden = std::path::PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/golden");
    let (source, copy) = (Replica::new(options(None), 0), Replica::new(StorageOptions::default(), 0));
    write(&source.store, 0..1, START_S);
    let (expected, mut sent) = (all_rows(&source.store), Vec::new());
    let prefix = *expected[0].0.first_chunk().unwrap();
    let [extent, spliced] = ["extent.bin", "spliced.sst"].map(|name| std::fs::read(golden.join(name)).unwrap());
    starling_splice::Extent::decode(&extent)
        .unwrap()
        .for_each_row(prefix, |key, value| sent.push((key.to_vec(), value[2..].to_vec())))
        .unwrap();
    assert!(sent.len() > 100 && expected.starts_with(&sent));
    let (file, mut output) = copy.store.engine().row_files().unwrap().create().unwrap();
    output.write_all(&spliced).and_then(|()| output.flush()).unwrap();
    copy.store.engine().ingest(vec![file]).unwrap();
    assert!(
        all_rows(&copy.store) == sent
            && sent.iter().all(|(key, _)| copy.store.engine().get(Space::Rows, key).unwrap().is_some())
    );
}
