//! A client's trace continues into a real Jaeger, by OTLP.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;

use bytes::BytesMut;
use serde_json::Value;
use starling_cql_lite::protocol::client::{Response, encode_request_with_payload};
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request::{QueryParameters, Request};
use starling_cql_lite::protocol::trace_parent::TraceParent;
use starling_driver::ConsistencyLevel;

use super::{Client, settings_file};
use crate::applications::installed_for_soak;
use crate::applications::traces::{Server, TRACE_ID};
use crate::harness::responses::take_response;
use crate::harness::{Cluster, wait_until};

const CLIENT_SPAN: &str = "00f067aa0ba902b7";
const OTLP_PORT: u16 = 4318;
const QUERY_PORT: u16 = 16686;
/// Every flag with an address. By default, Jaeger listens on all interfaces.
const ADDRESS_FLAGS: [(&str, u16); 12] = [
    ("admin.http.host-port", 14269),
    ("collector.grpc-server.host-port", 14250),
    ("collector.http-server.host-port", 14268),
    ("collector.otlp.grpc.host-port", 4317),
    ("collector.otlp.http.host-port", OTLP_PORT),
    ("http-server.host-port", 5778),
    ("processor.jaeger-binary.server-host-port", 6832),
    ("processor.jaeger-compact.server-host-port", 6831),
    ("processor.zipkin-compact.server-host-port", 5775),
    ("query.grpc-server.host-port", 16685),
    ("query.http-server.host-port", QUERY_PORT),
    ("reporter.grpc.host-port", 14250),
];

/// Sends a query at ALL with a sampled `traceparent` in its custom payload.
fn query_with_parent(address: Ipv4Addr, query: &str) {
    let trace_parent = TraceParent::parse(format!("00-{TRACE_ID}-{CLIENT_SPAN}-01").as_bytes());
    let parameters = QueryParameters::new(ConsistencyLevel::All);
    let requests = [
        (Payload::default(), Request::Startup(vec![("CQL_VERSION", "3.0.0")])),
        (Payload { trace_parent, ..Payload::default() }, Request::Query { query, parameters }),
    ];
    let mut stream = TcpStream::connect((address, 9042)).unwrap();
    for (payload, request) in requests {
        let (mut sent, mut received, mut buffer) = (BytesMut::new(), BytesMut::new(), [0; 4096]);
        encode_request_with_payload(&mut sent, 4, 1, false, payload, &request).unwrap();
        stream.write_all(&sent).unwrap();
        let response = loop {
            let length = stream.read(&mut buffer).unwrap();
            assert!(length > 0, "the node has closed the connection");
            received.extend_from_slice(&buffer[..length]);
            if let Some(response) = take_response(&mut received) {
                break response;
            }
        };
        assert!(!matches!(response, Response::Error(_)), "{response:?}");
    }
}

fn instances(trace: &Value) -> BTreeSet<String> {
    let tags = trace["processes"]
        .as_object()
        .into_iter()
        .flatten()
        .flat_map(|(_, process)| process["tags"].as_array().unwrap());
    tags.filter(|tag| tag["key"] == "service.instance.id")
        .map(|tag| tag["value"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn a_trace_arrives_in_jaeger_with_spans_from_three_nodes() {
    let Some(binary) = installed_for_soak("spans", "TEST_JAEGER_OTLP") else { return };
    let mut cluster = Cluster::new("spans");
    let collector = cluster.address(3);
    let settings = settings_file(&cluster, &format!("otlp_endpoint: http://{collector}:{OTLP_PORT}\n"));
    for _ in 0..3 {
        cluster.add(&["--config", &settings]);
    }
    let mut command = Command::new(binary);
    // Otherwise Jaeger sends traces of its own queries to localhost.
    command.env_clear().env("JAEGER_DISABLED", "true").arg("--collector.otlp.enabled=true");
    command.args(ADDRESS_FLAGS.map(|(flag, port)| format!("--{flag}={collector}:{port}")));
    let jaeger = Server::start(command, &cluster);
    wait_until("Jaeger listens", || TcpStream::connect((collector, OTLP_PORT)).is_ok());
    Client::of(&cluster).create_shop(3);
    query_with_parent(cluster.address(0), "SELECT * FROM shop.orders WHERE customer = 'ada'");

    let nodes: BTreeSet<String> = cluster.contact_points().into_iter().collect();
    let is_complete = |found: &Value| {
        let mut spans = found["data"][0]["spans"].as_array().into_iter().flatten();
        instances(&found["data"][0]) == nodes && spans.any(|span| span["references"][0]["spanID"] == CLIENT_SPAN)
    };
    let found = jaeger.wait_for(QUERY_PORT, &format!("/api/traces/{TRACE_ID}"), is_complete);
    assert!(!found.to_string().contains("'ada'"), "values are left out");
}

#[test]
fn a_collector_without_tls_needs_no_ca_certificates() {
    let mut cluster = Cluster::new("spans-without-roots");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_OTLP_ENDPOINT", &format!("http://{}:{OTLP_PORT}", node.address));
    node.set_environment("SSL_CERT_FILE", "/dev/null");
    node.set_environment("SSL_CERT_DIR", &cluster.folder().join("none").display().to_string());
    cluster.add_prepared(node);
    assert_eq!(Client::of(&cluster).lines("SELECT key FROM system.local"), ["local"]);
}
