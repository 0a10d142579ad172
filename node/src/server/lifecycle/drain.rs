//! Lets requests end before a node stops: first the requests of its clients, then the requests of other coordinators.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use starling_assembly::Node;
use starling_cluster::MemberState;
use starling_links::Links;
use starling_message::MESSAGE_KINDS;

use crate::server::native::NativeServer;
use crate::server::native::drain::{wait_for_clients, wait_until};

/// Time limit for each step that waits for other nodes.
const PEERS_TIMEOUT: Duration = Duration::from_secs(2);
/// The other coordinators are done with this replica if they have sent it no request for this long.
const PEERS_QUIET: Duration = Duration::from_millis(200);
/// The kinds of messages that a client of another node waits for.
const REQUEST_KINDS: [&str; 4] = ["mutate", "read", "partition", "batch_log"];
/// Interval between checks whether this node is leaving the cluster.
const LEAVING_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Drains the node once it has handed over its ranges. It leaves the cluster when the requests of its clients have ended.
/// If the decommission is aborted before that, the node accepts clients again. Never returns.
pub async fn drain_when_leaving(node: &Node, native: &NativeServer) {
    let stays = || {
        node.cluster_state().is_some_and(|cluster| cluster.metadata.member_state(cluster.local) == MemberState::Normal)
    };
    loop {
        while !node.is_handed_over() {
            tokio::time::sleep(LEAVING_POLL_INTERVAL).await;
        }
        native.suspend();
        wait_for_clients(node, native).await;
        while !stays() {
            tokio::time::sleep(LEAVING_POLL_INTERVAL).await;
        }
        if native.resume() {
            node.set_has_clients(true);
            tracing::info!("the decommission was aborted, so this node accepts clients again");
        }
    }
}

/// Makes the other nodes treat this node as down, and serves the requests that they had begun before.
pub async fn drain_replica(node: &Node, links: &Links) {
    if links.open_links() == 0 {
        return;
    }
    wait_until("other nodes to confirm the stop", PEERS_TIMEOUT, || node.epoch_log.announce_stop()).await;
    let received = || -> u64 {
        let kinds = MESSAGE_KINDS.iter().zip(&links.figures.received);
        kinds.filter(|(kind, _)| REQUEST_KINDS.contains(kind)).map(|(_, count)| count.load(Ordering::Relaxed)).sum()
    };
    let (mut count, mut since) = (received(), Instant::now());
    let is_quiet = || {
        if count != received() {
            (count, since) = (received(), Instant::now());
        }
        since.elapsed() >= PEERS_QUIET
    };
    wait_until("requests of other nodes to end", PEERS_TIMEOUT, is_quiet).await;
}
