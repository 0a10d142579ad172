//! What is copied to a node, and when it will be there.

use serde_json::Value;

use super::text::size;

pub fn print(answer: &Value) {
    let transfers = answer["transfers"].as_array().map_or(&[][..], Vec::as_slice);
    let moving = answer["ranges_moving"].as_u64().unwrap_or_default();
    if transfers.is_empty() {
        say!("Nothing is copied to this node. In the whole cluster {moving} ranges are changing their replicas.");
        return;
    }
    say!("{:<32}  {:>6}  {:>10}  {:>12}  {:>9}  {:>11}  From", "Table", "Done", "Size", "Rate", "Left", "Ranges");
    for one in transfers {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let sources = one["sources"].as_array().into_iter().flatten().map(text);
        say!(
            "{:<32}  {:>5.1}%  {:>10}  {:>10}/s  {:>9}  {:>5} of {:<2}  {}",
            format!("{}.{}", text(&one["keyspace"]), text(&one["table"])),
            one["percent_done"].as_f64().unwrap_or_default(),
            size(&one["bytes"]),
            size(&one["bytes_per_second"]),
            one["seconds_left"].as_u64().map_or_else(|| "-".into(), duration),
            one["ranges_left"].as_u64().unwrap_or_default(),
            one["ranges"].as_u64().unwrap_or_default(),
            sources.collect::<Vec<_>>().join(", "),
        );
    }
    say!("\nWhat is copied is compared with its source, and then counts as complete.");
}

/// The rate and the time left of all nodes, from `/v1/cluster/transfers`. `None` while no table is being copied.
pub fn outlook(cluster: &Value) -> Option<String> {
    let tables =
        cluster["nodes"].as_array()?.iter().filter_map(|node| node["answer"]["transfers"].as_array()).flatten();
    let unfinished = Vec::from_iter(tables.filter(|table| table["percent_done"].as_f64() < Some(100.0)));
    let numbers = |name: &'static str| unfinished.iter().filter_map(move |table| table[name].as_u64());
    let (rate, left) =
        (size(&numbers("bytes_per_second").sum::<u64>().into()), duration(numbers("seconds_left").max()?));
    // The size of a table is unknown until its copy begins.
    let bound = if numbers("seconds_left").count() < unfinished.len() { "at least" } else { "about" };
    Some(format!("{rate}/s, {bound} {left} left"))
}

pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3_600 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{:.1} h", seconds as f64 / 3_600.0),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_outlook_adds_the_rates_and_waits_for_the_slowest_node() {
        let node = |percent: u8, rate: u64, left: Option<u64>| json!({ "answer": { "transfers": [{ "percent_done": percent, "bytes_per_second": rate, "seconds_left": left }] } });
        let nodes = [
            node(100, 9_000, Some(0)),
            json!({ "error": "it is down" }),
            node(5, 1_024, Some(90)),
            node(9, 2_048, Some(7)),
            node(0, 0, None),
        ];
        let said = [2, 4, 5].map(|count| outlook(&json!({ "nodes": nodes[..count] })).unwrap_or_default());
        assert_eq!(said, ["", "3.0 KiB/s, about 2 min left", "3.0 KiB/s, at least 2 min left"]);
    }
}
