//! The reports on tables and their partitions.

use anyhow::Result;
use clap::{Args, ValueEnum};

use super::{Column, Endpoint, Report, Selection};

#[derive(Args)]
pub struct StatsArguments {
    #[command(flatten)]
    selection: Selection,
    /// The column to sort by, highest first.
    #[arg(short, long, value_enum, value_name = "COLUMN", default_value_t = Order::Size)]
    sort: Order,
    #[command(flatten)]
    refresh: Refresh,
    /// Accepted for nodetool scripts. Sizes always have units.
    #[arg(short = 'H', long, hide = true)]
    human_readable: bool,
}

#[derive(Args)]
pub struct MeasuredArguments {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    refresh: Refresh,
}

#[derive(Args)]
struct Refresh {
    /// Measure the tables first. Otherwise the sizes are those of the last measurement in the background.
    #[arg(long)]
    refresh: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Order {
    #[value(alias = "space_used_total", alias = "space_used_live")]
    Size,
    #[value(alias = "number_of_partitions_estimate")]
    Partitions,
    Rows,
    Tombstones,
    #[value(alias = "local_read_count")]
    Reads,
    #[value(alias = "local_write_count")]
    Writes,
    #[value(alias = "local_read_latency_ms")]
    ReadLatency,
    #[value(alias = "local_write_latency_ms")]
    WriteLatency,
}

const NO_TABLES: &str = "There are no tables.";
const COUNTS: [&str; 11] = [
    "disk_bytes",
    "hidden_bytes",
    "data_bytes",
    "partitions",
    "rows",
    "tombstones",
    "deleted_cells",
    "reads",
    "writes",
    "errors",
    "tombstones_read",
];
const MAXIMA: [&str; 11] = [
    "largest_partition_bytes",
    "age_us",
    "is_estimate",
    "read_p50_us",
    "read_p95_us",
    "read_p99_us",
    "read_max_us",
    "write_p50_us",
    "write_p95_us",
    "write_p99_us",
    "write_max_us",
];

pub(super) fn stats(node: &Endpoint, arguments: &StatsArguments) -> Result<()> {
    const COLUMNS: [Column; 13] = [
        Column::text("Table", "table"),
        Column::size("Data", "data_bytes"),
        Column::size("On disk", "disk_bytes"),
        Column::number("Partitions", "partitions"),
        Column::number("Rows", "rows"),
        Column::number("Tombstones", "tombstones"),
        Column::size("Largest partition", "largest_partition_bytes"),
        Column::number("Reads", "reads"),
        Column::duration("Read p99", "read_p99_us"),
        Column::number("Writes", "writes"),
        Column::duration("Write p99", "write_p99_us"),
        Column::duration("Age", "age_us"),
        Column::size("Hidden", "hidden_bytes"),
    ];
    let StatsArguments { selection, sort, refresh: Refresh { refresh }, .. } = arguments;
    let mut report = Report::fetch_named(node, &format!("table_stats?refresh={refresh}"), &selection.names)?;
    report.add_age("measured_at");
    report.merge(&["table"], &COUNTS, &MAXIMA);
    report.sort_descending(match sort {
        Order::Size => "data_bytes",
        Order::Partitions => "partitions",
        Order::Rows => "rows",
        Order::Tombstones => "tombstones",
        Order::Reads => "reads",
        Order::Writes => "writes",
        Order::ReadLatency => "read_p99_us",
        Order::WriteLatency => "write_p99_us",
    });
    let note = "Sizes and rows count every replica. Age is the time since they were measured; --refresh measures them now.\n\
                Hidden is the further disk space for Paxos, locks and request ids, without the decisions of transactions.";
    report.show(&selection.output, &COLUMNS, [NO_TABLES, note])
}

pub(super) fn storage(
    node: &Endpoint,
    MeasuredArguments { selection, refresh: Refresh { refresh } }: &MeasuredArguments,
) -> Result<()> {
    const COLUMNS: [Column; 10] = [
        Column::text("Table", "table"),
        Column::text("Node", "node"),
        Column::size("Data", "data_bytes"),
        Column::size("On disk", "disk_bytes"),
        Column::text("Ratio", "compression_ratio"),
        Column::number("Windows", "windows"),
        Column::size("Expired", "expired_bytes"),
        Column::text("Waits for", "expired_waits_for"),
        Column::duration("Age", "age_us"),
        Column::text("No windows because", "no_windows_because"),
    ];
    let mut report = Report::fetch_named(node, &format!("table_storage?refresh={refresh}"), &selection.names)?;
    report.add_age("measured_at");
    report.sort_descending("data_bytes");
    let note = "Data and Expired are before compression, and include unflushed rows. --refresh measures them now.";
    report.show(&selection.output, &COLUMNS, [NO_TABLES, note])
}

pub(super) fn histograms(node: &Endpoint, selection: &Selection) -> Result<()> {
    const COLUMNS: [Column; 12] = [
        Column::text("Table", "table"),
        Column::text("Node", "node"),
        Column::number("Reads", "reads"),
        Column::duration("p50", "read_p50_us"),
        Column::duration("p95", "read_p95_us"),
        Column::duration("p99", "read_p99_us"),
        Column::duration("Max", "read_max_us"),
        Column::number("Writes", "writes"),
        Column::duration("p50", "write_p50_us"),
        Column::duration("p95", "write_p95_us"),
        Column::duration("p99", "write_p99_us"),
        Column::duration("Max", "write_max_us"),
    ];
    let mut report = Report::fetch_named(node, "table_stats", &selection.names)?;
    report.rows.sort_by_cached_key(|row| row["table"].to_string());
    report.show(
        &selection.output,
        &COLUMNS,
        [NO_TABLES, "Each node counts the requests that it has coordinated since its start."],
    )
}

pub(super) fn large_partitions(node: &Endpoint, arguments: &MeasuredArguments) -> Result<()> {
    const COLUMNS: [Column; 6] = [
        Column::text("Table", "table"),
        Column::size("Size", "data_bytes"),
        Column::number("Rows", "rows"),
        Column::number("Tombstones", "tombstones"),
        Column::duration("Age", "age_us"),
        Column::text("Partition key", "partition_key"),
    ];
    let MeasuredArguments { selection, refresh: Refresh { refresh } } = arguments;
    let mut report = Report::fetch_named(node, &format!("large_partitions?refresh={refresh}"), &selection.names)?;
    report.add_age("measured_at");
    report.merge(&["table", "partition_key", "partition_token"], &[], &["data_bytes", "rows", "tombstones", "age_us"]);
    report.sort_descending("data_bytes");
    report.show(
        &selection.output,
        &COLUMNS,
        ["No partition has been measured yet. --refresh measures the tables now.", ""],
    )
}
