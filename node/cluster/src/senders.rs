//! Checks the senders of messages: only nodes of this cluster are listened to, as of the newest entry.

use starling_ring::HostId;

use super::message::{ClusterMessage, JoinAnswer, SenderState};
use super::metadata::MemberState;
use super::{Cluster, Metadata};

impl Cluster {
    /// Whether to process a message from `from`. Tells nodes that are not part of the cluster so; sends entries to
    /// nodes in an earlier generation, and fetches from those in a later one.
    pub(super) fn admits(&mut self, now_ms: u64, from: HostId, stance: SenderState, message: &ClusterMessage) -> bool {
        if matches!(message, ClusterMessage::Join { .. } | ClusterMessage::JoinAnswer(_)) {
            return true;
        }
        let Some(metadata) = self.log.members.metadata().cloned() else {
            if let Some(cluster_id) = stance.cluster_id {
                self.on_cluster_heard(cluster_id);
                self.joining.on_called(from);
            }
            return false;
        };
        if stance.cluster_id.is_none()
            && matches!(message, ClusterMessage::Fetch)
            && metadata.member_state(from) == MemberState::Joining
        {
            // It was admitted, and has not heard of that.
            let welcome = JoinAnswer::Welcome(Box::new((*metadata).clone()));
            self.log.members.send(from, ClusterMessage::JoinAnswer(welcome));
            return false;
        }
        if stance.cluster_id != Some(metadata.cluster_id) {
            return false;
        }
        if let ClusterMessage::Refused { reason } = message {
            // Only a node with later entries may send this one away.
            if stance.position > metadata.position {
                self.log.members.end_as_outsider(reason.clone());
            }
            return false;
        }
        let is_ahead = stance.position > metadata.position;
        let state = metadata.member_state(from);
        // If the sender is ahead, it may have been admitted by an entry that this node lacks.
        let may_be_new = is_ahead && state != MemberState::Lost;
        if !state.is_admitted() && !may_be_new {
            let reason = refusal(&metadata, from);
            self.log.members.send(from, ClusterMessage::Refused { reason });
            return false;
        }
        if stance.position.generation < metadata.position.generation {
            let is_answer = matches!(message, ClusterMessage::Adopted);
            if !is_answer {
                self.log.send_missing(from, stance.position);
            }
            return false;
        }
        // Decided entries are valid whoever sends them, even a member that is not known here yet.
        if matches!(message, ClusterMessage::Snapshot(_) | ClusterMessage::Entries(_)) {
            return true;
        }
        if stance.position.generation > metadata.position.generation || !state.is_admitted() {
            self.log.members.fetch_if_newer(now_ms, from, stance.position);
            return false;
        }
        true
    }

    /// Whether to ignore gossip from `from`, which is no member. Tells the node so, as it would gossip for ever. If it
    /// was admitted by an entry that this node lacks, it ignores the message.
    pub(super) fn refuses_gossip(&mut self, from: HostId) -> bool {
        let Some(metadata) = self.log.members.metadata().cloned() else { return true };
        if metadata.member_state(from).is_admitted() {
            return false;
        }
        let reason = refusal(&metadata, from);
        self.log.members.send(from, ClusterMessage::Refused { reason });
        true
    }

    /// Stops this node if it finds itself removed from the cluster. Checked only after all received entries were
    /// applied: the node may have been forgotten while it was joining and then admitted again.
    pub(super) fn check_own_state(&mut self) {
        let Some(metadata) = self.log.members.metadata().cloned() else { return };
        if std::mem::replace(&mut self.state_checked_at, metadata.position) == metadata.position {
            return;
        }
        let own = self.host_id();
        if !metadata.member_state(own).is_admitted() {
            let reason = refusal(&metadata, own);
            self.log.members.end_as_outsider(reason);
        }
    }
}

/// The start of the [`refusal`] for a node that has left.
pub(super) const HAS_LEFT: &str = "this node has left the cluster";

/// What to tell a node that is not admitted.
pub(super) fn refusal(metadata: &Metadata, host: HostId) -> String {
    let (name, state) = (&metadata.cluster_name, metadata.member_state(host));
    match state {
        MemberState::Left => {
            format!("{HAS_LEFT} \"{name}\": to let it join as a new node, empty its data directory first")
        }
        MemberState::Replaced => format!(
            "this node was replaced by another one in the cluster \"{name}\": empty its data directory; it can then \
             join as a new node under another address"
        ),
        MemberState::Lost if metadata.is_being_replaced(host) => format!(
            "another node is taking this one's place in the cluster \"{name}\": empty its data directory; it can then join \
             as a new node under another address"
        ),
        MemberState::Lost if metadata.leaving.contains(&host) => format!(
            "this node is being removed from the cluster \"{name}\", because it was down: empty its data directory; it can \
             then join as a new node"
        ),
        MemberState::Lost => format!(
            "this node was given up when the log of the cluster \"{name}\" was recovered (generation {}): if its \
             data is good and it shall come back, run `starling admin log readmit` with its host id on a member, \
             then start it again",
            metadata.position.generation
        ),
        _ => format!(
            "this node is not a member of the cluster \"{name}\": its data directory is not of this cluster, or it \
             was removed long ago; empty it to join as a new node"
        ),
    }
}
