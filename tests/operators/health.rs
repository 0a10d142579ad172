//! The problems and events that the web page shows, as the admin API reports them.

use serde_json::Value;

use super::Client;
use crate::harness::{Cluster, admin_ok, http, wait_until};

fn get(cluster: &Cluster, path: &str) -> Value {
    serde_json::from_str(&http(cluster.address(0), "GET", path, "").unwrap().1).unwrap()
}

fn wait_for_problems(cluster: &Cluster, expected: &[&str]) {
    wait_until(&format!("the problems are {expected:?}"), || {
        let problems = get(cluster, "/v1/health")["problems"].take();
        // Requests may fail while a node stops, which is reported for a minute.
        let summaries = problems.as_array().unwrap().iter().map(|problem| problem["summary"].as_str().unwrap());
        summaries.filter(|summary| !summary.ends_with("has failed requests")).eq(expected.iter().copied())
    });
}

#[test]
fn a_dead_node_is_named_with_the_keyspaces_that_fail_without_it() {
    let mut cluster = Cluster::of("health", 3);
    let client = Client::of(&cluster);
    for (name, factor) in [("one", 1), ("three", 3), ("two", 2)] {
        let replication = format!("{{'class': 'NetworkTopologyStrategy', 'replication_factor': {factor}}}");
        client.run(&format!("CREATE KEYSPACE k_{name} WITH replication = {replication}"));
    }
    wait_for_problems(&cluster, &[]);

    let down = format!("Node {} is down", cluster.address(2));
    cluster.node(2).kill();
    wait_for_problems(&cluster, &[&down, "Keyspace k_one fails at every level", "Keyspace k_two fails at QUORUM"]);
    cluster.node(2).start();
    wait_for_problems(&cluster, &[]);
    let events = get(&cluster, "/v1/events")["rows"].take();
    let of_node = events.as_array().unwrap().iter().filter(|event| event["summary"] == *down);
    assert!(of_node.map(|event| event["has_ended"] == true).collect::<Vec<_>>().ends_with(&[false, true]), "{events}");

    admin_ok(cluster.address(0), &["drain"]);
    wait_for_problems(&cluster, &[&format!("Node {} serves no clients", cluster.address(0))]);
}

#[test]
fn too_few_nodes_and_the_requests_that_fail_for_it_are_reported() {
    let cluster = Cluster::of("health-requests", 1);
    let client = Client::of(&cluster);
    client.create_shop(3);
    wait_for_problems(&cluster, &["Keyspace shop fails at QUORUM"]);
    assert!(!get(&cluster, "/v1/health").to_string().contains("failed requests"));
    let read = client.session.cql("SELECT * FROM shop.orders", ()).consistency(starling_driver::ConsistencyLevel::All);
    client.runtime.block_on(read.run()).unwrap_err();
    let health = get(&cluster, "/v1/health").to_string();
    assert!(health.contains("has failed requests") && health.contains("For 100% of its data"), "{health}");
}
