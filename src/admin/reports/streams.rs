//! The command that lists the change streams and their consumer groups.

use anyhow::Result;
use serde_json::{Value, json};

use super::{Column, Endpoint, Report, Selection, plain, print_table, show};

const STREAMS: [Column; 8] = [
    Column::text("Table", "table"),
    Column::number("Shards", "shards"),
    Column::number("Changes", "changes"),
    Column::duration("Retention", "retention_us"),
    Column::duration("Lag", "age_us"),
    Column::size("Largest outbox", "outbox_bytes"),
    Column::duration("Oldest unpublished", "outbox_age_us"),
    Column::text("Writes", "writes"),
];

const GROUPS: [Column; 7] = [
    Column::text("Table", "table"),
    Column::text("Group", "group_name"),
    Column::number("Consumers", "consumers"),
    Column::number("Changes behind", "changes_behind"),
    Column::duration("Lag", "lag_us"),
    Column::duration("Retention left", "retention_left_us"),
    Column::number("Shards in scan", "shards_scanning"),
];

/// Adds a field `NAME_us` for each field `NAME_seconds`, and removes the node's time.
fn add_durations(rows: &mut [Value], names: &[&str]) {
    for row in rows {
        for name in names {
            row[format!("{name}_us")] =
                row[format!("{name}_seconds")].as_u64().map(|seconds| seconds * 1_000_000).into();
        }
        row.as_object_mut().into_iter().for_each(|row| drop(row.remove("now")));
    }
}

pub(super) fn list(node: &Endpoint, selection: &Selection) -> Result<()> {
    let mut streams = Report::fetch_named(node, "streams", &selection.names)?;
    let maxima = ["now", "changes", "complete_until", "outbox_bytes", "outbox_age_seconds", "refuses_writes"];
    streams.merge(&["table"], &[], &maxima);
    streams.add_age("complete_until");
    add_durations(&mut streams.rows, &["retention", "outbox_age"]);
    for row in &mut streams.rows {
        row["writes"] = if row["refuses_writes"] == true { "REFUSED" } else { "accepted" }.into();
    }
    let mut groups = Report::fetch_named(node, "stream_groups", &selection.names)?;
    groups.merge(&["table", "group_name"], &[], &[]);
    add_durations(&mut groups.rows, &["lag", "retention_left"]);
    for report in [&mut streams, &mut groups] {
        report.rows.truncate(selection.output.top.unwrap_or(usize::MAX));
    }
    let all = json!({ "streams": streams.rows, "groups": groups.rows, "unanswered": streams.unanswered });
    show(&all, selection.output.format.format, |_| {
        if streams.rows.is_empty() {
            return say!("No table has a change stream. ALTER TABLE ... WITH cdc = true starts one.");
        }
        print_table(&STREAMS, &streams.rows);
        say!();
        if groups.rows.is_empty() { say!("There are no consumer groups.") } else { print_table(&GROUPS, &groups.rows) }
    })?;
    for node in &streams.unanswered {
        eprintln!("The figures of {} are missing: {}.", plain(&node["node"]), plain(&node["error"]));
    }
    Ok(())
}
