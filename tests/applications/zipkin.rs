//! Zipkin, which creates its own schema. Its search uses SASI indexes.

use std::ffi::OsStr;
use std::process::Command;

use serde_json::{Value, json};

use super::traces::{SPANS_PORT, Server, TRACE_ID, spans};
use super::{installed_for_soak, jvm, run_cql};
use crate::harness::Cluster;
use crate::harness::namespace::within_network;

fn zipkin(jar: &OsStr, cluster: &Cluster, has_search: bool) -> Command {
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
        .env("SEARCH_ENABLED", has_search.to_string())
        .env("SELF_TRACING_ENABLED", "false");
    command
}

#[test]
fn zipkin_stores_a_trace_and_finds_it_again() {
    run("zipkin_stores_a_trace_and_finds_it_again", false);
}

#[test]
fn zipkin_searches_for_a_trace() {
    run("zipkin_searches_for_a_trace", true);
}

fn run(test: &str, has_search: bool) {
    let Some(jar) = installed_for_soak("zipkin", "TEST_APPLICATIONS_ZIPKIN") else {
        return;
    };
    // Zipkin opens a UDP socket on all interfaces, for which it has no setting. This network has only a loopback interface.
    within_network(&format!("applications::zipkin::{test}"), || store_and_find(&jar, has_search));
}

fn store_and_find(jar: &OsStr, has_search: bool) {
    let cluster = Cluster::with_long_timeouts("zipkin").with_nodes(3);
    let server = Server::start(zipkin(jar, &cluster, has_search), &cluster);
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
    if has_search {
        search(&server);
    }
}

fn search(server: &Server) {
    server.wait_for(SPANS_PORT, "/api/v2/services", |services| *services == json!(["bank", "shop"]));
    server.wait_for(SPANS_PORT, "/api/v2/spans?serviceName=shop", |names| *names == json!(["checkout"]));
    // Each search that finds the trace, with a similar one that must not.
    for (hit, miss) in [
        ("serviceName=shop&spanName=checkout", "serviceName=shop&spanName=charge"),
        ("serviceName=shop&minDuration=8000", "serviceName=bank&minDuration=8000"),
        ("serviceName=bank&minDuration=1000&maxDuration=5000", "serviceName=shop&minDuration=1000&maxDuration=5000"),
        ("serviceName=shop&annotationQuery=cart%20loaded", "serviceName=bank&annotationQuery=cart%20loaded"),
        ("annotationQuery=customer%3DZo%C3%AB", "annotationQuery=customer%3DAda"),
        ("annotationQuery=customer%20and%20cart%20loaded", "annotationQuery=customer%20and%20error"),
    ] {
        server.wait_for(SPANS_PORT, &format!("/api/v2/traces?{hit}"), |traces| traces[0][0]["traceId"] == TRACE_ID);
        assert_eq!(server.wait_for(SPANS_PORT, &format!("/api/v2/traces?{miss}"), |_| true), json!([]), "{miss}");
    }
}
