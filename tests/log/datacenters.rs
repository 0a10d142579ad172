//! A second datacenter is added to a keyspace with data, gets it by itself, and serves it when the first one is lost.

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel::{self, EachQuorum, LocalQuorum, Quorum};

use super::admin::wait_until_seen;
use super::client::{Client, Failure};
use crate::harness::{Cluster, Exposition, wait_until};

const ROWS: usize = 500;

fn count(client: &mut Client, level: ConsistencyLevel) -> Result<usize, Failure> {
    Ok(client.query("SELECT k FROM ks.t", level)?.len())
}

fn is_unavailable<T>(answer: &Result<T, Failure>) -> bool {
    matches!(answer, Err(Failure::Error(CqlError::Unavailable { .. })))
}

#[test]
fn a_second_datacenter_fills_itself_and_survives_the_first() {
    let mut cluster = Cluster::new("log-datacenters");
    for datacenter in ["east", "east", "west", "west"] {
        cluster.add(&["--dc", datacenter]);
    }
    let addresses: Vec<_> = cluster.nodes().iter().map(|node| node.address).collect();
    let replication = |map: &str| format!("{{'class': 'NetworkTopologyStrategy', {map}}}");
    let mut east = Client::connect(addresses[0]);
    east.query(&format!("CREATE KEYSPACE ks WITH replication = {}", replication("'east': 2")), Quorum).unwrap();
    east.query("CREATE TABLE ks.t (k int PRIMARY KEY)", Quorum).unwrap();
    for key in 0..ROWS {
        east.query(&format!("INSERT INTO ks.t (k) VALUES ({key})"), LocalQuorum).unwrap();
    }
    let both = replication("'east': 2, 'west': 2");
    east.query(&format!("ALTER KEYSPACE ks WITH replication = {both}"), Quorum).unwrap();
    // Meanwhile nothing is missing anywhere.
    let mut west = Client::connect(addresses[2]);
    assert_eq!(count(&mut west, Quorum).unwrap(), ROWS);
    let is_moving = || addresses.iter().any(|node| Exposition::of(*node).value("starling_ranges_moving") != Some(0.0));
    wait_until("the second datacenter has its data", || !is_moving());
    assert_eq!(count(&mut west, EachQuorum).unwrap(), ROWS);

    cluster.node(0).kill();
    cluster.node(1).kill();
    wait_until_seen(&addresses[2..], &addresses[..2], false);
    assert_eq!(count(&mut west, LocalQuorum).unwrap(), ROWS);
    west.query("INSERT INTO ks.t (k) VALUES (-1)", LocalQuorum).unwrap();
    for level in [EachQuorum, Quorum] {
        let refused = west.query("INSERT INTO ks.t (k) VALUES (-2)", level);
        assert!(is_unavailable(&refused), "{level}: {refused:?}");
    }
    for number in 0..2 {
        cluster.node(number).begin();
    }
    (0..2).for_each(|number| cluster.node(number).wait_until_ready());
    let mut east = Client::connect(addresses[0]);
    wait_until("the first one has what it missed", || count(&mut east, LocalQuorum).is_ok_and(|rows| rows == ROWS + 1));
}
