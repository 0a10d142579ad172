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
        // Requests and repair sessions may fail while a node stops, which is reported for a minute.
        let summaries = problems.as_array().unwrap().iter().map(|problem| problem["summary"].as_str().unwrap());
        summaries
            .filter(|summary| !summary.ends_with("has failed requests") && !summary.contains("in its job"))
            .eq(expected.iter().copied())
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
    assert!(
        health.contains("has failed requests")
            && health.contains("100% of its data has fewer than 2 running replicas. Add nodes"),
        "{health}"
    );
}

#[test]
fn each_datacenter_is_checked_and_a_join_is_no_problem() {
    let mut cluster = Cluster::of("health-datacenters", 1);
    let client = Client::of(&cluster);
    client.create_shop(1);
    (0..50).for_each(|id| drop(client.run(&format!("INSERT INTO shop.orders (customer, id) VALUES ('c{id}', 1)"))));
    cluster.add(&[]);
    cluster.add(&["--dc", "west"]);
    let events = get(&cluster, "/v1/cluster/events").to_string() + &get(&cluster, "/v1/cluster/health").to_string();
    assert!(!events.contains("switched off"), "{events}");

    for (name, replication) in [
        ("local", "'NetworkTopologyStrategy', 'datacenter1': 2, 'west': 2"),
        ("simple", "'SimpleStrategy', 'replication_factor': 3"),
        ("zero", "'SimpleStrategy', 'replication_factor': 0"),
    ] {
        client.run(&format!("CREATE KEYSPACE k_{name} WITH replication = {{'class': {replication}}}"));
    }
    let in_west = ["local", "simple"].map(|name| format!("Keyspace k_{name} fails at LOCAL_QUORUM in west"));
    wait_for_problems(&cluster, &[&in_west[0], &in_west[1], "Keyspace k_zero fails at every level"]);
    assert!(get(&cluster, "/v1/health").to_string().contains("With a replication factor of 2,"));
}
