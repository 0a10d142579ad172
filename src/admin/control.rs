//! The commands that change how one node runs: flushes, compactions, the log level and the throttles.

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde_json::Value;

use super::settings::{self, set};
use super::text::{cell, counted};
use super::{Endpoint, FormatArgument, escaped, operations, plain, show};

#[derive(Subcommand)]
pub enum ControlCommand {
    /// Write this node's memtables to data files. All tables share their memtables, so all are flushed.
    Flush(Tables),
    /// Compact tables on this node now, and wait until that is done.
    #[command(alias = "garbagecollect")]
    Compact {
        #[command(flatten)]
        tables: Tables,
        /// Accepted for nodetool scripts. A compaction always writes files of a limited size.
        #[arg(short, long, hide = true)]
        split_output: bool,
    },
    /// Measure this node's tables now, for tablestats and system.size_estimates.
    Refreshsizeestimates,
    /// List the settings that can be changed while the node runs, with their values and where each value comes from.
    Settings(FormatArgument),
    /// Change a setting of this node until it restarts, or of the whole cluster for good.
    Set {
        /// The name of the setting.
        name: String,
        /// The value, as in the settings file.
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Change it on all nodes, including nodes that are down or join later.
        #[arg(long)]
        cluster: bool,
    },
    /// Take back a change that `set` has made.
    #[command(alias = "unset")]
    Reset {
        /// The name of the setting.
        name: String,
        /// Take back the change for all nodes. Each node then uses the value that it was started with.
        #[arg(long)]
        cluster: bool,
    },
    /// Change this node's log level until it restarts. Without arguments, restore the level that the node started with.
    Setlogginglevel {
        /// A level (off, error, warn, info, debug or trace), or a module and its level.
        #[arg(value_name = "[MODULE] LEVEL", num_args = 0..=2)]
        arguments: Vec<String>,
    },
    /// Show this node's log levels.
    Getlogginglevels(FormatArgument),
    /// Set compaction_throughput until the node restarts.
    Setcompactionthroughput {
        /// MiB per second. 0 means no limit.
        mebibytes: u32,
    },
    /// Show compaction_throughput.
    Getcompactionthroughput,
    /// Set anti_entropy_throttle, which limits repair and streaming, until the node restarts.
    Setstreamthroughput {
        /// Megabits per second. 0 means the highest limit.
        amount: u32,
        /// The amount is in MiB per second.
        #[arg(short, long)]
        mib: bool,
    },
    /// Show anti_entropy_throttle.
    Getstreamthroughput,
    /// Set hinted_handoff_throttle until the node restarts.
    Sethintedhandoffthrottlekb {
        /// KiB per second. 0 means the highest limit.
        kibibytes: u32,
    },
}

#[derive(Args)]
pub struct Tables {
    /// Only this keyspace.
    pub keyspace: Option<String>,
    /// Only these tables of the keyspace.
    #[arg(value_name = "TABLE")]
    pub tables: Vec<String>,
}

impl Tables {
    /// The arguments of one request for each table, or of one request for all.
    pub fn queries(&self) -> Vec<String> {
        let keyspace = self.keyspace.iter().map(|name| format!("keyspace={}", escaped(name))).collect::<String>();
        let of_tables: Vec<String> =
            self.tables.iter().map(|table| format!("{keyspace}&table={}", escaped(table))).collect();
        if of_tables.is_empty() { vec![keyspace] } else { of_tables }
    }
}

const COMPACTION: &str = "compaction_throughput";
const STREAMING: &str = "anti_entropy_throttle";
const HINTS: &str = "hinted_handoff_throttle";

pub fn run(node: &Endpoint, command: &ControlCommand) -> Result<()> {
    let print_setting =
        |name: &str| node.get("/v1/settings").map(|all| say!("{name}: {} per second", cell(&all[name])));
    match command {
        ControlCommand::Flush(tables) => {
            tables.queries().iter().try_for_each(|query| node.post(&format!("/v1/flush?{query}")).map(drop))?;
            say!("The memtables are flushed.");
        }
        ControlCommand::Compact { tables, .. } => {
            for query in tables.queries() {
                let begun = node.post(&format!("/v1/compact?{query}"))?;
                operations::follow(node, &begun, |_| Ok(()))?;
                say!("Compacted {}.", counted(&begun["tables"], "table"));
            }
        }
        ControlCommand::Refreshsizeestimates => {
            let report = node.get("/v1/reports/disk_usage?refresh=true")?;
            say!("Measured {}.", counted(&report["rows"].as_array().map_or(0, Vec::len).into(), "table"));
        }
        ControlCommand::Settings(format) => settings::list(node, format)?,
        ControlCommand::Set { name, value, cluster: false } => set(node, name, value)?,
        ControlCommand::Set { name, value, cluster: true } => settings::change_cluster(node, name, Some(value))?,
        ControlCommand::Reset { name, cluster: false } => settings::reset(node, name)?,
        ControlCommand::Reset { name, cluster: true } => settings::change_cluster(node, name, None)?,
        ControlCommand::Setlogginglevel { arguments } => set_log_level(node, arguments)?,
        ControlCommand::Getlogginglevels(format) => show(&node.get("/v1/logging")?, format.format, print_levels)?,
        ControlCommand::Setcompactionthroughput { mebibytes } => set(node, COMPACTION, &format!("{mebibytes}MiB"))?,
        ControlCommand::Getcompactionthroughput => print_setting(COMPACTION)?,
        ControlCommand::Setstreamthroughput { amount: 0, .. } => set(node, STREAMING, "10GiB")?,
        ControlCommand::Setstreamthroughput { amount, mib: true } => set(node, STREAMING, &format!("{amount}MiB"))?,
        ControlCommand::Setstreamthroughput { amount, mib: false } => {
            set(node, STREAMING, &format!("{}KiB", u64::from(*amount) * 1_000_000 / 8 / 1_024))?;
        }
        ControlCommand::Getstreamthroughput => print_setting(STREAMING)?,
        ControlCommand::Sethintedhandoffthrottlekb { kibibytes: 0 } => set(node, HINTS, "1GiB")?,
        ControlCommand::Sethintedhandoffthrottlekb { kibibytes } => set(node, HINTS, &format!("{kibibytes}KiB"))?,
    }
    Ok(())
}

fn set_log_level(node: &Endpoint, arguments: &[String]) -> Result<()> {
    let query = match arguments {
        [] => String::new(),
        [level] => format!("level={}", escaped(level)),
        [module, level] => format!("target={}&level={}", escaped(module), escaped(level)),
        _ => bail!("give a level, or a module and a level"),
    };
    print_levels(&node.post(&format!("/v1/logging?{query}"))?);
    Ok(())
}

fn print_levels(answer: &Value) {
    for directive in plain(&answer["filter"]).split(',') {
        let (module, level) = directive.split_once('=').unwrap_or(("ROOT", directive));
        say!("{module}: {level}");
    }
}
