//! What a Prometheus would have scraped during a test, and which of the shipped alerts it would have told.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::{Exposition, Node, http_get, installed};

/// Names the program that checks alert rules.
const PROMTOOL: &str = "TEST_PROMTOOL";
/// Time between two scrapes here. What lasts for less is over after a minute too: after a change of members a node judges its clock
/// anew within 0.2 s.
const PAUSE: Duration = Duration::from_millis(300);
/// Gauges beyond it are moments, in seconds since 1970. Promtool's time begins at 0.
const MOMENT_MIN_S: f64 = 1e9;

/// Scrapes of nodes. Between two of them some time passes for the rules, and hardly any here.
pub struct Recording {
    minutes_between: usize,
    began_s: f64,
    scrapes: usize,
    /// Values by metric with labels; `None` where a node did not answer.
    series: BTreeMap<String, Vec<Option<f64>>>,
    /// Series that a test has written down, in promtool's notation.
    written: Vec<Value>,
    /// What is expected after which scrape.
    expected: Vec<Value>,
}

impl Recording {
    /// Begins one.
    pub fn new(minutes_between: usize) -> Recording {
        let began = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        Recording {
            minutes_between,
            began_s: began.as_secs_f64(),
            scrapes: 0,
            series: BTreeMap::new(),
            written: Vec::new(),
            expected: Vec::new(),
        }
    }

    /// Scrapes all nodes so many times, and does something before each.
    pub fn scrape(&mut self, nodes: &[Node], count: usize, mut before_each: impl FnMut()) {
        for _ in 0..count {
            before_each();
            for node in nodes.iter().filter(|node| http_get(node.address, "/livez").is_some()) {
                for (series, value) in Exposition::of(node.address).series(&node.address.to_string()) {
                    let is_moment = value > MOMENT_MIN_S && series.contains("_seconds{");
                    let values = self.series.entry(series).or_default();
                    values.resize(self.scrapes, None);
                    values.push(Some(if is_moment { value - self.began_s } else { value }));
                }
            }
            self.scrapes += 1;
            std::thread::sleep(PAUSE);
        }
    }

    /// Whether a metric is above 0 in the last scrape.
    pub fn shows(&self, metric: &str) -> bool {
        let mut series = self.series.iter().filter(|(series, _)| series.split('{').next() == Some(metric));
        series.any(|(_, values)| values.len() == self.scrapes && *values.last().unwrap() > Some(0.0))
    }

    /// These alerts are to be told now, and no others.
    pub fn expect(&mut self, alerts: &[&str]) {
        self.expect_at(self.scrapes - 1, alerts);
    }

    /// Adds a series that was not scraped. `values` is in promtool's notation, such as `1+0x9 stale`.
    pub fn add_series(&mut self, series: &str, values: &str) {
        self.written.push(json!({ "series": series, "values": values }));
    }

    /// These alerts, and no others, must fire at this scrape, counted from 0.
    pub fn expect_at(&mut self, scrape: usize, alerts: &[&str]) {
        let samples = alerts.iter().map(|alert| json!({ "labels": format!("{{alertname=\"{alert}\"}}"), "value": 1 }));
        self.expected.push(json!({
            "expr": "group by (alertname) (ALERTS{alertstate=\"firing\"})",
            "eval_time": format!("{}m", scrape * self.minutes_between),
            "exp_samples": samples.collect::<Vec<_>>(),
        }));
    }

    /// Has promtool check all that was expected; `name` is that of the test.
    pub fn check(self, name: &str) {
        let Some(promtool) = installed(name, PROMTOOL) else { return };
        let folder = tempfile::tempdir().unwrap();
        let rules = include_str!("../../deploy/kubernetes/starling/files/alerts.yaml");
        std::fs::write(folder.path().join("alerts.yaml"), rules).unwrap();
        let text = |value: &Option<f64>| value.map_or_else(|| "_".to_owned(), |value| value.to_string());
        let series = self.series.iter().map(|(series, values)| {
            json!({ "series": series, "values": values.iter().map(text).collect::<Vec<_>>().join(" ") })
        });
        let interval = format!("{}m", self.minutes_between);
        let test = json!({
            "rule_files": ["alerts.yaml"],
            "evaluation_interval": interval,
            "tests": [{
                "interval": interval,
                "input_series": series.chain(self.written).collect::<Vec<_>>(),
                "promql_expr_test": self.expected,
            }],
        });
        let file = folder.path().join("test.yaml");
        std::fs::write(&file, test.to_string()).unwrap();
        let output = Command::new(promtool).args(["test", "rules"]).arg(&file).output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
    }
}
