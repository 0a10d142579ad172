//! Samples of the calls of the admin API between nodes.

use bytes::Bytes;
use starling_format::FormatVersion;
use starling_message::{AdminMessage, Payload, PeerMessage};

/// One sample of each message that `version` has.
pub fn messages(version: FormatVersion) -> Vec<PeerMessage> {
    if version.number() < 6 {
        return Vec::new();
    }
    let request = AdminMessage::Request { number: 7, is_post: true, path: "/v1/drain".into() };
    let (content_type, body) = ("application/json".into(), Payload(Bytes::from_static(b"{}")));
    let response = AdminMessage::Response { number: 7, run: 1 << 40, status: 200, content_type, body };
    vec![PeerMessage::Admin(request), PeerMessage::Admin(response)]
}

pub fn name(message: &AdminMessage) -> &'static str {
    match message {
        AdminMessage::Request { .. } => "admin request",
        AdminMessage::Response { .. } => "admin response",
    }
}
