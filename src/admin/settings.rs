//! The commands that show and change settings.

use anyhow::Result;
use serde_json::Value;

use super::text::cell;
use super::{Endpoint, FormatArgument, escaped, show};

/// The sources of a node's settings. `values` tells a node of release 4, which knows no sources.
fn sources(node: &Endpoint, values: &Value) -> Result<Value> {
    if values.get("guardrails_enforced").is_some() { node.get("/v1/settings/sources") } else { Ok(Value::Null) }
}

/// Each line stays `name: value`, because scripts read it. Comments name the sources.
pub fn list(node: &Endpoint, format: &FormatArgument) -> Result<()> {
    let values = node.get("/v1/settings")?;
    let sources = sources(node, &values)?;
    show(&values, format.format, |values| {
        let Some(rows) = sources["rows"].as_array() else {
            return values.as_object().into_iter().flatten().for_each(|(name, value)| say!("{name}: {}", cell(value)));
        };
        let mut rows = Vec::from_iter(rows);
        // The few values that were set come last, where a terminal still shows them.
        rows.sort_by_key(|row| (row["source"] != "default", cell(&row["source"])));
        for group in rows.chunk_by(|a, b| a["source"] == b["source"]) {
            say!("# source: {}", cell(&group[0]["source"]));
            group.iter().for_each(|row| say!("{}: {}", cell(&row["name"]), value_text(&row["value"])));
        }
        sources["warning"].as_str().inspect(|warning| say!("# {warning}"));
    })
}

fn value_text(value: &Value) -> String {
    if value.is_null() { "null".to_owned() } else { cell(value) }
}

pub fn set(node: &Endpoint, name: &str, value: &str) -> Result<()> {
    let values = node.post(&format!("/v1/settings?name={}&value={}", escaped(name), escaped(value)))?;
    say!("{name} is {} until this node restarts.", value_text(&values[name]));
    warn_unless_enforced(node, name);
    Ok(())
}

pub fn reset(node: &Endpoint, name: &str) -> Result<()> {
    let values = node.post(&format!("/v1/settings/reset?name={}", escaped(name)))?;
    let sources = sources(node, &values)?;
    for row in sources["rows"].as_array().into_iter().flatten().filter(|row| row["name"] == name) {
        say!("{name} is {} on this node (source: {}).", value_text(&row["value"]), cell(&row["source"]));
    }
    Ok(())
}

/// Sets a setting of the whole cluster, or resets it with `None`.
pub fn change_cluster(node: &Endpoint, name: &str, value: Option<&str>) -> Result<()> {
    let route = value.map_or_else(|| "/reset?".to_owned(), |value| format!("?value={}&", escaped(value)));
    let answer = node.post(&format!("/v1/settings/cluster{route}name={}", escaped(name)))?;
    match value {
        Some(_) => say!("{name} is {} for the whole cluster.", cell(&answer["value"])),
        None => say!("{name} is reset: each node uses its own value."),
    }
    if let Some(away) = answer["unconfirmed"].as_str() {
        say!("Not reached yet: {away}. A node takes the change when it is back.");
    }
    warn_unless_enforced(node, name);
    Ok(())
}

/// The change has been made by now, so the command succeeds even if this question fails.
fn warn_unless_enforced(node: &Endpoint, name: &str) {
    if let Ok(sources) = node.get("/v1/settings/sources")
        && let Some(warning) = sources["warning"].as_str().filter(|warning| warning.contains(name))
    {
        say!("Note: {warning}");
    }
}
