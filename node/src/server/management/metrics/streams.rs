//! Change streams and their consumer groups.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Node;
use starling_assembly::change_streams::{GroupStatus, StreamStatus};

use super::page::Page;

/// The name of a gauge, its help text and its value.
type Gauge<T> = (&'static str, &'static str, fn(&T) -> u64);

const OF_STREAMS: [Gauge<StreamStatus>; 5] = [
    (
        "stream_lag_seconds",
        "How far the stream's `complete_until` is behind this node's clock. Up to 10 seconds are usual for an \
         idle table.",
        |stream| stream.lag_s,
    ),
    ("stream_retention_seconds", "How long the stream keeps a change.", |stream| stream.retention_s),
    ("stream_outbox_bytes", "Size of this node's captured writes that are not published yet.", |stream| {
        stream.outbox_bytes
    }),
    (
        "stream_outbox_usage_percent",
        "Size of the outbox as a share of `cdc_outbox_size`. At 100, writes to the table are refused.",
        |stream| 100 * stream.outbox_bytes / stream.outbox_bytes_max.max(1),
    ),
    ("stream_outbox_age_seconds", "Age of this node's oldest captured write that is not published yet.", |stream| {
        stream.outbox_age_s
    }),
];

const OF_GROUPS: [Gauge<GroupStatus>; 3] = [
    (
        "stream_group_lag_seconds",
        "Upper bound of the age of the oldest change that the group has not committed.",
        |group| group.lag_s,
    ),
    ("stream_group_changes_behind", "Published changes that the group has not committed.", |group| {
        group.changes_behind
    }),
    ("stream_group_consumers", "Live consumers of the group.", |group| group.consumers as u64),
];

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let streams = node.streams.status();
    let labels =
        |stream: &StreamStatus| vec![("keyspace", stream.table.keyspace.clone()), ("table", stream.table.name.clone())];
    for (name, help, value) in OF_STREAMS {
        page.gauges(name, help, streams.iter().map(|stream| (labels(stream), value(stream))))?;
    }
    for (name, help, value) in OF_GROUPS {
        let groups = streams.iter().flat_map(|stream| stream.groups.iter().map(move |group| (stream, group)));
        let sample = |(stream, group): (&StreamStatus, &GroupStatus)| {
            ([labels(stream), vec![("group", escaped(&group.name))]].concat(), value(group))
        };
        page.gauges(name, help, groups.map(sample))?;
    }
    let metrics = node.streams.metrics();
    let counters = [
        ("stream_changes_published", "Changes that this node has appended to a stream.", &metrics.published),
        ("stream_appends", "This node's successful appends to a stream.", &metrics.appends),
        (
            "stream_appends_failed",
            "This node's appends that have failed, or have lost to another publisher.",
            &metrics.failed_appends,
        ),
        (
            "stream_changes_rewritten",
            "Changes that too few replicas had, and that this node wrote at QUORUM.",
            &metrics.rewritten,
        ),
        (
            "stream_writes_refused",
            "Writes that this node has refused because an outbox is full.",
            &metrics.refused_writes,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, counter.load(Ordering::Relaxed))?;
    }
    page.bounded(
        "stream_pulls_waiting",
        "Requests for outbox entries that wait at this node. At the limit further requests are dropped, and \
         are sent again.",
        node.streams.pulls_waiting(),
    )
}

/// Clients choose the names of groups, and the encoder writes label values as they are.
fn escaped(name: &str) -> String {
    name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
