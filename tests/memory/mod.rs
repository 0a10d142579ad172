//! Statements that reach two limits of docs/manual/limits.md at once, on a node with the lowest `memory_limit`. Each statement
//! succeeds within that memory or gets an error that names a limit, and the node starts again within that memory.
//!
//! The node runs in a cgroup with that limit if the machine allows it. The tests always check the node's peak resident memory.

use starling_cql_lite::protocol::CqlError;
use starling_cql_lite::protocol::error::WriteType;
use starling_ring::ConsistencyLevel::{All, One};

use crate::harness::cgroup::MemoryCgroup;
use crate::harness::{Cluster, Node, STREAMING_GUARD, admin_ok, skip, wait_at_most};
use crate::log::client::{Cells, Client, Failure};

const LIMIT_MIB: u64 = 512;
const KEY_BYTES_MAX: usize = 65_535;
const LONG_KEY_TABLE: &str = "k blob, c int, v blob, PRIMARY KEY (k, c)";

/// The first number in the short form of the tests, and the second number in the long form.
fn scaled(short: usize, long: usize) -> usize {
    if std::env::var_os("STARLING_FULL_TESTS").is_some() { long } else { short }
}

fn letters(count: usize) -> Vec<u8> {
    vec![b'x'; count]
}

fn long_key(partition: u32) -> Vec<u8> {
    [letters(65_000), partition.to_be_bytes().to_vec()].concat()
}

/// A list or set of the ints from 0 on, in wire format. With `width` 2, a map from each such int to itself.
fn numbers(count: usize, width: usize) -> Vec<u8> {
    let elements = (0..count as u32).flat_map(|number| [4, number].repeat(width));
    std::iter::once(count as u32).chain(elements).flat_map(u32::to_be_bytes).collect()
}

/// A node with the table `ks.t`.
struct SmallNode {
    cluster: Cluster,
    client: Client,
    /// One for each node. They are dropped after the cluster, whose processes they hold.
    cgroups: Vec<MemoryCgroup>,
}

/// Prepares the cluster's next node, to run in `cgroup` if there is one.
fn prepare(cluster: &Cluster, cgroup: Option<&MemoryCgroup>) -> Node {
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_MEMORY_LIMIT", &format!("{LIMIT_MIB}MiB"));
    if let Some(cgroup) = cgroup {
        cgroup.contain(&mut node);
    }
    node
}

impl SmallNode {
    fn start(name: &str, columns: &str) -> SmallNode {
        SmallNode::start_in(MemoryCgroup::create(LIMIT_MIB).ok(), name, columns, |_| ())
    }

    fn start_in(cgroup: Option<MemoryCgroup>, name: &str, columns: &str, adjust: fn(&mut Node)) -> SmallNode {
        let mut cluster = Cluster::with_long_timeouts(name);
        let mut node = prepare(&cluster, cgroup.as_ref());
        adjust(&mut node);
        let client = Client::connect(cluster.add_prepared(node).address);
        let mut node = SmallNode { cluster, client, cgroups: Vec::from_iter(cgroup) };
        node.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", &[]);
        node.run(&format!("CREATE TABLE ks.t ({columns})"), &[]);
        node
    }

    fn run(&mut self, cql: &str, values: &[&[u8]]) -> Cells {
        let rows = self.client.query_bound(cql, values, One).unwrap_or_else(|failure| panic!("{cql:.80}: {failure:?}"));
        self.assert_is_within_limit(cql);
        rows
    }

    fn refuse(&mut self, cql: &str, values: &[&[u8]], limit: &str) {
        let failure = self.client.query_bound(cql, values, One).err();
        let is_named = matches!(&failure, Some(Failure::Error(CqlError::Invalid(text))) if text.contains(limit));
        assert!(is_named, "{cql:.80}: {failure:?}");
        self.assert_is_within_limit(cql);
    }

    fn wait_until_built(&mut self, indexes: usize) {
        let built = r#"SELECT index_name FROM system."IndexInfo""#;
        wait_at_most(STREAMING_GUARD, "the indexes are built", || self.client.texts(built).len() == indexes);
        self.assert_is_within_limit("the build");
    }

    /// Inserts the rows 0 to `count` into each of `partitions` partitions whose keys have 65 kB. The table is [`LONG_KEY_TABLE`].
    fn fill_long_partitions(&mut self, partitions: u32, count: usize, value: &[u8]) {
        let rows_per_write = ((8 << 20) / (KEY_BYTES_MAX + value.len())).min(count);
        let update = format!("UPDATE ks.t SET v = ? WHERE k = ? AND c IN ({})", vec!["?"; rows_per_write].join(", "));
        let numbers: Vec<[u8; 4]> = (0..count as u32).map(u32::to_be_bytes).collect();
        for partition in 0..partitions {
            let key = long_key(partition);
            for rows in numbers.chunks(rows_per_write) {
                let rows = rows.iter().cycle().take(rows_per_write).map(|number| &number[..]);
                self.client
                    .query_bound(&update, &[value, &key].into_iter().chain(rows).collect::<Vec<_>>(), One)
                    .unwrap();
            }
        }
        self.assert_is_within_limit("the writes");
    }

    /// Fills the caches and the memtable with the rows of another table.
    fn fill_caches(&mut self) {
        self.run("CREATE TABLE ks.filler (k int PRIMARY KEY, v blob)", &[]);
        let (keys, value) = (|| (0..2_000_u32).map(u32::to_be_bytes), letters(64 << 10));
        for key in keys() {
            self.client.query_bound("INSERT INTO ks.filler (k, v) VALUES (?, ?)", &[&key, &value], One).unwrap();
        }
        for key in keys().flat_map(|key| [key, key]) {
            self.client.query_bound("SELECT v FROM ks.filler WHERE k = ?", &[&key], One).unwrap();
        }
        self.assert_is_within_limit("the caches were filled");
    }

    fn compact(&mut self) {
        admin_ok(self.cluster.address(0), &["compact"]);
        self.assert_is_within_limit("the compaction");
    }

    /// Adds another small node, which gets all rows by streaming.
    fn add_replica(&mut self) {
        let nodes = self.cluster.nodes().len();
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {}}}", nodes + 1);
        self.run(&format!("ALTER KEYSPACE ks WITH replication = {replication}"), &[]);
        self.cgroups.extend(MemoryCgroup::create(LIMIT_MIB));
        self.cluster.add_prepared(prepare(&self.cluster, self.cgroups.get(nodes)));
        self.assert_is_within_limit("streaming");
    }

    fn assert_is_within_limit(&self, after: &str) {
        for (index, node) in self.cluster.nodes().iter().enumerate() {
            let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
            let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a node that still runs");
            let peak_mib = peak.split_whitespace().next().unwrap().parse::<u64>().unwrap() >> 10;
            let cgroup_mib = self.cgroups.get(index).and_then(MemoryCgroup::peak_mib);
            let in_cgroup = cgroup_mib.map(|mib| format!(" (cgroup with page cache: {mib} MiB)")).unwrap_or_default();
            println!("node {index}: {peak_mib} MiB{in_cgroup} after {after:.80}");
            assert!(peak_mib < LIMIT_MIB, "node {index}: {peak_mib} MiB after {after:.80}");
        }
    }

    /// Kills the node, so that it has to replay its commit log, and counts the rows of a query.
    fn count_after_restart(mut self, cql: &str) -> usize {
        self.cluster.node(0).kill_and_restart();
        self.client = Client::connect(self.cluster.address(0));
        self.run(cql, &[]).len()
    }
}

#[test]
fn long_keys_with_large_indexed_collections() {
    let mut node = SmallNode::start("memory-collections", "k text, c text, n int, s set<int>, PRIMARY KEY (k, c)");
    node.run("CREATE INDEX ON ks.t (s)", &[]);
    let (insert, limit) = ("INSERT INTO ks.t (k, c, s) VALUES (?, ?, ?)", "128 MiB of index entries");
    node.refuse(insert, &[&letters(4_000), b"c", &numbers(100_000, 1)], limit);
    node.refuse(insert, &[b"k", &letters(KEY_BYTES_MAX), &numbers(499_000, 1)], limit);
    node.refuse(&format!("{insert} IF NOT EXISTS"), &[&letters(4_000), b"c", &numbers(100_000, 1)], limit);
    node.run(insert, &[&letters(4_000), b"c", &numbers(32_000, 1)]);
    node.run(insert, &[&letters(KEY_BYTES_MAX), &letters(KEY_BYTES_MAX), &numbers(1_000, 1)]);
    assert_eq!(node.count_after_restart("SELECT n FROM ks.t WHERE s CONTAINS 999"), 2);
}

#[test]
fn an_index_is_built_over_long_keys_with_large_collections() {
    let mut node = SmallNode::start("memory-build", "k text PRIMARY KEY, n int, s set<int>");
    node.run("INSERT INTO ks.t (k, s) VALUES (?, ?)", &[&letters(4_000), &numbers(scaled(100_000, 499_000), 1)]);
    node.run("CREATE INDEX ON ks.t (s)", &[]);
    node.wait_until_built(1);
    assert_eq!(node.count_after_restart("SELECT n FROM ks.t WHERE s CONTAINS 99999"), 1);
}

#[test]
fn many_cells_with_several_indexes() {
    let mut node = SmallNode::start("memory-cells", "k int PRIMARY KEY, m map<int, int>");
    for target in ["keys", "values", "entries"] {
        node.run(&format!("CREATE INDEX ON ks.t ({target}(m))"), &[]);
    }
    node.fill_caches();
    node.run("INSERT INTO ks.t (k, m) VALUES (1, ?)", &[&numbers(500_000, 2)]);
    node.run("SELECT JSON * FROM ks.t WHERE m[99999] = 99999", &[]);
    node.run("UPDATE ks.t SET m[1] = 2 WHERE k = 1 IF m[1] = 1", &[]);
    assert_eq!(node.count_after_restart("SELECT k FROM ks.t WHERE m[99999] = 99999"), 1);
}

#[test]
fn long_keys_and_large_values_with_many_rows() {
    let columns = "k blob, l int, c blob, d int, v blob, PRIMARY KEY ((k, l), c, d)";
    let mut node = SmallNode::start("memory-rows", columns);
    let (long, large, many) = (letters(65_000), letters(1 << 20), numbers(10_000, 1));
    let rows = "UPDATE ks.t SET v = ? WHERE k = ? AND l = 0 AND c = ? AND d IN ?";
    node.refuse(rows, &[b"v", &long, b"c", &many], "16 MiB of partition keys");
    node.refuse(rows, &[&large, b"k", b"c", &many], "64 MiB of values");
    node.refuse(rows, &[&large, b"k", b"c", &numbers(63, 1)], "maximum size of 16777216");
    let partitions = "UPDATE ks.t SET v = ? WHERE k = ? AND l IN ? AND c = 0x00 AND d = 0";
    node.refuse(partitions, &[&large, b"k", &many], "64 MiB of values");
    node.refuse(partitions, &[&letters(6_700), b"k", &many], "commit queue, which holds 64 MiB");
    node.fill_caches();
    node.run(partitions, &[&large, b"k", &numbers(63, 1)]);
    // Zeros take twice the space in a stored key.
    node.run(rows, &[b"v", &vec![0; 65_000], b"c", &numbers(250, 1)]);
    assert_eq!(node.count_after_restart("SELECT d FROM ks.t"), 63 + 250);
}

#[test]
fn many_columns_with_large_values_and_indexes() {
    let names: Vec<String> = (0..1_000).map(|number| format!("v{number}")).collect();
    let mut node =
        SmallNode::start("memory-columns", &format!("k blob PRIMARY KEY, n int, {} blob", names.join(" blob, ")));
    names[..scaled(8, 64)].iter().for_each(|name| _ = node.run(&format!("CREATE INDEX ON ks.t ({name})"), &[]));
    let insert = format!("INSERT INTO ks.t (k, {}) VALUES (?{})", names.join(", "), ", ?".repeat(names.len()));
    let (key, value) = (letters(KEY_BYTES_MAX), letters(16_000));
    let values: Vec<&[u8]> = std::iter::once(&key[..]).chain(names.iter().map(|_| &value[..])).collect();
    node.run(&insert, &values);
    assert_eq!(node.run("SELECT * FROM ks.t WHERE v0 = ?", &[&value]).len(), 1);
    assert_eq!(node.count_after_restart("SELECT n FROM ks.t"), 1);
}

#[test]
fn conditions_on_many_large_rows() {
    let mut node = SmallNode::start("memory-conditions", "k int, c int, v blob, PRIMARY KEY (k, c)");
    let (rows, large) = (scaled(20, 300), letters(1 << 20));
    (0..rows).for_each(|c| _ = node.run(&format!("INSERT INTO ks.t (k, c, v) VALUES (0, {c}, ?)"), &[&large]));
    let batch = |rows: usize| {
        let inserts: String =
            (0..rows).map(|c| format!("INSERT INTO ks.t (k, c) VALUES (0, {c}) IF NOT EXISTS;")).collect();
        format!("BEGIN BATCH {inserts} APPLY BATCH")
    };
    node.refuse(&batch(rows), &[], "rows of more than 16777216 bytes");
    assert_eq!(node.run(&batch(16), &[]).len(), 16);
    assert_eq!(node.count_after_restart("SELECT c FROM ks.t"), rows);
}

#[test]
fn many_elements_that_take_few_bytes() {
    let mut node = SmallNode::start("memory-elements", "k int PRIMARY KEY, l list<int>");
    let empty_elements = [&3_900_000_u32.to_be_bytes()[..], &vec![0; 4 * 3_900_000]].concat();
    node.refuse("UPDATE ks.t SET l = ? WHERE k = 0", &[&empty_elements], "500000 columns and elements");
}

#[test]
fn large_conditional_writes_with_request_ids_at_all() {
    let mut node = SmallNode::start("memory-request-ids", "k int PRIMARY KEY, v blob");
    (0..2).for_each(|_| node.add_replica());
    let (large, insert) = (letters(15 << 20), "INSERT INTO ks.t (k, v) VALUES (?, ?) IF NOT EXISTS");
    for id in 0..scaled(2, 8) as u32 {
        node.client.set_request_id(id.into());
        let outcome = node.client.query_bound(insert, &[&id.to_be_bytes(), &large], All);
        // If a busy machine makes the coordinator repeat its round, the write is decided but has an unknown level.
        let is_decided = matches!(
            &outcome,
            Ok(_) | Err(Failure::Error(CqlError::WriteTimeout { write_type: WriteType::Simple, .. }))
        );
        assert!(is_decided, "{outcome:?}");
        node.assert_is_within_limit(insert);
    }
}

#[test]
fn many_rows_under_a_long_partition_key() {
    let (mut node, rows) = (SmallNode::start("memory-partition", LONG_KEY_TABLE), scaled(15_000, 60_000));
    node.fill_long_partitions(1, rows, b"v");
    node.compact();
    assert_eq!(node.run("SELECT v FROM ks.t WHERE k = ? AND c = 7777", &[&long_key(0)]).len(), 1);
    assert_eq!(node.run("SELECT c FROM ks.t WHERE k = ? ORDER BY c DESC", &[&long_key(0)]).len(), rows);
    node.add_replica();
    assert_eq!(node.count_after_restart("SELECT c FROM ks.t"), rows);
}

#[test]
fn many_small_partitions_with_long_keys() {
    let (mut node, partitions) = (SmallNode::start("memory-partitions", LONG_KEY_TABLE), scaled(2_000, 10_000));
    node.fill_long_partitions(partitions as u32, 4, b"v");
    node.compact();
    assert_eq!(node.count_after_restart("SELECT c FROM ks.t LIMIT 100"), 100);
}

/// `.ci/summary` names this test, because it may be skipped.
#[test]
fn a_node_without_memory_limit_stays_within_its_container() {
    let cgroup = match MemoryCgroup::create(LIMIT_MIB) {
        Ok(cgroup) => cgroup,
        Err(reason) => return skip("memory-container", &format!("no memory cgroup can be created: {reason}")),
    };
    let without_setting = |node: &mut Node| node.remove_environment("STARLING_MEMORY_LIMIT");
    let mut node = SmallNode::start_in(Some(cgroup), "memory-container", LONG_KEY_TABLE, without_setting);
    let log = std::fs::read_to_string(&node.cluster.node(0).stderr_path).unwrap();
    assert!(log.contains("the container's memory limit is 512MiB, and the block cache has 96MiB"), "{log}");
    // More data than memory, so that reading all of it fills the caches.
    let rows = scaled(600, 6_000);
    node.fill_long_partitions(1, rows, &letters(1 << 20));
    node.compact();
    for row in 0..rows as u32 {
        let select = "SELECT v FROM ks.t WHERE k = ? AND c = ?";
        assert_eq!(node.client.query_bound(select, &[&long_key(0), &row.to_be_bytes()], One).unwrap().len(), 1);
    }
    node.assert_is_within_limit("the reads");
    assert_eq!(node.count_after_restart("SELECT c FROM ks.t LIMIT 10"), 10);
}
