//! `starling bench` against a real node: every workload, stages, files of one's own, the page and comparisons.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use crate::harness::{Cluster, program};
use serde_json::Value;

/// Fields that programs read since the first release.
const FIELDS: &[&str] = &[
    "mix",
    "loop",
    "rate_per_s",
    "in_flight",
    "connections",
    "consistency",
    "keys",
    "distribution",
    "value_bytes",
    "seed",
    "elapsed_s",
    "operations",
    "throughput_per_s",
    "latency_us",
    "failures",
    "missing",
    "given_up",
    "server_cpu_us_per_operation",
    "server_instructions_per_operation",
    "server_cycles_per_operation",
    "servers",
];

/// The workloads whose size is set by `--shape-partitions`, not by `--keys`.
const SHAPES: &[&str] = &["newest", "messages", "documents", "element", "scan"];

/// Runs `starling bench` against the first node, briefly.
fn bench(cluster: &Cluster, arguments: &[&str]) -> Output {
    let host = cluster.address(0).to_string();
    let brief = ["bench", "--host", &host, "--keys", "1000", "--warmup", "0", "--duration", "1"];
    Command::new(program()).args(brief).args(arguments).output().unwrap()
}

/// Runs it where it has to succeed; answers its figures.
fn figures(cluster: &Cluster, arguments: &[&str]) -> Value {
    let path = cluster.folder().join("figures.json");
    let output = bench(cluster, &[arguments, &["--json", path.to_str().unwrap()]].concat());
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn assert_clean(figures: &Value, what: &str) {
    assert!(figures["operations"].as_u64().unwrap() > 0, "{what}: nothing done");
    assert_eq!(figures["failures"], serde_json::json!({}), "{what}");
    assert_eq!(figures["missing"], 0, "{what}: rows that were written are not found");
}

fn kinds(figures: &Value) -> Vec<&str> {
    figures["latency_us"].as_object().unwrap().keys().map(String::as_str).collect()
}

fn example() -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("benches/orders.yaml")
}

#[test]
fn the_report_counts_one_connection_in_the_singular() {
    let cluster = Cluster::of("bench-singular", 1);
    let output = bench(&cluster, &["--workload", "write"]);
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(printed.contains("; 1 connection per server"), "{printed}");
}

#[test]
fn every_workload_finds_what_it_wrote() {
    let mut cluster = Cluster::of("bench", 1);
    let pid = cluster.node(0).pid().unwrap().to_string();
    for (workload, expected) in [
        ("write", &["write"][..]),
        ("read", &["read"]),
        ("slice", &["slice"]),
        ("mixed", &["read", "write"]),
        ("time-series", &["append", "newest"]),
        ("ycsb-a", &["read", "update"]),
        ("ycsb-b", &["read", "update"]),
        ("ycsb-c", &["read"]),
        ("ycsb-d", &["insert", "read"]),
        ("ycsb-e", &["insert", "scan"]),
        ("ycsb-f", &["read", "read-modify-write"]),
        ("conditional", &["conditional"]),
        ("counter", &["increment"]),
        ("newest", &["newest", "put"]),
        ("messages", &["newest", "put"]),
        ("documents", &["get", "put"]),
        ("element", &["get", "put"]),
        ("scan", &["scan"]),
    ] {
        let size: &[&str] = if SHAPES.contains(&workload) { &["--shape-partitions", "2"] } else { &[] };
        let figures = figures(&cluster, &[&["--workload", workload, "--server-pid", &pid][..], size].concat());
        assert_clean(&figures, workload);
        assert_eq!(kinds(&figures), expected, "{workload}");
        for field in FIELDS {
            assert!(figures.get(field).is_some(), "{workload}: no {field}");
        }
        assert!(figures["server_cpu_us_per_operation"].as_f64().unwrap() > 0.0, "{workload}");
    }
}

#[test]
fn a_shape_takes_its_size_and_replication_from_the_command_line() {
    let cluster = Cluster::of("bench-shape", 1);
    let shape = ["--workload", "documents", "--shape-partitions", "7"];
    let unloaded = figures(&cluster, &["--workload", "scan", "--skip-load", "--drop-keyspace"]);
    assert!(unloaded["missing"].as_u64().unwrap() > 0, "{unloaded}");

    let loaded = figures(&cluster, &[&shape[..], &["--drop-keyspace"]].concat());
    assert_clean(&loaded, "documents");
    assert_eq!(loaded["workload"], "documents");
    assert_eq!(loaded["loads"][0]["rows"], 7);

    // One node is no quorum of three replicas.
    let replicated = bench(&cluster, &[&shape[..], &["--replication-factor", "3", "--consistency", "quorum"]].concat());
    let error = String::from_utf8_lossy(&replicated.stderr);
    assert!(replicated.status.code() == Some(1) && error.contains("is not loaded"), "{error}");

    let no_shape = bench(&cluster, &["--workload", "read", "--shape-partitions", "7"]);
    let error = String::from_utf8_lossy(&no_shape.stderr);
    assert!(!no_shape.status.success() && error.contains("--shape-partitions is for"), "{error}");
}

#[test]
fn contended_updates_report_the_slowest_client_and_must_be_applied() {
    let cluster = Cluster::of("bench-contended", 1);
    let contended = ["--workload", "conditional-contended", "--in-flight", "8"];
    let without_rows = bench(&cluster, &[&contended[..], &["--skip-load"]].concat());
    let error = String::from_utf8_lossy(&without_rows.stderr);
    assert!(without_rows.status.code() == Some(1) && error.contains("was not applied"), "{error}");
    let figures = figures(&cluster, &contended);
    assert_clean(&figures, "contended");
    let share = figures["slowest_client_share"].as_f64().unwrap();
    assert!(share > 0.0 && share <= 1.0, "{share}");
}

#[test]
fn a_load_of_ones_own_runs_and_its_page_shows_names_as_text() {
    let cluster = Cluster::of("bench-own", 1);
    let own = cluster.folder().join("<b>orders&.yaml");
    std::fs::copy(example(), &own).unwrap();
    let page = cluster.folder().join("page.html");
    let arguments = ["--workload-file", own.to_str().unwrap(), "--report", page.to_str().unwrap()];
    let figures = figures(&cluster, &arguments);
    assert_clean(&figures, "orders");
    assert_eq!(kinds(&figures), ["change", "latest", "place"]);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("&lt;b&gt;orders&amp;.yaml") && !page.contains("<b>") && page.contains("<svg"));

    let text = std::fs::read_to_string(&own).unwrap();
    for (right, wrong, complaint) in [
        ("share: 70", "shares: 70", "shares"),
        ("number: { type: int,", "number: { type: bigint,", "column `number` is"),
        ("statement: place", "statement: places", "no statement `places`"),
        ("statement: place", "statement: latest", "no marker for `number`"),
        (":state, :note", ":state, :notes", "needs a column `notes`"),
        ("FROM shop.orders", "FROM shop.nothing", "statement `latest`"),
    ] {
        assert!(text.contains(right));
        std::fs::write(&own, text.replace(right, wrong)).unwrap();
        let output = bench(&cluster, &["--workload-file", own.to_str().unwrap()]);
        let error = String::from_utf8_lossy(&output.stderr);
        let is_named = error.contains(complaint) && error.contains("line ");
        assert!(output.status.code() == Some(1) && is_named, "{wrong}: {error}");
    }
}

#[test]
fn stages_end_at_the_highest_rate_that_is_kept() {
    let cluster = Cluster::of("bench-stages", 1);
    // With one request at a time, the rate cannot rise far.
    let stages = ["--rate", "50", "--raise", "1000", "--until", "p50=100", "--in-flight", "1"];
    let climbed = figures(&cluster, &stages);
    let highest = climbed["highest_rate_kept_per_s"].as_u64().unwrap();
    assert!(highest >= 50, "{highest}");
    assert_eq!(climbed["rate_per_s"], highest);
    let tried = climbed["stages"].as_array().unwrap();
    assert!(tried.iter().any(|stage| stage["is_kept"] == false && stage["rate_per_s"].as_u64().unwrap() > highest));

    let refused = figures(&cluster, &["--rate", "2", "--until", "p50=0.001", "--skip-load"]);
    assert!(refused["highest_rate_kept_per_s"].is_null());
}

/// Latency counts from when a request was due: who only times the requests that were sent would see one slow one for each
/// that is in flight.
#[test]
fn a_server_that_stalls_cannot_hide_it() {
    let mut cluster = Cluster::new("bench-stall");
    let mut node = cluster.prepare(&[]);
    // The pause below must be the only stall. With two requests in flight, writes that wait for a busy disk cannot keep the rate.
    node.set_environment("STARLING_COMMITLOG_SYNC", "periodic");
    cluster.add_prepared(node);
    let path = cluster.folder().join("figures.json");
    let host = cluster.address(0).to_string();
    let mut load = Command::new(program())
        .args(["bench", "--host", &host, "--warmup", "0", "--duration", "4", "--rate", "500", "--in-flight", "2"])
        .args(["--json", path.to_str().unwrap()])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The first second of the measurement is over.
    let mut progress = BufReader::new(load.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().starts_with(" run")));
    cluster.node(0).pause();
    std::thread::sleep(Duration::from_millis(1_000));
    cluster.node(0).resume();
    assert!(load.wait().unwrap().success());
    let figures: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert_eq!(figures["operations"], 2_000);
    // A quarter of all requests was due while the server stood still, evenly spread over that second.
    let p90_us = figures["latency_us"]["write"]["p90"].as_u64().unwrap();
    assert!(p90_us > 300_000, "p90 is {p90_us} us");
    assert!(figures["started_late"].as_u64().unwrap() > 200, "{}", figures["started_late"]);
}

#[test]
fn the_wait_for_a_tick_counts_as_latency() {
    let cluster = Cluster::of("bench-ticks", 1);
    let ticked = figures(&cluster, &["--rate", "200", "--tick-us", "250000"]);
    assert_eq!((&ticked["operations"], &ticked["tick_us"]), (&200.into(), &250_000.into()));
    // Requests are due evenly throughout a tick, so that half of them wait for half of it or more.
    let mut latencies = ticked["latency_us"].as_object().unwrap().values();
    assert!(latencies.next().unwrap()["p50"].as_u64().unwrap() > 100_000, "{}", ticked["latency_us"]);
}

#[test]
fn runs_are_compared() {
    let cluster = Cluster::of("bench-compare", 1);
    let run = |name: &str| {
        let path = cluster.folder().join(name);
        std::fs::write(&path, figures(&cluster, &["--workload", "write"]).to_string()).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let runs = [run("a.json"), run("b.json"), run("c.json")].join(",");
    let compare =
        |before: &str, after: &str| Command::new(program()).args(["bench", "compare", before, after]).output().unwrap();
    let output = compare(&runs, &runs);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("no difference beyond the scatter"), "{text}");
    let one = runs.split(',').next().unwrap();
    let output = compare(one, one);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("less than 10 seconds"), "{error}");
}

#[test]
fn a_stop_file_ends_the_measurement() {
    let cluster = Cluster::of("bench-stop", 1);
    let (stop, json) = (cluster.folder().join("stop"), cluster.folder().join("stopped.json"));
    for pace in [["--in-flight", "2"], ["--rate", "50"]] {
        let mut command = Command::new(program());
        command.args(["bench", "--host", &cluster.address(0).to_string(), "--warmup", "0", "--duration", "120"]);
        command.args(pace).arg("--stop-file").arg(&stop).arg("--json").arg(&json);
        let mut load = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut progress = BufReader::new(load.stderr.take().unwrap()).lines();
        let has_begun = progress.any(|line| line.unwrap().starts_with(" run"));
        std::fs::write(&stop, "").unwrap();
        assert!(load.wait().unwrap().success() && has_begun);
        let figures: Value = serde_json::from_str(&std::fs::read_to_string(&json).unwrap()).unwrap();
        assert_clean(&figures, pace[0]);
        assert!(figures["elapsed_s"].as_f64().unwrap() < 100.0, "the load ran to its end");
        assert_eq!(figures["given_up"], 0);

        let refused = command.output().unwrap();
        assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("exists already"));
        std::fs::remove_file(&stop).unwrap();
    }
}
