//! Compiles the libraries that change system calls of a node.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::Cluster;

/// Compiles `NAME.c` of this directory, and returns the path for LD_PRELOAD.
pub fn compile(cluster: &Cluster, name: &str) -> PathBuf {
    let library = cluster.folder().join(format!("{name}.so"));
    let source = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join(format!("tests/harness/{name}.c"));
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source).status().unwrap();
    assert!(compiled.success(), "cc: {compiled}");
    library
}
