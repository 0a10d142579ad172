//! Spans for OpenTelemetry. Each node exports the spans of its own work.

use starling_message::ReplicaWork;

use super::{Trace, TracedNode};
use crate::shared::span::Span;

pub(super) fn replica_span(
    node: &impl TracedNode,
    task: String,
    (trace_id, parent): (u128, u64),
    work: &ReplicaWork,
) -> Span {
    Span {
        trace_id,
        id: node.platform().random() | 1,
        parent_id: Some(parent),
        name: task,
        began_us: node.platform().wall_us() - work.elapsed_us.cast_signed(),
        duration_us: work.elapsed_us,
        attributes: vec![
            ("starling.rows", work.read.map(|read| read.rows).into()),
            ("starling.tombstones", work.read.map(|read| read.tombstones).into()),
            ("starling.queued_us", work.read.map(|_| work.queued_us).into()),
        ],
        error: None,
    }
}

impl Trace {
    pub(super) fn coordinator_span(&self) -> Option<Span> {
        let ((trace_id, id), (duration_us, error)) = (self.span?, self.ended?);
        let description = &self.description;
        let (verb, text) = description.without_values();
        Some(Span {
            trace_id,
            id,
            parent_id: self.wish.parent.map(|parent| u64::from_be_bytes(parent.span_id)),
            name: verb,
            began_us: self.began_wall_us,
            duration_us,
            attributes: vec![
                ("db.system.name", "cassandra".into()),
                ("db.query.text", text.into()),
                ("cassandra.consistency.level", description.level.map(|level| level.name().to_lowercase()).into()),
                ("client.address", description.client.into()),
            ],
            error,
        })
    }
}
