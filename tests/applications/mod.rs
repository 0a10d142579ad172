//! Applications and object mappers that were written for Cassandra, unmodified, each against three nodes.
//! README.md beside this file says how they are installed.

mod cqlengine;
mod fixtures;
mod jaeger;
pub mod jvm;
mod langchain;
mod migrate;
mod shedlock;
mod spark;
mod spring;
pub mod traces;
mod zipkin;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use crate::harness::{Cluster, installed, program, skip};

/// The path of a file or directory in `tests/applications`.
fn source(path: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/applications").join(path)
}

/// As [`installed`], for an application that only `make soak` installs and runs.
pub fn installed_for_soak(name: &str, variable: &str) -> Option<OsString> {
    if std::env::var_os("STARLING_FULL_TESTS").is_none() {
        skip(name, "`make soak` installs and runs it");
        return None;
    }
    installed(name, variable)
}

/// Runs statements that have to succeed in Starling's shell, and returns what it printed.
fn run_cql(cluster: &Cluster, statements: &str) -> String {
    let host = cluster.address(0).to_string();
    let output = Command::new(program()).args(["shell", &host, &format!("-e={statements}")]).output().unwrap();
    assert!(output.status.success(), "{statements}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
