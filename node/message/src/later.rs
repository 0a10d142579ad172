//! The messages that the released [`PeerMessage`] cannot get as variants.
//!
//! Only this file knows their carrier: the response to an admin call that nobody has made, whose number is the code of the lane.
//!
//! The response has the status 0, and its body is the message as a record.

use serde::{Deserialize, Serialize};
use starling_format::{FormatError, FormatVersion, VariantSince, record};

use crate::repair::RepairMessage;
use crate::workload::NodeLoad;
use crate::{AdminMessage, Lane, Payload, PeerMessage};

/// The status code that marks such a response. HTTP does not have it.
pub const STATUS: u16 = 0;

/// A message of format version 8 or later. A new variant goes to the end, and is marked with `VariantSince`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LaterMessage {
    /// The sender's load, for the other nodes of its datacenter.
    Load(NodeLoad),
    /// The requests that the sender has admitted: the key of each rate limit, and how many nanoseconds of its allowance they have used.
    Charges(Vec<(u64, u64)>),
    /// Repair of many tables at once.
    #[serde(with = "VariantSince::<9>")]
    Repair(RepairMessage),
}

impl LaterMessage {
    fn lane(&self) -> Lane {
        match self {
            LaterMessage::Load(_) | LaterMessage::Charges(_) => Lane::Control,
            LaterMessage::Repair(_) => Lane::Bulk,
        }
    }

    /// `None` in a cluster whose format version does not have this message.
    pub fn enclose(&self, version: FormatVersion) -> Option<PeerMessage> {
        let body = Payload(record::encode(version, self).ok().filter(|_| version.number() >= 8)?.into());
        let (number, content_type) = (self.lane() as u64, String::new());
        Some(PeerMessage::Admin(AdminMessage::Response { number, run: 0, status: STATUS, content_type, body }))
    }
}

impl PeerMessage {
    /// The enclosed message, if this message is a carrier.
    #[doc(hidden)]
    #[inline]
    pub fn later(&self) -> Option<Result<LaterMessage, FormatError>> {
        let PeerMessage::Admin(AdminMessage::Response { status: STATUS, body, .. }) = self else { return None };
        Some(record::decode(&body.0))
    }
}

impl AdminMessage {
    /// The lane of the enclosed message, if this message is a carrier.
    pub(crate) fn later_lane(&self) -> Option<Lane> {
        let AdminMessage::Response { status: STATUS, number, .. } = self else { return None };
        Lane::ALL.into_iter().find(|lane| *lane as u64 == *number)
    }
}
