//! Commands of the shell.

use std::net::Ipv4Addr;
use std::process::Command;

use super::cases;
use crate::harness::program;

/// Runs the released commands, each in a shell of its own. They share a working directory.
pub async fn check(address: Ipv4Addr) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    cases::check("shell", async |command| {
        let output = Command::new(program())
            .args(["shell", &address.to_string(), "-e", command])
            .current_dir(&directory)
            .output()
            .unwrap();
        if output.status.success() { "done".to_owned() } else { format!("error {}", output.status.code().unwrap()) }
    })
    .await
}
