//! Looks up the seeds that are given by host name, again and again: their addresses may change.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use starling_assembly::Node;
use starling_settings::Settings;

/// Time between two look-ups while this node is in no cluster, and afterwards.
const WHILE_JOINING: Duration = Duration::from_secs(1);
const WHILE_MEMBER: Duration = Duration::from_secs(15);
/// Time within which all names must be looked up.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The seeds in their order. One that cannot be looked up has the address 0.0.0.0, which nobody contacts. One whose name begins with
/// this node's own is this node, whatever address it has: a service of Kubernetes has another one than its pod.
pub async fn look_up(settings: &Settings) -> Vec<SocketAddr> {
    let port = settings.storage_port;
    let mut seeds: Vec<SocketAddr> = settings.seeds.iter().map(|address| SocketAddr::new(*address, port)).collect();
    for seed in &settings.seed_hosts {
        let (host, own_port) = starling_settings::seed_with_port(seed);
        let port = own_port.unwrap_or(port);
        if settings.node_name.as_deref() == host.split('.').next() {
            seeds.push(SocketAddr::new(settings.told_address(), port));
            continue;
        }
        let found = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((host, port))).await;
        let mut found: Vec<SocketAddr> = found.into_iter().flatten().flatten().collect();
        // In a dual-stack network one node has an address of each family, and the cluster uses only one family.
        let is_own_family = |address: &SocketAddr| address.is_ipv4() == settings.told_address().is_ipv4();
        if found.iter().any(is_own_family) {
            found.retain(is_own_family);
        }
        // A name of several nodes says nothing about who is first.
        if found.len() != 1 {
            seeds.push(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
        }
        found.sort_unstable();
        seeds.extend(found.into_iter().map(|address| SocketAddr::new(address.ip().to_canonical(), port)));
    }
    seeds
}

/// Keeps the node's seeds up to date.
pub async fn keep_looking_up(node: Arc<Node>, settings: Settings) {
    let mut known = Vec::new();
    loop {
        let is_member = node.cluster_state().is_some();
        tokio::time::sleep(if is_member { WHILE_MEMBER } else { WHILE_JOINING }).await;
        let seeds = look_up(&settings).await;
        if seeds != known {
            tracing::info!(?seeds, "seeds looked up; 0.0.0.0 stands for a name that has no address, or several");
            node.epoch_log.set_seeds(seeds.clone());
            known = seeds;
        }
    }
}
