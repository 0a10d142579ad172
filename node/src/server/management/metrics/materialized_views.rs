//! Materialized views.

use std::fmt;

use starling_assembly::Node;
use starling_assembly::materialized_views::ViewStatus;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let views = node.views.status();
    let labels =
        |view: &ViewStatus| vec![("keyspace", view.table.keyspace.clone()), ("table", view.table.name.clone())];
    let built = views.iter().map(|view| (labels(view), u64::from(view.is_built)));
    page.gauges(
        "view_built",
        "1 if the materialized view is built, and otherwise 0. A build waits while a replica is down.",
        built,
    )?;
    let totals = node.views.totals();
    page.counter(
        "view_entries_removed",
        "Stale entries of materialized views that this node has deleted.",
        totals.entries_removed,
    )?;
    page.counter(
        "view_entries_missing",
        "Missing entries of materialized views that this node has found and written. It should rise only \
         after copies of data were lost.",
        totals.entries_missing,
    )?;
    page.counter(
        "view_rows_left_out",
        "Rows that a build or a check has skipped, because their key in the view is longer than 64 KiB.",
        totals.rows_left_out,
    )?;
    page.bounded(
        "view_hints_waiting_bytes",
        "Received hints that wait until their entries in views are written. At the limit further hints are \
         refused, and their senders repeat them.",
        node.views.hints_waiting(),
    )?;
    page.bounded(
        "view_stale_entries_waiting",
        "Stale entries that queries have reported for removal. At the limit further reports are dropped, and \
         the sweep finds those entries later.",
        node.views.stale_entries_waiting(),
    )
}
