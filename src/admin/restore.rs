//! `starling admin restore`: restores a snapshot into the cluster, and shows the progress.
#![allow(clippy::print_stdout, reason = "the command's output")]

use std::io::{IsTerminal, Write};
use std::path::{PathBuf, absolute};
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use serde_json::Value;

use super::size::size;
use super::{Endpoint, escaped, plain};

/// Interval between checks of the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub struct RestoreArguments {
    /// A directory on the node's machine: a copy of one node's `snapshots/NAME`, or a directory with one such copy per
    /// node. Alternatively, the URL of a snapshot in an object store, such as `s3://bucket/backup/nightly`.
    #[arg(value_name = "FOLDER_OR_URL")]
    folder: PathBuf,
    /// Restore only this keyspace or table. By default, all tables are restored.
    #[arg(value_name = "KEYSPACE[.TABLE]")]
    what: Option<String>,
    /// Restore the keyspace under this name.
    #[arg(long, value_name = "KEYSPACE")]
    into: Option<String>,
    /// Restore even if so many nodes are missing from the backup that acknowledged writes could be lost.
    #[arg(long)]
    force: bool,
}

/// Starts the restore, and waits until it has finished.
pub fn run(node: &Endpoint, arguments: &RestoreArguments) -> Result<()> {
    let is_url = arguments.folder.to_string_lossy().contains("://");
    let folder = if is_url { arguments.folder.clone() } else { absolute(&arguments.folder)? };
    let mut query = format!("folder={}&force={}", escaped(&folder.to_string_lossy()), arguments.force);
    let (keyspace, table) = match arguments.what.as_deref().map(|what| what.split_once('.').unwrap_or((what, ""))) {
        Some((keyspace, table)) => (Some(keyspace), Some(table).filter(|table| !table.is_empty())),
        None => (None, None),
    };
    for (name, value) in [("keyspace", keyspace), ("table", table), ("into", arguments.into.as_deref())] {
        if let Some(value) = value {
            query.push_str(&format!("&{name}={}", escaped(value)));
        }
    }
    node.post(&format!("/v1/restore?{query}"))?;
    let is_terminal = std::io::stdout().is_terminal();
    loop {
        let progress = node.get("/v1/restore")?;
        match plain(&progress["state"]) {
            "running" => show(&progress, is_terminal)?,
            "done" => {
                let end = if is_terminal { "\r" } else { "" };
                println!(
                    "{end}Restored {} tables, {} partitions, {}.",
                    progress["tables"],
                    progress["partitions"],
                    size(&progress["bytes"])
                );
                return Ok(());
            }
            _ => bail!("the restore did not finish: {}", plain(&progress["error"])),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn show(progress: &Value, is_terminal: bool) -> Result<()> {
    if is_terminal {
        let (done, all) = (&progress["tables_done"], &progress["tables"]);
        print!("\r{done} of {all} tables, {}: {}   ", plain(&progress["table"]), size(&progress["bytes"]));
        std::io::stdout().flush()?;
    }
    Ok(())
}
