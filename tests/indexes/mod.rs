//! Secondary indexes and vector search on real nodes.

mod access;
mod approximate;
mod building;
mod data_movement;
mod planning;
mod queries;
mod reporting;
mod text;
mod upgrade;

use std::net::Ipv4Addr;

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::Quorum;

use crate::harness::{Cluster, Exposition, admin_ok, wait_until};
use crate::log::client::{Cells, Client, Failure};

/// Sends a statement that is safe to repeat until it succeeds or is refused: a busy machine or a restart may make it time out.
fn ask(client: &mut Client, cql: &str) -> Result<Cells, CqlError> {
    let mut answer = None;
    wait_until(&format!("`{cql}` is answered"), || {
        match client.query(cql, Quorum) {
            Ok(rows) => answer = Some(Ok(rows)),
            // The codes from 0x1000 report the state of the cluster; those from 0x2000 report a wrong request.
            Err(Failure::Error(error)) if (0x1000..0x2000).contains(&error.code()) => println!("{cql}: {error}"),
            Err(Failure::Error(error)) => answer = Some(Err(error)),
            Err(failure) => panic!("{cql}: {failure:?}"),
        }
        answer.is_some()
    });
    answer.unwrap()
}

fn run(address: Ipv4Addr, statements: impl IntoIterator<Item = impl AsRef<str>>) {
    let mut client = Client::connect(address);
    for statement in statements {
        let cql = statement.as_ref();
        ask(&mut client, cql).unwrap_or_else(|error| panic!("{cql}: {error}"));
    }
}

fn create_keyspace(address: Ipv4Addr, replicas: usize) {
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    run(address, [format!("CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {replication}")]);
}

/// The first column of a query's rows, which must be an int, in the order of the result.
fn numbers(address: Ipv4Addr, cql: &str) -> Vec<i32> {
    let rows = ask(&mut Client::connect(address), cql).unwrap_or_else(|error| panic!("{cql}: {error}"));
    rows.iter().map(|row| i32::from_be_bytes(row[0].as_deref().unwrap().try_into().unwrap())).collect()
}

/// The keys of the rows of `ks.t` that pass a restriction, ascending.
fn keys_where(address: Ipv4Addr, restriction: &str) -> Vec<i32> {
    let mut keys = numbers(address, &format!("SELECT k FROM ks.t WHERE {restriction}"));
    keys.sort_unstable();
    keys
}

fn metric(address: Ipv4Addr, name: &str) -> f64 {
    Exposition::of(address).value(name).unwrap_or_else(|| panic!("no metric {name}"))
}

fn wait_until_all_are_up(cluster: &Cluster) {
    let count = cluster.nodes().len() as f64;
    let sees_all = |address| metric(address, "starling_members_alive") == count;
    wait_until("every node sees all others", || cluster.nodes().iter().all(|node| sees_all(node.address)));
}

/// Waits until a node has built the only index of the cluster.
fn wait_until_built(address: Ipv4Addr) {
    wait_until_all_built(address, 1);
}

fn wait_until_all_built(address: Ipv4Addr, indexes: usize) {
    let mut client = Client::connect(address);
    wait_until("the indexes are built", || {
        client.texts(r#"SELECT index_name FROM system."IndexInfo""#).len() == indexes
    });
}

/// Runs writes in batches of 50.
fn write_all(address: Ipv4Addr, writes: impl Iterator<Item = String>) {
    let writes: Vec<String> = writes.collect();
    run(address, writes.chunks(50).map(|batch| format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", batch.join("; "))));
}

/// The lines of an EXPLAIN statement's result.
fn plan(address: Ipv4Addr, cql: &str) -> String {
    Client::connect(address).texts(cql).concat().join("\n")
}

/// Lets every node check its indexes against its tables.
fn assert_indexes_are_complete(cluster: &Cluster) {
    for node in cluster.nodes() {
        admin_ok(node.address, &["repair", "--verify"]);
        assert_eq!(metric(node.address, "starling_index_entries_missing_total"), 0.0);
        assert!(metric(node.address, "starling_index_lookups_total") > 0.0, "no query has used the entries");
    }
}
