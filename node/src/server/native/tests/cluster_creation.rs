//! Clients of a new node that is still waiting to see whether it belongs to an existing cluster.

use std::sync::Arc;
use std::time::Duration;

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use uuid::Uuid;

use super::fixture::{TestNode, begin, query};
use crate::server::platform::world::Progress;

const KEYSPACE: &str = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
/// Longer than any test runs.
const FOR_EVER_MS: u64 = 3_600_000;

async fn listening_for(found_alone_after_ms: u64) -> TestNode {
    begin(NodeConfig::default(), Arc::new(MemoryEngine::new(MemorySettings::default())), found_alone_after_ms).await
}

#[tokio::test]
async fn system_table_reads_are_answered_at_once_and_other_statements_wait() {
    let served = listening_for(FOR_EVER_MS).await;
    let mut client = served.client().await;
    assert!(matches!(client.query("SELECT cluster_name FROM system.local").await, Response::Rows(_)));
    for text in [KEYSPACE, "SELECT * FROM shop.orders"] {
        let mut client = served.client().await;
        let answered = tokio::time::timeout(Duration::from_millis(50), client.ask(&query(text))).await;
        assert!(answered.is_err(), "{text}: {answered:?}");
    }
    // An existing cluster contacts the node. The node was a member of that cluster, so it must not create a new
    // cluster.
    served.server.node.epoch_log.on_cluster_heard(Uuid::from_u128(9));
    let progress = served.server.world.progress.borrow().clone();
    assert!(matches!(&progress, Progress::Fatal(reason) if reason.contains("bring the data directory back")));
}

#[tokio::test]
async fn schema_changes_run_once_the_node_has_created_its_cluster() {
    let served = listening_for(100).await;
    let mut client = served.client().await;
    client.query(KEYSPACE).await;
    assert!(served.server.node.cluster_state().is_some_and(|cluster| !cluster.is_expected));
}
