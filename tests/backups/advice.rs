//! Follows the advice of a restore that cannot create its tables. `streams::replacing` does so for tables that exist.

use super::{create_keyspace, insert, keys, run, text};
use crate::harness::{Cluster, admin_ok, admin_refused};

#[test]
fn the_advice_of_a_refused_restore_works() {
    let (mut source, target) = (Cluster::new("restore-advice-source"), Cluster::of("restore-advice", 1));
    source.add(&["--dc", "east"]);
    let (from, to, location) = (source.address(0), target.address(0), source.folder().join("location"));
    run(from, ["CREATE KEYSPACE east WITH replication = {'class': 'NetworkTopologyStrategy', 'east': 1}"]);
    for keyspace in ["typed", "viewed", "indexed"] {
        [from, to].into_iter().for_each(|node| create_keyspace(node, keyspace, 1));
    }
    create_keyspace(from, "wide", 3);
    for keyspace in ["east", "typed", "viewed", "indexed", "wide"] {
        run(from, [format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY, v text)")]);
        insert(from, &format!("{keyspace}.t"), if keyspace == "wide" { 0..0 } else { 0..3 });
    }
    run(from, ["CREATE TYPE typed.u (a int)", "ALTER TABLE typed.t ADD u u", "CREATE INDEX i ON indexed.t (v)"]);
    run(
        to,
        [
            "CREATE TYPE typed.u (a text)",
            "CREATE TABLE typed.t (k int PRIMARY KEY)",
            "CREATE TABLE viewed.base (k int PRIMARY KEY)",
            "CREATE MATERIALIZED VIEW viewed.t AS SELECT * FROM viewed.base WHERE k IS NOT NULL PRIMARY KEY (k)",
            "CREATE TABLE indexed.other (k int PRIMARY KEY, v int)",
            "CREATE INDEX i ON indexed.other (v)",
        ],
    );
    admin_ok(from, &["snapshot", "--name", "all", "--to", text(&location)]);
    let backup = location.join("all");

    for (keyspace, rows) in [("east", 3), ("wide", 0)] {
        let refusal = admin_refused(to, &["restore", text(&backup), keyspace]);
        assert!(refusal.contains("first create the keyspace"), "{refusal}");
        create_keyspace(to, keyspace, 1);
        admin_ok(to, &["restore", text(&backup), keyspace]);
        assert_eq!(keys(to, &format!("{keyspace}.t")).len(), rows);
    }
    for keyspace in ["typed", "viewed"] {
        let refusal = admin_refused(to, &["restore", text(&backup), keyspace]);
        assert!(refusal.contains("--into NAME") && !refusal.contains("DROP"), "{refusal}");
        admin_ok(to, &["restore", text(&backup), keyspace, "--into", &format!("{keyspace}_copy")]);
        assert_eq!(keys(to, &format!("{keyspace}_copy.t")).len(), 3);
    }
    let printed = admin_ok(to, &["restore", text(&backup), "indexed"]);
    assert!(printed.contains("names are in use: i_1."), "{printed}");
}

#[test]
fn a_backup_is_restored_once_the_foreign_directory_is_removed() {
    let cluster = Cluster::of("restore-advice-mixed", 1);
    let (node, location) = (cluster.address(0), cluster.folder().join("location"));
    super::create(node, "ks", 1);
    for (name, rows) in [("first", 3), ("second", 5)] {
        insert(node, "ks.t", 0..rows);
        admin_ok(node, &["snapshot", "--name", name, "--to", text(&location)]);
    }
    let (backup, foreign) = (location.join("first"), location.join("first/foreign"));
    std::fs::rename(location.join("second").join(cluster.nodes()[0].ready("host_id")), &foreign).unwrap();
    let restore = ["restore", text(&backup), "--into", "copy"];
    let refusal = admin_refused(node, &restore);
    assert!(refusal.contains("Remove the directory") && refusal.contains(text(&foreign)), "{refusal}");
    std::fs::remove_dir_all(foreign).unwrap();
    admin_ok(node, &restore);
    assert_eq!(keys(node, "copy.t").len(), 3);
}

#[test]
fn a_snapshot_is_taken_again_and_restored_table_by_table_or_without_its_manifest() {
    let mut cluster = Cluster::of("restore-advice-again", 1);
    let (node, saved) = (cluster.address(0), cluster.folder().join("saved"));
    super::create(node, "ks", 1);
    run(node, ["CREATE TABLE ks.u (k int PRIMARY KEY, v text)"]);
    admin_ok(node, &["snapshot", "--name", "base"]);
    ["ks.t", "ks.u"].into_iter().for_each(|table| insert(node, table, 0..3));
    admin_ok(node, &["drop-snapshot", "base"]);
    admin_ok(node, &["snapshot", "--name", "again"]);
    for table in ["t", "u"] {
        admin_ok(node, &["restore", "again", &format!("ks.{table}"), "--into", "copy"]);
        assert_eq!(keys(node, &format!("copy.{table}")).len(), 3);
    }

    let data = cluster.node(0).data_dir.clone();
    cluster.node(0).stop();
    super::copy(&data.join("snapshots/again"), &saved);
    super::copy(&saved, &data);
    std::fs::remove_file(data.join("part.json")).unwrap();
    let marker = data.join("CHECKPOINT");
    assert!(cluster.node(0).refused().contains(&format!("delete {}", marker.display())));
    std::fs::remove_file(marker).unwrap();
    cluster.node(0).start();
    assert_eq!(keys(node, "ks.t").len(), 3);
}
