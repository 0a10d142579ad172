//! What is kept for other replicas, and what became of it.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use starling_assembly::{Depth, Node};
use starling_storage::store::Store;

use super::page::Page;
use crate::server::machine::process::clock::moment;

pub(super) fn write(page: &mut Page<'_>, node: &Node, store: &Store) -> fmt::Result {
    let pending = node.handoff.pending();
    let of = |target: &dyn fmt::Display| [("peer", target.to_string())];
    let counts = pending.iter().map(|hints| (of(&hints.target), hints.summary.count));
    page.gauges(
        "hints_pending",
        "Hints stored for a replica. If this does not fall while the replica is up, the replica refuses the \
         hints: check its log.",
        counts,
    )?;
    let size_bytes = pending.iter().map(|hints| hints.summary.size_bytes).sum();
    let size = Depth { now: size_bytes, limit: store.hints().limits().size_bytes_max };
    page.bounded(
        "hints_bytes",
        "Size of all stored hints. At the limit, no more hints are stored. A high value means a long outage \
         of a replica, or a high write rate.",
        size,
    )?;
    let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (kept, handed) = (store.hints().stats(), &node.handoff.metrics);
    page.counter("hints_kept", "Hints that this node has stored.", value(&kept.kept))?;
    let (full, window) = (value(&kept.dropped_full), value(&kept.dropped_window));
    let other = value(&handed.dropped).saturating_sub(full + window);
    let dropped = [("full", full), ("window", window), ("failed", other)];
    page.counters(
        "hints_dropped",
        "Missed writes for which no hint was stored. The reason is `full` (the size limit), `window` (the \
         replica has been down for longer than `max_hint_window`) or `failed` (this node could not write the \
         hint).",
        dropped.map(|(reason, count)| ([("reason", reason)], count)),
    )?;
    let counters = [
        ("hints_delivered", "Delivered hints.", &handed.delivered),
        (
            "hints_rerouted",
            "Delivered hints that went to other replicas, because the data had moved.",
            &handed.rerouted,
        ),
        ("hints_obsolete", "Hints discarded because their table was dropped or truncated.", &handed.obsolete),
        (
            "hints_expired",
            "Hints discarded because they were older than their table's `gc_grace_seconds`.",
            &handed.expired,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, value(counter))?;
    }
    Ok(())
}

/// For `starling admin hints`.
pub fn hints_of(node: &Node, store: &Store) -> Value {
    let log = node.epoch_log.status();
    let standing = |target| log.as_ref()?.nodes.iter().find(|node| node.host_id == target);
    let pending = node.handoff.pending().into_iter().map(|hints| {
        let node = standing(hints.target);
        json!({
            "host_id": hints.target.to_string(),
            "address": node.map(|node| node.address.to_string()),
            "up": node.is_some_and(|node| node.alive),
            "hints": hints.summary.count,
            "size_bytes": hints.summary.size_bytes,
            "oldest": moment(i64::try_from(hints.summary.oldest_ms).unwrap_or(i64::MAX)),
            "delivering": hints.is_under_way,
        })
    });
    let (kept, handed, limits) = (store.hints().stats(), &node.handoff.metrics, store.hints().limits());
    let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    json!({
        "pending": pending.collect::<Vec<_>>(),
        "size_limit_bytes": limits.size_bytes_max,
        "window_ms": limits.window_ms,
        "kept": value(&kept.kept),
        "delivered": value(&handed.delivered),
        "dropped": value(&handed.dropped),
        "dropped_full": value(&kept.dropped_full),
        "dropped_window": value(&kept.dropped_window),
        "expired": value(&handed.expired),
    })
}
