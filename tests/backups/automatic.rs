//! The automatic snapshots of DROP and TRUNCATE.

use std::net::Ipv4Addr;
use std::ops::Range;

use starling_ring::ConsistencyLevel;

use crate::compatibility::http::get;
use crate::harness::{Cluster, Exposition, admin_ok, admin_refused, wait_until};
use crate::log::client::Client;

fn run(address: Ipv4Addr, statements: &[&str]) {
    let mut client = Client::connect(address);
    statements.iter().for_each(|statement| _ = client.query(statement, ConsistencyLevel::All).unwrap());
}

fn create(address: Ipv4Addr, replicas: usize) {
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
    let tables = ["CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE TABLE ks.other (k int PRIMARY KEY)"];
    run(address, &[&format!("CREATE KEYSPACE ks WITH replication = {replication}"), tables[0], tables[1]]);
}

fn write(address: Ipv4Addr, table: &str, keys: Range<i32>) {
    let statements: Vec<String> = keys.map(|key| format!("INSERT INTO {table} (k) VALUES ({key})")).collect();
    run(address, &statements.iter().map(String::as_str).collect::<Vec<&str>>());
}

fn assert_keys(address: Ipv4Addr, table: &str, expected: Range<i32>) {
    let rows = Client::connect(address).query(&format!("SELECT k FROM {table}"), ConsistencyLevel::All).unwrap();
    let mut keys: Vec<i32> =
        rows.iter().map(|row| i32::from_be_bytes(row[0].as_deref().unwrap().try_into().unwrap())).collect();
    keys.sort_unstable();
    assert_eq!(keys, expected.collect::<Vec<i32>>(), "{table}");
}

fn names(address: Ipv4Addr) -> Vec<String> {
    let listed = get(address, "/v1/snapshots");
    listed["snapshots"].as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn truncated_and_dropped_tables_are_restored_after_a_restart_and_a_join() {
    let mut cluster = Cluster::of("automatic-restore", 2);
    let [first, second, third] = [0, 1, 2].map(|index| cluster.address(index));
    create(first, 1);
    write(first, "ks.other", 0..20);
    write(first, "ks.t", 0..50);
    run(first, &["TRUNCATE ks.t"]);
    write(first, "ks.t", 50..90);
    run(second, &["DROP KEYSPACE ks"]);
    cluster.node(1).kill_and_restart();
    cluster.add(&[]);

    let [truncated, dropped] = &names(third)[..] else { panic!("{:?}", names(third)) };
    assert!(truncated.starts_with("truncated-") && truncated.ends_with("-ks.t"), "{truncated}");
    assert!(dropped.starts_with("dropped-") && dropped.ends_with("-ks"), "{dropped}");
    assert!(admin_ok(first, &["snapshots"]).contains("(automatic, until 20"));
    assert!(!cluster.nodes()[0].data_dir.join("snapshots").join(truncated).exists(), "no checkpoint is needed yet");
    admin_ok(third, &["restore", truncated, "--into", "rescue"]);
    assert_keys(third, "rescue.t", 0..50);
    admin_ok(first, &["verify-snapshot", dropped]);
    admin_ok(first, &["restore", dropped]);
    assert_keys(first, "ks.t", 50..90);
    assert_keys(first, "ks.other", 0..20);
}

#[test]
fn an_automatic_snapshot_expires_and_can_be_switched_off() {
    let mut cluster = Cluster::new("automatic-expiry");
    for (name, value) in [("STARLING_AUTO_SNAPSHOT_TTL", "2s"), ("STARLING_AUTO_SNAPSHOT", "false")] {
        let mut node = cluster.prepare(&[]);
        node.set_environment(name, value);
        cluster.add_prepared(node);
    }
    let [first, second] = [0, 1].map(|index| cluster.address(index));
    let tables_deleted = || Exposition::of(first).sum("starling_dropped_tables_total", &[]);
    create(first, 2);
    write(first, "ks.t", 0..5);
    write(first, "ks.other", 0..5);
    run(second, &["DROP TABLE ks.other"]);
    run(first, &["CREATE TABLE ks.scratch (k int PRIMARY KEY) WITH allow_auto_snapshot = false"]);
    write(first, "ks.scratch", 0..5);
    run(first, &["DROP TABLE ks.scratch"]);
    assert_eq!(names(first), Vec::<String>::new());
    wait_until("the dropped tables are deleted", || tables_deleted() == 2.0);

    run(first, &["TRUNCATE ks.t"]);
    wait_until("the truncated table is deleted", || tables_deleted() == 3.0);
    assert_eq!(names(first), Vec::<String>::new());
    let log = admin_ok(first, &["log"]);
    let name = log.split_whitespace().find(|word| word.starts_with("truncated-")).unwrap_or_else(|| panic!("{log}"));
    assert!(log.contains("snapshot-dropped"), "{log}");
    assert!(admin_refused(first, &["restore", name]).contains(name));
}

#[test]
fn a_restore_brings_types_along_and_refuses_a_type_that_has_become_another() {
    let cluster = Cluster::of("automatic-types", 1);
    let address = cluster.address(0);
    create(address, 1);
    run(
        address,
        &[
            "CREATE TYPE ks.point (x int)",
            "CREATE TYPE ks.shape (corner frozen<point>)",
            "CREATE TABLE ks.shapes (k int PRIMARY KEY, s shape)",
            "INSERT INTO ks.shapes (k, s) VALUES (1, {corner: {x: 7}})",
            "DROP TABLE ks.shapes",
            "ALTER TYPE ks.point ADD y int",
            "CREATE KEYSPACE clash WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TYPE clash.point (x text)",
        ],
    );
    let (name, mut client) = (&names(address)[0], Client::connect(address));
    for (keyspace, expected) in [("ks", r#"{"corner": {"x": 7, "y": null}}"#), ("rescue", r#"{"corner": {"x": 7}}"#)] {
        admin_ok(address, &["restore", name, "--into", keyspace]);
        let rows = client.query(&format!("SELECT to_json(s) FROM {keyspace}.shapes"), ConsistencyLevel::All).unwrap();
        assert_eq!(rows[0][0].as_deref(), Some(expected.as_bytes()), "{keyspace}");
    }
    let refusal = admin_refused(address, &["restore", name, "--into", "clash"]);
    assert!(refusal.contains("the type shape, which keyspace clash defines differently"), "{refusal}");
}
