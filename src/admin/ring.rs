//! The members' tokens, as `nodetool ring` prints them.

use anyhow::Result;
use serde_json::Value;

use super::{Endpoint, status};

/// Fails if the keyspace does not exist.
pub fn fetch(node: &Endpoint, keyspace: Option<&str>) -> Result<Value> {
    if keyspace.is_some() {
        status::fetch(node, keyspace)?;
    }
    node.get("/v1/ring")
}

pub fn print(ring: &Value) {
    let nodes = ring["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let mut tokens: Vec<(i64, &Value)> = nodes
        .iter()
        .flat_map(|node| node["tokens"].as_array().into_iter().flatten().map(move |token| (token, node)))
        .filter_map(|(token, node)| Some((token.as_str()?.parse().ok()?, node)))
        .collect();
    tokens.sort_unstable_by_key(|(token, _)| *token);
    say!("{:<15}  {:<14}  {:<10}  {:<2}  {:>20}", "Address", "Datacenter", "Rack", "", "Token");
    for (token, node) in tokens {
        let text = |name: &str| node[name].as_str().unwrap_or_default();
        say!(
            "{:<15}  {:<14}  {:<10}  {:<2}  {token:>20}",
            text("address"),
            text("datacenter"),
            text("rack"),
            text("state")
        );
    }
}
