//! Lets the requests of clients end, and closes their connections.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use starling_assembly::Node;

use crate::server::native::NativeServer;

/// Time limit for the requests that this node coordinates.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Accepts no new clients and requests, lets running requests end, and closes the connections. The node goes on as a replica.
pub async fn drain(node: &Node, native: &NativeServer) {
    native.close();
    wait_for_clients(node, native).await;
}

/// Waits for the running requests of a server that accepts no new requests, and closes its connections.
pub async fn wait_for_clients(node: &Node, native: &NativeServer) {
    wait_until("client requests to end", REQUESTS_TIMEOUT, || native.in_flight.load(Ordering::Relaxed) == 0).await;
    // Clients turn to other nodes now, and need not wait for writes that some replica has not answered yet.
    native.disconnect().await;
    wait_until("replicas to answer", REQUESTS_TIMEOUT, || node.operations() == 0).await;
    node.set_has_clients(false);
}

/// Waits for a step of the drain. Logs a warning if `limit` passes first.
pub async fn wait_until(what: &str, limit: Duration, mut is_done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_done() {
        if began.elapsed() >= limit {
            tracing::warn!("gave up waiting for {what} after {} s", limit.as_secs());
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
