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
    page.gauges("view_built", "Whether the materialized view is built.", built)?;
    let totals = node.views.totals();
    page.counter(
        "view_entries_removed",
        "Stale entries of materialized views that this node has deleted.",
        totals.entries_removed,
    )?;
    page.counter(
        "view_entries_missing",
        "Missing entries of materialized views that this node has found and written.",
        totals.entries_missing,
    )?;
    page.counter(
        "view_rows_left_out",
        "Rows that a build or check has skipped, because their key in the view is too long.",
        totals.rows_left_out,
    )?;
    page.bounded(
        "view_hints_waiting_bytes",
        "Received hints that wait until their entries in materialized views are written.",
        node.views.hints_waiting(),
    )?;
    page.bounded(
        "view_stale_entries_waiting",
        "Stale entries that reads have reported for removal.",
        node.views.stale_entries_waiting(),
    )
}
