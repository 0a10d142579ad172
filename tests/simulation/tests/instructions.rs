//! How many instructions a request costs, by callgrind: not a matter of the machine's speed, so that a change that makes requests
//! slower is seen at once.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::env::consts::ARCH;
use std::path::Path;
use std::process::Command;

use starling_simulation::hot_path::{self, Kind};

/// Thousands of instructions of all nodes together for a request at QUORUM, without sockets, frames and RocksDB. Whoever makes
/// requests cheaper notes it here. The counts are those of Rust 1.100. Three quarters of a slice are the B-tree of the memory engine.
const NOTED: [(&str, usize, Kind, f64); 6] = [
    ("write, one node", 1, Kind::Write, 24.6),
    ("read, one node", 1, Kind::Read, 16.3),
    ("write, three nodes", 3, Kind::Write, 54.6),
    ("read, three nodes", 3, Kind::Read, 42.6),
    ("slice of 100 rows, one node", 1, Kind::Slice, 1187.4),
    ("slice of 100 rows, three nodes", 3, Kind::Slice, 1845.2),
];
/// The architecture of the noted counts. On any other, the test prints its counts and is reported as skipped.
const NOTED_ARCH: &str = "x86_64";
/// By how much a count may differ from what is noted: processors differ in the instructions that they have, and compilers in those
/// that they choose.
const TOLERANCE: f64 = 0.05;
/// Names the path that this program is to run under callgrind, instead of the test.
const PATH: &str = "STARLING_COUNTED_PATH";
/// Names the directory in which valgrind is installed.
const VALGRIND: &str = "TEST_VALGRIND";

#[test]
fn a_request_costs_what_is_noted() {
    if let Ok(path) = std::env::var(PATH) {
        let (_, nodes, kind, _) = NOTED[path.parse::<usize>().unwrap()];
        return hot_path::run(nodes, kind, requests(kind)).unwrap();
    }
    let valgrind =
        std::env::var_os(VALGRIND).expect("valgrind is missing: `make test-instructions` installs it on Debian");
    let mut wrong = Vec::new();
    for (number, (name, _, kind, noted)) in NOTED.iter().enumerate() {
        let counted = thousands(Path::new(&valgrind), number) / requests(*kind) as f64;
        println!("{name}: {counted:.1} thousand instructions, {noted} noted for {NOTED_ARCH}");
        if (counted / noted - 1.0).abs() > TOLERANCE {
            wrong.push(format!("{name}: {counted:.1} instead of {noted}"));
        }
    }
    if ARCH != NOTED_ARCH {
        return eprintln!("skipped: instruction counts: no counts are noted for {ARCH}");
    }
    assert!(wrong.is_empty(), "thousands of instructions per request: {}", wrong.join("; "));
}

/// The number of requests that are counted. Slices cost much more than the other requests, so fewer of them keep the test short.
fn requests(kind: Kind) -> u64 {
    if kind == Kind::Slice { 320 } else { 1_600 }
}

/// Thousands of instructions that a path takes.
fn thousands(valgrind: &Path, number: usize) -> f64 {
    let output = Command::new(valgrind.join("bin/valgrind"))
        .env("VALGRIND_LIB", valgrind.join("libexec/valgrind"))
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*hot_path::counted*"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "a_request_costs_what_is_noted"])
        .env(PATH, number.to_string())
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}{}", String::from_utf8_lossy(&output.stdout));
    let collected = log.lines().find_map(|line| line.split_once("Collected :")).map(|(_, count)| count.trim());
    collected.and_then(|count| count.parse::<f64>().ok()).unwrap_or_else(|| panic!("no count in {log}")) / 1e3
}
