//! Messages between nodes about membership and schema.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use starling_format::Since;
use starling_ordering::paxos::{self, Ballot};
use starling_ring::gossip::GossipMessage;
use starling_ring::{HostId, Member};
use uuid::Uuid;

use super::{Entry, LogPosition, Metadata};

/// The receiver of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Destination {
    /// The node with this host id: a member, or one that has sent this node a message.
    Host(HostId),
    /// The node at this address: a seed whose host id is not known yet.
    Address(SocketAddr),
}

/// The sender's cluster and log position, which come with each message about membership and schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SenderState {
    /// Id of the sender's cluster; `None` if it belongs to none yet.
    pub cluster_id: Option<Uuid>,
    /// Position of the sender's last log entry.
    pub position: LogPosition,
}

/// Messages of the epoch log: joining, Paxos, and the distribution of entries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ClusterMessage {
    /// A node asks to join the cluster.
    Join {
        /// Name of the cluster that the node wants to join.
        cluster_name: String,
        /// The joining node; the member that answers chooses its tokens.
        applicant: Member,
        /// Number of tokens (virtual nodes) that the node wants.
        num_tokens: u16,
        /// Address of the dead member that the node replaces.
        replaces: Option<IpAddr>,
        /// Whether the node replaces a dead member even if data is lost with that member.
        #[serde(with = "Since::<6>")]
        accepts_data_loss: bool,
    },
    /// The answer to `Join`.
    JoinAnswer(JoinAnswer),
    /// Paxos phase 1, to a voter: promise not to accept anything below this ballot for the entry at `position`.
    Prepare {
        /// Position that is to be decided.
        position: LogPosition,
        /// Ballot of the attempt.
        ballot: Ballot,
    },
    /// Paxos phase 2, to a voter: accept this entry.
    Accept {
        /// Ballot of the attempt.
        ballot: Ballot,
        /// The proposed entry, which contains its position.
        entry: Box<Entry>,
    },
    /// A voter's answer to `Prepare` or `Accept`.
    Answer {
        /// Position that is to be decided.
        position: LogPosition,
        /// Ballot of the attempt that is answered.
        ballot: Ballot,
        /// The voter's promise, acceptance or refusal.
        answer: Box<paxos::AcceptorReply<Entry>>,
    },
    /// Decided entries, in order.
    Entries(Vec<Entry>),
    /// The metadata after all entries so far, for a node that lacks more entries than are kept.
    Snapshot(Box<Metadata>),
    /// The sender has stored all entries up to its position.
    Adopted,
    /// Asks for the entries after the sender's position.
    Fetch,
    /// A starting node asks whether the receiver knows it as a live member. Also used to check that the receiver answers.
    Announce,
    /// The answer to `Announce`.
    AnnounceAnswer {
        /// Whether the answering node knows the starting node as a member and sees it alive.
        known: bool,
    },
    /// A member contacts a seed node, or a former member's address. A node there that lost its disk learns that its
    /// cluster exists.
    Call,
    /// Tells the receiver that it is not part of this cluster, or not any more.
    Refused {
        /// Why, and what the operator can do.
        reason: String,
    },
}

/// The answer to a request to join.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum JoinAnswer {
    /// The node is admitted; this is the cluster's metadata.
    Welcome(Box<Metadata>),
    /// The answering node is not a member itself.
    NotMember,
    /// The node cannot join at the moment; it should ask again shortly.
    Later {
        /// What it has to wait for.
        reason: String,
    },
    /// The node cannot join; the operator has to change something.
    Refused {
        /// Why, and what to change.
        reason: String,
        /// Whether the refusal holds for certain. `false`: it depends on the membership, and the answering node may
        /// lack recent entries.
        is_final: bool,
    },
}

/// All messages between the cluster state machines of two nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum ClusterTraffic {
    /// Gossip between the nodes of a cluster.
    Gossip {
        /// Id of the sender's cluster; nodes of other clusters ignore the message.
        cluster_id: Uuid,
        /// The gossip exchange.
        message: GossipMessage,
    },
    /// A message about membership and schema, with the sender's cluster and position.
    Log(SenderState, ClusterMessage),
}
