//! The reports on change streams and their consumer groups.

use starling_assembly::Node;
use starling_assembly::change_streams::StreamStatus;
use starling_query::system::{Fact, ReportRow};

fn row<const N: usize>(stream: &StreamStatus, facts: [(&'static str, Fact); N]) -> ReportRow {
    let names =
        [("keyspace_name", stream.table.keyspace.as_str().into()), ("table_name", stream.table.name.as_str().into())];
    names.into_iter().chain(facts).collect()
}

pub(super) fn streams(node: &Node) -> Vec<ReportRow> {
    let of_stream = |stream: &StreamStatus| {
        let facts = [
            ("shards", u64::from(stream.shards).into()),
            ("retention_seconds", stream.retention_s.into()),
            ("changes", stream.changes.into()),
            ("complete_until", stream.complete_until_ms.map(Fact::Time).into()),
            ("outbox_bytes", stream.outbox_bytes.into()),
            ("outbox_age_seconds", stream.outbox_age_s.into()),
            ("refuses_writes", stream.full_at.is_some().into()),
        ];
        row(stream, facts)
    };
    node.streams.status().iter().map(of_stream).collect()
}

pub(super) fn groups(node: &Node) -> Vec<ReportRow> {
    let mut rows = Vec::new();
    for stream in node.streams.status() {
        for group in &stream.groups {
            let facts = [
                ("group_name", group.name.as_str().into()),
                ("consumers", (group.consumers as u64).into()),
                ("changes_behind", group.changes_behind.into()),
                ("lag_seconds", group.lag_s.into()),
                ("retention_left_seconds", stream.retention_s.saturating_sub(group.lag_s).into()),
                ("shards_scanning", (group.shards_scanning as u64).into()),
            ];
            rows.push(row(&stream, facts));
        }
    }
    rows
}
