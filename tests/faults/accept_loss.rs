//! A node may have lost the end of its log, and one that it would have to ask is gone for good.

use starling_ring::ConsistencyLevel::{All, One};

use super::load::make_tables;
use super::struck::addresses;
use crate::harness::{Cluster, Exposition, http, wait_until};
use crate::log::client::Client;

const ACCEPT: &str = "/v1/level/accept_loss";

#[test]
fn who_waits_for_one_that_is_gone_can_be_told_to_answer() {
    let mut cluster = Cluster::of("faults-accept-loss", 3);
    make_tables(&cluster, 3);
    let nodes = addresses(&cluster);
    Client::connect(nodes[0]).query("INSERT INTO faults.lists (p, c, v) VALUES (-1, 1, 'there')", All).unwrap();
    let boot_id_file = cluster.nodes()[0].data_dir.with_extension("boot");
    let environment =
        [("STARLING_COMMITLOG_SYNC", "periodic"), ("STARLING_BOOT_ID_FILE", boot_id_file.to_str().unwrap())];
    environment.iter().for_each(|(name, value)| cluster.node(0).set_environment(name, value));
    std::fs::write(&boot_id_file, "first").unwrap();
    cluster.node(0).kill_and_restart();
    assert_eq!(http(nodes[0], "POST", ACCEPT, "").unwrap().0, 409, "it has lost nothing");
    cluster.node(2).kill();
    cluster.node(0).kill();
    std::fs::write(&boot_id_file, "second").unwrap();
    cluster.node(0).start();
    let level = || Exposition::of(nodes[0]).value("starling_replica_level");
    assert_eq!(level(), Some(0.0));
    cluster.node(1).kill();
    let mut client = Client::connect(nodes[0]);
    let select = "SELECT c FROM faults.lists WHERE p = -1";
    client.query(select, One).unwrap_err();
    let (status, answer) = http(nodes[0], "POST", ACCEPT, "").unwrap();
    assert_eq!((status, level()), (200, Some(1.0)), "{answer}");
    wait_until("it answers by itself", || client.query(select, One).is_ok_and(|rows| rows.len() == 1));
}
