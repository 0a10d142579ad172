//! The members, as `nodetool status` prints them.

use anyhow::Result;
use serde_json::Value;

use super::text::size;
use super::{Endpoint, escaped};

/// The status, with the field `load_bytes` for each node that answers. With a keyspace, each node also has `keyspace_share`.
pub fn fetch(node: &Endpoint, keyspace: Option<&str>) -> Result<Value> {
    let mut status = node.get("/v1/status")?;
    let ownership = keyspace.map(|name| node.get(&format!("/v1/ownership?keyspace={}", escaped(name)))).transpose()?;
    // A node of an older release cannot tell the loads. They are then shown as unknown.
    let infos = node.get("/v1/cluster/info").unwrap_or_default();
    for member in status["nodes"].as_array_mut().into_iter().flatten() {
        let info = infos["nodes"].as_array().into_iter().flatten().find(|info| info["host_id"] == member["host_id"]);
        member["load_bytes"] = info.map(|info| info["answer"]["load_bytes"].clone()).unwrap_or_default();
        if let (Some(ownership), Some(host_id)) = (&ownership, member["host_id"].as_str()) {
            member["keyspace_share"] = ownership["shares"][host_id].clone();
        }
    }
    Ok(status)
}

pub fn print(status: &Value) {
    let empty = Vec::new();
    let nodes = status["nodes"].as_array().unwrap_or(&empty);
    let mut datacenters: Vec<&str> = nodes.iter().filter_map(|n| n["datacenter"].as_str()).collect();
    datacenters.sort_unstable();
    datacenters.dedup();
    for datacenter in datacenters {
        let title = format!("Datacenter: {datacenter}");
        say!("{title}\n{}", "=".repeat(title.len()));
        say!("Status=Up/Down");
        say!("|/ State=Normal/Leaving/Joining/X=excluded");
        say!("--  {:<15}  {:<36}  {:>6}  {:>6}  {:<8}  {:>10}", "Address", "Host ID", "Tokens", "Owns", "Rack", "Load");
        for node in nodes.iter().filter(|n| n["datacenter"] == datacenter) {
            let share = ["keyspace_share", "datacenter_share", "share"].iter().find_map(|field| node[field].as_f64());
            say!(
                "{}  {:<15}  {:<36}  {:>6}  {:>5.1}%  {:<8}  {:>10}",
                node["state"].as_str().unwrap_or("??"),
                node["address"].as_str().unwrap_or_default(),
                node["host_id"].as_str().unwrap_or_default(),
                node["tokens"].to_string(),
                share.unwrap_or_default() * 100.0,
                node["rack"].as_str().unwrap_or_default(),
                size(&node["load_bytes"]),
            );
        }
        say!();
    }
    for node in nodes.iter().filter(|node| node["disk_full"] == true) {
        say!(
            "The disk of {} is full: the node refuses writes. Enlarge its volume, drop snapshots, or TRUNCATE or DROP a table.",
            node["address"].as_str().unwrap_or_default()
        );
    }
    for node in nodes.iter().filter(|node| node["absent"] == true) {
        let address = node["address"].as_str().unwrap_or_default();
        say!("{address} is absent until it has caught up. Only its own ranges keep their tombstones for it.");
    }
    if let Some(id) = status["rebalance"]["operation"].as_str() {
        let state =
            if status["rebalance"]["aborted"] == true { "was aborted, and moves ranges back" } else { "moves ranges" };
        say!("Operation {id} {state}. Tokens and shares are shown as they will be afterwards.");
    }
    if status["level"] == false {
        say!("This node may have lost the end of its log: it answers no reads until it has caught up with its peers.");
    }
    if let Some(problem) = status["clock_problem"].as_str() {
        say!("This node has a clock problem: {problem}.");
    }
    if let Some(nodes) = status["disagreeing_clocks"].as_str() {
        say!("Clocks disagree: {nodes}.");
    }
    if let Some(nodes) = status["background_waits_for"].as_str() {
        say!("Repair, purging, change streams and the builds of views may wait: {nodes}.");
    }
    super::clocks::print_lead(status);
    if let Some(waiting_for) = status["waiting_for"].as_str() {
        say!("This node belongs to no cluster yet: {waiting_for}");
    }
}
