//! The tutorial runs word for word, in a network of its own, because it uses 127.0.0.1.

use std::process::Command;

use super::pages::check_output;
use crate::harness::{Cluster, manual, namespace, program};

const END_OF_BLOCK: &str = "@@ end of block";

fn run_tutorial() {
    let (place, blocks) = (Cluster::new("tutorial"), manual::blocks(manual::page("tutorial.md")));
    let mut script = "set -e; trap 'kill -9 $(jobs -p) 2> /dev/null || true' EXIT\n".to_owned();
    for block in &blocks {
        script += &match block.language {
            "sh" => block.code.to_owned(),
            "sql" => format!("starling shell --request-timeout 120 2>&1 <<'END' || true\n{}END\n", block.code),
            _ => String::new(),
        };
        script += &format!("echo '{END_OF_BLOCK}'\n");
    }
    let path = format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("timeout");
    command.args(["900", "bash", "-c", &script]).current_dir(place.folder());
    let output = command.env_clear().env("PATH", path).env("HOME", place.folder()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    for ((index, block), printed) in blocks.iter().enumerate().zip(printed.split(END_OF_BLOCK)) {
        if block.language == "sql" {
            check_output(block, blocks.get(index + 1), printed);
        }
    }
}

#[test]
fn the_tutorial_works() {
    namespace::within_network("documented::lessons::the_tutorial_works", run_tutorial);
}
