//! The messages by which nodes share their capacity between roles, and enforce rate limits together.
//!
//! The released [`PeerMessage`] cannot get variants. So each message travels as the response to an admin call that nobody has made.

use serde::{Deserialize, Serialize};
use starling_format::FormatVersion;

use crate::{AdminMessage, Payload, PeerMessage};

/// The status code that marks such a response. HTTP does not have it.
pub const STATUS: u16 = 0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WorkloadMessage {
    Load(NodeLoad),
    /// The requests that the sender has admitted: the key of each rate limit, and how many nanoseconds of its allowance they have used.
    Charges(Vec<(u64, u64)>),
}

/// A node's load in the last fraction of a second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeLoad {
    pub is_saturated: bool,
    pub roles: Vec<RoleLoad>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RoleLoad {
    pub role: String,
    /// The role's work, as a number of cores that it would keep busy.
    pub cores: f64,
    pub requests_per_s: f64,
    /// Whether the role has so many open requests that it would use more capacity.
    pub is_busy: bool,
}

impl WorkloadMessage {
    /// `None` in a cluster whose format version does not have these messages.
    pub fn enclose(&self, version: FormatVersion) -> Option<PeerMessage> {
        let body = starling_format::record::encode(version, self).ok().filter(|_| version.number() >= 8)?;
        let (content_type, body) = (String::new(), Payload(body.into()));
        Some(PeerMessage::Admin(AdminMessage::Response { number: 0, run: 0, status: STATUS, content_type, body }))
    }
}
