//! Zipkin, which creates its own schema. Its search needs secondary indexes, so it is switched off.

use std::ffi::OsStr;
use std::process::Command;

use serde_json::Value;

use super::traces::{SPANS_PORT, Server, TRACE_ID, spans};
use super::{installed_for_soak, jvm, run_cql};
use crate::harness::Cluster;
use crate::harness::namespace::within_network;

fn zipkin(jar: &OsStr, cluster: &Cluster) -> Command {
    let mut command = jvm::java();
    command
        .arg(format!("-Djava.io.tmpdir={}", cluster.folder().display()))
        .arg("-jar")
        .arg(jar)
        .arg(format!("--armeria.ports[0].ip={}", Server::address(cluster)))
        .arg(format!("--armeria.ports[0].port={SPANS_PORT}"))
        .arg("--armeria.ports[0].protocols[0]=http")
        .env("STORAGE_TYPE", "cassandra3")
        .env("CASSANDRA_CONTACT_POINTS", cluster.contact_points().join(","))
        .env("SEARCH_ENABLED", "false")
        .env("SELF_TRACING_ENABLED", "false");
    command
}

#[test]
fn zipkin_stores_a_trace_and_finds_it_again() {
    let Some(jar) = installed_for_soak("zipkin", "TEST_APPLICATIONS_ZIPKIN") else {
        return;
    };
    // Zipkin opens a UDP socket on all interfaces, for which it has no setting. This network has only a loopback interface.
    within_network("applications::zipkin::zipkin_stores_a_trace_and_finds_it_again", || store_and_find(&jar));
}

fn store_and_find(jar: &OsStr) {
    let cluster = Cluster::of("zipkin", 3);
    let server = Server::start(zipkin(jar, &cluster), &cluster);
    // The first health check creates the schema.
    server.wait_for(SPANS_PORT, "/health", |health| health["status"] == "UP");
    let sent = spans();
    server.send(&sent);

    let has_both_spans = |trace: &Value| trace.as_array().is_some_and(|spans| spans.len() == 2);
    let mut found = server.wait_for(SPANS_PORT, &format!("/api/v2/trace/{TRACE_ID}"), has_both_spans);
    found.as_array_mut().unwrap().sort_by_key(|span| span["id"].to_string());
    assert_eq!(found, sent);
    let stored = run_cql(&cluster, "SELECT l_ep.service FROM zipkin2.span");
    assert!(stored.contains("shop") && stored.contains("bank"), "{stored}");
}
