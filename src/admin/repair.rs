//! `starling admin repair`: repairs a node's ranges now, or shows when they were last in sync.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde_json::Value;

use super::control::Tables;
use super::text::{counted, size};
use super::{Endpoint, Format, operations, show};

/// While no repair session ends, the known reasons are printed at this interval.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(300);
/// The command gives up if no session ends for this long. Hashing a large table is slow.
const STUCK: Duration = Duration::from_secs(3_600);
/// Characters of the bar.
const BAR_WIDTH: usize = 30;

/// Arguments of `starling admin repair`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct RepairArguments {
    #[command(subcommand)]
    command: Option<RepairCommand>,
    #[command(flatten)]
    tables: Tables,
    /// Accepted for nodetool scripts. The repair covers all of this node's ranges, which include its primary ranges.
    #[arg(long)]
    partitioner_range: bool,
    /// Accepted for nodetool scripts. Every repair is a full repair.
    #[arg(long)]
    full: bool,
    /// Accepted for nodetool scripts. Repair paces itself, and includes all datacenters.
    #[arg(long, hide = true, aliases = ["dc-parallel", "in-local-dc", "optimise-streams", "ignore-unreplicated-keyspaces"], overrides_with = "sequential")]
    sequential: bool,
    /// Accepted for nodetool scripts. Repair paces itself.
    #[arg(short, long, hide = true)]
    job_threads: Option<u32>,
    /// Accepted for nodetool scripts. The repair includes all of this node's ranges and all their replicas.
    #[arg(long = "in-dc", hide = true, aliases = ["in-hosts", "start-token", "end-token"], allow_negative_numbers = true)]
    limits: Vec<String>,
    /// First hash all of this node's data again, and report data that has changed without a write. Also check each index
    /// and each materialized view against its table, and write the missing entries.
    #[arg(long)]
    verify: bool,
}

#[derive(Subcommand)]
enum RepairCommand {
    /// Show when the replicas of each table and range were last in sync, and what the repair cost.
    Status {
        /// The output format.
        #[arg(short = 'F', long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
}

pub fn run(node: &Endpoint, arguments: &RepairArguments) -> Result<()> {
    if let Some(RepairCommand::Status { format }) = arguments.command {
        return show(&node.get("/v1/repair")?, format, print);
    }
    if !arguments.limits.is_empty() {
        eprintln!(
            "Datacenters, hosts and tokens do not limit a repair: it includes all of this node's ranges and their replicas."
        );
    }
    // A table may be repaired before its turn, in the background or because of a verification. So all counters are read first.
    let queries = arguments.tables.queries();
    let before = queries.iter().map(|names| node.get(&format!("/v1/repair/progress?since_us=0&{names}")));
    for (names, before) in queries.iter().zip(before.collect::<Result<Vec<Value>>>()?) {
        if arguments.verify {
            verify(node, names)?;
        }
        repair(node, names, &before)?;
    }
    Ok(())
}

/// `before` is the progress at the start of the command.
fn repair(node: &Endpoint, names: &str, before: &Value) -> Result<()> {
    let begun = node.post(&format!("/v1/repair?{names}"))?;
    let (mut best, mut moved_at, mut explained_at) = (0, Instant::now(), Instant::now());
    let mut bytes = 0;
    let ended = operations::follow(node, &begun, |progress| {
        bytes = repaired_bytes(before, progress);
        let (done, all) = (count(progress, "done"), count(progress, "comparisons"));
        show_bar(done, all, "comparisons");
        if done != best {
            (best, moved_at, explained_at) = (done, Instant::now(), Instant::now());
        }
        let (left, minutes) = (all.saturating_sub(done), moved_at.elapsed().as_secs() / 60);
        if explained_at.elapsed() > EXPLAIN_INTERVAL {
            explained_at = Instant::now();
            eprintln!("{left} of {all} comparisons are awaited, and none has ended for {minutes} minutes.");
            let failures = progress["failures"].as_array().into_iter().flatten();
            failures.filter_map(Value::as_str).for_each(|failure| eprintln!("The last one of {failure}"));
        }
        if moved_at.elapsed() > STUCK {
            bail!(
                "{left} of {all} comparisons have not ended: they go on by themselves. `starling admin repair status` on each \
                 node says what is in the way"
            );
        }
        Ok(())
    });
    let exchanged = (bytes > 0).then(|| format!("exchanged {} of rows that differed", size(&bytes.into())));
    if let (Err(_), Some(exchanged)) = (&ended, &exchanged) {
        say!("The replicas have {exchanged}.");
    }
    let progress = ended?;
    let repaired = exchanged.map(|exchanged| format!(" after they had {exchanged}")).unwrap_or_default();
    say!(
        "{}: all {} comparisons with live replicas found them equal{repaired}.",
        counted(&begun["tables"], "table"),
        progress["comparisons"]
    );
    Ok(())
}

/// The size of the rows that repair has sent or received between two reports of the progress. Tables may have been dropped in between.
fn repaired_bytes(before: &Value, now: &Value) -> u64 {
    let (before, now) = (&before["repaired_bytes"], &now["repaired_bytes"]);
    let tables = now.as_object().into_iter().flat_map(|tables| tables.keys());
    tables.map(|table| count(now, table).saturating_sub(count(before, table))).sum()
}

/// Has the node hash all its data again, and waits for the result.
fn verify(node: &Endpoint, names: &str) -> Result<()> {
    let begun = node.post(&format!("/v1/repair?verify=true&{names}"))?;
    let (tables, mut altered, mut missing, mut missing_in_views) = (count(&begun, "tables"), None, 0, 0);
    let ended = operations::follow(node, &begun, |progress| {
        let left = count(progress, "verifying").min(tables);
        show_bar(tables - left, tables, "tables verified");
        altered = progress["leaves_altered"].as_u64().filter(|_| left == 0);
        missing = count(progress, "index_entries_missing");
        missing_in_views = count(progress, "view_entries_missing");
        Ok(())
    });
    // Also printed if some data could not be read.
    altered.inspect(|altered| say!("Ranges with silent corruption: {altered}. The node's log names any."));
    if missing > 0 {
        say!("{missing} index entries were missing, and are written now (the node's log names the indexes).");
    }
    if missing_in_views > 0 {
        say!("{missing_in_views} entries of views were missing, and are written now (the node's log names the views).");
    }
    ended.map(drop)
}

fn count(figures: &Value, name: &str) -> u64 {
    figures[name].as_u64().unwrap_or_default()
}

fn show_bar(done: u64, all: u64, what: &str) {
    let mut out = std::io::stdout();
    if !out.is_terminal() {
        return;
    }
    let filled = (done * BAR_WIDTH as u64).checked_div(all).unwrap_or(BAR_WIDTH as u64) as usize;
    let bar = "=".repeat(filled) + &" ".repeat(BAR_WIDTH - filled.min(BAR_WIDTH));
    let end = if done >= all { "\n" } else { "" };
    // A terminal that is gone needs no bar.
    let _ = write!(out, "\r[{bar}] {done} of {all} {what}   {end}");
    let _ = out.flush();
}

fn print(repair: &Value) {
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    if repair["enabled"] != true {
        say!("anti_entropy_enabled is false: this node compares nothing.");
    }
    let ranges = repair["ranges"].as_array().map_or(&[][..], Vec::as_slice);
    say!(
        "{:<32}  {:>20}  {:>20}  {:<19}  {:>10}  {:>10}  {:>10}  {:>8}  {:>8}",
        "Table",
        "After token",
        "Up to token",
        "In sync (UTC)",
        "Sent",
        "Received",
        "Bytes",
        "Busy ms",
        "CPU ms"
    );
    for range in ranges {
        let level = text(&range["last_in_sync"]);
        say!(
            "{:<32}  {:>20}  {:>20}  {:<19}  {:>10}  {:>10}  {:>10}  {:>8}  {:>8}",
            format!("{}.{}", text(&range["keyspace"]), text(&range["table"])),
            text(&range["start_token"]),
            text(&range["end_token"]),
            level.get(..19).unwrap_or("not yet"),
            range["rows_sent"].as_u64().unwrap_or_default(),
            range["rows_received"].as_u64().unwrap_or_default(),
            range["row_bytes"].as_u64().unwrap_or_default(),
            range["busy_us"].as_u64().unwrap_or_default() / 1_000,
            range["cpu_us"].as_u64().unwrap_or_default() / 1_000,
        );
    }
    let failures = repair["failures"].as_array().map_or(&[][..], Vec::as_slice);
    for failure in failures.iter().filter_map(Value::as_str) {
        say!("The last comparison of {failure}");
    }
    let comparisons = &repair["comparisons"];
    say!(
        "\nRepair sessions that this node initiates: {}, of which {} are due. Since its start: {} succeeded, {} failed. \
         Ranges with silent corruption: {}.",
        comparisons["led"],
        comparisons["due"],
        comparisons["ended"],
        comparisons["failed"],
        repair["leaves_altered"],
    );
}

#[test]
fn a_dropped_table_does_not_hide_the_repaired_rows_of_another_table() {
    let before = serde_json::json!({ "repaired_bytes": { "1024": 900, "1025": 10 } });
    let now = serde_json::json!({ "repaired_bytes": { "1025": 30, "1026": 5 } });
    assert_eq!(repaired_bytes(&before, &now), 25);
}
