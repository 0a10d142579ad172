//! Indexes are refused until the cluster writes the format that has them.

use starling_cql_lite::protocol::CqlError;

use super::{ask, create_keyspace, keys_where, numbers, run};
use crate::harness::{Cluster, admin_ok, wait_until};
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

#[test]
fn a_vector_index_from_before_version_7_stays_exact_until_it_is_created_again() {
    const PLAIN: &str = "CREATE INDEX IF NOT EXISTS by_v ON ks.t (v) USING 'sai'";
    const EXACT: &str = "CREATE INDEX IF NOT EXISTS by_w ON ks.t (w) USING 'sai' WITH OPTIONS = {'search': 'exact'}";
    const SEARCH: &str = "SELECT k FROM ks.t ORDER BY v ANN OF [1, 2] LIMIT 1";
    let mut cluster = Cluster::new("indexes-upgrade-vectors");
    let mut node = cluster.prepare(&[]);
    node.set_environment(LIMIT, "6");
    let address = cluster.add_prepared(node).address;
    create_keyspace(address, 1);
    let table = "CREATE TABLE IF NOT EXISTS ks.t (k int PRIMARY KEY, v vector<float, 2>, w vector<float, 2>)";
    run(
        address,
        [table, PLAIN, "INSERT INTO ks.t (k, v) VALUES (1, [1, 0])", "INSERT INTO ks.t (k, v) VALUES (2, [0, 1])"],
    );
    let refusal = ask(&mut Client::connect(address), EXACT);
    assert!(matches!(&refusal, Err(CqlError::Invalid(text)) if text.contains("Upgrade all nodes")), "{refusal:?}");
    assert_eq!(numbers(address, SEARCH), [2]);

    assert!(cluster.node(0).stop().success());
    cluster.node(0).remove_environment(LIMIT);
    cluster.node(0).start();
    let mut client = Client::connect(address);
    wait_until("the option is accepted", || ask(&mut client, EXACT).is_ok());
    let kinds = || {
        let report = admin_ok(address, &["indexes"]);
        let lines = report.lines().filter(|line| line.starts_with("ks."));
        lines.map(|line| line.split_whitespace().last().unwrap().to_owned()).collect::<Vec<String>>()
    };
    assert_eq!((numbers(address, SEARCH), kinds()), (vec![2], vec!["exact".to_owned(); 2]));
    run(address, ["DROP INDEX IF EXISTS ks.by_v", PLAIN]);
    assert_eq!((numbers(address, SEARCH), kinds()), (vec![2], vec!["auto".to_owned(), "exact".to_owned()]));
}
