//! The seed that last found each planted bug. A recorded seed only saves time: if it is stale, the test searches.
//!
//! `make record-seeds` replaces the stale seeds.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use starling_planted::Bug;

/// Each line of this file has the name of a bug and its seed. It is read at run time, so that recording causes no rebuild.
fn path() -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/simulation/recorded_seeds.txt")
}

/// Reads all seeds. The returned lock keeps other tests away from the file until it is dropped.
fn lock_and_read() -> (File, BTreeMap<String, u64>) {
    let lock = File::open(path()).unwrap();
    lock.lock().unwrap();
    let text = std::io::read_to_string(&lock).unwrap();
    let lines = text.lines().map(|line| line.split_once(' ').expect("a name and a seed"));
    (lock, lines.map(|(name, seed)| (name.to_owned(), seed.parse().unwrap())).collect())
}

/// The recorded seed of a bug.
pub fn get(bug: Bug) -> Option<u64> {
    lock_and_read().1.get(bug.name()).copied()
}

/// Records a new seed if `STARLING_RECORD_SEEDS` is set. Otherwise prints a line that `.ci/summary` counts.
pub fn replace_or_report(bug: Bug, seed: u64) {
    if std::env::var_os("STARLING_RECORD_SEEDS").is_none() {
        return eprintln!("stale seed: {}", bug.name());
    }
    let (_lock, mut seeds) = lock_and_read();
    seeds.insert(bug.name().to_owned(), seed);
    seeds.retain(|name, _| Bug::ALL.iter().any(|bug| bug.name() == name));
    let lines: Vec<String> = seeds.iter().map(|(name, seed)| format!("{name} {seed}\n")).collect();
    fs::write(path(), lines.concat()).unwrap();
}
