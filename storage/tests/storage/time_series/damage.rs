//! A damaged block is an error until it is discarded. Then only the reported ranges lack rows, and no deleted row is back.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Durability, EngineError, Space};
use starling_storage::model::Partition;
use starling_storage::store::{Store, StoreError};

use super::files::write;
use super::{START_S, open, options, purge};
use crate::common::{TABLE, read_all};

fn reopen(directory: &Path, keys: &Keys) -> Store {
    open(Arc::new(RocksEngine::open_encrypted(directory, &RocksSettings::default(), keys).unwrap()), options(Some(10)))
}

fn newest_file(store: &Store, space: Space) -> String {
    let files = store.engine().sorted_files().unwrap().into_iter().filter(|file| file.space == space);
    files.map(|file| file.name).max().unwrap()
}

fn flip(path: &Path, places: impl IntoIterator<Item = usize>) {
    let mut bytes = fs::read(path).unwrap();
    places.into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(path, bytes).unwrap();
}

fn discard(directory: &Path, keys: &Keys, name: &str) -> Result<Vec<Option<usize>>, EngineError> {
    RocksEngine::discard_damaged_blocks(directory, &RocksSettings::default(), keys, &[name.to_owned()], b"marker")
}

#[test]
fn only_the_reported_ranges_lose_rows() {
    let encrypting = Keys::parse(&"a1".repeat(32)).unwrap();
    for (keys, places, spans, is_compacted, may_clear) in [
        (Keys::default(), vec![10], 1, false, true),
        (Keys::default(), vec![5_000, 15_000], 2, true, false),
        (encrypting, Vec::from_iter(8_192..12_288), 1, true, true),
    ] {
        let temporary = tempfile::tempdir().unwrap();
        let (directory, store) = (temporary.path(), reopen(temporary.path(), &keys));
        purge(&store, START_S);
        write(&store, 0..20, START_S);
        if is_compacted {
            store.engine().compact().unwrap();
        }
        let (whole, name) = (store.read(&read_all()).unwrap().partitions, newest_file(&store, Space::Rows));
        drop(store);
        flip(&directory.join(&name), places);
        assert!(matches!(reopen(directory, &keys).read(&read_all()), Err(StoreError::Engine(EngineError::Corrupt(_)))));

        assert_eq!(discard(directory, &keys, &name), Ok(vec![Some(spans)]));
        assert_eq!(discard(directory, &keys, &name), Ok(vec![None]));
        let store = reopen(directory, &keys);
        assert!(store.meta().get(b"marker").unwrap().is_some());
        let ranges = store.reclaimer().clear_lost_spans(&[TABLE], |_| may_clear.then_some(i64::MAX)).unwrap();
        assert_eq!(store.reclaimer().clear_lost_spans(&[TABLE], |_| None), Ok(Vec::new()));
        store.engine().compact().unwrap();
        let is_spared = |one: &Partition| !ranges.iter().any(|(_, start, end)| *start < one.token && one.token <= *end);
        let (spared, hit): (Vec<_>, Vec<_>) =
            store.read(&read_all()).unwrap().partitions.into_iter().partition(is_spared);
        assert!(spared.len() >= 12 && spared == Vec::from_iter(whole.into_iter().filter(is_spared)), "{ranges:?}");
        assert_eq!(hit.is_empty(), may_clear);
    }
}

#[test]
fn a_lost_deletion_uncovers_no_row_and_recent_rows_stay() {
    let (temporary, keys) = (tempfile::tempdir().unwrap(), Keys::default());
    let (directory, store) = (temporary.path(), reopen(temporary.path(), &keys));
    write(&store, 0..1, START_S);
    let (whole, mut batch) = (store.read(&read_all()).unwrap().partitions.remove(0), Batch::new());
    let prefix = starling_storage::key::partition_prefix(TABLE, whole.token, &whole.key);
    batch.delete(Space::Rows, [&prefix[..], &whole.rows[5].0].concat());
    batch.delete(Space::Indexes, vec![0; 20]);
    store.engine().write(batch, Durability::NoSync).and_then(|()| store.engine().flush()).unwrap();
    let [name, refused] = [Space::Rows, Space::Indexes].map(|space| newest_file(&store, space));
    drop(store);
    flip(&directory.join(&name), [10]);
    flip(&directory.join(&refused), [10]);
    let outcome = RocksEngine::discard_damaged_blocks(
        directory,
        &RocksSettings::default(),
        &keys,
        &[name.clone(), refused.clone()],
        b"marker",
    );
    assert!(outcome.unwrap_err().to_string().contains("has to be replaced"));
    assert_eq!(discard(directory, &keys, &name), Ok(vec![None]), "the first file is rewritten");
    flip(&directory.join(&refused), [10]);
    let store = reopen(directory, &keys);
    store.reclaimer().clear_lost_spans(&[TABLE], |_| Some((START_S + 5) * 1_000_000 - 1)).unwrap();
    assert!(store.read(&read_all()).unwrap().partitions[0].rows == whole.rows[500..]);
}
