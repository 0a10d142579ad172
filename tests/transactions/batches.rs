//! A logged batch is completed although its coordinator is killed.

use starling_cql_lite::protocol::CqlError;
use starling_cql_lite::protocol::error::WriteType;
use starling_driver::{Session, SessionOptions};
use starling_ring::ConsistencyLevel::One;
use starling_ring::Token;

use super::{numbers, three_nodes, wait_until_all_are_up};
use crate::harness::{Cluster, wait_until};
use crate::log::client::{Client, Failure};

const TABLES: [&str; 2] = ["a (k bigint PRIMARY KEY, v bigint)", "b (k bigint PRIMARY KEY, v bigint)"];

/// For each node, a key that only this node stores.
async fn key_of_each_node(cluster: &Cluster) -> Vec<i64> {
    let map = Session::connect(cluster.contact_points(), SessionOptions::default()).await.unwrap().cluster();
    let owner =
        |key: i64| map.members()[usize::from(map.replicas("ks", Token::from_key(&key.to_be_bytes()))[0])].rpc_address;
    cluster.nodes().iter().map(|node| (0..1_000).find(|key| owner(*key) == node.address).unwrap()).collect()
}

/// Sends a batch through node 0 that writes `number` to all keys of both tables. Returns whether it was logged.
fn send_batch(cluster: &Cluster, keys: &[i64], number: i64) -> bool {
    let insert = |table, key| format!("INSERT INTO ks.{table} (k, v) VALUES ({key}, {number});");
    let inserts: String = keys.iter().flat_map(|key| [insert("a", key), insert("b", key)]).collect();
    match Client::connect(cluster.address(0)).query(&format!("BEGIN BATCH {inserts} APPLY BATCH"), One) {
        Err(Failure::Error(CqlError::WriteTimeout { write_type: WriteType::Batch, .. })) => true,
        Err(Failure::Error(
            CqlError::WriteTimeout { write_type: WriteType::BatchLog, .. } | CqlError::Unavailable { .. },
        )) => false,
        other => panic!("a replica is frozen, but the batch ended with {other:?}"),
    }
}

fn has_batch(cluster: &Cluster, node: usize, key: i64, number: i64) -> bool {
    let read = |table| numbers(cluster.address(node), &format!("SELECT v FROM ks.{table} WHERE k = {key}"), One);
    ["a", "b"].into_iter().all(|table| read(table) == [[number]])
}

/// Each partition has one replica, and the coordinator stays down, so only the batch log can complete the batch.
#[tokio::test]
async fn a_logged_batch_is_whole_after_its_coordinator_is_killed() {
    let mut cluster = three_nodes("logged-batch", 1, &TABLES);
    let keys = key_of_each_node(&cluster).await;
    let mut number = 0;
    let mut frozen = 0;
    // The coordinator may choose the frozen node for the batch log. Then the test tries again with the other node.
    wait_until("a batch is logged but incomplete", || {
        number += 1;
        frozen = 1 + number as usize % 2;
        cluster.node(frozen).pause();
        let is_logged = send_batch(&cluster, &keys, number);
        if !is_logged {
            cluster.node(frozen).resume();
            wait_until_all_are_up(&cluster);
        }
        is_logged
    });
    cluster.node(0).kill();
    // The frozen node loses the write that is waiting in its socket.
    cluster.node(frozen).kill_and_restart();
    wait_until("the live nodes have the batch", || (1..3).all(|node| has_batch(&cluster, node, keys[node], number)));
    cluster.node(0).start();
    wait_until("the coordinator has the batch", || has_batch(&cluster, 0, keys[0], number));
}
