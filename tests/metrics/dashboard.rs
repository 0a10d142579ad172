//! The dashboard that is shipped: its queries are ones that Prometheus takes, and so are the metrics in them.

use std::process::Command;

use serde_json::{Value, json};

use super::first;
use crate::harness::{Cluster, Exposition, installed};

const DASHBOARD: &str = include_str!("../../deploy/kubernetes/starling/files/dashboard.json");
const ALERTS: &str = include_str!("../../deploy/kubernetes/starling/files/alerts.yaml");

/// Every text below `value` that is named `expr` or `query`.
fn queries(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Array(all) => all.iter().for_each(|one| queries(one, found)),
        Value::Object(fields) => fields.iter().for_each(|(name, one)| match one {
            Value::String(text) if name == "expr" || name == "query" => found.push(text.clone()),
            _ => queries(one, found),
        }),
        _ => {}
    }
}

#[test]
fn every_metric_of_dashboard_and_alerts_exists() {
    let mut texts = vec![ALERTS.to_owned()];
    queries(&serde_json::from_str(DASHBOARD).unwrap(), &mut texts);
    assert!(texts.len() > 20, "{texts:?}");
    let cluster = Cluster::of("metrics-dashboard", 1);
    let page = Exposition::of(first(&cluster));
    let families = page.families();
    let is_there = |name: &str| {
        let ending = |kind: &str| match kind {
            "counter" => "_total",
            "histogram" => "_bucket",
            "info" => "_info",
            _ => "",
        };
        families.iter().any(|(family, kind)| name.strip_prefix(family.as_str()) == Some(ending(kind)))
    };
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = texts.iter().flat_map(|text| text.split(|c| !is_part(c)));
    // By itself it is the beginning of a pattern.
    let names = words.filter(|word| word.starts_with("starling_") && *word != "starling_");
    let missing: Vec<&str> = names.filter(|name| !is_there(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn prometheus_takes_its_queries() {
    let Some(promtool) = installed("dashboard::prometheus_takes_its_queries", "TEST_PROMTOOL") else { return };
    let mut texts = Vec::new();
    queries(&serde_json::from_str(DASHBOARD).unwrap(), &mut texts);
    // Those of the variables are Grafana's own.
    let expressions = texts.iter().filter(|text| !text.starts_with("label_values(") && *text != "prometheus");
    let rules: Vec<Value> = expressions
        .enumerate()
        .map(|(number, text)| json!({ "record": format!("query_{number}"), "expr": text.replace("$__rate_interval", "5m") }))
        .collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string()).unwrap();
    let output = Command::new(promtool).args(["check", "rules"]).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
