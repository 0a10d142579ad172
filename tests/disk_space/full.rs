//! A node whose disk is full can always drop data and can always restart.

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use starling_ring::ConsistencyLevel::One;

use super::drop_snapshots;
use super::rows::{ROW_BYTES, Rows};
use super::volume::{Volume, stored_bytes, with_mounts};
use crate::faults::draw::Draw;
use crate::faults::rounds;
use crate::harness::{Cluster, Exposition, Node, admin_ok, wait_until};
use crate::membership::spliced;

const VOLUME_BYTES: u64 = 400_000_000;
/// Rows of the table `kept`, which no test drops.
const KEPT: std::ops::Range<usize> = 0..4;
/// What may stay on the disk besides live rows, in bytes.
const LEFT_BYTES: u64 = 10_000_000;

/// One node on a small volume, with the tables `kept`, `a` and `b`.
struct Setup {
    node: Node,
    rows: Rows,
    volume: Volume,
    _cluster: Cluster,
}

impl Setup {
    fn start(name: &str, environment: &[(&str, &str)]) -> Setup {
        let cluster = Cluster::new(name);
        let volume = Volume::mount(&cluster, VOLUME_BYTES);
        let mut node = cluster.prepare(&[]);
        node.data_dir = volume.data_dir();
        environment.iter().for_each(|(name, value)| node.set_environment(name, value));
        node.start();
        let mut rows = Rows::create(node.address, 1, &["kept", "a", "b"]);
        rows.insert_all("kept", KEPT);
        Setup { node, rows, volume, _cluster: cluster }
    }

    fn kill_and_restart(&mut self) {
        self.node.kill_and_restart();
        self.rows = Rows::at(self.node.address);
    }

    /// Fills the table `a` until writes are refused. Returns the megabytes that were written.
    ///
    /// The first refusal may only last until the compactions have caught up. So every fourth round goes on until no write
    /// has been accepted for three seconds.
    fn fill(&mut self, round: usize) -> usize {
        let (mut count, mut accepted_at) = (self.rows.fill(&["a"], 0, One).0.end, Instant::now());
        while round.is_multiple_of(4) && accepted_at.elapsed() < Duration::from_secs(3) {
            thread::sleep(Duration::from_millis(200));
            let (written, _) = self.rows.fill(&["a"], count, One);
            if !written.is_empty() {
                (count, accepted_at) = (written.end, Instant::now());
            }
        }
        let megabytes = count * ROW_BYTES / 1_000_000;
        assert!(megabytes > 100, "writes were refused after only {megabytes} MB");
        megabytes
    }

    /// Empties the table `a`: by TRUNCATE in even rounds, and by DROP in odd rounds.
    fn empty(&mut self, round: usize) {
        self.rows.run(["TRUNCATE disk.a", "DROP TABLE disk.a"][round % 2]);
        self.rows.create_table("a");
    }

    /// Checks that writes resume in time, that the space of the table `a` comes back, and that no other row is lost.
    fn recover(&mut self, since: Instant) -> String {
        self.rows.check_empty("a");
        let resumed = self.rows.resume("a", since);
        // After a restart the node does not remember that its disk was full, and may have had room for a snapshot.
        drop_snapshots(self.node.address);
        wait_until("the space is back", || stored_bytes(&self.node.data_dir) < LEFT_BYTES);
        wait_until("writes go on", || metric(self.node.address, "disk_low") == 0.0);
        self.rows.check("kept", KEPT);
        format!("resumed after {resumed:.1?}, all space back after {:.1?}", since.elapsed())
    }
}

fn metric(address: Ipv4Addr, name: &str) -> f64 {
    Exposition::of(address).sum(&format!("starling_{name}"), &[])
}

#[test]
fn truncate_and_drop_free_a_full_disk_again_and_again() {
    with_mounts("full::truncate_and_drop_free_a_full_disk_again_and_again", || {
        let mut setup = Setup::start("disk-again", &[]);
        for round in 0..rounds(6, 20) {
            let (megabytes, began) = (setup.fill(round), Instant::now());
            setup.empty(round);
            println!("round {round}: refused after {megabytes} MB, {}", setup.recover(began));
        }
        assert_eq!(metric(setup.node.address, "engine_background_errors"), 0.0);
    });
}

#[test]
fn a_kill_at_any_point_leaves_a_full_disk_recoverable() {
    with_mounts("full::a_kill_at_any_point_leaves_a_full_disk_recoverable", || {
        let (mut setup, mut draw) = (Setup::start("disk-kills", &[]), Draw::new());
        for round in 0..rounds(4, 20) {
            let megabytes = setup.fill(round);
            if draw.below(2) == 0 {
                setup.kill_and_restart();
            }
            let began = Instant::now();
            setup.empty(round);
            // Before the tombstone is written, before the files are deleted, or during the compaction.
            let pause = Duration::from_millis(draw.below(1_400));
            thread::sleep(pause);
            setup.node.kill();
            // Also during the start.
            setup.node.begin();
            thread::sleep(Duration::from_millis(draw.below(400)));
            setup.kill_and_restart();
            let resumed = setup.recover(began);
            println!("round {round}: refused after {megabytes} MB, killed after {pause:?}, {resumed}");
        }
    });
}

#[test]
fn an_automatic_snapshot_is_given_up_when_the_disk_runs_low() {
    with_mounts("full::an_automatic_snapshot_is_given_up_when_the_disk_runs_low", || {
        let mut setup = Setup::start("disk-snapshot", &[]);
        setup.rows.insert_all("b", 0..120);
        setup.rows.run("DROP TABLE disk.b");
        assert!(admin_ok(setup.node.address, &["snapshots"]).contains("-disk.b"));
        let megabytes = setup.fill(0);
        assert!(admin_ok(setup.node.address, &["snapshots"]).contains("No snapshots"));
        assert!(
            std::fs::read_to_string(&setup.node.stderr_path)
                .unwrap()
                .contains("dropped an automatic snapshot, because the disk is nearly full")
        );
        let live_bytes = megabytes as u64 * 1_000_000;
        wait_until("the snapshot's space is back", || stored_bytes(&setup.node.data_dir) < live_bytes + 3 * LEFT_BYTES);
    });
}

/// An operator who drops a table right after writes were refused wants its space back.
#[test]
fn a_table_dropped_just_after_the_disk_was_full_keeps_no_snapshot() {
    with_mounts("full::a_table_dropped_just_after_the_disk_was_full_keeps_no_snapshot", || {
        let mut setup = Setup::start("disk-just-full", &[]);
        let address = setup.node.address;
        setup.volume.fill();
        wait_until("writes are refused", || metric(address, "disk_low") == 1.0);
        setup.volume.fill_but(VOLUME_BYTES);
        wait_until("the volume is nearly empty again", || metric(address, "disk_low") == 0.0);
        setup.rows.run("DROP TABLE disk.kept");
        wait_until("the snapshot is dropped", || admin_ok(address, &["snapshots"]).contains("No snapshots"));
    });
}

/// The compaction has to write the other table's rows again, and many writes are queued when the disk runs low.
#[test]
fn one_of_two_tables_that_share_their_files_can_be_dropped() {
    with_mounts("full::one_of_two_tables_that_share_their_files_can_be_dropped", || {
        let mut setup = Setup::start("disk-shared", &[]);
        let address = setup.node.address;
        let fill =
            move |writer: usize| thread::spawn(move || Rows::at(address).fill(&["a", "b"], writer * 10_000, One).0);
        let writers: Vec<_> = (0..32).map(fill).collect();
        let written: Vec<usize> = writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect();
        let began = Instant::now();
        setup.rows.run("DROP TABLE disk.a");
        let resumed = setup.rows.resume("b", began);
        let left: Vec<usize> = written.iter().copied().filter(|key| key % 2 == 1).collect();
        let left_bytes = (left.len() * ROW_BYTES) as u64;
        wait_until("the space is back", || stored_bytes(&setup.node.data_dir) < left_bytes + LEFT_BYTES);
        println!("refused after {} rows, resumed after {resumed:.1?}", written.len());
        setup.rows.check("b", left);
    });
}

#[test]
fn a_node_starts_and_truncates_on_a_volume_that_another_program_has_filled() {
    with_mounts("full::a_node_starts_and_truncates_on_a_volume_that_another_program_has_filled", || {
        let mut setup = Setup::start("disk-filled", &[]);
        setup.rows.insert_all("a", 0..300);
        for _ in 0..2 {
            setup.node.kill();
            setup.volume.fill();
            setup.kill_and_restart();
            setup.rows.check("a", [0, 299]);
        }
        setup.volume.fill();
        let began = Instant::now();
        setup.empty(0);
        println!("{}", setup.recover(began));
    });
}

#[test]
fn a_node_starts_after_a_killed_flush_has_used_up_its_ballast() {
    with_mounts("full::a_node_starts_after_a_killed_flush_has_used_up_its_ballast", || {
        let mut setup = Setup::start("disk-orphan", &[]);
        setup.rows.insert_all("a", 0..300);
        setup.node.kill();
        setup.volume.fill();
        let data_dir = setup.volume.data_dir();
        std::fs::rename(data_dir.join("ballast"), data_dir.join("099999.sst")).unwrap();
        setup.kill_and_restart();
        setup.rows.check("a", 0..300);
    });
}

/// Without a reserve, writes run into the end of the disk, and RocksDB refuses even deletions.
fn drop_after_a_failed_write(sync: &str) {
    let environment = [("STARLING_MIN_FREE_SPACE_PER_DRIVE", "0B"), ("STARLING_COMMITLOG_SYNC", sync)];
    let mut setup = Setup::start("disk-failed", &environment);
    for round in 0..2 {
        setup.rows.insert_all("a", 0..200);
        let mut written = 200..200;
        wait_until("a write has failed, and the node has released its ballast", || {
            setup.volume.fill_but(20_000_000);
            // Too little for a flush.
            if setup.rows.insert("a", written.end, One).is_ok() {
                setup.volume.fill_but(1_000_000);
                written.end = setup.rows.fill(&["a"], written.end, One).0.end;
                thread::sleep(Duration::from_secs(1));
            }
            metric(setup.node.address, "disk_ballast_bytes") == 0.0
        });
        if round == 1 {
            setup.kill_and_restart();
        }
        setup.rows.check("a", written);
        let began = Instant::now();
        setup.empty(round);
        println!("round {round}: {}", setup.recover(began));
        setup.volume.resize(VOLUME_BYTES * (round as u64 + 2));
    }
}

#[test]
fn data_can_be_dropped_after_a_write_has_failed() {
    with_mounts("full::data_can_be_dropped_after_a_write_has_failed", || drop_after_a_failed_write("batch"));
}

#[test]
fn data_can_be_dropped_after_a_write_has_failed_with_periodic_syncs() {
    with_mounts("full::data_can_be_dropped_after_a_write_has_failed_with_periodic_syncs", || {
        drop_after_a_failed_write("periodic");
    });
}

#[test]
fn a_join_waits_on_a_full_disk_and_ends_once_the_volume_has_grown() {
    with_mounts("full::a_join_waits_on_a_full_disk_and_ends_once_the_volume_has_grown", || {
        let mut cluster = Cluster::with_long_timeouts("full-joiner");
        let first = cluster.add_prepared(spliced::prepare(&cluster)).address;
        let (expected, volume) = (spliced::load(first), Volume::mount(&cluster, VOLUME_BYTES));
        admin_ok(first, &["set", "anti_entropy_throttle", "256KiB"]);
        let mut joiner = spliced::prepare(&cluster);
        joiner.data_dir = volume.data_dir();
        joiner.begin();
        let joiner = cluster.add_begun(joiner).address;
        wait_until("the source sends blocks", || metric(first, "stream_sent_bytes_total") > 200e3);
        volume.fill();
        admin_ok(first, &["setstreamthroughput", "0"]);
        wait_until("the joiner reports its disk", || {
            cluster.nodes()[1].log_tail().contains("cannot store streamed data")
        });
        wait_until("nothing is streamed in vain", || {
            admin_ok(cluster.address(1), &["jobs"]).contains("streaming waits for free disk space")
        });
        volume.resize(2 * VOLUME_BYTES);
        spliced::check_copy(&mut cluster, &expected);
        assert!(spliced::spliced_bytes(joiner) > 0.0);
    });
}
