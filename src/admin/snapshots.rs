//! `starling admin snapshot`, `snapshots` and `drop-snapshot`.
#![allow(clippy::print_stderr, reason = "the command's output")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::Value;
use starling_node::cluster::snapshots::check_name;

use super::text::size;
use super::{Endpoint, escaped, plain};

/// Interval between checks of the nodes' progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for a node that cannot report its progress, as during a rolling upgrade.
const UNKNOWN_PATIENCE: Duration = Duration::from_secs(3_600);

#[derive(Args)]
pub struct SnapshotArguments {
    /// Include only these keyspaces and tables. By default, the snapshot includes all tables.
    #[arg(value_name = "KEYSPACE[.TABLE]")]
    of: Vec<String>,
    /// Tables with commas between them, in nodetool's syntax.
    #[arg(long, hide = true, value_delimiter = ',', conflicts_with = "of", value_parser = NonEmptyStringValueParser::new())]
    kt_list: Vec<String>,
    /// A table of the given keyspace, in nodetool's syntax.
    #[arg(long, hide = true, alias = "column-family", requires = "of")]
    table: Option<String>,
    /// Accepted for nodetool scripts. A snapshot always includes the writes that are not flushed yet.
    #[arg(long, hide = true)]
    skip_flush: bool,
    /// The nodes delete the snapshot after this time, such as 12h or 7d. An uploaded backup stays.
    #[arg(long, value_name = "DURATION")]
    ttl: Option<starling_node::settings::Duration>,
    /// The snapshot's name: letters, digits, hyphens, underscores and dots. The default is the current time in seconds
    /// since 1970.
    #[arg(short = 't', long, visible_alias = "tag")]
    name: Option<String>,
    /// Also upload the snapshot to an object store, such as `s3://bucket/backup`, or to a directory that all nodes
    /// share.
    #[arg(long, value_name = "URL_OR_DIRECTORY")]
    to: Option<String>,
    /// Delete the snapshot from the nodes' disks once it is uploaded, if a restore would accept the backup.
    #[arg(long, requires = "to")]
    drop: bool,
    /// Succeed if this keyspace could be restored, even if others lack replicas.
    #[arg(long, value_name = "KEYSPACE", conflicts_with_all = ["drop", "of", "kt_list"])]
    require: Option<String>,
    /// Fail if a node is down, its upload keeps failing, or the location does not respond, for this many seconds.
    /// A slow upload is no failure.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    patience: u64,
}

impl SnapshotArguments {
    /// The keyspaces and tables to include.
    fn included(&self) -> Result<Vec<String>> {
        match (&self.table, &self.of[..]) {
            (None, of) => Ok([of, &self.kt_list].concat()),
            (Some(table), [keyspace]) => Ok(vec![format!("{keyspace}.{table}")]),
            (Some(_), _) => bail!("--table needs exactly one keyspace"),
        }
    }
}

#[derive(Args)]
pub struct DropArguments {
    /// The snapshot's name, as `starling admin snapshots` shows it.
    #[arg(required_unless_present_any = ["tag", "all"])]
    name: Option<String>,
    /// The snapshot's name, in nodetool's syntax.
    #[arg(short = 't', long, hide = true, conflicts_with = "name")]
    tag: Option<String>,
    /// Delete all snapshots, including those that DROP and TRUNCATE have taken. Uploaded backups stay.
    #[arg(long, conflicts_with_all = ["name", "tag"])]
    all: bool,
}

/// Takes a snapshot, and waits until it is complete. Fails unless a restore would accept the result.
pub fn take(node: &Endpoint, arguments: &SnapshotArguments) -> Result<()> {
    let name = arguments.name.clone().unwrap_or_else(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        since.as_secs().to_string()
    });
    let to = arguments.to.as_deref().map(|to| format!("&to={}", escaped(to))).unwrap_or_default();
    let (included, patience) = (arguments.included()?, arguments.patience);
    let (of, ttl) = (escaped(&included.join(",")), arguments.ttl.map(|ttl| format!("&ttl={ttl}")).unwrap_or_default());
    let taken =
        node.post(&format!("/v1/snapshots?name={}{to}{ttl}&of={of}&patience={patience}", validated_name(&name)?))?;
    let never_expires = |one: &Value| one["name"] == name && one["expires_at"].is_null();
    if arguments.ttl.is_some() && listed(node)?.iter().any(never_expires) {
        bail!("the snapshot {name} was taken without a TTL, because the node runs an older release");
    }
    let addresses = |nodes: &Value| -> Vec<String> {
        nodes.as_array().into_iter().flatten().map(|node| plain(node).to_owned()).collect()
    };
    let of = if included.is_empty() { String::new() } else { format!(" of {}", included.join(", ")) };
    say!("Snapshot {name}{of} is kept by {}.", addresses(&taken["nodes"]).join(", "));
    let missing = addresses(&taken["missing"]);
    if !missing.is_empty() {
        say!("These nodes are down and have no checkpoint yet: {}.", missing.join(", "));
    }
    if taken["host_ids"].is_array() {
        let kept = || format!("the snapshot {name} is not complete; it is kept, and the nodes continue with it");
        let progress = wait_for_nodes(node, &name, &taken, Duration::from_secs(patience)).with_context(kept)?;
        let required =
            arguments.require.as_deref().map(|name| format!("&keyspace={}", escaped(name))).unwrap_or_default();
        let checked = node.get(&format!("/v1/snapshots/check?name={name}&patience={patience}{required}"));
        let remedy = "Start the nodes that are down, and see the logs of the others.";
        let checked = checked.map_err(|error| anyhow!("{}: {error:#}\n{remedy}", kept()))?;
        check_same_snapshot(&checked, &taken)?;
        if arguments.to.is_some() {
            warn_of_different_keys(&progress);
        }
    } else if arguments.to.is_some() {
        bail!(
            "the node runs an older release, whose upload this command cannot check: use that release's `starling admin`"
        );
    }
    if let Some(to) = &arguments.to {
        say!("It is stored at {}/{name}.", to.trim_end_matches('/'));
    }
    if arguments.drop { drop_named(node, &name) } else { Ok(()) }
}

/// Waits until each node that has taken a checkpoint has sealed it and, if there is a location, uploaded it. The nodes
/// continue even if the command is interrupted. Returns their last progress.
fn wait_for_nodes(node: &Endpoint, name: &str, taken: &Value, patience: Duration) -> Result<Value> {
    let mut stuck_since = BTreeMap::<&str, Instant>::new();
    loop {
        let progress = node.poll_any_node(&format!("/v1/snapshots/progress?name={name}"))?;
        check_same_snapshot(&progress, taken)?;
        let mut is_complete = true;
        for host in taken["host_ids"].as_array().into_iter().flatten().map(plain) {
            // A node that has left the cluster is not listed. The final check shows whether it was needed.
            let Some(one) = progress["nodes"].as_array().into_iter().flatten().find(|one| one["host_id"] == host)
            else {
                continue;
            };
            is_complete &= one["state"] == "done";
            let (cause, patience) = match plain(&one["state"]) {
                "failing" => (plain(&one["error"]), patience),
                "unknown" => ("it cannot report its progress until the cluster is upgraded", UNKNOWN_PATIENCE),
                _ => {
                    stuck_since.remove(host);
                    continue;
                }
            };
            let address = plain(&one["address"]);
            let since = stuck_since.entry(host).or_insert_with(|| {
                eprintln!("Waiting for node {address}: {cause}");
                Instant::now()
            });
            if since.elapsed() >= patience {
                bail!("node {address} has made no progress for {} s: {cause}", patience.as_secs());
            }
        }
        if is_complete {
            return Ok(progress);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// An operator who has saved one node's key file could not restore a backup of nodes with different keys.
fn warn_of_different_keys(progress: &Value) {
    let nodes = progress["nodes"].as_array().into_iter().flatten();
    let keys = Vec::from_iter(BTreeSet::from_iter(nodes.filter_map(|one| one["key"].as_str())));
    if keys.len() > 1 {
        eprintln!(
            "Warning: the nodes encrypt with different keys: {}. Keep a copy of every node's key file, because a restore into \
             another cluster needs all these keys.",
            keys.join(", ")
        );
    }
}

fn check_same_snapshot(answer: &Value, taken: &Value) -> Result<()> {
    if answer["position"] != taken["position"] {
        bail!("the snapshot was dropped, and another snapshot has taken its name");
    }
    Ok(())
}

fn listed(node: &Endpoint) -> Result<Vec<Value>> {
    Ok(node.get("/v1/snapshots")?["snapshots"].as_array().cloned().unwrap_or_default())
}

/// Drops one snapshot, or all.
pub fn drop(node: &Endpoint, arguments: &DropArguments) -> Result<()> {
    if arguments.all {
        for name in listed(node)?.iter().map(|one| plain(&one["name"])) {
            // The snapshot may have expired meanwhile, or a script may run this command on every node.
            if let Err(error) = drop_named(node, name)
                && listed(node)?.iter().any(|one| one["name"] == name)
            {
                return Err(error);
            }
        }
        return Ok(());
    }
    let name = arguments.name.as_ref().or(arguments.tag.as_ref()).map(String::as_str).unwrap_or_default();
    drop_named(node, name)
}

fn drop_named(node: &Endpoint, name: &str) -> Result<()> {
    node.post(&format!("/v1/snapshots/drop?name={}", validated_name(name)?))?;
    say!("Snapshot {name} is dropped.");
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
        return say!("No snapshots are kept.");
    }
    let (name, at, entry, of) = ("Name", "Taken (UTC)", "Entry", "Tables");
    say!("{name:<32}  {at:<19}  {entry:<10}  {:>10}  {:>10}  {of:<24}  Stored at", "Size", "True size");
    for one in snapshots {
        let at = plain(&one["at"]).get(..19).unwrap_or("-").replace('T', " ");
        let nodes = one["stored"].as_array().map_or(0, Vec::len);
        let to = one["to"].as_str().map(|to| format!("{to} ({nodes} nodes)")).unwrap_or_default();
        let expiry = one["expires_at"].as_str().and_then(|at| at.get(..19));
        let to = match expiry.map(|at| at.replace('T', " ")) {
            Some(at) if one["is_automatic"] == false => {
                format!("{to} (on the nodes until {at})").trim_start().to_owned()
            }
            Some(at) => format!("(automatic, until {at})"),
            None => to,
        };
        let of: Vec<&str> = one["of"].as_array().into_iter().flatten().map(plain).collect();
        let of = if of.is_empty() { "all".to_owned() } else { of.join(", ") };
        let (name, entry) = (plain(&one["name"]), plain(&one["position"]));
        // The rows of a small table may be only in the commit log, which belongs to no table.
        let size =
            |bytes: &Value| if one["is_automatic"] == true && *bytes == 0 { "small".into() } else { size(bytes) };
        let (all, own) = (size(&one["bytes"]), size(&one["exclusive_bytes"]));
        let line = format!("{name:<32}  {at:<19}  {entry:<10}  {all:>10}  {own:>10}  {of:<24}  {to}");
        say!("{}", line.trim_end());
    }
    let silent: Vec<&str> = answer["sizes_missing"].as_array().into_iter().flatten().map(plain).collect();
    if !silent.is_empty() {
        say!("The sizes leave out these nodes, which did not answer: {}.", silent.join(", "));
    }
}
