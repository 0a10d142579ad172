//! The Node.js driver, `cassandra-driver` of npm.

use std::ffi::OsStr;
use std::process::Command;

use super::run::{Client, carry_out};
use super::script;
use crate::harness::{Cluster, installed, process};

pub const NODEJS: Client = Client { name: "nodejs", variable: "TEST_CLIENTS_NODEJS", command: run_script };

fn run_script(node_modules: &OsStr) -> Command {
    let mut command = Command::new("node");
    command.arg(script::folder().join("node/run_script.js")).env("NODE_PATH", node_modules);
    command
}

/// The driver has no protocol v5 and no compression.
#[test]
fn nodejs_driver_carries_out_the_script() {
    carry_out(&NODEJS, &[(4, "none")]);
}

#[test]
fn nodejs_object_mapper_uses_batches_and_conditions() {
    let name = "nodejs-mapper";
    let Some(node_modules) = installed(name, NODEJS.variable) else {
        return;
    };
    let cluster = Cluster::with_long_timeouts(name).with_nodes(3);
    let mut command = Command::new("node");
    command
        .arg(script::folder().join("node/mapper.js"))
        .env("NODE_PATH", node_modules)
        .env("TEST_CONTACT_POINTS", cluster.contact_points().join(","))
        .env("TEST_PROTOCOL_VERSION", "4");
    let ended = process::run(command, cluster.folder(), name);
    assert!(ended.success && ended.stdout == "ok\n", "{}\n{}", ended.stdout, ended.stderr);
}
