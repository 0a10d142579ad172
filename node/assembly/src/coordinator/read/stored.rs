//! Reads that the node makes for itself, on stored rows. They are not counted as clients' requests.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::{ConsistencyLevel, ReplicationStrategy, Requirement, Token};
use starling_storage::model::{ReadCommand, ReadResult, ReadTarget};

use crate::shared::cluster_state::ClusterState;

/// Takes the result of a read.
pub type AfterRead = Box<dyn FnOnce(Result<ReadResult, CqlError>) + Send>;

/// A read of one command, until the command's target ends or one of its limits is reached.
pub(super) struct StoredRead {
    /// The rest of the read; `None` at its end.
    command: Option<ReadCommand>,
    found: ReadResult,
    then: AfterRead,
}

impl StoredRead {
    pub fn new(command: ReadCommand, then: AfterRead) -> Self {
        StoredRead { command: Some(command), found: ReadResult::default(), then }
    }

    pub fn next_command(&self) -> Option<ReadCommand> {
        self.command.clone()
    }

    /// Takes an answer. `covered_to` is the last token that it covers, if the command is a scan.
    pub fn feed(&mut self, answer: ReadResult, covered_to: Option<Token>) {
        self.found.partitions.extend(answer.partitions);
        self.found.truncated_at = answer.truncated_at;
        let is_cut = self.found.truncated_at.is_some();
        match (self.command.as_mut().map(|command| &mut command.target), covered_to) {
            (Some(ReadTarget::TokenRange { start, end }), Some(covered_to)) if covered_to < *end && !is_cut => {
                *start = covered_to
            }
            _ => self.command = None,
        }
    }

    pub fn finish(self, outcome: Result<(), CqlError>) {
        (self.then)(outcome.map(|()| self.found));
    }
}

/// Level ALL among the replicas that exist, which are fewer than the replication factor in a small cluster. `None` while ranges move.
pub(crate) fn all_placed(cluster: &ClusterState, keyspace: &str) -> Option<Requirement> {
    let replicas = cluster.ranges(keyspace).filter(|ranges| !ranges.is_moving())?.read().replicas(Token::MAX).len();
    let placed = ReplicationStrategy::Simple { replication_factor: u32::try_from(replicas.max(1)).ok()? };
    Requirement::for_read(ConsistencyLevel::All, &placed, cluster.topology(), &cluster.local_datacenter).ok()
}
