//! A node whose seeds do not answer, or belong to another cluster, keeps saying so.

use super::log_text;
use crate::harness::{Cluster, Node, wait_until};

fn wait_for_repeated(node: &Node, warning: &str) {
    let is_warning = |line: &&str| line.contains("WARN") && line.contains(warning);
    wait_until(&format!("{} warns twice: {warning}", node.address), || {
        log_text(node).lines().filter(is_warning).count() >= 2
    });
}

#[test]
fn a_seed_that_does_not_answer_is_named() {
    let cluster = Cluster::new("seed-silent");
    let unused = cluster.address(5).to_string();
    let mut node = cluster.prepare(&["--seed", &unused]);
    node.begin();
    wait_for_repeated(&node, &format!("cannot reach any of its seeds ({unused}:7000)"));
}

#[test]
fn a_seed_of_another_cluster_is_reported_by_both_nodes() {
    let cluster = Cluster::of("seed-foreign", 1);
    let mut stranger = cluster.prepare(&["--seed", &cluster.address(1).to_string()]);
    stranger.start();
    assert!(stranger.stop().success());
    stranger.add_arguments(&["--seed", &cluster.address(0).to_string()]);
    stranger.start();
    wait_for_repeated(&stranger, "these are two clusters");
    wait_for_repeated(&cluster.nodes()[0], "these are two clusters");
}
