//! Adds the companion tables to a table when its first transaction arrives.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_cluster::{ChangeError, ChangeRequest};
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;
use starling_storage::model::TableId;

use super::Proposer;

/// For how long a refusal is passed on to the transactions before the change is proposed again, in milliseconds.
const REFUSAL_MS: u64 = 200;

/// A change that has no majority, and the monotonic time of that answer in milliseconds.
type Refusal = (CqlError, u64);

/// The tables whose companions this node is proposing, or has just failed to propose.
#[derive(Clone, Default)]
pub(super) struct CompanionRequests(Arc<Mutex<BTreeMap<TableId, Option<Refusal>>>>);

impl Proposer {
    /// Proposes a table's companions, unless that is in flight. The caller looks at the cluster state again later.
    pub(super) fn request_companions(&self, table: &Table) -> Result<(), CqlError> {
        let (id, now_ms) = (table.table.id, self.dispatcher.now_ms());
        let mut requests = self.companion_requests.0.lock();
        requests.retain(|_, refusal| refusal.as_ref().is_none_or(|(_, at_ms)| now_ms < at_ms + REFUSAL_MS));
        if let Some(known) = requests.get(&id) {
            return known.as_ref().map_or(Ok(()), |(error, _)| Err(error.clone()));
        }
        requests.insert(id, None);
        drop(requests);
        let name = format!("{}.{}", table.keyspace, table.name);
        let summary = format!("first transaction on {name}");
        let request = ChangeRequest::schema(&summary, move |metadata| Ok(metadata.schema.add_companions(id)));
        let (requests, context) = (self.companion_requests.clone(), self.context.clone());
        let listener = move |outcome| match outcome {
            Err(ChangeError::NoMajority { required, alive, away }) => {
                let message = format!(
                    "The first lightweight transaction on {name} needs {required} of the cluster's voters, and only {alive} can be reached ({away} cannot); nothing was changed"
                );
                let (consistency, required, alive) = (ConsistencyLevel::Serial, required as u32, alive as u32);
                let error = CqlError::Unavailable { message, consistency, required, alive };
                requests.0.lock().insert(id, Some((error, context.now().us / 1_000)));
            }
            _ => _ = requests.0.lock().remove(&id),
        };
        self.epoch_log.change(request, Box::new(listener));
        Ok(())
    }
}
