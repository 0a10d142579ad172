//! Begins the reads that the node makes for itself.

use std::sync::Arc;

use starling_ring::ConsistencyLevel;
use starling_storage::model::ReadCommand;

use super::stored::{AfterRead, StoredRead};
use super::{Purpose, requirement};
use crate::coordinator::Coordinator;
use crate::coordinator::call::ClientCall;
use crate::shared::cluster_state::ClusterState;

impl Purpose {
    /// Whether this is the scan that builds a materialized view. It needs the replicas that exist, whatever the replication factor is.
    pub(super) fn needs_all(&self, level: ConsistencyLevel) -> bool {
        level == ConsistencyLevel::All && matches!(self, Purpose::Stored(_))
    }
}

impl Coordinator {
    /// Reads stored rows at QUORUM.
    pub(crate) fn read_stored(&self, cluster: &Arc<ClusterState>, command: ReadCommand, then: AfterRead) {
        self.read_stored_at(cluster, command, ConsistencyLevel::Quorum, then);
    }

    /// Reads stored rows. At level ALL, the replicas answer a scan only once they know as much of the epoch log as `cluster`.
    pub(crate) fn read_stored_at(
        &self,
        cluster: &Arc<ClusterState>,
        command: ReadCommand,
        level: ConsistencyLevel,
        then: AfterRead,
    ) {
        let keyspace = cluster.table(command.table.id).map(|table| table.keyspace.clone()).unwrap_or_default();
        if let Err(error) = requirement(cluster, &keyspace, level) {
            return then(Err(error));
        }
        let (call, purpose) =
            (ClientCall::internal(self.context.now().us), Purpose::Stored(Box::new(StoredRead::new(command, then))));
        self.begin_read(cluster, call, keyspace, level, purpose, None);
    }
}
