//! An exit code of 0 means that the command did its work, even if nodes die or stand behind a load balancer.

mod balancer;
mod dying_nodes;
mod wrong_server;

use std::net::Ipv4Addr;

use starling_ring::ConsistencyLevel;

use crate::log::client::Client;

/// Number of rows that [`fill`] writes.
const ROWS: usize = 200;

/// Creates the table `ks.t` with this replication factor, and writes [`ROWS`] rows.
fn fill(address: Ipv4Addr, replicas: usize) {
    let mut client = Client::connect(address);
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    client.query(&format!("CREATE KEYSPACE ks WITH replication = {replication}"), ConsistencyLevel::All).unwrap();
    client.query("CREATE TABLE ks.t (k int PRIMARY KEY)", ConsistencyLevel::All).unwrap();
    for key in 0..ROWS {
        client.query(&format!("INSERT INTO ks.t (k) VALUES ({key})"), ConsistencyLevel::All).unwrap();
    }
}

/// The operation id in a command's output.
fn operation_id(output: &str) -> &str {
    let id = output.lines().find_map(|line| line.strip_prefix("Operation ")?.strip_suffix(" has begun."));
    id.unwrap_or_else(|| panic!("no operation id in: {output}"))
}
