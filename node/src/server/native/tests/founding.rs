//! Clients of a node that still listens whether there is a cluster that it belongs to.

use std::sync::Arc;
use std::time::Duration;

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use uuid::Uuid;

use super::fixture::{Served, begin, query};
use crate::server::world::Progress;

const KEYSPACE: &str = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
/// Longer than any test runs.
const FOR_EVER_MS: u64 = 3_600_000;

async fn listening_for(found_alone_after_ms: u64) -> Served {
    begin(NodeConfig::default(), Arc::new(MemoryEngine::new(MemorySettings::default())), found_alone_after_ms).await
}

#[tokio::test]
async fn what_drivers_begin_with_is_answered_at_once_and_the_rest_waits() {
    let served = listening_for(FOR_EVER_MS).await;
    let mut client = served.client().await;
    assert!(matches!(client.query("SELECT cluster_name FROM system.local").await, Response::Rows(_)));
    for text in [KEYSPACE, "SELECT * FROM shop.orders"] {
        let mut client = served.client().await;
        let answered = tokio::time::timeout(Duration::from_millis(50), client.ask(&query(text))).await;
        assert!(answered.is_err(), "{text}: {answered:?}");
    }
    // It was a member of a cluster, and founds none.
    served.server.node.log.on_cluster_heard(Uuid::from_u128(9));
    let progress = served.server.world.progress.borrow().clone();
    assert!(matches!(&progress, Progress::Fatal(reason) if reason.contains("bring the data directory back")));
}

#[tokio::test]
async fn changes_are_made_once_it_has_founded_its_cluster() {
    let served = listening_for(100).await;
    let mut client = served.client().await;
    client.query(KEYSPACE).await;
    assert!(served.server.node.view().is_some_and(|view| !view.is_expected));
}
