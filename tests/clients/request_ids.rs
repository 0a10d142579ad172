//! Each driver's page shows how to send a request id. A program runs that snippet twice, on the counter `ks.views`.

use std::ffi::OsStr;
use std::process::Command;

use starling_ring::ConsistencyLevel::Quorum;

use super::gocql::GOCQL;
use super::java::{self, JAVA};
use super::nodejs::NODEJS;
use super::python::{self, CASSANDRA};
use super::run::{self, in_way};
use super::script;
use crate::harness::{Cluster, installed, manual, process};
use crate::log::client::Client;

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE ks.views (page text PRIMARY KEY, total counter)",
];

/// The snippet sends one update twice with one id. So two runs count 2, and would count 4 without ids.
fn check(client: &run::Client, page: &str, source: &str, command: impl Fn(&OsStr) -> Command) {
    let unindented = |code: &str| code.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let blocks = manual::blocks(manual::page(&format!("clients/{page}")));
    let snippet = blocks.iter().find(|block| block.code.contains("starling-request-id")).unwrap().code;
    let program = std::fs::read_to_string(script::folder().join(source)).unwrap();
    assert!(unindented(&program).contains(&unindented(snippet)), "{source} lacks the snippet of {page}");

    let name = format!("{}-request-id", client.name);
    let Some(installation) = installed(&name, client.variable) else { return };
    let cluster = Cluster::with_long_timeouts(&name).with_nodes(1);
    let mut own = Client::connect(cluster.address(0));
    for statement in SCHEMA {
        own.query(statement, Quorum).unwrap();
    }
    for total in ["1", "2"] {
        let command = in_way(client, command(&installation), &cluster, (4, "none"), "");
        let ended = process::run(command, cluster.folder(), &name);
        assert!(ended.success, "{}\n{}", ended.stdout, ended.stderr);
        assert_eq!(own.texts("SELECT CAST(total AS text) FROM ks.views"), [[total]]);
    }
}

#[test]
fn the_python_snippet_counts_once() {
    check(&CASSANDRA, "python.md", "python/request_id.py", |interpreter| {
        let mut command = python::in_folder(interpreter);
        command.arg("request_id.py");
        command
    });
}

#[test]
fn the_java_snippet_counts_once() {
    check(&JAVA, "java.md", "java/RequestId.java", |folder| java::run_class(folder, "RequestId"));
}

#[test]
fn the_go_snippet_counts_once() {
    check(&GOCQL, "gocql.md", "go/request_id.go", |program| {
        let mut command = Command::new(program);
        command.arg("request-id");
        command
    });
}

#[test]
fn the_nodejs_snippet_counts_once() {
    check(&NODEJS, "nodejs.md", "node/request_id.js", |node_modules| {
        let mut command = Command::new("node");
        command.arg(script::folder().join("node/request_id.js")).env("NODE_PATH", node_modules);
        command
    });
}
