//! A restore reads a snapshot until its end. A *lease* keeps the nodes from dropping that snapshot when it expires, or when the restore fills a disk.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::job::Job;
use crate::server::platform::archive::source::Source;

pub const LEASE_PATH: &str = "/internal/snapshots/lease";
pub const LEASE_MS: u64 = 10_000;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const CALLS_MAX: usize = 6;

impl Job {
    /// Renews the lease on all nodes until this job is dropped.
    pub fn lease(&self, source: &Source) {
        let Source::Cluster { snapshot, .. } = source else { return };
        let (node, relay, snapshot) = (self.node.clone(), self.world.relay.clone(), snapshot.clone());
        self.leases.lock().spawn(async move {
            let places = Arc::new(Semaphore::new(CALLS_MAX));
            loop {
                node.lease_snapshot(&snapshot, LEASE_MS);
                let (mut calls, nodes) =
                    (JoinSet::new(), node.epoch_log.status().map(|log| log.nodes).unwrap_or_default());
                for host in nodes.iter().map(|other| other.host_id).filter(|host| *host != node.host_id()) {
                    let (node, relay, places, path) =
                        (node.clone(), relay.clone(), places.clone(), format!("{LEASE_PATH}?name={snapshot}"));
                    calls.spawn(async move {
                        let _place = places.acquire().await;
                        // A failed call is repeated in the next round.
                        _ = relay.call(&node, host, &Method::GET, &path, RENEWAL_INTERVAL).await;
                    });
                }
                calls.join_all().await;
                tokio::time::sleep(RENEWAL_INTERVAL).await;
            }
        });
    }
}
