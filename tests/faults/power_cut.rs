//! The power of nodes goes under load: kill -9, and their disks forget what was not synced.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use starling_node::assembly::CEILING_KEY;
use starling_ring::ConsistencyLevel::One;
use starling_storage::engine::Space;
use starling_storage::engine::rocks::RocksEngine;

use super::audit::{Questions, read_list};
use super::draw::Draw;
use super::forgetful::Forgotten;
use super::handoff::{SETTLED, pending};
use super::ledger::Fate;
use super::load::{make_tables, number_of};
use super::mount::Mounted;
use super::rounds;
use super::struck::{Audited, addresses, under_load};
use crate::harness::namespace::within;
use crate::harness::{Cluster, Exposition, admin_ok, wait_until};
use crate::log::client::Client;

const WRITERS: usize = 6;
/// Every so many rounds all three nodes lose power at once.
const ALL_AT_ONCE_EVERY: usize = 5;
/// FUSE has to be there, and allowed. Nobody serves this one: whoever looks at it is stopped by the time.
pub const PROBE: &str = "exec 3<>/dev/fuse && \
    timeout 10 mount -i -n -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none /mnt";

/// A key for files: any 64 digits.
const KEYS: &str = "{keys_command: 'printf %064d 7'}";

/// Nodes whose data are on forgetful disks.
pub struct Powered {
    pub cluster: Cluster,
    pub disks: Vec<Mounted>,
}

impl Powered {
    pub fn of(name: &str, count: usize, environment: &[(&str, &str)]) -> Powered {
        let mut powered = Powered { cluster: Cluster::new(name), disks: Vec::new() };
        for index in 0..count {
            let folder = powered.cluster.prepare(&[]).data_dir.clone();
            powered.disks.push(Mounted::on(&folder));
            std::fs::write(boot_id_file(&folder), "0").unwrap();
            let node = powered.cluster.add(&[]);
            node.set_environment("STARLING_BOOT_ID_FILE", boot_id_file(&folder).to_str().unwrap());
            if !environment.is_empty() {
                environment.iter().for_each(|(name, value)| node.set_environment(name, value));
                assert!(powered.cluster.node(index).stop().success());
                powered.cluster.node(index).start();
            }
        }
        powered
    }

    /// The power of these nodes goes, and comes back after a while.
    fn cut(cluster: &mut Cluster, disks: &[Mounted], victims: &[usize], draw: &mut Draw) -> Forgotten {
        let mut forgotten = Forgotten::default();
        victims.iter().for_each(|victim| cluster.node(*victim).kill());
        for victim in victims {
            let of_one = disks[*victim].cut(draw);
            std::fs::write(boot_id_file(&cluster.nodes()[*victim].data_dir), draw.below(u64::MAX).to_string()).unwrap();
            forgotten.changes += of_one.changes;
            forgotten.entries += of_one.entries;
        }
        std::thread::sleep(Duration::from_millis(draw.below(700)));
        // A node without a majority may not be ready by itself: all are started before any is waited for.
        victims.iter().for_each(|victim| cluster.node(*victim).begin());
        victims.iter().for_each(|victim| cluster.node(*victim).wait_until_ready());
        forgotten
    }
}

/// By it a node knows that its machine has started anew. It lies beside the disk.
fn boot_id_file(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("boot")
}

impl Drop for Powered {
    fn drop(&mut self) {
        // Before their directory is removed.
        (0..self.cluster.nodes().len()).for_each(|index| self.cluster.node(index).kill());
        self.disks.clear();
    }
}

fn cut_under_load() {
    let (rounds, mut draw) = (rounds(5, 200), Draw::new());
    let mut powered = Powered::of("faults-power", 3, &[]);
    // From their next start on, two nodes encrypt their files.
    (0..2).for_each(|index| powered.cluster.node(index).set_environment("STARLING_STORAGE_ENCRYPTION_OPTIONS", KEYS));
    make_tables(&powered.cluster, 3);
    let (started, mut forgotten, disks) = (Instant::now(), Forgotten::default(), &powered.disks);
    let written = under_load(&mut powered.cluster, 0..WRITERS, |cluster| {
        for round in 0..rounds {
            std::thread::sleep(Duration::from_millis(200 + draw.below(600)));
            let victims = match round % ALL_AT_ONCE_EVERY == ALL_AT_ONCE_EVERY - 1 {
                true => vec![0, 1, 2],
                false => vec![draw.below(3) as usize],
            };
            let of_round = Powered::cut(cluster, disks, &victims, &mut draw);
            forgotten.changes += of_round.changes;
            forgotten.entries += of_round.entries;
        }
    });
    let (took, syncs) = (started.elapsed(), disks.iter().map(|disk| disk.disk().syncs).sum::<usize>());
    let audited = Audited::of(&addresses(&powered.cluster), written);
    println!(
        "power cuts: {rounds} rounds in {took:.1?}, {syncs} syncs, {} changes of files and {} of folders forgotten, {}",
        forgotten.changes,
        forgotten.entries,
        audited.summary()
    );
    assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
    assert!(audited.count(Fate::Made) > 20 * rounds, "too little was acknowledged to tell");
    assert!(forgotten.changes > 0, "nothing was forgotten: the cuts did nothing");
}

#[test]
fn no_acknowledged_write_is_lost_when_the_power_goes() {
    within("faults::power_cut::no_acknowledged_write_is_lost_when_the_power_goes", PROBE, cut_under_load);
}

/// What a database that never syncs comes to.
fn lie_about_syncs() {
    const ROUNDS: usize = 3;
    let mut draw = Draw::new();
    let mut powered = Powered::of("faults-lying", 3, &[]);
    make_tables(&powered.cluster, 3);
    for round in 0..ROUNDS {
        let disks = &powered.disks;
        disks.iter().for_each(|disk| disk.disk().is_lying = true);
        let writers = round * WRITERS..(round + 1) * WRITERS;
        let written = under_load(&mut powered.cluster, writers, |cluster| {
            std::thread::sleep(Duration::from_millis(1_000));
            (0..3).for_each(|index| cluster.node(index).kill());
            disks.iter().for_each(|disk| {
                _ = disk.cut(&mut draw);
                disk.disk().is_lying = false;
            });
            (0..3).for_each(|index| cluster.node(index).begin());
            (0..3).for_each(|index| cluster.node(index).wait_until_ready());
        });
        let audited = Audited::of(&addresses(&powered.cluster), written);
        println!("power cuts without syncs, round {round}: {}", audited.summary());
        if audited.wrong.iter().any(|wrong| wrong.contains("lost")) {
            return;
        }
    }
    panic!("nothing was lost in {ROUNDS} power cuts of all nodes although nothing was synced: the test sees nothing");
}

#[test]
fn nodes_that_never_sync_are_found_out() {
    within("faults::power_cut::nodes_that_never_sync_are_found_out", PROBE, lie_about_syncs);
}

const PERIODIC: [(&str, &str); 2] = [("STARLING_COMMITLOG_SYNC", "periodic"), ("STARLING_COMMITLOG_SYNC_PERIOD", "1s")];
/// Some syncs, of which there are two in a period.
const PERIODIC_LOAD: Duration = Duration::from_millis(1_600);

/// One node loses what came after the last sync, and nothing else.
fn cut_one_periodic() {
    let mut draw = Draw::new();
    let mut powered = Powered::of("faults-periodic", 1, &PERIODIC);
    make_tables(&powered.cluster, 1);
    let disks = &powered.disks;
    let (mut lost, mut acknowledged) = (0, 0);
    for round in 0..rounds(3, 50) {
        let began = Instant::now();
        let (mut synced_at, mut died_at) = (None, began);
        let writers = round * WRITERS..(round + 1) * WRITERS;
        let written = under_load(&mut powered.cluster, writers, |cluster| {
            std::thread::sleep(PERIODIC_LOAD + Duration::from_millis(draw.below(500)));
            cluster.node(0).kill();
            died_at = Instant::now();
            synced_at = disks[0].disk().log_synced_at;
            Powered::cut(cluster, disks, &[0], &mut draw);
        });
        let synced_at = synced_at.filter(|at| *at > began).expect("the log is synced again and again");
        let mut client = Client::connect(powered.cluster.nodes()[0].address);
        let mut of_round = 0;
        for one in &written {
            let list = read_list(&mut client, &one.ledger, One);
            for (number, at) in one.acknowledged.iter().filter(|(number, _)| **number % 2 == 1) {
                if !list.contains_key(number) {
                    assert!(*at > synced_at, "{number} was acknowledged before the last sync, and is lost");
                    of_round += 1;
                }
            }
            acknowledged += one.acknowledged.len();
        }
        println!("periodic: {of_round} list entries lost; the last sync was {:.0?} before", died_at - synced_at);
        lost += of_round;
    }
    assert!(acknowledged > 200, "too little was acknowledged to tell");
    assert!(lost > 0, "nothing was lost: was it synced at every write?");
}

#[test]
fn periodic_loses_at_most_what_came_after_the_last_sync() {
    within("faults::power_cut::periodic_loses_at_most_what_came_after_the_last_sync", PROBE, cut_one_periodic);
}

/// Each new table is used after a power cut, long before the log's next sync.
fn cut_after_schema_changes() {
    let mut draw = Draw::new();
    let seldom = [PERIODIC[0], ("STARLING_COMMITLOG_SYNC_PERIOD", "60s")];
    let mut powered = Powered::of("faults-periodic-schema", 1, &seldom);
    make_tables(&powered.cluster, 1);
    let node = powered.cluster.nodes()[0].address;
    for round in 0..rounds(8, 50) {
        Client::connect(node).query(&format!("CREATE TABLE faults.t{round} (k int PRIMARY KEY)"), One).unwrap();
        Powered::cut(&mut powered.cluster, &powered.disks, &[0], &mut draw);
        Client::connect(node).query(&format!("INSERT INTO faults.t{round} (k) VALUES (1)"), One).unwrap();
    }
}

#[test]
fn periodic_loses_no_entry_of_the_epoch_log() {
    within("faults::power_cut::periodic_loses_no_entry_of_the_epoch_log", PROBE, cut_after_schema_changes);
}

/// A write may be lost, but no timestamp that was given out may come again.
fn cut_after_timestamps() {
    let mut draw = Draw::new();
    let seldom = [PERIODIC[0], ("STARLING_COMMITLOG_SYNC_PERIOD", "60s")];
    let mut powered = Powered::of("faults-periodic-clock", 1, &seldom);
    make_tables(&powered.cluster, 1);
    for _ in 0..rounds(5, 50) {
        let node = powered.cluster.node(0);
        let (mut client, began) = (Client::connect(node.address), Instant::now());
        // Long enough for the ceiling to be raised in the background too.
        let lasts = Duration::from_millis(draw.below(1_500));
        let mut write = || client.query("INSERT INTO faults.registers (k, n) VALUES (1, 1)", One).unwrap();
        write();
        while began.elapsed() < lasts {
            std::thread::sleep(Duration::from_millis(100));
            write();
        }
        let rows = client.query("SELECT writetime(n) FROM faults.registers WHERE k = 1", One).unwrap();
        node.kill();
        powered.disks[0].cut(&mut draw);
        let ceiling = RocksEngine::peek(&node.data_dir, Space::Meta, CEILING_KEY).unwrap();
        assert!(number_of(ceiling.as_ref()) >= number_of(rows[0][0].as_ref()), "the ceiling is below a timestamp");
        node.start();
    }
}

#[test]
fn periodic_keeps_the_clocks_ceiling_above_all_timestamps() {
    within("faults::power_cut::periodic_keeps_the_clocks_ceiling_above_all_timestamps", PROBE, cut_after_timestamps);
}

/// The power of one of three goes: the other two have all that it forgets.
fn cut_one_of_three_periodic() {
    let mut draw = Draw::new();
    let mut powered = Powered::of("faults-periodic-quorum", 3, &PERIODIC);
    make_tables(&powered.cluster, 3);
    let disks = &powered.disks;
    let (mut forgotten, mut acknowledged) = (0, 0);
    for round in 0..rounds(1, 30) {
        let writers = round * WRITERS..(round + 1) * WRITERS;
        let written = under_load(&mut powered.cluster, writers, |cluster| {
            std::thread::sleep(PERIODIC_LOAD);
            let victim = draw.below(3) as usize;
            forgotten += Powered::cut(cluster, disks, &[victim], &mut draw).changes;
            std::thread::sleep(Duration::from_millis(300));
        });
        // Before that it answers no reads, and ALL wants it to.
        let level = |node| Exposition::of(node).value("starling_replica_level");
        wait_until("it has caught up", || addresses(&powered.cluster).into_iter().all(|node| level(node) == Some(1.0)));
        // Reading everything at ALL levels the replicas for the next round.
        let audited = Audited::of(&addresses(&powered.cluster), written);
        println!("periodic, one of three: {forgotten} changes forgotten in all, {}", audited.summary());
        assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
        acknowledged += audited.count(Fate::Made);
    }
    assert!(acknowledged > 200, "too little was acknowledged to tell");
    assert!(forgotten > 0, "nothing was forgotten: the cuts did nothing");
}

/// The power of one of three goes. It answers no reads until it has from the others what it forgot; then it is asked alone.
fn level_one_of_three() {
    let mut draw = Draw::new();
    let mut powered = Powered::of("faults-level", 3, &PERIODIC);
    make_tables(&powered.cluster, 3);
    let (victim, disks) = (draw.below(3) as usize, &powered.disks);
    let mut forgotten = 0;
    let written = under_load(&mut powered.cluster, 0..WRITERS, |cluster| {
        std::thread::sleep(PERIODIC_LOAD);
        forgotten += Powered::cut(cluster, disks, &[victim], &mut draw).changes;
    });
    let nodes = addresses(&powered.cluster);
    let figure = |node, name: &str| Exposition::of(node).value(name);
    wait_until("it has caught up", || figure(nodes[victim], "starling_replica_level") == Some(1.0));
    assert!(figure(nodes[victim], "starling_levelled_pages_total") > Some(0.0), "it did not know what it had lost");
    std::thread::sleep(SETTLED);
    wait_until("all is handed over", || nodes.iter().all(|node| pending(*node) == 0));
    (0..3).filter(|index| *index != victim).for_each(|index| powered.cluster.node(index).kill());
    let audited = Audited::by(&Questions::alone(nodes[victim]), written);
    println!("periodic, asked alone: {forgotten} changes forgotten, {}", audited.summary());
    assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
    assert!(audited.count(Fate::Made) > 200 && forgotten > 0, "too little happened to tell");
}

#[test]
fn a_replica_that_lost_the_end_of_its_log_catches_up_before_it_counts() {
    within(
        "faults::power_cut::a_replica_that_lost_the_end_of_its_log_catches_up_before_it_counts",
        PROBE,
        level_one_of_three,
    );
}

#[test]
fn periodic_loses_nothing_at_quorum_when_one_of_three_loses_power() {
    let name = "faults::power_cut::periodic_loses_nothing_at_quorum_when_one_of_three_loses_power";
    within(name, PROBE, cut_one_of_three_periodic);
}

fn cut_after_backup() {
    let cluster = Cluster::of("faults-power-backup", 1);
    let (address, location) = (cluster.address(0), cluster.folder().join("shared"));
    let (disk, mut draw) = (Mounted::on(&location), Draw::new());
    crate::backups::create(address, "ks", 1);
    crate::backups::insert(address, "ks.t", 0..100);
    for (name, to) in
        [("by_path", location.display().to_string()), ("by_url", format!("file://{}", location.display()))]
    {
        admin_ok(address, &["snapshot", "--name", name, "--to", &to, "--drop"]);
        let forgotten = disk.cut(&mut draw);
        assert_eq!(forgotten, Forgotten::default(), "{name}: something was not synced");
        admin_ok(address, &["restore", location.join(name).to_str().unwrap(), "--into", name]);
        assert_eq!(crate::backups::keys(address, &format!("{name}.t")).len(), 100);
        Client::connect(address).query(&format!("DROP KEYSPACE {name}"), One).unwrap();
    }
}

#[test]
fn a_backup_in_a_directory_survives_a_power_cut() {
    within("faults::power_cut::a_backup_in_a_directory_survives_a_power_cut", PROBE, cut_after_backup);
}
