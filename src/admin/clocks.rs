//! `starling admin accept-clocks`.

use anyhow::Result;
use serde_json::Value;

use super::endpoint::Endpoint;
use super::plain;

pub fn accept(node: &Endpoint) -> Result<()> {
    let done = node.post("/v1/clocks/accept")?;
    if done["changed"] == true {
        say!("The clocks are accepted. New timestamps continue above the stored ones.");
    } else {
        say!("No live node waits for timestamps from the future. Nothing was changed.");
    }
    print_lead(&done);
    for name in done["down"].as_array().into_iter().flatten() {
        say!("{} is down. If it refuses requests when it is back, run this command again.", plain(name));
    }
    Ok(())
}

/// Says how far timestamps are ahead, if they are.
pub fn print_lead(answer: &Value) {
    if let Some(ahead_s) = answer["timestamps_ahead_seconds"].as_u64().filter(|ahead_s| *ahead_s > 0) {
        say!(
            "Timestamps are {ahead_s} s ahead of the clocks, which catch up in {} s. Until then the server's timestamps replace \
             the drivers' timestamps.",
            2 * ahead_s
        );
    }
}
