//! Messages that a node sends after it has begun its checkpoint for a snapshot.

use serde::{Deserialize, Serialize};
use starling_cluster::LogPosition;
use starling_format::{FormatVersion, codec};
use starling_repair::Payload;

use crate::{Lane, MESSAGE_KINDS, PeerMessage};

/// The format version from which on a snapshot is a consistent cut. It is also the version of the enclosed messages.
pub const CUTS_SINCE: FormatVersion = match FormatVersion::new(7) {
    Some(version) => version,
    None => FormatVersion::NEWEST,
};

/// A message about data, which its receiver may act on only once it has the entry of a snapshot, and so has taken its checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AfterSnapshot {
    /// The position of the snapshot's entry.
    pub snapshot: LogPosition,
    /// [`PeerMessage::kind`] of the enclosed message.
    kind: u8,
    /// Whether the enclosed message belongs on the bulk lane.
    is_bulk: bool,
    /// The enclosed message. It is encoded, so that messages cannot be nested without end.
    message: Payload,
}

impl PeerMessage {
    /// Whether the message carries data, or tells what has happened to data.
    pub fn is_about_data(&self) -> bool {
        matches!(self, PeerMessage::Request { .. } | PeerMessage::Answer { .. } | PeerMessage::Sync(_))
    }
}

impl AfterSnapshot {
    /// Encloses a message about data; `None` if it cannot be encoded.
    pub fn enclose(snapshot: LogPosition, message: &PeerMessage) -> Option<Self> {
        let (kind, is_bulk) = (u8::try_from(message.kind()).ok()?, message.lane() == Lane::Bulk);
        Some(AfterSnapshot {
            snapshot,
            kind,
            is_bulk,
            message: Payload(codec::encode_as(CUTS_SINCE, message).ok()?.into()),
        })
    }

    /// The enclosed message; `None` if it is damaged.
    pub fn open(&self) -> Option<PeerMessage> {
        codec::decode_as(CUTS_SINCE, &self.message.0).ok().filter(PeerMessage::is_about_data)
    }

    /// The size of the enclosed message, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.message.0.len()
    }

    pub(crate) fn kind(&self) -> usize {
        usize::from(self.kind).min(MESSAGE_KINDS.len() - 1)
    }

    pub(crate) fn lane(&self) -> Lane {
        if self.is_bulk { Lane::Bulk } else { Lane::Data }
    }
}
