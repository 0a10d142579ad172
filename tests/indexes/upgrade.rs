//! Indexes are refused until the cluster writes the format that has them.

use starling_cql_lite::protocol::CqlError;

use super::{ask, create_keyspace, keys_where, run};
use crate::harness::{Cluster, wait_until};
use crate::log::client::Client;

const LIMIT: &str = "STARLING_FORMAT_VERSION_MAX";
const CREATE: &str = "CREATE INDEX IF NOT EXISTS ON ks.t (v)";

#[test]
fn an_index_is_refused_until_the_upgrade_and_then_finds_the_older_rows() {
    let mut cluster = Cluster::new("indexes-upgrade");
    let mut node = cluster.prepare(&[]);
    node.set_environment(LIMIT, "5");
    let address = cluster.add_prepared(node).address;
    create_keyspace(address, 1);
    run(
        address,
        ["CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, v int)", "INSERT INTO ks.t (k, v) VALUES (1, 7)"],
    );
    let refusal = ask(&mut Client::connect(address), CREATE);
    assert!(matches!(&refusal, Err(CqlError::Invalid(text)) if text.contains("Upgrade all nodes")), "{refusal:?}");

    assert!(cluster.node(0).stop().success());
    cluster.node(0).remove_environment(LIMIT);
    cluster.node(0).start();
    let mut client = Client::connect(address);
    wait_until("the index is accepted", || ask(&mut client, CREATE).is_ok());
    assert_eq!(keys_where(address, "v = 7"), [1]);
}
