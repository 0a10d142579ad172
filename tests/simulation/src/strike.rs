//! One crash at a chosen step of a join, in a cluster that is calm otherwise.

use starling_assembly::client::ClientResponse;
use starling_message::{ClusterMessage, PeerMessage, SyncAnswer, SyncAsk, SyncMessage};

use crate::clients::ClientOperation;
use crate::world::{Phase, World};

/// How long the machine is away, in microseconds.
const AWAY_US: u64 = 3_000_000;

/// Whose machine crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node that joins, after it has taken in a part of the data or of the log.
    Joiner,
    /// The member that data is copied from, after it has sent a part.
    Source,
    /// The node that proposes an entry of the log, after a voter has answered it.
    Proposer,
}

/// A crash at a step: that many messages of the kind have arrived before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Strike {
    /// Whose machine crashes.
    pub role: Role,
    /// At which step.
    pub step: u64,
}

impl Role {
    fn is_step(self, is_joiner: bool, message: &PeerMessage) -> bool {
        match (self, message) {
            (Role::Joiner, PeerMessage::Sync(SyncMessage::Answer { answer: SyncAnswer::Streamed(_), .. }))
            | (Role::Joiner, PeerMessage::Cluster(_, ClusterMessage::JoinAnswer(_) | ClusterMessage::Entries(_))) => {
                is_joiner
            }
            (Role::Source, PeerMessage::Sync(SyncMessage::Ask { ask: SyncAsk::Stream(_), .. }))
            | (Role::Proposer, PeerMessage::Cluster(_, ClusterMessage::Answer { .. })) => true,
            _ => false,
        }
    }
}

impl World {
    /// Checks that the crash of a joining node that is no replica yet makes no request fail.
    pub(crate) fn check_not_failed_by_joiner(
        &mut self,
        operation: &ClientOperation,
        response: Option<&ClientResponse>,
    ) {
        use ClientOperation::{Reading, Truncating, Writing};
        let is_struck = self.shape.is_calm && self.options.strike.is_some_and(|strike| strike.role == Role::Joiner);
        let Some(ClientResponse::Error(error)) = response.filter(|_| is_struck) else { return };
        let Some(joiner) = self.machines.get(self.shape.nodes).map(|machine| machine.host_id) else { return };
        let is_replica = self.newest_metadata().is_some_and(|metadata| metadata.holds_data(joiner));
        if !is_replica && matches!(operation, Reading { .. } | Writing { .. } | Truncating { .. }) {
            self.violation(format!("{operation:?} has failed because a joining node is down: {error}"));
        }
    }

    /// Crashes a machine that has just taken this message, if it is the one to be struck.
    pub(crate) fn strike(&mut self, node: usize, message: &PeerMessage) {
        let Some(Strike { role, step }) = self.options.strike.filter(|_| self.phase == Phase::Faults) else { return };
        let is_joiner = node == self.shape.nodes;
        // Proposals count from the join on.
        if self.machines.len() <= self.shape.nodes || !role.is_step(is_joiner, message) {
            return;
        }
        self.steps += 1;
        if self.steps == step + 1 {
            self.power_cycle(&[node], AWAY_US);
        }
    }
}
