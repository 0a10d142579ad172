//! `starling admin snapshot`, `snapshots` and `drop-snapshot`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the command's output")]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail};
use clap::Args;
use serde_json::Value;
use starling_node::cluster::snapshots::check_name;

use super::{Endpoint, escaped, plain};

/// Interval between checks of the upload progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct SnapshotArguments {
    /// Include only these keyspaces and tables. By default, the snapshot includes all tables.
    #[arg(value_name = "KEYSPACE[.TABLE]")]
    of: Vec<String>,
    /// The snapshot's name: letters, digits, hyphens, underscores and dots. The default is the current time in seconds
    /// since 1970.
    #[arg(short = 't', long, visible_alias = "tag")]
    name: Option<String>,
    /// Also upload the snapshot to an object store, such as `s3://bucket/backup`, or to a directory that all nodes
    /// share.
    #[arg(long, value_name = "URL_OR_FOLDER")]
    to: Option<String>,
    /// Delete the snapshot from the nodes' disks once it is uploaded.
    #[arg(long, requires = "to")]
    drop: bool,
}

#[derive(Args)]
pub struct DropArguments {
    /// The snapshot's name, as `starling admin snapshots` shows it.
    #[arg(required_unless_present = "tag")]
    name: Option<String>,
    /// The snapshot's name, in nodetool's syntax.
    #[arg(short = 't', long, hide = true, conflicts_with = "name")]
    tag: Option<String>,
}

/// Takes a snapshot, and prints which nodes have a checkpoint and which nodes are down.
pub fn take(node: &Endpoint, arguments: &SnapshotArguments) -> Result<()> {
    let name = arguments.name.clone().unwrap_or_else(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        since.as_secs().to_string()
    });
    let to = arguments.to.as_deref().map(|to| format!("&to={}", escaped(to))).unwrap_or_default();
    let of = escaped(&arguments.of.join(","));
    let taken = node.post(&format!("/v1/snapshots?name={}{to}&of={of}", validated_name(&name)?))?;
    let addresses = |nodes: &Value| -> Vec<String> {
        nodes.as_array().into_iter().flatten().map(|node| plain(node).to_owned()).collect()
    };
    let of = if arguments.of.is_empty() { String::new() } else { format!(" of {}", arguments.of.join(", ")) };
    println!("Snapshot {name}{of} is kept by {}.", addresses(&taken["nodes"]).join(", "));
    let missing = addresses(&taken["missing"]);
    if !missing.is_empty() {
        println!("These nodes are down and have no checkpoint yet: {}.", missing.join(", "));
    }
    match &arguments.to {
        Some(to) => wait_until_uploaded(node, &name, to, &addresses(&taken["nodes"]))?,
        None => return Ok(()),
    }
    if arguments.drop { drop_named(node, &name) } else { Ok(()) }
}

/// Waits until these nodes have uploaded their checkpoints. The uploads continue even if the command is interrupted.
fn wait_until_uploaded(node: &Endpoint, name: &str, to: &str, nodes: &[String]) -> Result<()> {
    let mut last_error = String::new();
    loop {
        let answer = node.get("/v1/snapshots")?;
        let snapshots = answer["snapshots"].as_array().into_iter().flatten();
        let Some(snapshot) = snapshots.into_iter().find(|snapshot| plain(&snapshot["name"]) == name) else {
            bail!("the snapshot {name} was dropped before its upload finished");
        };
        let stored: Vec<&str> = snapshot["stored"].as_array().into_iter().flatten().map(plain).collect();
        if nodes.iter().all(|node| stored.contains(&node.as_str())) {
            println!("It is stored at {}/{name}.", to.trim_end_matches('/'));
            return Ok(());
        }
        let error = answer["upload_error"].as_str().unwrap_or_default();
        if !error.is_empty() && error != last_error {
            eprintln!("The upload failed and will be retried: {error}");
            error.clone_into(&mut last_error);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Drops a snapshot.
pub fn drop(node: &Endpoint, arguments: &DropArguments) -> Result<()> {
    let name = arguments.name.as_ref().or(arguments.tag.as_ref()).map(String::as_str).unwrap_or_default();
    drop_named(node, name)
}

fn drop_named(node: &Endpoint, name: &str) -> Result<()> {
    node.post(&format!("/v1/snapshots/drop?name={}", validated_name(name)?))?;
    println!("Snapshot {name} is dropped.");
    Ok(())
}

/// Validates a snapshot's name. A valid name needs no escaping in a URL.
fn validated_name(name: &str) -> Result<&str> {
    check_name(name).map_err(anyhow::Error::msg)?;
    Ok(name)
}

pub fn print(answer: &Value) {
    let snapshots = answer["snapshots"].as_array().map_or(&[][..], Vec::as_slice);
    if snapshots.is_empty() {
        return println!("No snapshots are kept.");
    }
    println!("{:<32}  {:<19}  {:<10}  {:<24}  Stored at", "Name", "Taken (UTC)", "Entry", "Tables");
    for one in snapshots {
        let at = plain(&one["at"]).get(..19).unwrap_or("-").replace('T', " ");
        let nodes = one["stored"].as_array().map_or(0, Vec::len);
        let to = one["to"].as_str().map(|to| format!("{to} ({nodes} nodes)")).unwrap_or_default();
        let of: Vec<&str> = one["of"].as_array().into_iter().flatten().map(plain).collect();
        let of = if of.is_empty() { "all".to_owned() } else { of.join(", ") };
        let line = format!("{:<32}  {at:<19}  {:<10}  {of:<24}  {to}", plain(&one["name"]), plain(&one["position"]));
        println!("{}", line.trim_end());
    }
}
