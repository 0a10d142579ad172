//! Names of metrics with their types and labels.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::lists::{broken, entries};
use crate::harness::http_get;

/// Reads the node's page.
pub fn check(address: Ipv4Addr) -> Vec<String> {
    let (_, page) = http_get(address, "/metrics").unwrap();
    let mut metrics: BTreeMap<&str, (&str, BTreeSet<&str>)> = BTreeMap::new();
    let mut family = "";
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            family = name;
            metrics.insert(name, (kind, BTreeSet::new()));
        } else if let Some((_, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let names = rest.split("=\"").filter_map(|part| part.rsplit(['"', ',']).next());
            let labels = names.filter(|name| !name.is_empty() && !name.starts_with('}'));
            metrics.get_mut(family).unwrap().1.extend(labels);
        }
    }
    let offered = entries(metrics.into_iter().map(|(name, (kind, labels))| {
        let suffix = match kind {
            "counter" => "_total",
            "info" => "_info",
            _ => "",
        };
        let labels: Vec<&str> = labels.into_iter().collect();
        (format!("{name}{suffix}"), format!("{kind} {}", labels.join(" ")).trim_end().to_owned())
    }));
    // More labels do no harm.
    let keeps = |_: &str, released: &str, now: &str| {
        let now: BTreeSet<&str> = now.split(' ').collect();
        released.split(' ').all(|word| now.contains(word))
    };
    broken("metrics", &offered, keeps)
}
