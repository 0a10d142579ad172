//! A row that changes on the disk without a write, as by a fault that no checksum shows, is found and mended.

use std::path::Path;
use std::process::Command;

use starling_driver::ConsistencyLevel::All;
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Direction, Durability, Engine, Space};

use super::replicas::{Replicas, value};
use crate::harness::{Exposition, Node, Recording, admin_ok, program, wait_until};

/// The table's number: the first that users make.
const TABLE: u32 = 1_024;

/// Changes one character of one row's text in a node's data, to a lower one; the row's key.
fn alter(folder: &Path) -> i64 {
    let engine = RocksEngine::open(folder, &RocksSettings::default()).unwrap();
    let (key, mut stored) = {
        let snapshot = engine.snapshot().unwrap();
        let (start, end) = (TABLE.to_be_bytes(), (TABLE + 1).to_be_bytes());
        let mut rows = snapshot.cursor(Space::Rows, &start, &end, Direction::Forward).unwrap();
        (0..100).for_each(|_| assert!(rows.advance().unwrap()));
        (rows.key().to_vec(), rows.value().to_vec())
    };
    *stored.last_mut().unwrap() = b'!';
    let mut batch = Batch::new();
    batch.put(Space::Rows, key.clone(), stored);
    engine.write(batch, Durability::Sync).unwrap();
    let parsed = starling_storage::key::parse_engine_key(&key).unwrap();
    i64::from_be_bytes(parsed.key[..].try_into().unwrap())
}

fn is_mended(replicas: &mut Replicas, key: i64) {
    let found = replicas.read_second_alone(&[key]);
    assert_eq!(found, [Some(value(key, 0))]);
}

fn altered_replicas(name: &str, settings: &[(&str, &str)]) -> (Replicas, i64) {
    let mut replicas = Replicas::new(name, settings);
    // A session hashes the leaves only if most rows are new since the last one. So the table's first session must end before the writes.
    replicas.compare();
    replicas.write(&(0..3_000).collect::<Vec<_>>(), Some(0), All);
    replicas.compare();
    replicas.cluster.node(1).stop();
    let key = alter(&replicas.cluster.nodes()[1].data_dir);
    replicas.cluster.node(1).start();
    (replicas, key)
}

#[test]
fn verifying_finds_it() {
    let (mut replicas, key) = altered_replicas("repair-verify", &[]);
    replicas.compare();
    let second = replicas.cluster.nodes()[1].address;
    let found = || Exposition::of(second).value("starling_anti_entropy_leaves_altered_total");
    assert_eq!(found(), Some(0.0), "what is not looked at is not found");
    let mut recording = Recording::new(1);
    recording.scrape(replicas.cluster.nodes(), 3, || ());
    recording.expect(&[]);
    let verified = Command::new(program())
        .args(["admin", "--host", &second.to_string(), "repair", "--verify", "sync", "rows"])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&verified.stdout);
    assert!(verified.status.success() && said.contains("Ranges with silent corruption: 1."), "{said}");
    assert!(said.contains("all 1 comparisons"), "{said}");
    assert_eq!(found(), Some(1.0));
    recording.scrape(replicas.cluster.nodes(), 1, || ());
    recording.expect(&["StarlingDataAltered"]);
    recording.check("altered::verifying_finds_it");
    replicas.compare();
    is_mended(&mut replicas, key);
}

#[test]
fn the_command_reports_repaired_rows_on_the_initiator_and_on_the_responder() {
    let mut replicas = Replicas::new("repair-reported", &[]);
    replicas.write(&(0..300).collect::<Vec<_>>(), Some(0), All);
    for index in 0..2 {
        let node = replicas.cluster.address(index);
        // The first verification stores the hashes that the second one checks.
        let said = admin_ok(node, &["repair", "--verify", "sync"]);
        assert!(said.contains("found them equal."), "{said}");
        replicas.cluster.node(index).stop();
        alter(&replicas.cluster.nodes()[index].data_dir);
        replicas.cluster.node(index).start();
        let is_up = |node: &Node| Exposition::of(node.address).value("starling_members_alive") == Some(2.0);
        wait_until("both nodes see each other", || replicas.cluster.nodes().iter().all(is_up));
        replicas.compare();
        let said = admin_ok(node, &["repair", "--verify", "sync"]);
        assert!(said.contains("after they had exchanged") && said.contains(" B of rows that differed."), "{said}");
    }
}

#[test]
fn the_scrub_finds_it() {
    let (mut replicas, key) = altered_replicas("repair-scrub", &[("STARLING_SCRUB_INTERVAL", "1s")]);
    let second = replicas.cluster.nodes()[1].address;
    wait_until("the scrub has found it", || {
        Exposition::of(second).value("starling_anti_entropy_leaves_altered_total") == Some(1.0)
    });
    replicas.compare();
    is_mended(&mut replicas, key);
}
