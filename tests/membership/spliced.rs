//! Joins that copy the compressed blocks of data files.

use std::fs;
use std::net::Ipv4Addr;

use starling_ring::ConsistencyLevel::One;

use super::{fill, log_text, wait_for_state};
use crate::harness::{Cluster, Exposition, Node, admin_ok, wait_until};
use crate::log::client::Client;

const ROWS: usize = 4_000;

/// A node whose ranges are large enough to be copied in blocks.
pub fn prepare(cluster: &Cluster) -> Node {
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_NUM_TOKENS", "2");
    node.set_environment("STARLING_COMMITLOG_SYNC", "periodic");
    node
}

/// Writes 12 MB to the only node, in a keyspace with two replicas. Returns the rows.
pub fn load(first: Ipv4Addr) -> Vec<Vec<String>> {
    fill(first, "k", 1, ROWS, 3_000);
    run(first, "ALTER KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    admin_ok(first, &["compact"]);
    rows(first)
}

fn run(node: Ipv4Addr, statement: &str) {
    Client::connect(node).query(statement, One).unwrap();
}

fn rows(node: Ipv4Addr) -> Vec<Vec<String>> {
    Client::connect(node).texts("SELECT v FROM k.t")
}

pub fn spliced_bytes(node: Ipv4Addr) -> f64 {
    Exposition::of(node).value("starling_stream_spliced_bytes_total").unwrap()
}

/// Checks that the second node has got these rows without repair.
pub fn check_copy(cluster: &mut Cluster, expected: &[Vec<String>]) {
    let [first, joiner] = [0, 1].map(|index| cluster.address(index));
    cluster.node(1).wait_until_ready();
    admin_ok(joiner, &["repair", "--verify"]);
    assert_eq!([first, joiner].map(|node| Exposition::of(node).sum("starling_anti_entropy_rows_total", &[])), [0.0; 2]);
    cluster.node(0).stop();
    wait_for_state(joiner, first, "DN");
    assert!(rows(joiner) == expected && expected.len() >= ROWS - 1);
}

#[test]
fn a_join_with_other_keys_survives_a_kill_of_each_side_and_keeps_newer_writes() {
    let mut cluster = Cluster::with_long_timeouts("spliced-kills");
    let encrypted = |cluster: &Cluster, digit: &str| {
        let (mut node, keys) = (prepare(cluster), cluster.folder().join(format!("keys-{digit}")));
        fs::write(&keys, digit.repeat(64)).unwrap();
        node.set_environment("STARLING_STORAGE_ENCRYPTION_OPTIONS", &format!("{{keys_file: {}}}", keys.display()));
        node.set_environment("STARLING_ANTI_ENTROPY_THROTTLE", "256KiB");
        node
    };
    let first = cluster.add_prepared(encrypted(&cluster, "1")).address;
    let value = load(first).swap_remove(7).remove(0);
    run(first, "CREATE INDEX ON k.t (v)");
    let mut joiner = encrypted(&cluster, "2");
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    wait_for_state(first, joiner, "UJ");
    wait_until("blocks have arrived", || spliced_bytes(joiner) > 200e3);
    run(first, "UPDATE k.t SET v = 'newer' WHERE k = 1");
    cluster.node(0).kill_and_restart();
    let before = spliced_bytes(joiner);
    wait_until("more blocks have arrived", || spliced_bytes(joiner) > before + 200e3);
    cluster.node(1).kill();
    run(first, "DELETE FROM k.t WHERE k = 2");
    let expected = rows(first);
    admin_ok(first, &["setstreamthroughput", "0"]);
    cluster.node(1).remove_environment("STARLING_ANTI_ENTROPY_THROTTLE");
    cluster.node(1).begin();
    check_copy(&mut cluster, &expected);
    assert!(spliced_bytes(joiner) > 0.0);
    assert_eq!(Client::connect(joiner).texts(&format!("SELECT v FROM k.t WHERE v = '{value}'")), [[value]]);
    for file in fs::read_dir(&cluster.node(1).data_dir).unwrap().map(|entry| entry.unwrap().path()) {
        assert!(!file.to_string_lossy().contains("ingest-"), "{file:?}");
        let content =
            fs::read(&file).ok().filter(|content| content.len() > 1 << 20 && file.extension() == Some("sst".as_ref()));
        assert!(content.is_none_or(|content| content[6..8] == *b"SE"), "{file:?} is not encrypted");
    }
}

#[test]
fn a_damaged_block_is_named_and_not_copied() {
    let mut cluster = Cluster::with_long_timeouts("spliced-damage");
    let expected = load(cluster.add_prepared(prepare(&cluster)).address);
    cluster.node(0).stop();
    let files = fs::read_dir(&cluster.node(0).data_dir).unwrap().map(|entry| entry.unwrap().path());
    let path = files
        .filter(|path| path.extension() == Some("sst".as_ref()))
        .max_by_key(|path| path.metadata().unwrap().len())
        .unwrap();
    let flip = || {
        let mut bytes = fs::read(&path).unwrap();
        bytes[2_000_000] ^= 1;
        fs::write(&path, bytes).unwrap();
    };
    flip();
    cluster.node(0).start();
    let mut joiner = prepare(&cluster);
    joiner.begin();
    let joiner = cluster.add_begun(joiner).address;
    wait_until("the source names the file", || {
        ["cannot copy stored blocks", "--discard-damaged"]
            .iter()
            .all(|words| log_text(&cluster.nodes()[0]).contains(words))
    });
    wait_for_state(cluster.address(0), joiner, "UJ");
    cluster.node(0).stop();
    flip();
    cluster.node(0).start();
    check_copy(&mut cluster, &expected);
}
