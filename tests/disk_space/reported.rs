//! A full disk is reported to clients and operators on every node, and the manual's remedies work.

use std::net::Ipv4Addr;
use std::time::Instant;

use serde_json::Value;
use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::All;

use super::rows::Rows;
use super::volume::{Volume, with_mounts};
use crate::harness::{Cluster, Exposition, admin_ok, admin_refused, http_get, wait_until};

const VOLUME_BYTES: u64 = 300_000_000;

/// The addresses that the status of a node shows with a full disk.
fn full_disks(address: Ipv4Addr) -> Vec<String> {
    let status: Value = serde_json::from_str(&admin_ok(address, &["status", "--format", "json"])).unwrap();
    let full = status["nodes"].as_array().unwrap().iter().filter(|node| node["disk_full"] == true);
    full.map(|node| node["address"].as_str().unwrap().to_owned()).collect()
}

/// Two nodes with the table `a` on both. The second node has the volume. The volume comes after the cluster, so that
/// it is unmounted before the cluster's directory is removed.
fn cluster_with_volume(name: &str) -> (Cluster, Volume, Rows) {
    let mut cluster = Cluster::of(name, 1);
    let volume = Volume::mount(&cluster, VOLUME_BYTES);
    let mut node = cluster.prepare(&[]);
    node.data_dir = volume.data_dir();
    cluster.add_prepared(node);
    let rows = Rows::create(cluster.address(0), 2, &["a"]);
    (cluster, volume, rows)
}

#[test]
fn every_node_says_whose_disk_is_full() {
    with_mounts("reported::every_node_says_whose_disk_is_full", || {
        let (cluster, volume, mut rows) = cluster_with_volume("disk-reported");
        let (healthy, full) = (cluster.address(0), cluster.address(1));
        rows.insert("a", 0, All).unwrap();
        volume.fill();
        for address in [healthy, full] {
            wait_until("the status shows it", || full_disks(address) == [full.to_string()]);
            assert!(admin_ok(address, &["status"]).contains(&format!("The disk of {full} is full")));
            let (written, refusal) = Rows::at(address).fill(&["a"], 1, All);
            assert!(written.is_empty() && matches!(refusal, CqlError::WriteFailure { .. }), "{refusal:?}");
            assert!(refusal.to_string().ends_with(&format!("; the disk of node {full} is full")), "{refusal}");
        }
        assert!(admin_refused(full, &["ready"]).contains("refuses writes: the disk is full"));
        assert_eq!(admin_ok(healthy, &["ready"]), "This node serves clients.\n");
        let (code, body) = http_get(full, "/readyz").unwrap();
        assert!(code == 200 && body.contains("the disk is full"), "{code} {body}");
        Rows::at(full).check("a", [0]);

        // The first remedy: a larger volume.
        volume.resize(2 * VOLUME_BYTES);
        wait_until("writes resume", || rows.insert("a", 1, All).is_ok());
        wait_until("the status shows it", || full_disks(healthy).is_empty());
        assert_eq!(admin_ok(full, &["ready"]), "This node serves clients.\n");
    });
}

#[test]
fn truncated_data_leaves_a_full_disk_with_its_last_snapshot() {
    with_mounts("reported::truncated_data_leaves_a_full_disk_with_its_last_snapshot", || {
        let (cluster, volume, mut rows) = cluster_with_volume("disk-snapshot");
        let (healthy, full) = (cluster.address(0), cluster.address(1));
        (0..240).for_each(|key| wait_until("a write is acknowledged", || rows.insert("a", key, All).is_ok()));
        admin_ok(healthy, &["snapshot", "--name", "before"]);
        volume.fill();
        wait_until("the status shows it", || full_disks(healthy) == [full.to_string()]);
        rows.run("TRUNCATE disk.a");
        let began = Instant::now();
        admin_ok(healthy, &["drop-snapshot", "before"]);
        wait_until("writes resume", || rows.insert("a", 0, All).is_ok());
        assert!(began.elapsed().as_secs() < 30, "{:?}", began.elapsed());
    });
}

#[test]
fn a_joining_node_waits_for_room_instead_of_filling_its_disk() {
    with_mounts("reported::a_joining_node_waits_for_room_instead_of_filling_its_disk", || {
        let mut cluster = Cluster::of("disk-joining", 1);
        Rows::create(cluster.address(0), 2, &["a"]).insert_all("a", 0..160);
        let volume = Volume::mount(&cluster, 120_000_000);
        let mut node = cluster.prepare(&[]);
        node.data_dir = volume.data_dir();
        node.begin();
        wait_until("the node says that it has no room", || node.log_tail().contains("storage is full"));
        assert!(Exposition::of(node.address).sum("starling_disk_free_bytes", &[]) > 30e6);
        volume.resize(VOLUME_BYTES);
        node.wait_until_ready();
        let joined = cluster.add_begun(node).address;
        Rows::at(joined).check("a", [0, 80, 159]);
    });
}
