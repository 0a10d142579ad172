//! Every node notices that another has died or returned, and takes no live node for dead. The test prints how long that takes.

use std::time::{Duration, Instant};

use super::admin_side::state_of;
use crate::harness::{Cluster, wait_until};

fn wait_until_all_see(cluster: &Cluster, index: usize, wanted: &str) -> Duration {
    let started = Instant::now();
    let address = cluster.nodes()[index].address;
    for observer in cluster.nodes().iter().filter(|node| node.pid().is_some()) {
        let what = format!("{} sees {address} as {wanted}", observer.address);
        wait_until(&what, || state_of(observer, address).as_deref() == Some(wanted));
    }
    started.elapsed()
}

#[test]
fn a_killed_node_and_its_return_are_noticed_by_all() {
    let mut cluster = Cluster::of("liveness", 3);
    for index in [2, 0] {
        for other in 0..3 {
            wait_until_all_see(&cluster, other, "UN");
        }
        cluster.node(index).kill();
        let took = wait_until_all_see(&cluster, index, "DN");
        println!("the death of node {index} was noticed by all after {took:?}");
        for observer in cluster.nodes().iter().filter(|node| node.pid().is_some()) {
            for (number, node) in cluster.nodes().iter().enumerate() {
                let expected = if number == index { "DN" } else { "UN" };
                let state = state_of(observer, node.address);
                assert_eq!(state.as_deref(), Some(expected), "node {number}, seen by {}", observer.address);
            }
        }
        cluster.node(index).start();
        let took = wait_until_all_see(&cluster, index, "UN");
        println!("the return of node {index} was noticed by all {took:?} after its ready line");
    }
    for other in 0..3 {
        wait_until_all_see(&cluster, other, "UN");
    }
}
