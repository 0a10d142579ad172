//! All workloads at once on real processes, with faults and operations, and with a backup that is restored and checked.

mod strikes;
mod workloads;

use std::time::{Duration, Instant};

use starling_ring::ConsistencyLevel::Quorum;

use self::strikes::{STRIKES, Target};
use self::workloads::{DOCUMENT_BYTES, LIVE_DOCUMENT_BYTES, Numbers, Progress, SCHEMA, WORKLOADS, under_workloads};
use super::draw::Draw;
use super::load::make_tables;
use super::rounds;
use super::struck::{Audited, addresses, at_quorum, under_load_of};
use crate::harness::namespace::within_network;
use crate::harness::{Cluster, admin_ok, wait_until};
use crate::log::client::Client;

/// Memory and file descriptors may be this much higher in the last third of a run than in the second third.
const GROWTH_MAX: f64 = 1.25;
/// Disk use rises with each flush and falls with each compaction, so two periods cannot be compared. Each file has at most one version of
/// a document, and RocksDB compacts when four flushed files lie on top of the compacted data. A full run writes each document 30 times or more.
const COPIES_ON_DISK_MAX: f64 = 5.0;
/// After a compaction, the tables of constant size and the index may take this much more than the live documents, in bytes. It does not
/// depend on the length of the run, so slow growth exceeds it.
const COMPACTED_EXCESS_BYTES_MAX: f64 = (512 << 10) as f64;
/// The size of the files that `compact` leaves alone, in bytes. A node keeps up to 1 MiB of delivered hints for each of its four peers.
/// The rest is for Paxos state, request ids, Merkle trees, the batch log and the epoch log.
const OTHER_BYTES_MAX: f64 = (6 << 20) as f64;
/// A shorter run is still filling its caches in the second third.
const LEVEL_MINUTES: usize = 30;

fn create_tables(cluster: &Cluster) -> [Progress; WORKLOADS.len()] {
    make_tables(cluster, 3);
    let mut client = Client::connect(cluster.address(0));
    SCHEMA.iter().for_each(|statement| _ = client.query(statement, Quorum).unwrap());
    Default::default()
}

/// For each workload, the numbers that a backup has at least and at most.
struct Bounds(Vec<(Numbers, Numbers)>);

impl Bounds {
    /// The bounds of the backup that `back_up` makes.
    fn around(progress: &[Progress], back_up: impl FnOnce()) -> Bounds {
        let before: Vec<Numbers> = progress.iter().map(Progress::acknowledged).collect();
        back_up();
        Bounds(before.into_iter().zip(progress.iter().map(Progress::sent)).collect())
    }

    fn check(&self, cluster: &Cluster, keyspace: &str) {
        for (workload, (at_least, at_most)) in WORKLOADS.iter().zip(&self.0) {
            workload.check(cluster.address(0), keyspace, at_least, at_most);
        }
    }
}

/// What node 0 used at some time.
struct Sample {
    at: Duration,
    /// In the order of [`RESOURCES`].
    values: [f64; RESOURCES.len()],
    document_disk_bytes: f64,
}

const RESOURCES: [&str; 2] = ["bytes of memory", "file descriptors"];

impl Sample {
    fn of(target: &Target, at: Duration) -> Sample {
        let metrics = target.metrics(0);
        let [memory, files] = ["starling_process_resident_memory_bytes", "starling_process_open_fds"];
        let document_disk_bytes = metrics.sum("starling_table_disk_bytes", &[("table", "documents")]);
        Sample { at, values: [metrics.value(memory).unwrap(), metrics.value(files).unwrap()], document_disk_bytes }
    }
}

/// Compares the highest use of each resource in the second and in the last third of the run, and disk use with the live data.
fn check_resources(samples: &[Sample], length: Duration, must_be_level: bool) {
    for (resource, name) in RESOURCES.iter().enumerate() {
        let [second, last] = [length / 3..length * 2 / 3, length * 2 / 3..Duration::MAX].map(|third| {
            let within = samples.iter().filter(|sample| third.contains(&sample.at));
            within.map(|sample| sample.values[resource]).fold(0.0, f64::max)
        });
        println!("mixture: node 0 used at most {second} {name} in the second third, and {last} in the last third");
        assert!(!must_be_level || last <= second * GROWTH_MAX, "the {name} keep growing");
    }
    let copies =
        samples.iter().map(|sample| sample.document_disk_bytes).fold(0.0, f64::max) / LIVE_DOCUMENT_BYTES as f64;
    println!("mixture: the documents took at most {copies:.1} times their live size on the disk of node 0");
    assert!(copies <= COPIES_ON_DISK_MAX, "overwritten documents stay on disk");
}

/// The size of node 0's data files after a compaction, in bytes.
#[derive(Debug)]
struct Compacted {
    live_documents: f64,
    /// All tables except the lists, whose live data grows.
    constant_tables: f64,
    other: f64,
}

impl Compacted {
    fn of(target: &Target) -> Compacted {
        target.admin(0, &["compact"]);
        target.admin(0, &["refreshsizeestimates"]);
        let metrics = target.metrics(0);
        let tables = metrics.sum("starling_table_disk_bytes", &[]);
        Compacted {
            live_documents: metrics.sum("starling_table_rows", &[("table", "documents")]) * DOCUMENT_BYTES as f64,
            constant_tables: tables - metrics.sum("starling_table_disk_bytes", &[("table", "lists")]),
            other: metrics.sum("starling_engine_sst_bytes", &[]) - tables,
        }
    }

    fn check(&self) {
        println!("mixture: {self:?}");
        assert!(self.live_documents > 0.0 && self.constant_tables <= self.live_documents + COMPACTED_EXCESS_BYTES_MAX);
        assert!(self.other <= OTHER_BYTES_MAX, "files outside the tables keep growing");
    }
}

fn run_mixture() {
    let (minutes, mut draw) = (rounds(3, LEVEL_MINUTES), Draw::new());
    let length = Duration::from_secs(60 * minutes as u64);
    let mut target = Target::start(&mut draw);
    let (nodes, progress) = (addresses(&target.cluster), create_tables(&target.cluster));
    let backups = target.cluster.folder().join("backups").to_str().unwrap().to_owned();
    let (began, mut samples, mut backup) = (Instant::now(), Vec::new(), None);
    let written = under_workloads(&nodes, &progress, || {
        under_load_of(&at_quorum(&nodes, 0..1), || {
            // Each strike comes once, and then they come at random.
            while began.elapsed() < length || samples.len() < STRIKES.len() {
                let drawn = STRIKES[draw.below(STRIKES.len() as u64) as usize];
                let strike = STRIKES.get(samples.len()).copied().unwrap_or(drawn);
                println!("mixture: {strike:?} after {:.0?}", began.elapsed());
                target.strike(strike, &mut draw);
                std::thread::sleep(Duration::from_secs(5));
                samples.push(Sample::of(&target, began.elapsed()));
            }
            let back_up = || _ = target.admin(0, &["snapshot", "--name", "last", "--to", &backups]);
            backup = Some(Bounds::around(&progress, back_up));
        })
    });
    let audited = Audited::of(&nodes, written);
    println!("mixture: {} strikes; registers and lists: {}", samples.len(), audited.summary());
    assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
    for (workload, progress) in WORKLOADS.iter().zip(&progress) {
        println!("mixture: {} {}", progress.count(), workload.name);
        assert!(progress.count() >= 20 * minutes as i64, "too few {} to tell", workload.name);
    }
    Bounds::around(&progress, || ()).check(&target.cluster, "faults");
    let compacted = Compacted::of(&target);
    target.admin(0, &["restore", &format!("{backups}/last"), "faults", "--into", "restored"]);
    backup.unwrap().check(&target.cluster, "restored");
    check_resources(&samples, length, minutes >= LEVEL_MINUTES);
    compacted.check();
}

/// `STARLING_FAULT_ROUNDS` is the length of the run, in minutes.
#[test]
fn all_workloads_survive_all_faults_and_a_restore() {
    within_network("faults::mixture::all_workloads_survive_all_faults_and_a_restore", run_mixture);
}

#[test]
fn a_snapshot_with_a_frozen_node_is_a_consistent_cut() {
    let cluster = Cluster::of("mixture-snapshot", 4);
    let (nodes, progress) = (addresses(&cluster), create_tables(&cluster));
    let backups = cluster.folder().join("backups").to_str().unwrap().to_owned();
    let backup = under_workloads(&nodes, &progress, || {
        wait_until("all workloads run", || progress.iter().all(|progress| progress.count() >= 10));
        cluster.nodes()[3].pause();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_secs(4));
                cluster.nodes()[3].resume();
            });
            Bounds::around(&progress, || _ = admin_ok(nodes[0], &["snapshot", "--name", "cut", "--to", &backups]))
        })
    });
    admin_ok(nodes[0], &["restore", &format!("{backups}/cut"), "faults", "--into", "restored"]);
    backup.check(&cluster, "restored");
}
