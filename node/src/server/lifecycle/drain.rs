//! Draining: a node takes no more clients, and lets their running requests end.

use std::time::Duration;

use starling_assembly::Node;

use crate::server::native::NativeServer;

/// How long running requests are waited for.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks whether they have ended.
const DRAIN_POLL: Duration = Duration::from_millis(5);

/// Accepts no new clients and requests, lets running requests end, and closes the connections. The node goes on as a replica.
pub async fn drain(node: &Node, native: &NativeServer) {
    native.close();
    wait_for_end(|| node.client_operations()).await;
    // Clients turn to other nodes now, and need not wait for writes that some replica has not answered yet.
    native.disconnect().await;
    wait_for_end(|| node.operations()).await;
    node.set_has_clients(false);
}

async fn wait_for_end(operations: impl Fn() -> usize) {
    let ended = async {
        while operations() > 0 {
            tokio::time::sleep(DRAIN_POLL).await;
        }
    };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, ended).await;
}
