//! The command that lists the materialized views.

use anyhow::{Result, bail};
use serde_json::Value;

use super::{Column, Endpoint, Report, Selection, plain};

const COLUMNS: [Column; 6] = [
    Column::text("View", "view"),
    Column::text("Base table", "table"),
    Column::size("On disk", "disk_bytes"),
    Column::number("Stale entries removed", "entries_removed"),
    Column::number("Missing entries added", "entries_missing"),
    Column::text("State", "state"),
];

pub(super) fn list(node: &Endpoint, selection: &Selection) -> Result<()> {
    let mut report = Report::fetch(node, "materialized_views")?;
    for row in &mut report.rows {
        row["view"] = format!("{}.{}", plain(&row["keyspace_name"]), plain(&row["view_name"])).into();
    }
    let has_name =
        |row: &Value, name: &String| ["keyspace_name", "table", "view"].iter().any(|field| row[field] == *name);
    let joined = [selection.names.join(".")];
    let names = if report.rows.iter().any(|row| has_name(row, &joined[0])) { &joined[..] } else { &selection.names };
    if let Some(unknown) = names.iter().find(|name| !report.rows.iter().any(|row| has_name(row, name))) {
        bail!("{unknown} is neither a materialized view nor a keyspace or table with views");
    }
    report.rows.retain(|row| names.is_empty() || names.iter().any(|name| has_name(row, name)));
    // The merged row has the progress and the error of its first node, which is the node that is furthest behind.
    report.rows.sort_by_key(|row| {
        (row["build_percent"].as_u64(), row["is_check_pending"] != true, row["last_error"].is_null())
    });
    report.merge(&["view"], &["disk_bytes", "entries_removed", "entries_missing"], &["is_built"]);
    for row in &mut report.rows {
        let state = match row["is_built"] == true {
            true if row["is_check_pending"] == true => "checking for missing entries".to_owned(),
            true => "built".to_owned(),
            false => format!("building, {}%", row["build_percent"]),
        };
        let reasons: Vec<&str> = ["waiting_for", "last_error"].iter().filter_map(|field| row[field].as_str()).collect();
        row["state"] =
            if reasons.is_empty() { state } else { format!("{state}; waiting: {}", reasons.join("; ")) }.into();
    }
    report.show(&selection.output, &COLUMNS, ["There are no materialized views.", ""])
}
