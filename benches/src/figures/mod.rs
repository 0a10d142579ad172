//! `starling bench figures`: measures clusters of one and three nodes on loopback with both settings of
//! `commitlog_sync`, the echo server and the storage engine, and prints the results as one table.

mod servers;
mod settling;
mod table;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use serde_json::Value;

use crate::engine::CommitlogSync;
use servers::{Server, Setup};
use table::Row;

/// Arguments of `starling bench figures`.
#[derive(Args, Clone, Debug)]
pub struct FiguresArgs {
    /// First loopback address; the servers take it and the four that follow.
    #[arg(long, value_name = "IP", default_value = "127.0.77.1")]
    pub first_address: Ipv4Addr,
    /// Keys.
    #[arg(long, default_value_t = 100_000)]
    pub keys: u64,
    /// Size of a value in bytes.
    #[arg(long, default_value_t = 200)]
    pub value_bytes: u32,
    /// Requests in flight.
    #[arg(long, default_value_t = 256)]
    pub in_flight: u32,
    /// Connections to each server.
    #[arg(long, default_value_t = 1)]
    pub connections: u32,
    /// Seconds before measuring writes. Before reads are measured, as many rows are read as there are keys, by all alike: so the
    /// caches are equally warm.
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    pub warmup: u64,
    /// Seconds of measuring, for each line.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub duration: u64,
    /// How often everything is measured, in turns. Of several rounds the table has the medians, and how far the CPU time scattered.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=99))]
    pub rounds: u32,
    /// Only this setting of `commitlog_sync`, instead of both.
    #[arg(long, value_enum, value_name = "MODE")]
    pub commitlog_sync: Option<CommitlogSync>,
    /// Parent of the temporary data directory, which is removed at the end. Default: the system's temporary directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Write the figures of all lines to a file as JSON.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

/// The workloads to measure on each server.
const WORKLOADS: [&str; 2] = ["write", "read"];

/// What is measured in one line of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// A cluster, by its place among the clusters.
    Cluster(usize),
    Engine,
    Echo,
}

/// Runs all measurements and prints the table.
///
/// # Errors
/// A process cannot be started or ends early, or reads find less than was written.
pub fn run(args: &FiguresArgs) -> Result<()> {
    let parent = args.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("starling-bench-figures-").tempdir_in(&parent);
    let folder = folder.with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    let setup = Setup::new(args.first_address, folder.path())?;
    let modes = args.commitlog_sync.map_or(CommitlogSync::ALL.to_vec(), |only| vec![only]);
    let mut rows = Vec::new();
    for sync in modes {
        rows.extend(of_mode(args, folder.path(), &setup, sync)?);
    }
    crate::output::print(&table::markdown(&rows))?;
    if let Some(path) = &args.json {
        let text = serde_json::to_string_pretty(&table::json(&rows))?;
        std::fs::write(path, text + "\n").with_context(|| format!("{} cannot be written", path.display()))?;
    }
    Ok(())
}

/// Measures everything with one setting of `commitlog_sync`, round after round, so that what changes on the machine meanwhile
/// changes all lines.
fn of_mode(args: &FiguresArgs, folder: &Path, setup: &Setup, sync: CommitlogSync) -> Result<Vec<Row>> {
    let clusters = [setup.nodes(0, 1, sync)?, setup.nodes(1, 3, sync)?];
    let echo = [setup.echo(args.value_bytes)?];
    let subjects = [Subject::Cluster(0), Subject::Cluster(1), Subject::Engine, Subject::Echo];
    let lines = subjects.iter().flat_map(|subject| WORKLOADS.map(|workload| (*subject, workload)));
    let mut rows: Vec<(Subject, Row)> =
        lines.map(|(subject, workload)| (subject, row(subject, sync, workload))).collect();
    for _ in 0..args.rounds {
        for (subject, row) in &mut rows {
            let figures = match *subject {
                Subject::Cluster(place) => of_nodes(args, folder, &clusters[place], row.workload)?,
                Subject::Engine => of_engine(args, folder, sync, row.workload)?,
                Subject::Echo => load(args, folder, &echo, row.workload, &[])?,
            };
            row.rounds.push(figures);
        }
    }
    Ok(rows.into_iter().map(|(_, row)| row).collect())
}

fn row(subject: Subject, sync: CommitlogSync, workload: &'static str) -> Row {
    let what = match subject {
        Subject::Cluster(0) => "one node",
        Subject::Cluster(_) => "3 nodes, RF 3, QUORUM",
        Subject::Engine => table::ENGINE,
        Subject::Echo => "echo, canned answers",
    };
    Row { what, durability: sync.name(), workload, rounds: Vec::new() }
}

fn of_nodes(args: &FiguresArgs, folder: &Path, servers: &[Server], workload: &'static str) -> Result<Value> {
    settling::wait(servers)?;
    let replicas = servers.len().to_string();
    let level = if servers.len() > 1 { "quorum" } else { "one" };
    let mut more = vec!["--replication-factor", &replicas, "--consistency", level];
    if workload == "read" {
        // The table is new, as the engine's is, so that each round reads files in the same state.
        let brief = FiguresArgs { warmup: 0, duration: 1, ..args.clone() };
        load(&brief, folder, servers, workload, &more)?;
        settling::wait(servers)?;
        more.push("--skip-load");
    }
    more.push("--drop-keyspace");
    load(args, folder, servers, workload, &more)
}

/// Runs `starling bench` against these servers and returns its results.
fn load(args: &FiguresArgs, folder: &Path, servers: &[Server], workload: &str, more: &[&str]) -> Result<Value> {
    let first = servers.first().context("no server")?;
    let mut command = shared(args, workload, &["bench"]);
    command.args(["--host", &first.address.to_string(), "--connections", &args.connections.to_string()]).args(more);
    for server in servers {
        command.args(["--server-pid", &server.pid().to_string()]);
    }
    let figures = finished(command, folder, &format!("{workload} of {} servers", servers.len()))?;
    let missing = figures["missing"].as_u64();
    ensure!(missing == Some(0), "{missing:?} reads found less than was written");
    Ok(figures)
}

fn of_engine(args: &FiguresArgs, folder: &Path, sync: CommitlogSync, workload: &'static str) -> Result<Value> {
    let mut command = shared(args, workload, &["bench", "engine"]);
    command.args(["--durability", sync.name()]).arg("--data-dir").arg(folder);
    finished(command, folder, &format!("{workload} of the engine"))
}

/// A command that runs this program with the arguments that all loads have in common.
fn shared(args: &FiguresArgs, workload: &str, subcommand: &[&str]) -> Command {
    let mut command = servers::program();
    command.args(subcommand);
    for (flag, value) in [
        ("--keys", args.keys.to_string()),
        ("--value-bytes", args.value_bytes.to_string()),
        ("--in-flight", args.in_flight.to_string()),
        ("--duration", args.duration.to_string()),
    ] {
        command.args([flag, &value]);
    }
    match workload {
        "read" if args.warmup > 0 => command.args(["--warmup-operations", &args.keys.to_string()]),
        _ => command.args(["--warmup", &args.warmup.to_string()]),
    };
    command.args(["--workload", workload]);
    command
}

/// Runs a load to its end and returns its results. The table that it prints goes to standard error.
fn finished(mut command: Command, folder: &Path, name: &str) -> Result<Value> {
    let path = folder.join("figures.json");
    let output = command.arg("--json").arg(&path).output().with_context(|| format!("{name}: {command:?}"))?;
    eprintln!("--- {name}\n{}", String::from_utf8_lossy(&output.stdout));
    if !output.status.success() {
        bail!("{name} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    let text = std::fs::read_to_string(&path).with_context(|| format!("{name} left no figures"))?;
    let figures: Value = serde_json::from_str(&text)?;
    if let Some(failures) = figures["failures"].as_object().filter(|failures| !failures.is_empty()) {
        bail!("{name}: operations failed: {failures:?}");
    }
    Ok(figures)
}
