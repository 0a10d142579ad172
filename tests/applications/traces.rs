//! A tracing server under test, and a trace in Zipkin's JSON format, which Jaeger accepts as well.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::process::{self, Running};
use crate::harness::{Cluster, HANG_GUARD, wait_until};

pub const TRACE_ID: &str = "5af7183fb1d4cf5f463acba3e2f0c9d1";
/// The port on which both servers accept spans.
pub const SPANS_PORT: u16 = 9411;

/// The two spans of a trace that began a minute ago: `shop` calls `bank`.
pub fn spans() -> Value {
    let start_us = (SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() - 60) * 1_000_000;
    json!([
        {
            "traceId": TRACE_ID, "id": "00000000000000a1", "name": "checkout", "kind": "SERVER",
            "timestamp": start_us, "duration": 9000,
            "localEndpoint": {"serviceName": "shop", "ipv4": "192.0.2.1", "port": 8080},
            "annotations": [{"timestamp": start_us + 500, "value": "cart loaded"}],
            "tags": {"customer": "Zoë"},
        },
        {
            "traceId": TRACE_ID, "id": "00000000000000a2", "parentId": "00000000000000a1", "name": "charge", "kind": "SERVER",
            "timestamp": start_us + 1000, "duration": 4000,
            "localEndpoint": {"serviceName": "bank", "ipv6": "2001:db8::2"},
            "remoteEndpoint": {"serviceName": "shop", "ipv4": "192.0.2.1"},
        },
    ])
}

/// A running server. Dropping it kills the process, and prints its log if the test has failed.
pub struct Server {
    address: Ipv4Addr,
    logs: [PathBuf; 2],
    _process: Running,
}

impl Server {
    /// The address for all ports of the server: the next one after those of the cluster's nodes.
    pub fn address(cluster: &Cluster) -> Ipv4Addr {
        cluster.address(cluster.nodes().len())
    }

    /// Starts the server, which has been told to listen on [`Server::address`].
    pub fn start(command: Command, cluster: &Cluster) -> Server {
        Server {
            address: Server::address(cluster),
            logs: ["server.out", "server.err"].map(|name| cluster.folder().join(name)),
            _process: process::start(command, cluster.folder(), "server"),
        }
    }

    /// Sends the spans, as soon as the server listens.
    pub fn send(&self, spans: &Value) {
        wait_until("the server listens", || TcpStream::connect((self.address, SPANS_PORT)).is_ok());
        let response = self.request(SPANS_PORT, "POST /api/v2/spans", &spans.to_string());
        assert!(matches!(response, Some((202, _))), "{response:?}");
    }

    /// Repeats a GET request until it succeeds with JSON that `is_complete` accepts. The servers store spans in the background.
    pub fn wait_for(&self, port: u16, path: &str, is_complete: impl Fn(&Value) -> bool) -> Value {
        let mut last = None;
        let mut found = Value::Null;
        wait_until(&format!("{path} has the expected answer"), || {
            let response = self.request(port, &format!("GET {path}"), "");
            if response != last {
                println!("{path}: {response:?}");
                last = response;
            }
            let Some((200, body)) = &last else { return false };
            found = serde_json::from_str(body).unwrap();
            is_complete(&found)
        });
        found
    }

    /// Returns the status code and the body, or `None` if the port is closed.
    fn request(&self, port: u16, method_and_path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect((self.address, port)).ok()?;
        stream.set_read_timeout(Some(HANG_GUARD)).unwrap();
        let headers =
            format!("Host: {}\r\nContent-Type: application/json\r\nContent-Length: {}", self.address, body.len());
        stream.write_all(format!("{method_and_path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for path in &self.logs {
                let log = std::fs::read_to_string(path).unwrap_or_default();
                let start: Vec<&str> = log.lines().take(150).collect();
                eprintln!("--- {} begins with\n{}", path.display(), start.join("\n"));
            }
        }
    }
}
