//! Commands through a load balancer, where each request reaches another node.

use starling_ring::ConsistencyLevel;

use super::{ROWS, fill, operation_id};
use crate::harness::balancer::Balancer;
use crate::harness::{Cluster, Exposition, admin, admin_ok, admin_refused, http, http_get};
use crate::log::client::Client;

#[test]
fn a_repair_is_followed_on_the_node_that_runs_it() {
    let cluster = Cluster::of("balanced-repair", 3);
    fill(cluster.address(0), 3);
    let balancer = Balancer::start(&cluster, 9180);
    let rows_verified = || -> f64 {
        let pages = cluster.nodes().iter().map(|node| Exposition::of(node.address));
        pages.map(|page| page.value("starling_anti_entropy_rows_verified_total").unwrap()).sum()
    };
    // Only rows that have been hashed once can be verified.
    admin_ok(balancer.address, &["repair", "ks"]);
    for round in 1..=4 {
        let output = admin(balancer.address, &["repair", "--verify", "ks"]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{said}");
        assert!(rows_verified() >= (round * ROWS) as f64, "the command ended before the verification");
        for node in cluster.nodes() {
            assert!(admin_ok(node.address, &["operation", operation_id(&said)]).starts_with("verify: done"));
        }
    }
}

#[test]
fn a_command_for_one_node_needs_that_node_to_be_named() {
    let mut cluster = Cluster::of("balanced-drain", 3);
    fill(cluster.address(0), 1);
    let balancer = Balancer::start(&cluster, 9180);
    for command in [&["drain"][..], &["decommission"], &["accept-loss"], &["log", "recover"]] {
        assert!(admin_refused(balancer.address, command).contains("several nodes answer"), "{command:?}");
    }
    let addresses = [0, 1, 2].map(|index| cluster.address(index));
    let readiness = || addresses.map(|address| http_get(address, "/readyz").unwrap().0);
    assert_eq!(readiness(), [200; 3]);

    let second = addresses[1].to_string();
    admin_ok(balancer.address, &["--node", &second, "drain"]);
    assert_eq!(readiness(), [200, 503, 200]);
    for _ in 0..3 {
        assert!(admin_refused(balancer.address, &["--node", &second, "ready"]).contains("drained"));
    }

    let third = cluster.node(2).ready("host_id");
    let said = admin_ok(balancer.address, &["--node", &third, "decommission"]);
    assert!(said.starts_with(&format!("{third} has left the cluster")), "{said}");
    assert!(!admin_ok(addresses[0], &["status"]).contains(&third));
    assert!(admin_ok(addresses[0], &["cleanup"]).contains("No ranges are moving"));
    assert_eq!(Client::connect(addresses[0]).query("SELECT k FROM ks.t", ConsistencyLevel::One).unwrap().len(), ROWS);
}

#[test]
fn only_public_routes_of_members_are_passed_on() {
    let mut cluster = Cluster::of("passed-on", 2);
    let (first, second) = (cluster.address(0), cluster.node(1).ready("host_id"));
    let status = |method, path, node: &str, more: &str| {
        http(first, method, path, &format!("Starling-Node: {node}\r\n{more}")).unwrap().0
    };
    assert_eq!(status("GET", "/v1/hints", &second, ""), 200);
    assert_eq!(status("GET", "/internal/anything", &second, ""), 404);
    assert_eq!(status("POST", "/v1/drain", &second, "Origin: http://example.org\r\n"), 403);
    assert_eq!(status("GET", "/v1/hints", "1ce72396-7c1f-4f8e-9b1d-0a1b2c3d4e5f", ""), 421);
    assert_eq!(status("GET", "/v1/hints", "second", ""), 400);
}

#[test]
fn a_cluster_that_cannot_pass_requests_on_is_asked_until_the_right_node_answers() {
    let mut cluster = Cluster::new("balanced-old-format");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_FORMAT_VERSION_MAX", "5");
        cluster.add_prepared(node);
    }
    fill(cluster.address(0), 3);
    let balancer = Balancer::start(&cluster, 9180);
    assert!(admin_ok(balancer.address, &["repair", "--verify", "ks"]).contains("found them equal"));
    admin_ok(balancer.address, &["--node", &cluster.address(2).to_string(), "drain"]);
    assert_eq!([0, 1, 2].map(|index| http_get(cluster.address(index), "/readyz").unwrap().0), [200, 200, 503]);
}
