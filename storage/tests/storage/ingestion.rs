//! Files are ingested beside writes to the same keys. RocksDB's own log says whether it has stopped all writes for a flush.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use starling_ring::Token;
use starling_storage::committer::CommitterLimits;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
use starling_storage::engine::{Durability, Engine};
use starling_storage::index::{IndexDefinition, IndexId, Source, Terms};
use starling_storage::model::{ColumnId, Mutation};
use starling_storage::store::restoring::RangeRestore;
use starling_storage::store::stream::Streamed;
use starling_storage::store::{IndexStep, Store};
use starling_storage::threads::{CommitterThreads, SyncMode};

use crate::common::{NOW_S, TABLE, clustering, read_all};
use crate::indexes::rules;
use crate::rocks_store::{mutation_of, row_of};
use crate::suite::{open, stream};

const PARTITIONS: u64 = 15_000;
const ALL: (Token, Token) = (Token::MIN, Token::MAX);

fn row(partition: u64, number: u8) -> Mutation {
    mutation_of(partition, |written| written.rows = vec![(clustering(number), row_of(partition, None))])
}

/// Runs `ingest` with a source and a target, while the target gets writes to all partitions and to a hot key. Afterwards the target
/// must have the source's rows and the acknowledged writes.
fn beside_writes(ingest: impl FnOnce(&Store, &Store)) {
    let source = open(&(Arc::new(MemoryEngine::new(MemorySettings::default())) as Arc<dyn Engine>));
    source.commit(&Vec::from_iter((0..PARTITIONS).map(|partition| row(partition, 0))), Durability::NoSync).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let engine: Arc<dyn Engine> = Arc::new(RocksEngine::open(directory.path(), &RocksSettings::default()).unwrap());
    let (target, has_ended) = (Arc::new(open(&engine)), AtomicBool::new(false));
    let threads = CommitterThreads::start(target.clone(), CommitterLimits::default(), SyncMode::Batch).unwrap();
    let write_some = |round: u64| {
        let rows = Vec::from_iter((0..16).flat_map(|n| [row((round * 16 + n) * 997 % PARTITIONS, 1), row(7_000, 2)]));
        let (sender, outcomes) = mpsc::channel();
        for row in rows.clone() {
            let sender = sender.clone();
            assert!(threads.submit(row, move |outcome| sender.send(outcome).unwrap()).is_ok());
        }
        outcomes.iter().take(rows.len()).for_each(Result::unwrap);
        rows
    };
    let mut written = write_some(0);
    std::thread::scope(|scope| {
        let rounds = (1..2_000).take_while(|_| !has_ended.load(Ordering::Relaxed));
        let writer = scope.spawn(|| Vec::from_iter(rounds.flat_map(&write_some)));
        ingest(&source, &target);
        has_ended.store(true, Ordering::Relaxed);
        written.extend(writer.join().unwrap());
    });
    source.commit(&written, Durability::NoSync).unwrap();
    assert!(target.read(&read_all()).unwrap().partitions == source.read(&read_all()).unwrap().partitions);
    drop((threads, target, engine));
    let log = std::fs::read_to_string(directory.path().join("LOG")).unwrap();
    assert!(log.contains(r#""event": "ingest_finished""#) && log.contains(r#""flush_reason": "Manual Flush""#));
    assert_eq!(log.matches(r#""flush_reason": "External File Ingestion""#).count(), 0);
}

#[test]
fn streamed_files_stop_no_write_for_a_flush() {
    beside_writes(|source, target| {
        for range in [(Token::MIN, Token(7_500)), (Token(7_500), Token::MAX)] {
            stream(source, target, &[range], Streamed::All, 1 << 20);
        }
    });
}

#[test]
fn restored_files_stop_no_write_for_a_flush() {
    beside_writes(|source, target| {
        let job = RangeRestore { checkpoints: &[source], source: TABLE, target: TABLE, range: ALL, rewrite: None };
        target.restore_range(&job, &|_| true).unwrap();
    });
}

#[derive(Debug)]
struct Beginning;

impl Terms for Beginning {
    fn terms(&self, _: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        found(&value[..200]);
    }
}

#[test]
fn the_files_of_an_index_build_stop_no_write_for_a_flush() {
    beside_writes(|_, target| {
        target.commit(&Vec::from_iter((0..PARTITIONS).map(|partition| row(partition, 0))), Durability::NoSync).unwrap();
        target.flush().unwrap();
        let (id, terms) = (IndexId(0), Arc::new(Beginning));
        let definition = IndexDefinition { id, source: Source::Column(ColumnId(1)), terms, is_vector: false };
        target.indexer().set_indexes(vec![(TABLE, definition)]);
        while target.indexer().maintain(&rules(NOW_S, 256)) == Ok(IndexStep::Built) {}
        let check = target.indexer().check(TABLE, id, NOW_S).unwrap();
        assert_eq!((check.is_built, check.missing), (true, 0));
    });
}
