//! Earlier releases: their data opens whole, and their nodes are upgraded one by one while clients are at work.
//!
//! With STARLING_RELEASED_PROGRAM set to the program of an earlier release, its nodes are real ones; else today's program plays
//! them, held to the older format version.

mod data;
mod newer_data;
mod packed;
mod released_data;
mod rolling;

use std::path::PathBuf;

use crate::harness::Node;

/// The program of an earlier release, if there is one.
fn released_program() -> Option<PathBuf> {
    std::env::var_os("STARLING_RELEASED_PROGRAM").map(PathBuf::from)
}

/// Has a node run as the first release, from its next start on.
fn downgrade(node: &mut Node) {
    match released_program() {
        Some(program) => node.set_program(program),
        None => node.set_environment("STARLING_FORMAT_VERSION_MAX", "1"),
    }
}

/// Has a node run as today's release, from its next start on.
fn upgrade(node: &mut Node) {
    node.set_program(crate::harness::program());
    node.remove_environment("STARLING_FORMAT_VERSION_MAX");
}
