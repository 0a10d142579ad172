//! The seed that last found each planted bug. A recorded seed only saves time: if it is stale, the test searches.
//!
//! `make record-seeds` replaces the stale seeds.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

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

/// Records a new seed if `STARLING_RECORD_SEEDS` is set. Otherwise prints a line that `.ci/summary` counts.
fn replace_or_report(name: &str, seed: u64) {
    if std::env::var_os("STARLING_RECORD_SEEDS").is_none() {
        return eprintln!("stale seed: {name}");
    }
    let (_lock, mut seeds) = lock_and_read();
    seeds.insert(name.to_owned(), seed);
    let lines: Vec<String> = seeds.iter().map(|(name, seed)| format!("{name} {seed}\n")).collect();
    fs::write(path(), lines.concat()).unwrap();
}

/// Returns a seed with which `find` finds the bug, and its finding. Tries the recorded seed first, and then all other seeds below `limit`.
pub fn search<T>(name: &str, limit: u64, mut find: impl FnMut(u64) -> Option<T>) -> (u64, T) {
    let recorded = lock_and_read().1.get(name).copied().filter(|seed| *seed < limit);
    let mut seeds = recorded.into_iter().chain((0..limit).filter(|seed| Some(*seed) != recorded));
    let Some((seed, finding)) = seeds.find_map(|seed| Some((seed, find(seed)?))) else {
        panic!("{name} was not found in {limit} seeds: an oracle is broken, or the bug needs a focus (src/focus.rs)")
    };
    println!("{name}: found in seed {seed}");
    if recorded != Some(seed) {
        replace_or_report(name, seed);
    }
    (seed, finding)
}
