//! The commands that report on tables, requests, clients and jobs. They ask every node, because each node counts only the requests that
//! it coordinates and the data that it stores.
#![allow(clippy::print_stderr, reason = "the command's output")]

mod jobs;
mod materialized_views;
mod requests;
mod streams;
mod tables;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::text::{Column, print_table};
use super::{Endpoint, Format, FormatArgument, plain, show};

#[derive(Subcommand)]
pub enum ReportCommand {
    /// List the tables by size, with their rows, tombstones, requests and latencies.
    #[command(alias = "cfstats")]
    Tablestats(tables::StatsArguments),
    /// Show the percentiles of a table's read and write latencies on each node.
    #[command(alias = "cfhistograms")]
    Tablehistograms(Selection),
    /// Show each table's compression ratio, its time windows, its expired data, and what that data waits for.
    Tablestorage(tables::MeasuredArguments),
    /// List the largest partitions.
    Largepartitions(tables::MeasuredArguments),
    /// List the partitions that got the most reads and writes in the last minute.
    #[command(alias = "hotpartitions")]
    Toppartitions(requests::HotArguments),
    /// List the partitions at which transactions have waited, or have found abandoned locks.
    Contention(Selection),
    /// List the latest requests that took longer than slow_query_log_timeout, slowest first.
    Slowqueries(Selection),
    /// List the statements that took the most time in total, without their values.
    Statements(Selection),
    /// List the connected clients, busiest first.
    Clientstats(requests::ClientArguments),
    /// List the roles by the work that they cause, with their latencies and refusals.
    Rolestats(requests::RoleArguments),
    /// List the background jobs of all nodes, with their state, progress and last error.
    Jobs(FormatArgument),
    /// List the change streams and their consumer groups, with their lag and retention.
    Streams(Selection),
    /// List the materialized views, with the progress of their builds and their size.
    #[command(alias = "views")]
    Viewbuildstatus(Selection),
}

pub fn run(node: &Endpoint, command: &ReportCommand) -> Result<()> {
    match command {
        ReportCommand::Tablestats(arguments) => tables::stats(node, arguments),
        ReportCommand::Tablehistograms(selection) => tables::histograms(node, selection),
        ReportCommand::Tablestorage(arguments) => tables::storage(node, arguments),
        ReportCommand::Largepartitions(arguments) => tables::large_partitions(node, arguments),
        ReportCommand::Toppartitions(arguments) => requests::hot_partitions(node, arguments),
        ReportCommand::Contention(selection) => requests::contended_partitions(node, selection),
        ReportCommand::Slowqueries(selection) => requests::slow_requests(node, selection),
        ReportCommand::Statements(selection) => requests::statements(node, selection),
        ReportCommand::Clientstats(arguments) => requests::clients(node, arguments),
        ReportCommand::Rolestats(arguments) => requests::roles(node, arguments),
        ReportCommand::Streams(selection) => streams::list(node, selection),
        ReportCommand::Viewbuildstatus(selection) => materialized_views::list(node, selection),
        ReportCommand::Jobs(format) => jobs::list(node, format.format),
    }
}

/// How many rows to print, and how.
#[derive(Args)]
struct Output {
    /// Print only the first N rows. By default a table has 20 rows, and JSON has all.
    #[arg(short = 't', short_alias = 'k', long, value_name = "N")]
    top: Option<usize>,
    #[command(flatten)]
    format: FormatArgument,
}

/// Number of rows in a printed table without `--top`.
const ROWS_SHOWN: usize = 20;

#[derive(Args)]
pub struct Selection {
    /// Only these keyspaces or tables: KEYSPACE, KEYSPACE.TABLE, or KEYSPACE TABLE.
    #[arg(value_name = "KEYSPACE[.TABLE]")]
    names: Vec<String>,
    #[command(flatten)]
    output: Output,
}

/// The rows of one report from all nodes.
struct Report {
    /// Each row has the further fields `node`, `table` as `keyspace.table`, and `now` as its node's time.
    rows: Vec<Value>,
    /// The nodes that did not answer, with the reason.
    unanswered: Vec<Value>,
}

impl Report {
    /// Asks all nodes, or only the node that `--node` names.
    fn fetch(node: &Endpoint, path: &str) -> Result<Report> {
        let mut report = Report { rows: Vec::new(), unanswered: Vec::new() };
        let answer = match node.named_node() {
            None => node.get(&format!("/v1/cluster/reports/{path}"))?,
            Some(host_id) => {
                let mut status = node.get("/v1/status")?;
                let mut members = status["nodes"].as_array_mut().into_iter().flatten();
                let address = members
                    .find(|member| member["host_id"] == host_id.to_string())
                    .map(|member| member["address"].take());
                json!({ "nodes": [{ "address": address, "answer": node.get(&format!("/v1/reports/{path}"))? }] })
            }
        };
        for member in answer["nodes"].as_array().into_iter().flatten() {
            if member["error"].is_string() {
                report.unanswered.push(json!({ "node": member["address"], "error": member["error"] }));
            }
            for mut row in member["answer"]["rows"].as_array().cloned().unwrap_or_default() {
                (row["node"], row["now"]) = (member["address"].clone(), member["answer"]["now"].clone());
                if let (Some(keyspace), Some(table)) = (row["keyspace_name"].as_str(), row["table_name"].as_str()) {
                    row["table"] = format!("{keyspace}.{table}").into();
                }
                report.rows.push(row);
            }
        }
        Ok(report)
    }

    /// Like [`Report::fetch`], with only the rows of the named keyspaces and tables.
    fn fetch_named(node: &Endpoint, path: &str, names: &[String]) -> Result<Report> {
        let mut report = Report::fetch(node, path)?;
        if !names.is_empty() {
            let existing = node.get("/v1/reports/disk_usage")?;
            let tables = named_tables(names, existing["rows"].as_array().map_or(&[], Vec::as_slice))?;
            report.rows.retain(|row| tables.iter().any(|table| row["table"] == *table));
        }
        Ok(report)
    }

    /// Makes one row of all rows that agree in the fields `keys`: the fields `sums` are added, and the fields `maxima` take the
    /// highest value.
    fn merge(&mut self, keys: &[&str], sums: &[&str], maxima: &[&str]) {
        let key = |row: &Value| keys.iter().map(|key| row[key].to_string()).collect::<Vec<_>>();
        self.rows.sort_by_cached_key(key);
        self.rows.dedup_by(|row, merged| {
            if key(row) != key(merged) {
                return false;
            }
            sums.iter().for_each(|field| merged[field] = sum(&merged[field], &row[field]));
            for field in maxima {
                if number(&row[field]) > number(&merged[field]) {
                    merged[field] = row[field].take();
                }
            }
            true
        });
        self.rows.iter_mut().filter_map(Value::as_object_mut).for_each(|row| drop(row.remove("node")));
    }

    fn sort_descending(&mut self, field: &str) {
        self.rows.sort_by(|first, second| number(&second[field]).total_cmp(&number(&first[field])));
    }

    /// Adds the field `age_us`: the time since the moment in the given field.
    fn add_age(&mut self, field: &str) {
        for row in &mut self.rows {
            let moments = row["now"].as_u64().zip(row[field].as_u64());
            row["age_us"] = moments.map(|(now, then)| now.saturating_sub(then) * 1_000).into();
        }
    }

    /// Prints the rows, or `if_empty`. A note may follow the table.
    fn show(mut self, output: &Output, columns: &[Column], [if_empty, note]: [&str; 2]) -> Result<()> {
        let (format, all) = (output.format.format, self.rows.len());
        self.rows.truncate(output.top.unwrap_or(if format == Format::Table { ROWS_SHOWN } else { all }));
        self.rows.iter_mut().filter_map(Value::as_object_mut).for_each(|row| drop(row.remove("now")));
        show(&json!({ "rows": self.rows, "unanswered": self.unanswered }), format, |_| {
            if all == 0 {
                return say!("{if_empty}");
            }
            print_table(columns, &self.rows);
            if all > self.rows.len() {
                say!("... and {} more. --top {all} prints all.", all - self.rows.len());
            }
            if !note.is_empty() {
                say!("\n{note}");
            }
        })?;
        for node in &self.unanswered {
            eprintln!("The figures of {} are missing: {}.", plain(&node["node"]), plain(&node["error"]));
        }
        Ok(())
    }
}

/// Null sorts before all numbers.
fn number(value: &Value) -> f64 {
    value.as_f64().or(value.as_bool().map(f64::from)).unwrap_or(-1.0)
}

fn sum(first: &Value, second: &Value) -> Value {
    match (first.as_u64(), second.as_u64()) {
        _ if first.is_null() => second.clone(),
        _ if second.is_null() => first.clone(),
        (Some(first), Some(second)) => first.saturating_add(second).into(),
        _ => (number(first) + number(second)).into(),
    }
}

/// The tables that the arguments name, as `keyspace.table`. Two arguments may also be a keyspace and its table, as for nodetool.
fn named_tables(names: &[String], existing: &[Value]) -> Result<Vec<String>> {
    let full_name = |row: &Value| format!("{}.{}", plain(&row["keyspace_name"]), plain(&row["table_name"]));
    let matching = |name: &str| {
        let is_named = |row: &&Value| row["keyspace_name"] == name || full_name(row) == name;
        existing.iter().filter(is_named).map(full_name).collect::<Vec<_>>()
    };
    if names.len() == 2 && !matching(&names.join(".")).is_empty() {
        return Ok(vec![names.join(".")]);
    }
    if let Some(unknown) = names.iter().find(|name| matching(name).is_empty()) {
        bail!("{unknown} is neither a table nor a keyspace with tables");
    }
    Ok(names.iter().flat_map(|name| matching(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_several_nodes_are_merged() {
        let rows = vec![
            json!({ "node": "a", "table": "k.t", "reads": 2, "rate": 0.5, "p99": null }),
            json!({ "node": "a", "table": "k.u", "reads": 7, "rate": null, "p99": 1 }),
            json!({ "node": "b", "table": "k.t", "reads": 3, "rate": 1.0, "p99": 40 }),
        ];
        let mut report = Report { rows, unanswered: Vec::new() };
        report.merge(&["table"], &["reads", "rate"], &["p99"]);
        report.sort_descending("p99");
        assert_eq!(report.rows[0], json!({ "table": "k.t", "reads": 5, "rate": 1.5, "p99": 40 }));
        assert_eq!(report.rows.len(), 2);
    }

    #[test]
    fn tables_are_named_as_for_nodetool() {
        let existing = [("k", "t"), ("k", "u"), ("other", "t")]
            .map(|(keyspace, table)| json!({ "keyspace_name": keyspace, "table_name": table }));
        let named = |names: &str| named_tables(&names.split(' ').map(String::from).collect::<Vec<_>>(), &existing);
        assert_eq!(named("k u").unwrap(), ["k.u"]);
        assert_eq!(named("k.u other").unwrap(), ["k.u", "other.t"]);
        assert_eq!(named("k").unwrap(), ["k.t", "k.u"]);
        assert_eq!(named("k v").unwrap_err().to_string(), "v is neither a table nor a keyspace with tables");
    }
}
