//! `starling admin rebalance` and `set-weight`.

use std::net::Ipv4Addr;

use serde_json::Value;
use starling_ring::ConsistencyLevel::One;

use super::{count_rows, fill, get};
use crate::harness::{Cluster, admin, admin_ok, admin_refused, http, wait_until};
use crate::log::client::Client;

const ROWS: usize = 1_500;

/// Three nodes with 15 MB in one replica. The rows are not flushed, and plans have to count them too.
fn loaded_cluster(name: &str) -> Cluster {
    let cluster = Cluster::of(name, 3);
    fill(cluster.address(0), "k", 1, ROWS, 10_000);
    cluster
}

fn plan(address: Ipv4Addr, command: &[&str]) -> Value {
    serde_json::from_str(&admin_ok(address, &[command, &["--dry-run", "--format", "json"]].concat())).unwrap()
}

fn of_node(answer: &Value, address: Ipv4Addr, field: &str) -> f64 {
    let node = answer["nodes"].as_array().unwrap().iter().find(|node| node["address"] == address.to_string());
    node.unwrap()[field].as_f64().unwrap()
}

/// The tokens that a node shows to drivers.
fn tokens(address: Ipv4Addr) -> Vec<Vec<String>> {
    Client::connect(address).texts("SELECT toJson(tokens) FROM system.local")
}

#[test]
fn a_new_weight_moves_what_the_plan_has_shown() {
    let cluster = loaded_cluster("rebalance-weight");
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    let ring = || [first, second, third].map(tokens);
    let (before, set_weight) = (ring(), ["set-weight", &third.to_string(), "32"]);
    let planned = plan(second, &set_weight);
    let share = of_node(&planned, third, "incoming_bytes") / (ROWS * 7_500) as f64;
    assert!((0.1..0.3).contains(&share), "its share grows by a sixth: {planned}");
    assert!(admin_refused(second, &set_weight).contains("--yes"));
    assert_eq!(ring(), before);

    assert!(admin_ok(second, &[&set_weight[..], &["--yes"]].concat()).contains("The rebalance is done"));
    let status = get(first, "/v1/status");
    assert_eq!(of_node(&status, third, "weight"), 32.0);
    assert!((0.44..0.56).contains(&of_node(&status, third, "datacenter_share")), "{status}");
    wait_until("drivers see the new tokens", || ring() != before);
    assert_eq!(count_rows(first, "k"), ROWS);
    let outdated = http(second, "POST", &format!("/v1/rebalance?plan={}", planned["plan"].as_str().unwrap()), "");
    assert!(outdated.unwrap().1.contains("the ring has changed"));

    assert!(admin_refused(first, &["operation", "rebalance-1"]).contains("does not know this operation"));
    assert!(admin_ok(first, &["operation", "rebalance-9999"]).contains("id may be wrong"));
}

#[test]
fn an_aborted_rebalance_brings_back_the_tokens_and_the_weights() {
    let mut cluster = loaded_cluster("rebalance-abort");
    let all = [0, 1, 2].map(|index| cluster.address(index));
    let (before, throttle) =
        (all.map(tokens), |rate| all.map(|node| admin_ok(node, &["set", "anti_entropy_throttle", rate])));
    throttle("64KiB");
    admin_ok(all[0], &["set-weight", &all[2].to_string(), "64", "--yes", "--no-wait"]);
    assert!(admin_refused(all[1], &["rebalance", "--yes"]).contains("--abort"));
    assert_eq!(all.map(tokens), before, "drivers route by the former tokens while data moves");
    assert!(admin_ok(all[0], &["status"]).contains("moves ranges. Tokens"));
    cluster.node(2).kill();
    let is_stalled = || get(all[0], "/v1/health").to_string().contains("The rebalance cannot continue");
    wait_until("the health report names the rebalance", is_stalled);
    cluster.node(2).start();
    wait_until("the rebalance continues", || !is_stalled());
    admin_ok(all[1], &["rebalance", "--abort"]);
    let planned = admin(all[1], &["rebalance", "--dry-run"]);
    assert!(!String::from_utf8_lossy(&planned.stderr).contains("--abort"), "{planned:?}");
    throttle("64MiB");
    wait_until("no range moves", || admin_ok(all[0], &["transfers"]).contains(" 0 ranges are changing"));
    assert_eq!((all.map(tokens), of_node(&get(all[0], "/v1/status"), all[2], "weight")), (before, 16.0));
    assert_eq!(count_rows(all[0], "k"), ROWS);
    assert!(admin_refused(all[0], &["rebalance", "--abort"]).contains("no rebalance is running"));

    cluster.node(2).kill();
    assert!(admin_refused(all[0], &["rebalance", "--yes"]).contains(&format!("{} is not known", all[2])));
    cluster.node(2).start();
    wait_until("a plan can be made", || admin(all[0], &["rebalance", "--dry-run"]).status.success());
}

/// The nodes own equal parts of the ring, but the partitions of one table all lie in the ranges of the first node.
#[test]
fn the_health_report_advises_a_rebalance_by_the_stored_bytes() {
    let cluster = loaded_cluster("rebalance-health");
    let all = [0, 1, 2].map(|index| cluster.address(index));
    let is_advised = || get(all[1], "/v1/health").to_string().contains("The ring is uneven");
    plan(all[1], &["rebalance"]);
    assert!(!is_advised());

    let mut client = Client::connect(all[0]);
    let is_first =
        |key: &usize| admin_ok(all[0], &["getendpoints", "k", "t", &key.to_string()]).trim() == all[0].to_string();
    client.query("CREATE TABLE k.hot (k int, c int, v blob, PRIMARY KEY (k, c))", One).unwrap();
    for key in (0..).filter(is_first).take(100) {
        let value = &client.texts(&format!("SELECT v FROM k.t WHERE k = {key}"))[0][0];
        for row in 0..8 {
            let shifted =
                String::from_iter(value.bytes().map(|byte| format!("{:02x}", byte.wrapping_mul(2 * row + 1))));
            client.query(&format!("INSERT INTO k.hot (k, c, v) VALUES ({key}, {row}, 0x{shifted})"), One).unwrap();
        }
    }
    admin_ok(all[0], &["flush"]);
    let planned = plan(all[1], &["rebalance"]);
    assert!(of_node(&planned, all[0], "percent_of_share_before") > 140.0, "{planned}");
    wait_until("a rebalance is advised", is_advised);

    admin_ok(all[1], &["rebalance", "--yes"]);
    all.iter().for_each(|node| _ = [admin_ok(*node, &["cleanup"]), admin_ok(*node, &["compact"])]);
    let planned = plan(all[1], &["rebalance"]);
    assert!(all.iter().all(|node| of_node(&planned, *node, "percent_of_share_before") < 112.0), "{planned}");
    wait_until("no rebalance is advised", || !is_advised());
}

#[test]
fn one_rebalance_makes_room_for_a_large_partition() {
    let cluster = loaded_cluster("rebalance-partition");
    let all = [0, 1, 2].map(|index| cluster.address(index));
    let mut client = Client::connect(all[0]);
    client.query("CREATE TABLE k.large (k int, c int, v text, PRIMARY KEY (k, c))", One).unwrap();
    for row in 0..ROWS / 5 {
        let value = &client.texts(&format!("SELECT v FROM k.t WHERE k = {row}"))[0][0];
        for (part, text) in value.as_bytes().chunks(1_000).map(String::from_utf8_lossy).enumerate() {
            let insert = format!("INSERT INTO k.large (k, c, v) VALUES (1, {}, '{text}')", 10 * row + part);
            client.query(&insert, One).unwrap();
        }
    }
    let fullest = |plan: &Value, field| all.iter().map(|node| of_node(plan, *node, field)).fold(0.0, f64::max);
    let planned = plan(all[1], &["rebalance"]);
    assert!(fullest(&planned, "percent_of_share_before") > 115.0, "{planned}");
    admin_ok(all[1], &["rebalance", "--yes"]);
    all.iter().for_each(|node| _ = [admin_ok(*node, &["cleanup"]), admin_ok(*node, &["compact"])]);
    let planned = plan(all[1], &["rebalance"]);
    assert!(fullest(&planned, "percent_of_share_before") < 110.0, "{planned}");
}
