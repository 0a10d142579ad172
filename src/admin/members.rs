//! `starling admin remove` and `decommission`: lets a member leave, and waits until it has.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde_json::Value;
use starling_ring::HostId;
use uuid::Uuid;

use super::{Endpoint, plain};

/// Time between two looks at how far it is.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub struct LeaveOptions {
    /// Do not wait until it has left: `starling admin status` shows how far it is.
    #[arg(long)]
    no_wait: bool,
    /// Let a member stay that is leaving. It gets back what it has handed over.
    #[arg(long, conflicts_with = "no_wait")]
    abort: bool,
    /// Also if data is lost, or if some keyspace has more replicas than there are members left.
    #[arg(long, conflicts_with = "abort")]
    force: bool,
}

/// The host ID of a member that is named by it, by its address or by its `node_name`.
pub fn host_id_of(node: &Endpoint, member: &str) -> Result<Uuid> {
    if let Ok(host_id) = member.parse() {
        return Ok(host_id);
    }
    let status = node.get("/v1/status")?;
    let mut nodes = status["nodes"].as_array().into_iter().flatten();
    let has_name = |node: &Value| host_id(node).is_some_and(|host_id| HostId(host_id).has_name(member));
    let known = nodes.find(|node| plain(&node["address"]) == member || has_name(node));
    known
        .and_then(host_id)
        .with_context(|| format!("{member} is neither the host ID nor the address or name of a member"))
}

fn host_id(node: &Value) -> Option<Uuid> {
    plain(&node["host_id"]).parse().ok()
}

/// Highest number of pods that a StatefulSet is thought to have had.
const PODS_MAX: u32 = 10_000;

/// Lets the members leave whose pods go when a StatefulSet is scaled down: those with the highest numbers.
pub fn scale_down(node: &Endpoint, stateful_set: &str, replicas: u32, options: &LeaveOptions) -> Result<()> {
    let status = node.get("/v1/status")?;
    let members: Vec<Uuid> = status["nodes"].as_array().into_iter().flatten().filter_map(host_id).collect();
    let mut leaving = Vec::new();
    for number in (replicas..PODS_MAX).rev() {
        let name = format!("{stateful_set}-{number}");
        let named = members.iter().filter(|member| HostId(**member).has_name(&name));
        leaving.extend(named.map(|member| (name.clone(), *member)));
    }
    if leaving.is_empty() {
        println!("No member has to leave: none has the name {stateful_set}-{replicas} or one with a higher number.");
    }
    for (name, member) in leaving {
        println!("{name} is {member}.");
        remove(node, Some(member), options)?;
    }
    Ok(())
}

/// Lets a member leave, or this node if none is named.
pub fn remove(node: &Endpoint, host_id: Option<Uuid>, options: &LeaveOptions) -> Result<()> {
    let argument = host_id.map(|host_id| format!("?host_id={host_id}")).unwrap_or_default();
    if options.abort {
        let done = node.post(&format!("/v1/members/stay{argument}"))?;
        println!("{} stays (the log is at {}).", plain(&done["host_id"]), plain(&done["position"]));
        return Ok(());
    }
    let force = if argument.is_empty() { "?force=" } else { "&force=" };
    let begun = node.post(&format!("/v1/members/leave{argument}{force}{}", options.force))?;
    if let Some(loss) = begun["data_loss"].as_str() {
        eprintln!("Warning: data is lost: {loss}.");
    }
    let host = plain(&begun["host_id"]);
    if options.no_wait {
        println!("{host} is leaving (the log is at {}).", plain(&begun["position"]));
        return Ok(());
    }
    let is_terminal = std::io::stdout().is_terminal();
    let mut shown = None;
    loop {
        let status = match node.get("/v1/status") {
            Ok(status) => status,
            // A node that has left ends.
            Err(_) if host_id.is_none() => break,
            Err(error) => return Err(error),
        };
        let Some(node) = status["nodes"].as_array().into_iter().flatten().find(|node| plain(&node["host_id"]) == host)
        else {
            break;
        };
        if plain(&node["state"]).ends_with('N') {
            bail!("{host} stays: somebody has aborted its leaving");
        }
        let left = node["ranges_moving"].as_u64();
        if is_terminal && left != shown {
            print!("\r{host} is leaving: {} ranges are still to be moved   ", left.unwrap_or(0));
            std::io::stdout().flush()?;
            shown = left;
        }
        std::thread::sleep(LOOK_INTERVAL);
    }
    if is_terminal && shown.is_some() {
        println!();
    }
    println!("{host} has left the cluster.{}", position(node));
    Ok(())
}

/// Where the log is, if the node that was asked is still there to tell.
fn position(node: &Endpoint) -> String {
    let log: Value = node.get("/v1/log?entries=0").unwrap_or_default();
    log["position"].as_str().map(|position| format!(" The log is at {position}.")).unwrap_or_default()
}
