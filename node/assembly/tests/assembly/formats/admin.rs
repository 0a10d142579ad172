//! Samples of the calls of the admin API between nodes.

use bytes::Bytes;
use starling_format::FormatVersion;
use starling_message::workload::{NodeLoad, RoleLoad, WorkloadMessage};
use starling_message::{AdminMessage, Payload, PeerMessage};

/// One sample of each message that `version` has.
pub fn messages(version: FormatVersion) -> Vec<PeerMessage> {
    if version.number() < 6 {
        return Vec::new();
    }
    let request = AdminMessage::Request { number: 7, is_post: true, path: "/v1/drain".into() };
    let (content_type, body) = ("application/json".into(), Payload(Bytes::from_static(b"{}")));
    let response = AdminMessage::Response { number: 7, run: 1 << 40, status: 200, content_type, body };
    let roles = vec![RoleLoad { role: "app".into(), cores: 0.5, requests_per_s: 3.0, is_busy: true }];
    let workloads =
        [WorkloadMessage::Load(NodeLoad { is_saturated: true, roles }), WorkloadMessage::Charges(vec![(7, 9)])];
    let enclosed = workloads.iter().filter_map(|message| message.enclose(version));
    [request, response].into_iter().map(PeerMessage::Admin).chain(enclosed).collect()
}

pub fn name(message: &AdminMessage) -> &'static str {
    match message {
        AdminMessage::Request { .. } => "admin request",
        AdminMessage::Response { .. } => "admin response",
    }
}
