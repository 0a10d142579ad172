//! Passes messages, finished commits and deferred reads on to the parts that they are for.

use std::net::SocketAddr;

use starling_coordinate::ReplicaResponse;
use starling_message::{
    Inbox, LaterMessage, PeerMessage, ReplicaAnswer, ReplicaFailure, ReplicaRequest, ReplyTo, Stamped,
};
use starling_ring::HostId;
use uuid::Uuid;

use crate::derived::change_streams::Event;
use crate::node::Node;
use crate::replica::handoff::{HintEnvelope, HintReceiver};
use crate::shared::platform::{CommitTicket, Deferral, PendingRead};
use crate::shared::reply::ReplyOwner;

impl Node {
    /// Takes a message from another node.
    pub fn on_peer_message(&self, from: HostId, stamped: Stamped) {
        let Stamped { stamp, message } = stamped;
        if !matches!(message, PeerMessage::Clock(_)) {
            self.context.clock.receive(stamp);
        } else if self.cluster_state().is_some_and(|cluster| cluster.topology().index_of(from).is_some()) {
            self.context.clock.note_stored_elsewhere(stamp);
        }
        self.take_message(from, message);
    }

    #[inline]
    pub(super) fn take_message(&self, from: HostId, message: PeerMessage) {
        match message.later() {
            Some(Ok(later)) => return self.on_later_message(from, later),
            Some(Err(error)) => return tracing::warn!(%from, "a node's message cannot be decoded: {error}"),
            None => {}
        }
        match message {
            PeerMessage::AfterSnapshot(marked) => self.on_marked_message(from, marked),
            PeerMessage::Request { coordinator, reply_to, fence, request } => match request {
                ReplicaRequest::Partition(_) | ReplicaRequest::BatchLog(_) => {
                    self.coordinator.on_request(coordinator, reply_to, fence, request)
                }
                ReplicaRequest::Outbox(pull) => {
                    self.streams.post(Event::Pull { coordinator, reply_to, fence, pull: pull.0 })
                }
                ReplicaRequest::Hint { mutation } => {
                    self.coordinator.on_hint(HintEnvelope { sender: coordinator, reply_to, fence }, mutation)
                }
                request => self.replica.on_request(from, coordinator, reply_to, fence, request),
            },
            PeerMessage::Answer { reply_to, answer } => self.on_answer(reply_to, from, answer.into()),
            PeerMessage::Clock(message) => self.context.clock.on_message(from, message),
            PeerMessage::Sync(message) => self.anti_entropy.on_message(from, message),
            PeerMessage::Admin(message) => self.context.platform.on_admin_message(from, message),
            PeerMessage::Trace(message) => self.context.traces.on_message(&*self.context, from, message),
            PeerMessage::Gossip { .. } | PeerMessage::Cluster(..) => {
                self.epoch_log.on_message(from, message);
                // They may have waited for an entry that has just come.
                self.release_marked_messages();
                self.coordinator.resume_parked();
            }
        }
    }

    #[deny(clippy::wildcard_enum_match_arm, reason = "each message needs its arm")]
    fn on_later_message(&self, from: HostId, message: LaterMessage) {
        let (workloads, now_us) = (&self.context.workloads, self.context.now().us);
        match message {
            LaterMessage::Load(load) => workloads.on_load(from, load, now_us),
            LaterMessage::Charges(charges) => workloads.on_charges(from, &charges, now_us),
            LaterMessage::Repair(message) => self.anti_entropy.on_repair_message(from, message),
            _ => debug_assert!(false, "a message has no handler"),
        }
    }

    /// Takes the outcome of a commit that this node had asked `Platform::commit` for: durable as the commit mode
    /// promises, or failed.
    pub fn on_committed(&self, ticket: CommitTicket, outcome: Result<(), ReplicaFailure>) {
        let CommitTicket { coordinator, reply_to, hint_for, place } = ticket;
        self.context.troubles.after_commit(&*self.context.platform, outcome);
        // The operation id of another coordinator names a part of that node.
        match (ReplyOwner::of(reply_to.operation), place) {
            (Some(ReplyOwner::PartitionLocks), Some(place)) if coordinator == self.context.local => {
                return self.coordinator.send_replies(self.coordinator.locks.on_committed(place, outcome));
            }
            (Some(ReplyOwner::ViewBarrier), None) if coordinator == self.context.local => {
                return self.context.view_barrier.on_committed();
            }
            (Some(ReplyOwner::BatchLog), None) if coordinator == self.context.local => {
                return self
                    .coordinator
                    .send_replies(self.coordinator.batch_log.on_committed(reply_to.operation, outcome));
            }
            // The other owners get the outcome as an answer.
            _ => {}
        }
        let moved = place.filter(|_| outcome.is_ok()).and_then(|place| self.context.check_committed(place).err());
        if let Some(target) = hint_for {
            self.on_answer(reply_to, target, self.handoff.on_kept(outcome.is_ok()));
        } else if let Some(answer) = moved {
            if coordinator == self.context.local {
                self.on_answer(reply_to, coordinator, answer.into());
            } else {
                self.replica.answer(coordinator, reply_to, answer);
            }
        } else if coordinator == self.context.local {
            self.on_answer(
                reply_to,
                coordinator,
                outcome.map_or_else(ReplicaResponse::Failed, |()| ReplicaResponse::Applied),
            );
        } else {
            let answer = outcome.map_or_else(ReplicaAnswer::Failed, |()| ReplicaAnswer::Applied);
            self.replica.answer(coordinator, reply_to, answer);
        }
    }

    /// Carries out a read that was deferred with `Platform::read_later` or `Platform::search_later`.
    pub fn on_pending_read(&self, read: &PendingRead) {
        self.charge_read(read, || self.read_deferred(read, Deferral::Long));
    }

    /// Carries out a read that was deferred with `Platform::read_from_disk`.
    pub fn on_disk_read(&self, read: &PendingRead) {
        self.charge_read(read, || self.read_deferred(read, Deferral::Disk));
    }

    fn read_deferred(&self, read: &PendingRead, deferral: Deferral) {
        if read.coordinator != self.context.local {
            self.replica.on_pending_read(read, deferral);
        } else if ReplyOwner::of(read.reply_to.operation) == Some(ReplyOwner::PartitionLocks) {
            self.coordinator.send_replies(self.coordinator.locks.on_pending_read(read));
        } else {
            self.coordinator.on_pending_read(read, deferral);
        }
    }

    /// Passes a replica's answer on to the part that asked: hinted handoff, anti-entropy, a change stream, or the coordinator.
    fn on_answer(&self, reply_to: ReplyTo, from: HostId, answer: ReplicaResponse) {
        match ReplyOwner::of(reply_to.operation) {
            None => self.coordinator.on_answer(reply_to, from, answer),
            Some(ReplyOwner::Handoff) => self.handoff.on_answer(reply_to.operation, from, &answer),
            Some(ReplyOwner::Repair) => self.anti_entropy.on_answer(reply_to.operation, &answer),
            Some(ReplyOwner::ChangeStreams) => {
                self.streams.post(Event::Answer { operation: reply_to.operation, from, response: answer })
            }
            // These parts only commit on this node, and ask no replica.
            Some(ReplyOwner::PartitionLocks | ReplyOwner::BatchLog | ReplyOwner::ViewBarrier) => {}
        }
    }
}

impl Inbox for Node {
    fn on_peer_message(&self, from: HostId, message: Stamped) {
        Node::on_peer_message(self, from, message);
    }

    fn on_cluster_heard(&self, cluster_id: Uuid) {
        self.epoch_log.on_cluster_heard(cluster_id);
    }

    fn internode_address(&self, host: HostId) -> Option<SocketAddr> {
        self.epoch_log.internode_address(host)
    }

    fn is_in_other_datacenter(&self, host: HostId) -> Option<bool> {
        let cluster = self.cluster_state()?;
        let datacenter = cluster.topology().datacenter_of(cluster.topology().index_of(host)?)?;
        Some(datacenter != cluster.local_datacenter_index())
    }

    fn location_of(&self, host: HostId) -> Option<starling_message::Location> {
        let cluster = self.cluster_state()?;
        let node = cluster.metadata.node(host)?;
        Some(starling_message::Location { datacenter: node.datacenter.clone(), rack: node.rack.clone() })
    }
}
