//! One of five nodes has a lasting fault. From ten seconds after its beginning, no request at QUORUM through the other nodes fails
//! (docs/manual/availability.md).

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use starling_ring::ConsistencyLevel::{self, Quorum, Serial};

use super::draw::Draw;
use super::links::{CUT, Wired};
use super::power_cut::{PROBE, Powered};
use super::rounds;
use crate::harness::certificates::{Authority, For};
use crate::harness::clock::WrongClock;
use crate::harness::namespace::{within, within_network};
use crate::harness::{Cluster, admin_ok, wait_until};
use crate::log::client::Client;

const NODES: usize = 5;
const BAD: usize = 4;
const DETECTION: Duration = Duration::from_secs(10);
const SCHEMA: [&str; 8] = [
    "CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, j int, v int)",
    "CREATE INDEX IF NOT EXISTS ON ks.t (j)",
    "CREATE MATERIALIZED VIEW IF NOT EXISTS ks.by_j AS SELECT * FROM ks.t WHERE j IS NOT NULL AND k IS NOT NULL PRIMARY KEY (j, k)",
    "CREATE TABLE IF NOT EXISTS ks.events (k int PRIMARY KEY, v int) WITH cdc = {'enabled': true, 'shards': 2}",
    "CREATE TABLE IF NOT EXISTS ks.counts (k int PRIMARY KEY, n counter)",
    "CREATE TABLE IF NOT EXISTS ks.accounts (k int PRIMARY KEY, n int) WITH transactional_mode = 'full'",
    "DELETE FROM ks.t WHERE k = 0 IF EXISTS",
];

fn requests(k: usize) -> [(String, ConsistencyLevel); 11] {
    [
        (format!("UPDATE ks.t SET j = -{k} WHERE k = {k}"), Quorum),
        (format!("SELECT v FROM ks.t WHERE k = {k}"), Quorum),
        (format!("SELECT v FROM ks.t WHERE j = -{k}"), Quorum),
        (format!("SELECT v FROM ks.by_j WHERE j = -{k}"), Quorum),
        (format!("SELECT v FROM ks.t WHERE token(k) >= token({k}) LIMIT 10"), Quorum),
        (format!("UPDATE ks.t SET v = 1 WHERE k = {k} IF EXISTS"), Quorum),
        (format!("SELECT v FROM ks.t WHERE k = {k}"), Serial),
        (format!("UPDATE ks.counts SET n = n + 1 WHERE k = {k}"), Quorum),
        (
            format!(
                "BEGIN BATCH UPDATE ks.t SET v = 2 WHERE k = {k}; UPDATE ks.events SET v = 2 WHERE k = -{k}; APPLY BATCH"
            ),
            Quorum,
        ),
        (
            format!("BEGIN TRANSACTION UPDATE ks.accounts SET n += 1 WHERE k IN ({k}, -1 - {k}); COMMIT TRANSACTION"),
            Quorum,
        ),
        (format!("SELECT v FROM ks.events WHERE k = -{k}"), Quorum),
    ]
}

/// Creates the tables, and returns the addresses of the good nodes.
fn prepare(cluster: &Cluster) -> Vec<Ipv4Addr> {
    let mut client = Client::connect(cluster.address(0));
    SCHEMA.iter().for_each(|statement| wait_until(statement, || client.query(statement, Quorum).is_ok()));
    wait_until("the view is built", || !client.texts("SELECT view_name FROM system.built_views").is_empty());
    (0..BAD).map(|node| cluster.address(node)).collect()
}

/// Sends all kinds of requests through the good nodes, right after the fault has begun. `meanwhile` runs again and again.
fn assert_available(good: &[Ipv4Addr], mut meanwhile: impl FnMut()) {
    let judged_from = Instant::now() + DETECTION;
    let until = judged_from + Duration::from_secs(rounds(6, 90) as u64);
    let ask = |number: usize| {
        let (mut client, mut outcomes) = (Client::connect(good[number]), Vec::new());
        for (statement, level) in (number..).step_by(good.len()).flat_map(requests) {
            let began = Instant::now();
            if began >= until && outcomes.len() >= 50 {
                break;
            }
            let failure = client.query(&statement, level).err().map(|failure| format!("{statement}: {failure:?}"));
            outcomes.extend((began >= judged_from).then_some(failure));
            thread::sleep(Duration::from_millis(40));
        }
        outcomes
    };
    let outcomes: Vec<Option<String>> = thread::scope(|scope| {
        let clients: Vec<_> = (0..good.len()).map(|number| scope.spawn(move || ask(number))).collect();
        while !clients.iter().all(|client| client.is_finished()) {
            meanwhile();
            thread::sleep(Duration::from_millis(100));
        }
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    let failures: Vec<&String> = outcomes.iter().flatten().collect();
    println!("{} of {} requests have failed", failures.len(), outcomes.len());
    assert!(failures.is_empty(), "{failures:#?}");
    let mut client = Client::connect(good[0]);
    let now_ms = client.query("SELECT toUnixTimestamp(now()) FROM system.local", Quorum).unwrap().remove(0);
    let alter = format!("ALTER TABLE ks.counts WITH comment = '{}'", outcomes.len());
    client.query(&alter, Quorum).expect("the schema can change");
    wait_until("the stream is published", || {
        let marks = client.query("SELECT DISTINCT shard, complete_until FROM ks.events_changes", Quorum).unwrap();
        marks.iter().filter(|row| row[1] > now_ms[0]).count() == 2
    });
}

fn assert_named(cluster: &Cluster, trouble: &str) {
    let expected = format!("{} {trouble}", cluster.address(BAD));
    wait_until(&expected, || admin_ok(cluster.address(0), &["status"]).contains(&expected));
}

#[test]
fn a_disk_takes_seconds_for_each_sync() {
    within("faults::one_bad_node::a_disk_takes_seconds_for_each_sync", PROBE, || {
        let powered = Powered::of("bad-slow", NODES, &[]);
        let good = prepare(&powered.cluster);
        powered.disks[BAD].disk().sync_time = Duration::from_secs(3);
        assert_available(&good, || ());
        assert_named(&powered.cluster, "has a slow or failing disk");
        powered.disks[BAD].disk().sync_time = Duration::ZERO;
    });
}

#[test]
fn links_work_in_one_direction() {
    within_network("faults::one_bad_node::links_work_in_one_direction", || {
        let wired = Wired::with_nodes("bad-links", NODES, &mut Draw::of(1));
        let good = prepare(&wired.cluster);
        // The other nodes still report the bad node as alive.
        wired.relay.set(0, BAD, CUT);
        wired.relay.set(BAD, 1, CUT);
        assert_available(&good, || ());
        (1..BAD).for_each(|node| wired.relay.set(BAD, node, CUT));
        assert_available(&good, || ());
    });
}

#[test]
fn a_node_restarts_every_few_seconds() {
    let mut cluster = Cluster::of("bad-restarts", NODES);
    assert_available(&prepare(&cluster), || {
        cluster.node(BAD).kill();
        cluster.node(BAD).begin();
        thread::sleep(Duration::from_secs(3));
    });
}

#[test]
fn a_disk_is_full() {
    within("faults::one_bad_node::a_disk_is_full", "mount -t tmpfs none /mnt", || {
        let mut cluster = Cluster::of("bad-full", BAD);
        let disk = cluster.folder().join("disk");
        fs::create_dir(&disk).unwrap();
        assert!(
            Command::new("mount")
                .args(["-t", "tmpfs", "-o", "size=128m", "none"])
                .arg(&disk)
                .status()
                .unwrap()
                .success()
        );
        let mut node = cluster.prepare(&[]);
        node.data_dir = disk.join("data");
        node.set_environment("STARLING_MEMTABLE_SIZE", "12MiB");
        node.set_environment("STARLING_MIN_FREE_SPACE_PER_DRIVE", "8MiB");
        cluster.add_prepared(node);
        let good = prepare(&cluster);
        fs::write(disk.join("ballast"), vec![1; 128 << 20]).unwrap_err();
        assert_available(&good, || ());
        assert_named(&cluster, "has a full disk");
        cluster.node(BAD).kill();
        assert!(Command::new("umount").arg(&disk).status().unwrap().success());
    });
}

#[test]
fn a_certificate_has_expired() {
    let mut cluster = Cluster::new("bad-certificate");
    let authority = Authority::new(&cluster.folder().join("ca.crt"));
    let issue = |cluster: &Cluster, node: usize, whom: For| {
        let [certificate, key, settings] =
            ["crt", "key", "yaml"].map(|kind| cluster.folder().join(format!("{node}.{kind}")));
        authority.issue("node", &[cluster.address(node).to_string()], whom, &certificate, &key);
        let (certificate, key, authority) = (certificate.display(), key.display(), authority.certificate.display());
        let options = format!("  certificate: {certificate}\n  private_key: {key}\n  authority: {authority}\n");
        fs::write(&settings, format!("server_encryption_options:\n{options}")).unwrap();
        settings
    };
    for node in 0..NODES {
        let settings = issue(&cluster, node, For::Node);
        cluster.add(&["--config", settings.to_str().unwrap()]);
    }
    let good = prepare(&cluster);
    cluster.node(BAD).kill();
    issue(&cluster, BAD, For::FormerNode);
    cluster.node(BAD).begin();
    assert_available(&good, || ());
}

/// The bad node has clients too.
fn jump_and_restart(name: &str, is_ahead: bool) {
    let mut cluster = Cluster::new(name);
    let (clock, other_clock) = (WrongClock::new(&cluster), cluster.folder().join("bad-ahead"));
    let set_bad_clock = |lead_s: u64| fs::File::create(&other_clock).unwrap().set_len(lead_s).unwrap();
    clock.set_ahead_by(3_600);
    set_bad_clock(3_600);
    (0..BAD).for_each(|_| _ = clock.add_node(&mut cluster));
    let mut node = cluster.prepare(&[]);
    clock.apply_to(&mut node);
    node.set_environment("CLOCK_AHEAD_FILE", other_clock.to_str().unwrap());
    cluster.add_prepared(node);
    let all = [prepare(&cluster), vec![cluster.address(BAD)]].concat();
    set_bad_clock(if is_ahead { 86_400 } else { 0 });
    assert_available(&all, || ());
    cluster.node(BAD).kill_and_restart();
    assert_available(&all, || ());
    assert!(admin_ok(cluster.address(BAD), &["status"]).contains("the cluster's time, which it uses instead"));
    assert!(!admin_ok(cluster.address(0), &["status"]).contains("clock problem"));
    assert!(
        admin_ok(cluster.address(0), &["status"]).contains(&format!("Clocks disagree: {} is", cluster.address(BAD)))
    );
}

#[test]
fn a_clock_is_ahead() {
    jump_and_restart("bad-ahead", true);
}

#[test]
fn a_clock_is_behind() {
    jump_and_restart("bad-behind", false);
}
