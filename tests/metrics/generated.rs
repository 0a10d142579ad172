//! Generates the manual's pages of metrics and of alerts.

use std::fmt::Write;

use serde_json::Value;

use crate::harness::{Cluster, Exposition, manual, wait_until};
use crate::operators::Client;

/// The labels of the metrics that have samples only after a fault, or with a feature that this test does not use.
const LABELS_WITHOUT_SAMPLES: [(&str, &str); 7] = [
    ("starling_disk_call_seconds", "call"),
    ("starling_guardrail_violations", "guardrail outcome"),
    ("starling_hints_pending", "peer"),
    ("starling_index_vector_recall", "index keyspace"),
    ("starling_stream_group_changes_behind", "group keyspace table"),
    ("starling_stream_group_consumers", "group keyspace table"),
    ("starling_stream_group_lag_seconds", "group keyspace table"),
];

fn read(path: &str) -> &'static str {
    manual::page(&format!("../../{path}"))
}

/// The names of a family's labels, or `None` while they are not known.
fn labels<'a>(page: &'a Exposition, family: &str) -> Option<Vec<&'a str>> {
    let listed = LABELS_WITHOUT_SAMPLES.iter().find(|(name, _)| *name == family);
    page.label_names(family).or(listed.map(|(_, labels)| labels.split(' ').collect()))
}

/// A metrics page on which every family has a sample, unless [`LABELS_WITHOUT_SAMPLES`] lists it.
fn complete_page() -> Exposition {
    let cluster = Cluster::of("metrics-manual", 2);
    let client = Client::of(&cluster);
    client.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    client.run("CREATE TABLE ks.captured (k int PRIMARY KEY, v int) WITH cdc = {'enabled': true, 'shards': 1}");
    client.run("CREATE TABLE ks.t (k int PRIMARY KEY, v int)");
    client.run(
        "CREATE MATERIALIZED VIEW ks.v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)",
    );
    let (mut page, mut unknown) = (Exposition::default(), Vec::<String>::new());
    wait_until("every metric has a sample, or is in LABELS_WITHOUT_SAMPLES", || {
        page = Exposition::of(cluster.address(0));
        let now: Vec<String> = page.families().keys().filter(|name| labels(&page, name).is_none()).cloned().collect();
        if now != unknown {
            println!("without a sample: {now:?}");
            unknown = now;
        }
        unknown.is_empty() && page.value("starling_metrics_stale_parts") == Some(0.0)
    });
    page
}

fn row(page: &Exposition, family: &str) -> String {
    let kind = page.families()[family].as_str();
    let suffix = match kind {
        "counter" => "_total",
        "info" => "_info",
        _ => "",
    };
    let limit = if page.families().contains_key(&format!("{family}_limit")) { " with a limit" } else { "" };
    let labels = Vec::from_iter(labels(page, family).unwrap().iter().map(|label| format!("`{label}`"))).join(", ");
    format!("| `{family}{suffix}` | {kind}{limit} | {labels} | {} |\n", page.help(family))
}

/// A line `@ a b` of the template becomes the table of the metrics that begin with `starling_a` or `starling_b`. If several lines
/// match a metric, the longest beginning wins.
#[test]
fn the_page_of_metrics_is_current() {
    let (page, template) = (complete_page(), read("tests/metrics/metrics.template"));
    let line_of = |family: &str| {
        let tables = template.lines().filter(|line| line.starts_with("@ "));
        let starts = tables.flat_map(|line| line.split(' ').skip(1).map(move |start| (start, line)));
        let matching = starts.filter(|(start, _)| family.starts_with(&format!("starling_{start}")));
        matching
            .max_by_key(|(start, _)| start.len())
            .unwrap_or_else(|| panic!("the template has no table for {family}"))
            .1
    };
    let families = page.families().keys().filter(|family| !family.ends_with("_limit"));
    let families: Vec<_> = families.map(|family| (family, line_of(family))).collect();
    let mut text = String::new();
    for line in template.lines() {
        if line.starts_with("@ ") {
            text += "| metric | type | labels | meaning |\n| --- | --- | --- | --- |\n";
            text.extend(families.iter().filter(|(_, own)| *own == line).map(|(family, _)| row(&page, family)));
        } else {
            writeln!(text, "{line}").unwrap();
        }
    }
    manual::check_generated("metrics.md", "a node's metrics and tests/metrics/metrics.template", &text);
}

#[test]
fn the_page_of_alerts_is_current() {
    let source = "deploy/kubernetes/starling/files/alerts.yaml";
    let rules: Value = serde_saphyr::from_str(read(source)).unwrap();
    let mut text = "# Alerts\n\n[Monitoring](monitoring.md) shows how to load these rules into Prometheus. The annotation `manual` of \
                    each alert has the path of the linked page on a node's admin port.\n"
        .to_owned();
    for rule in rules["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap()) {
        let field =
            |pointer| rule.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("{pointer}: {rule}"));
        let link = field("/annotations/manual").strip_prefix("/manual/").unwrap().replace(".html", ".md");
        let title = manual::page(link.split('#').next().unwrap()).lines().find_map(|line| line.strip_prefix("# "));
        let delay = rule["for"].as_str().map_or("at once".to_owned(), |time| format!("when this has held for {time}"));
        writeln!(
            text,
            "\n## {}\n\n{} See [{}]({link}).",
            field("/alert"),
            field("/annotations/description"),
            title.unwrap()
        )
        .unwrap();
        writeln!(text, "\nIts severity is `{}`, and it fires {delay}:", field("/labels/severity")).unwrap();
        writeln!(text, "\n```promql\n{}\n```", field("/expr").trim_end()).unwrap();
    }
    manual::check_generated("alerts.md", source, &text);
}
