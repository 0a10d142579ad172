//! Transactions, conditional writes, counters, request ids and logged batches on real nodes that are killed and that join.
//!
//! With STARLING_FULL_TESTS set, the long forms run.

mod batches;
mod counters;
mod language;
mod large_reads;
mod request_ids;
mod seats;
mod stored_state;
mod transfers;
mod wrong_clocks;

use std::net::Ipv4Addr;

use starling_ring::ConsistencyLevel::{self, Quorum};

use crate::harness::{Cluster, Exposition, wait_until};
use crate::log::client::{Cells, Client, Failure};

fn is_full() -> bool {
    std::env::var_os("STARLING_FULL_TESTS").is_some()
}

/// Three nodes with the keyspace `ks` and these tables in it.
fn three_nodes(name: &str, replicas: usize, tables: &[&str]) -> Cluster {
    let cluster = Cluster::of(name, 3);
    let mut client = Client::connect(cluster.address(0));
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    client.query(&format!("CREATE KEYSPACE ks WITH replication = {replication}"), Quorum).unwrap();
    for table in tables {
        client.query(&format!("CREATE TABLE ks.{table}"), Quorum).unwrap();
    }
    wait_until_all_are_up(&cluster);
    cluster
}

fn wait_until_all_are_up(cluster: &Cluster) {
    let count = cluster.nodes().len() as f64;
    let sees_all = |address| Exposition::of(address).value("starling_members_alive") == Some(count);
    wait_until("every node sees all others", || cluster.nodes().iter().all(|node| sees_all(node.address)));
}

/// Kills and restarts one node after the other, and lets a fourth node join halfway through. `await_progress` has to
/// return once the clients have completed some more requests; it is called in every state of the cluster.
fn kill_and_join(cluster: &mut Cluster, mut await_progress: impl FnMut()) {
    let kills = if is_full() { 12 } else { 2 };
    await_progress();
    for round in 0..kills {
        if round == kills / 2 {
            cluster.add(&[]);
            wait_until_all_are_up(cluster);
            await_progress();
        }
        let victim = round % cluster.nodes().len();
        cluster.node(victim).kill();
        await_progress();
        cluster.node(victim).start();
        wait_until_all_are_up(cluster);
        await_progress();
    }
}

/// Runs a statement that is safe to repeat until it succeeds: a busy machine or a restart may make it time out.
fn repeat_until_answered(client: &mut Client, cql: &str, level: ConsistencyLevel) -> Cells {
    let mut cells = None;
    wait_until(&format!("`{cql}` succeeds"), || {
        match client.query(cql, level) {
            Ok(rows) => cells = Some(rows),
            // The codes from 0x1000 report the state of the cluster; those from 0x2000 report a wrong request.
            Err(Failure::Error(error)) if (0x1000..0x2000).contains(&error.code()) => println!("{cql}: {error}"),
            Err(failure) => panic!("{cql}: {failure:?}"),
        }
        cells.is_some()
    });
    cells.unwrap()
}

/// The rows of a SELECT whose columns are bigints or counters.
fn numbers(address: Ipv4Addr, cql: &str, level: ConsistencyLevel) -> Vec<Vec<i64>> {
    let number = |cell: &Option<bytes::Bytes>| i64::from_be_bytes(cell.as_deref().unwrap().try_into().unwrap());
    let rows = repeat_until_answered(&mut Client::connect(address), cql, level);
    rows.iter().map(|row| row.iter().map(number).collect()).collect()
}
