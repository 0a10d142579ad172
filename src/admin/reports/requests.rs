//! The reports on requests and on the clients that send them.

use anyhow::Result;
use clap::Args;

use super::{Column, Endpoint, Output, Report, Selection};

#[derive(Args)]
pub struct HotArguments {
    #[command(flatten)]
    selection: Selection,
}

#[derive(Args)]
pub struct ClientArguments {
    #[command(flatten)]
    output: Output,
    /// Accepted for nodetool scripts. The connections are always listed.
    #[arg(long, hide = true)]
    all: bool,
}

#[derive(Args)]
pub struct RoleArguments {
    #[command(flatten)]
    output: Output,
}

pub(super) fn hot_partitions(node: &Endpoint, HotArguments { selection }: &HotArguments) -> Result<()> {
    const COLUMNS: [Column; 4] = [
        Column::text("Table", "table"),
        Column::text("Kind", "kind"),
        Column::number("Per second", "per_second"),
        Column::text("Partition key", "partition_key"),
    ];
    // nodetool's last argument is how long to sample. Starling samples all the time.
    let is_duration = |name: &String| name.parse::<u64>().is_ok();
    let names = selection
        .names
        .split_last()
        .filter(|(last, _)| is_duration(last))
        .map_or(&selection.names[..], |(_, names)| names);
    let mut report = Report::fetch_named(node, "hot_partitions", names)?;
    report.merge(&["table", "kind", "partition_key", "partition_token"], &["per_second"], &[]);
    report.sort_descending("per_second");
    report.show(&selection.output, &COLUMNS, ["No partition was read or written often in the last minute.", ""])
}

pub(super) fn contended_partitions(node: &Endpoint, selection: &Selection) -> Result<()> {
    const COLUMNS: [Column; 4] = [
        Column::text("Table", "table"),
        Column::number("Waits", "waits"),
        Column::number("Abandoned locks", "abandoned_locks"),
        Column::text("Partition key", "partition_key"),
    ];
    let mut report = Report::fetch_named(node, "contended_partitions", &selection.names)?;
    report.merge(&["table", "partition_key", "partition_token"], &["waits", "abandoned_locks"], &[]);
    report.sort_descending("waits");
    report.show(&selection.output, &COLUMNS, ["No transaction has waited in the last five minutes.", ""])
}

pub(super) fn slow_requests(node: &Endpoint, selection: &Selection) -> Result<()> {
    const COLUMNS: [Column; 8] = [
        Column::duration("Took", "duration_us"),
        Column::duration("Ago", "age_us"),
        Column::text("Node", "node"),
        Column::text("Client", "address"),
        Column::text("Level", "consistency"),
        Column::text("Outcome", "outcome"),
        Column::number("Rows", "rows"),
        Column::text("Statement", "statement"),
    ];
    let mut report = Report::fetch_named(node, "slow_requests", &selection.names)?;
    report.add_age("ended_at");
    report.sort_descending("duration_us");
    report.show(&selection.output, &COLUMNS, ["No request has taken longer than slow_query_log_timeout.", ""])
}

pub(super) fn statements(node: &Endpoint, selection: &Selection) -> Result<()> {
    const COLUMNS: [Column; 7] = [
        Column::duration("Total", "total_us"),
        Column::number("Runs", "executions"),
        Column::duration("Mean", "mean_us"),
        Column::duration("Max", "max_us"),
        Column::number("Errors", "errors"),
        Column::number("Rows", "rows"),
        Column::text("Statement", "statement"),
    ];
    let mut report = Report::fetch_named(node, "statements", &selection.names)?;
    report.merge(&["keyspace_name", "fingerprint"], &["total_us", "executions", "errors", "rows"], &["max_us"]);
    for row in &mut report.rows {
        let counts = row["total_us"].as_u64().zip(row["executions"].as_u64());
        row["mean_us"] = counts.and_then(|(total, executions)| total.checked_div(executions)).into();
    }
    report.sort_descending("total_us");
    report.show(&selection.output, &COLUMNS, ["No statement has run on a user table.", ""])
}

pub(super) fn clients(node: &Endpoint, arguments: &ClientArguments) -> Result<()> {
    const COLUMNS: [Column; 11] = [
        Column::text("Client", "address"),
        Column::number("Port", "port"),
        Column::text("Node", "node"),
        Column::text("Role", "username"),
        Column::number("Per second", "requests_per_second"),
        Column::number("Requests", "request_count"),
        Column::number("In flight", "requests_in_flight"),
        Column::size("Sent", "sent_bytes"),
        Column::duration("Connected", "age_us"),
        Column::text("Driver", "driver_name"),
        Column::text("Version", "driver_version"),
    ];
    let mut report = Report::fetch(node, "clients")?;
    report.add_age("connected_at");
    report.sort_descending("request_count");
    report.sort_descending("requests_per_second");
    report.show(&arguments.output, &COLUMNS, ["No client is connected.", ""])
}

pub(super) fn roles(node: &Endpoint, arguments: &RoleArguments) -> Result<()> {
    const COLUMNS: [Column; 12] = [
        Column::text("Role", "role"),
        Column::text("Level", "service_level"),
        Column::number("Shares", "shares"),
        Column::duration("Work/s", "work_us_per_second"),
        Column::number("Requests/s", "requests_per_second"),
        Column::duration("p50", "p50_us"),
        Column::duration("p99", "p99_us"),
        Column::duration("Wait", "wait_us"),
        Column::number("Errors", "errors"),
        Column::number("Role limit", "refused_by_rate"),
        Column::number("Partition limit", "refused_by_partition"),
        Column::number("Overload", "refused_by_overload"),
    ];
    const SUMS: [&str; 8] = [
        "requests_per_second",
        "work_us_per_second",
        "requests",
        "work_us",
        "errors",
        "refused_by_rate",
        "refused_by_partition",
        "refused_by_overload",
    ];
    let mut report = Report::fetch(node, "role_stats")?;
    report.merge(&["role"], &SUMS, &["p50_us", "p99_us", "wait_us"]);
    report.sort_descending("work_us");
    report.sort_descending("work_us_per_second");
    let note = "Work is estimated CPU time. Rates and times are of the last 5 to 10 seconds; times are of the slowest node.\n\
                The last three columns count refused requests since each node's start.";
    report.show(
        &arguments.output,
        &COLUMNS,
        ["No role has sent a request. Clients without a login have no role.", note],
    )
}
