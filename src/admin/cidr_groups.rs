//! `starling admin cidr-groups`, `set-cidr-group` and `drop-cidr-group`.

use anyhow::Result;
use serde_json::Value;

use super::{Endpoint, escaped, plain};

/// Gives a group these ranges, or drops it if there are none.
pub fn set(node: &Endpoint, name: &str, ranges: &[String]) -> Result<()> {
    node.post(&format!("/v1/cidr_groups?name={}&ranges={}", escaped(name), escaped(&ranges.join(","))))?;
    match ranges {
        [] => say!("The group {name} is dropped."),
        _ => say!("The group {name} has {}.", ranges.join(", ")),
    }
    Ok(())
}

pub fn print(answer: &Value) {
    let groups = answer["groups"].as_array().map_or(&[][..], Vec::as_slice);
    if groups.is_empty() {
        return say!("There are no groups.");
    }
    for group in groups {
        let ranges: Vec<&str> = group["ranges"].as_array().into_iter().flatten().map(plain).collect();
        say!("{:<24}  {}", plain(&group["name"]), ranges.join(", "));
    }
}
