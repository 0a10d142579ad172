//! What a node keeps for others, for people.

use serde_json::Value;

use super::text::size;

pub fn print(hints: &Value) {
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let pending = hints["pending"].as_array().map_or(&[][..], Vec::as_slice);
    if pending.is_empty() {
        say!("Nothing waits: no replica has missed a write of this node's.");
    } else {
        say!(
            "{:<15}  {:<36}  {:<5}  {:>10}  {:>10}  {:<23}  State",
            "Address",
            "Host ID",
            "Up",
            "Hints",
            "Size",
            "Oldest (UTC)"
        );
    }
    for one in pending {
        say!(
            "{:<15}  {:<36}  {:<5}  {:>10}  {:>10}  {:<23}  {}",
            text(&one["address"]),
            text(&one["host_id"]),
            if one["up"] == true { "up" } else { "down" },
            one["hints"].to_string(),
            size(&one["size_bytes"]),
            text(&one["oldest"]).get(..23).unwrap_or("-"),
            if one["delivering"] == true { "being delivered" } else { "waiting" },
        );
    }
    say!(
        "\nSince the start: {} kept, {} delivered, {} not kept ({} over the size limit, {} after max_hint_window), {} too old. \
         Size limit: {}.",
        hints["kept"],
        hints["delivered"],
        hints["dropped"],
        hints["dropped_full"],
        hints["dropped_window"],
        hints["expired"],
        size(&hints["size_limit_bytes"]),
    );
}
