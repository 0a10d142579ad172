//! Reads the files that `starling bench --json` writes.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Settings that have to agree for a comparison of the servers.
const SETTINGS: [&str; 11] = [
    "workload",
    "mix",
    "loop",
    "rate_per_s",
    "tick_us",
    "in_flight",
    "connections",
    "consistency",
    "keys",
    "distribution",
    "value_bytes",
];

/// Latencies to compare. Rarer ones are left out: a second has too few of them.
const LATENCIES: [&str; 3] = ["mean", "p50", "p99"];

/// A figure of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Figure {
    /// What it is, with its unit.
    pub name: String,
    /// Its value for the whole run.
    pub value: f64,
    /// Its value in each second, with the weight of that second. Empty in files of older versions.
    pub seconds: Vec<(f64, f64)>,
}

/// The results of one run.
pub struct Results(Value);

impl Results {
    /// Reads a file.
    ///
    /// # Errors
    /// It cannot be read, or is none of those files.
    pub fn read(path: &Path) -> Result<Results> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("{name} cannot be read"))?;
        let value: Value = serde_json::from_str(&text).with_context(|| format!("{name} is no JSON"))?;
        let is_result =
            value["throughput_per_s"].is_f64() && value["latency_us"].is_object() && value["mix"].is_string();
        ensure!(is_result, "{name} was not written by `starling bench --json`");
        Ok(Results(value))
    }

    /// All figures that can be compared.
    pub fn figures(&self) -> Vec<Figure> {
        let count = |second: &Value| kinds(second).map(|(_, latency)| number(&latency["count"])).sum::<f64>();
        let mut figures = vec![Figure {
            name: "operations per s".into(),
            value: number(&self.0["throughput_per_s"]),
            seconds: self.seconds(|second| {
                let length_s = number(&second["length_s"]);
                Some((count(second) / length_s, length_s))
            }),
        }];
        for (kind, latency) in kinds(&self.0) {
            for name in LATENCIES {
                let in_second = |second: &Value| {
                    let latency = second["latency_us"].get(kind)?;
                    Some((number(&latency[name]) / 1e3, number(&latency["count"])))
                };
                let (name, value) = (format!("{kind} {name} ms"), number(&latency[name]) / 1e3);
                figures.push(Figure { name, value, seconds: self.seconds(in_second) });
            }
        }
        if let Some(value) = self.0["server_cpu_us_per_operation"].as_f64() {
            let in_second = |second: &Value| {
                let cpu_s: f64 = second["servers"].as_array()?.iter().map(|server| number(&server["cpu_s"])).sum();
                let operations = count(second) + number(&second["failures"]);
                (operations > 0.0).then_some((cpu_s * 1e6 / operations, operations))
            };
            figures.push(Figure { name: "server CPU us/op".into(), value, seconds: self.seconds(in_second) });
        }
        // Of stages there is one result for the whole run, so that only several runs tell its scatter.
        if let Some(value) = self.0["highest_rate_kept_per_s"].as_f64() {
            figures.push(Figure { name: "highest rate kept per s".into(), value, seconds: Vec::new() });
        }
        figures
    }

    fn seconds(&self, figure: impl Fn(&Value) -> Option<(f64, f64)>) -> Vec<(f64, f64)> {
        self.0["samples"].as_array().into_iter().flatten().filter_map(figure).collect()
    }

    /// Whether the file tells how the run went second by second.
    pub fn has_samples(&self) -> bool {
        self.0["samples"].is_array()
    }

    /// Settings of this run that differ from those of another, as far as both files tell them.
    pub fn different_settings(&self, other: &Results) -> Vec<String> {
        let both = SETTINGS.iter().filter_map(|name| Some((name, self.0.get(name)?, other.0.get(name)?)));
        both.filter(|(_, one, two)| one != two).map(|(name, one, two)| format!("{name}: {one} and {two}")).collect()
    }

    /// Operations that did not do what they should.
    pub fn failures(&self) -> u64 {
        let failed = self.0["failures"].as_object().into_iter().flatten().map(|(_, count)| count);
        failed.chain([&self.0["missing"], &self.0["given_up"]]).filter_map(Value::as_u64).sum()
    }
}

/// The latencies of each kind of operation.
fn kinds(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value["latency_us"].as_object().into_iter().flatten()
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}
