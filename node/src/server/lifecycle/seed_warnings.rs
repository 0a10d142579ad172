//! Warns every few seconds while a node cannot reach any of its seeds, or is not admitted to a cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use starling_assembly::Node;
use starling_links::Links;

/// Interval between two warnings.
const INTERVAL: Duration = Duration::from_secs(5);

/// Never returns.
pub async fn warn_regularly(node: Arc<Node>, links: Arc<Links>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (seeds, status) = (node.epoch_log.other_seeds(), node.epoch_log.status());
        let is_reached = |seed: &SocketAddr| {
            let mut nodes = status.iter().flat_map(|status| &status.nodes);
            links.is_connected_to(*seed) || nodes.any(|node| node.alive && node.address == seed.ip())
        };
        let listed: Vec<String> = seeds.iter().map(describe).collect();
        let listed = listed.join(", ");
        if !seeds.is_empty() && !seeds.iter().any(is_reached) {
            tracing::warn!(
                "this node cannot reach any of its seeds ({listed}): check that they are running and belong to this \
                 cluster, and that UDP traffic to them is allowed"
            );
        } else if status.is_none() {
            tracing::warn!(
                "this node has not joined a cluster yet (seeds: {listed}): {}",
                node.epoch_log.waiting_reason()
            );
        }
    }
}

fn describe(seed: &SocketAddr) -> String {
    if seed.ip().is_unspecified() { "a host name without a single address".into() } else { seed.to_string() }
}
