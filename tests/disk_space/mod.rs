//! Disk space comes back after DROP, TRUNCATE, range movements and deletions.

mod freed;
mod full;
mod reported;
mod rows;
mod volume;

use std::net::Ipv4Addr;

use crate::compatibility::http::get;
use crate::harness::{admin, wait_until};

/// Drops the automatic snapshots that a node keeps because its disk has room for them.
fn drop_snapshots(address: Ipv4Addr) {
    wait_until("no snapshot is left", || {
        let listed = get(address, "/v1/snapshots");
        // The command fails if the node has just dropped the snapshot itself.
        listed["snapshots"][0]["name"].as_str().map(|name| admin(address, &["drop-snapshot", name])).is_none()
    });
}
