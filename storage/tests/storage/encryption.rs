//! The store with encrypted files: nothing of the data can be read in them, keys are exchanged, and a missing key is named.
#![cfg(feature = "rocksdb")]
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::path::Path;

use bytes::Bytes;
use starling_storage::engine::rocks::{Keys, RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Durability, Engine, EngineError, KeyUse, Space, StagedEntries};

/// In all keys and values, so that it is found wherever one of them is.
const SECRET: &[u8] = b"walnut";

fn keys(lines: &[&str]) -> Keys {
    let key = |line: &&str| if *line == "none" { "none".to_owned() } else { line.repeat(32) };
    Keys::parse(&lines.iter().map(key).collect::<Vec<_>>().join("\n")).unwrap()
}

fn open(folder: &Path, keys: &Keys) -> Result<RocksEngine, EngineError> {
    RocksEngine::open_encrypted(folder, &RocksSettings::default(), keys)
}

fn secret(number: u32) -> Vec<u8> {
    [SECRET, &number.to_be_bytes()].concat()
}

fn write(engine: &RocksEngine, numbers: std::ops::Range<u32>) {
    let mut batch = Batch::new();
    for number in numbers {
        batch.put(Space::Hints, secret(number), secret(number));
    }
    engine.write(batch, Durability::Sync).unwrap();
}

fn has_all(engine: &RocksEngine, numbers: std::ops::Range<u32>) -> bool {
    numbers
        .into_iter()
        .all(|number| engine.get(Space::Hints, &secret(number)).unwrap().is_some_and(|v| v == secret(number)))
}

/// Whether a file holds the secret, as it is or in hexadecimal digits, which RocksDB's messages use.
fn tells(file: &[u8]) -> bool {
    let digits: String = SECRET.iter().map(|byte| format!("{byte:02X}")).collect();
    [SECRET, digits.as_bytes()].iter().any(|secret| file.windows(secret.len()).any(|bytes| bytes == *secret))
}

/// Names of the files below a directory that hold the secret.
fn telling(folder: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            names.extend(telling(&path));
        } else if tells(&std::fs::read(&path).unwrap()) {
            names.push(path.strip_prefix(folder).unwrap().display().to_string());
        }
    }
    names
}

/// A log, tables, a table to be ingested, and a checkpoint.
fn write_everywhere(folder: &Path, keys: &Keys) -> RocksEngine {
    let engine = open(folder, keys).unwrap();
    write(&engine, 0..1_000);
    engine.flush().unwrap();
    engine.compact().unwrap();
    write(&engine, 1_000..2_000);
    engine.flush().unwrap();
    write(&engine, 2_000..3_000);
    // Its keys are in a message of RocksDB.
    engine.reclaim(Space::Hints, &secret(1_500), &secret(1_600), true).unwrap();
    engine.checkpoint("kept").unwrap();
    let mut entries: Vec<(Bytes, Bytes)> = Vec::new();
    for number in 0..20u32 {
        entries.push((secret(number).into(), [SECRET, &vec![number as u8; 1 << 20]].concat().into()));
    }
    let staged = engine.stage(Space::Trees, entries, 1 << 20).unwrap();
    let StagedEntries::OnDisk(file) = staged else { panic!("20 MiB go to a file") };
    engine.ingest(vec![file]).unwrap();
    engine
}

fn uses(engine: &RocksEngine) -> Vec<KeyUse> {
    engine.key_uses().unwrap()
}

fn reencrypt(engine: &RocksEngine) {
    assert!(engine.stats().unwrap().reencryption_files > 0);
    while engine.reencrypt_part().unwrap() {}
    assert_eq!(engine.stats().unwrap().reencryption_files, 0);
}

#[test]
fn nothing_can_be_read_in_files() {
    let (plain, encrypted) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let engine = write_everywhere(plain.path(), &Keys::default());
    let told = telling(plain.path());
    for part in [".sst", ".log", "MANIFEST", "LOG"] {
        assert!(told.iter().any(|name| name.contains(part)), "the test looks in the wrong way: {told:?}");
    }
    drop(engine);
    let keys = keys(&["a1"]);
    drop(write_everywhere(encrypted.path(), &keys));
    let engine = open(encrypted.path(), &keys).unwrap();
    assert!(has_all(&engine, 0..3_000));
    assert_eq!(telling(encrypted.path()), [""; 0]);
    let kept = encrypted.path().join("snapshots/kept");
    let kept = RocksEngine::open_encrypted_checkpoint(&kept, &keys).unwrap();
    assert!(has_all(&kept, 0..3_000));
}

#[test]
fn encryption_is_turned_on_and_off_for_a_store_that_there_is() {
    let folder = tempfile::tempdir().unwrap();
    let (plain, new, off) = (Keys::default(), keys(&["a1"]), keys(&["none", "a1"]));
    drop(write_everywhere(folder.path(), &plain));
    let engine = open(folder.path(), &new).unwrap();
    assert!(has_all(&engine, 0..3_000));
    reencrypt(&engine);
    assert!(has_all(&engine, 0..3_000));
    engine.remove_checkpoint("kept").unwrap();
    assert_eq!(telling(folder.path()), [""; 0]);
    write(&engine, 3_000..3_100);
    drop(engine);

    drop(open(folder.path(), &off).unwrap());
    let too_early = open(folder.path(), &plain).err().unwrap().to_string();
    assert!(too_early.contains(&new.newest().unwrap().to_string()), "{too_early}");
    let engine = open(folder.path(), &off).unwrap();
    reencrypt(&engine);
    drop(engine);
    let engine = open(folder.path(), &plain).unwrap();
    assert!(has_all(&engine, 0..3_100));
}

#[test]
fn an_old_key_is_needed_until_nothing_has_it() {
    let folder = tempfile::tempdir().unwrap();
    let (old, both, new) = (keys(&["a1"]), keys(&["b2", "a1"]), keys(&["b2"]));
    drop(write_everywhere(folder.path(), &old));
    let refused = open(folder.path(), &new).err().unwrap().to_string();
    let old_id = old.newest().unwrap().to_string();
    assert!(refused.contains(&old_id) && refused.contains("missing"), "{refused}");
    let refused = open(folder.path(), &Keys::default()).err().unwrap().to_string();
    assert!(refused.contains(&old_id), "{refused}");

    let engine = open(folder.path(), &both).unwrap();
    assert_eq!(uses(&engine).len(), 2);
    reencrypt(&engine);
    let left = uses(&engine).into_iter().find(|one| one.key.as_ref() == Some(&old_id)).unwrap();
    assert_eq!((left.files, left.checkpoints), (0, vec!["kept".to_owned()]));
    engine.remove_checkpoint("kept").unwrap();
    let left = uses(&engine);
    assert!(left.len() == 1 && left[0].is_for_new_files && left[0].files > 0, "{left:?}");
    drop(engine);
    assert!(has_all(&open(folder.path(), &new).unwrap(), 0..3_000));
}

/// RocksDB creates a file before the header is written, and shortens a file before it is deleted.
#[test]
fn a_file_without_data_is_not_reported_as_unencrypted() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), &keys(&["a1"])).unwrap();
    let plain_files = || uses(&engine).iter().find(|one| one.key.is_none()).map(|one| one.files);
    let paths = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let log = paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap();
    let encrypted = std::fs::read(log).unwrap();
    for length in [0, 1, 20, 47, 48] {
        std::fs::write(folder.path().join("999999.sst"), &encrypted[..length]).unwrap();
        assert_eq!(plain_files(), None, "{length} bytes");
    }
    std::fs::write(folder.path().join("999999.sst"), SECRET).unwrap();
    assert_eq!(plain_files(), Some(1));
}
