//! Jaeger, with adaptive sampling, for which it elects a leader by conditional writes.

use std::ffi::OsStr;
use std::process::Command;

use serde_json::{Value, json};

use super::traces::{SPANS_PORT, Server, TRACE_ID, spans};
use super::{run_cql, source};
use crate::harness::{Cluster, installed, wait_until};

const QUERY_PORT: u16 = 16686;

/// Every flag with an address. By default, Jaeger listens on all interfaces.
const ADDRESS_FLAGS: &[(&str, u16)] = &[
    ("admin.http.host-port", 14269),
    ("collector.grpc-server.host-port", 14250),
    ("collector.http-server.host-port", 14268),
    ("collector.zipkin.host-port", SPANS_PORT),
    ("http-server.host-port", 5778),
    ("processor.jaeger-binary.server-host-port", 6832),
    ("processor.jaeger-compact.server-host-port", 6831),
    ("processor.zipkin-compact.server-host-port", 5775),
    ("query.grpc-server.host-port", 16685),
    ("query.http-server.host-port", QUERY_PORT),
    ("reporter.grpc.host-port", 14250),
];

fn jaeger(binary: &OsStr, cluster: &Cluster) -> Command {
    let address = Server::address(cluster);
    let mut command = Command::new(binary);
    command
        // Without proxy settings, Jaeger's agent connects to its collector directly.
        .env_clear()
        .env("SPAN_STORAGE_TYPE", "cassandra")
        .env("SAMPLING_CONFIG_TYPE", "adaptive")
        // Otherwise Jaeger sends traces of its own queries to localhost.
        .env("JAEGER_DISABLED", "true")
        .args(ADDRESS_FLAGS.iter().map(|(flag, port)| format!("--{flag}={address}:{port}")))
        .arg(format!("--cassandra.servers={}", cluster.contact_points().join(",")))
        .args(["--cassandra.keyspace=jaeger", "--cassandra.connect-timeout=60s", "--cassandra.timeout=60s"])
        .args(["--sampling.leader-lease-refresh-interval=1s", "--sampling.follower-lease-refresh-interval=10s"]);
    command
}

/// The element of a JSON array in which `field` has this value.
fn element<'a>(array: &'a Value, field: &str, value: &str) -> &'a Value {
    let found = array.as_array().unwrap().iter().find(|element| element[field] == value);
    found.unwrap_or_else(|| panic!("no {field} is {value} in {array}"))
}

fn check_trace(trace: &Value, sent: &Value) {
    let [checkout, charge] = ["checkout", "charge"].map(|name| element(&trace["spans"], "operationName", name));
    assert_eq!((&checkout["startTime"], &checkout["duration"]), (&sent[0]["timestamp"], &sent[0]["duration"]));
    assert_eq!(element(&checkout["tags"], "key", "customer")["value"], "Zoë");
    assert_eq!(element(&checkout["logs"][0]["fields"], "key", "event")["value"], "cart loaded");
    assert_eq!(charge["references"], json!([{"refType": "CHILD_OF", "traceID": TRACE_ID, "spanID": sent[0]["id"]}]));
    for (span, service) in [(checkout, "shop"), (charge, "bank")] {
        assert_eq!(trace["processes"][span["processID"].as_str().unwrap()]["serviceName"], service);
    }
}

#[test]
fn jaeger_stores_a_trace_and_finds_it_again() {
    let Some(binary) = installed("jaeger", "TEST_APPLICATIONS_JAEGER") else {
        return;
    };
    let cluster = Cluster::with_long_timeouts("jaeger").with_nodes(3);
    run_cql(&cluster, &std::fs::read_to_string(source("jaeger/schema.cql")).unwrap());
    let server = Server::start(jaeger(&binary, &cluster), &cluster);
    let sent = spans();
    server.send(&sent);

    // By id, and then through each of the index tables that Jaeger writes.
    let has_both_spans = |found: &Value| found["data"][0]["spans"].as_array().is_some_and(|spans| spans.len() == 2);
    for query in [
        &format!("/{TRACE_ID}"),
        "?service=shop",
        "?service=bank&operation=charge",
        "?service=shop&tag=customer:Zo%C3%AB",
        "?service=shop&minDuration=8ms",
    ] {
        let found = server.wait_for(QUERY_PORT, &format!("/api/traces{query}"), has_both_spans);
        check_trace(&found["data"][0], &sent);
    }
    server.wait_for(QUERY_PORT, "/api/traces?service=shop&minDuration=10ms", |found| found["data"] == json!([]));
    server.wait_for(QUERY_PORT, "/api/services", |found| found["total"] == 2);
    server.wait_for(QUERY_PORT, "/api/services/bank/operations", |found| found["data"] == json!(["charge"]));

    wait_until("Jaeger holds the leader's lease", || {
        run_cql(&cluster, "SELECT name FROM jaeger.leases").contains("sampling_store_leader")
    });
}
