//! Conditional writes, serial reads, counters and logged batches are refused until all nodes are upgraded.

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::{self, Quorum, Serial};

use super::{downgrade, released_format_version, released_program, upgrade};
use crate::harness::{Cluster, wait_until};
use crate::log::client::{Client, Failure};

/// The newest format version of release 2 (commit 4ac2447), the last without these statements.
const FORMAT_BEFORE: u8 = 5;

const NEW_STATEMENTS: [(&str, ConsistencyLevel); 4] = [
    ("INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS", Quorum),
    ("SELECT v FROM ks.t WHERE k = 1", Serial),
    ("CREATE TABLE IF NOT EXISTS ks.totals (k int PRIMARY KEY, total counter)", Quorum),
    ("BEGIN BATCH INSERT INTO ks.t (k, v) VALUES (2, 2); INSERT INTO ks.t (k, v) VALUES (3, 3); APPLY BATCH", Quorum),
];

/// The message with which a node refuses a statement; `None` if the statement succeeds. Waits out timeouts and
/// unavailable replicas, which follow a restart.
fn refusal(client: &mut Client, cql: &str, level: ConsistencyLevel) -> Option<String> {
    let mut refusal = None;
    wait_until(&format!("`{cql}` is answered"), || {
        match client.query(cql, level) {
            Ok(_) => {}
            Err(Failure::Error(CqlError::Invalid(message))) => refusal = Some(message),
            Err(Failure::Error(error)) if (0x1000..0x2000).contains(&error.code()) => return false,
            Err(failure) => panic!("{cql}: {failure:?}"),
        }
        true
    });
    refusal
}

#[test]
fn transactions_are_refused_until_all_nodes_are_upgraded() {
    let mut cluster = Cluster::new("upgrade-transactions");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        downgrade(&mut node);
        if released_program().is_none() || released_format_version() > FORMAT_BEFORE {
            node.set_environment("STARLING_FORMAT_VERSION_MAX", &FORMAT_BEFORE.to_string());
        }
        cluster.add_prepared(node);
    }
    let mut client = Client::connect(cluster.address(2));
    let keyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
    for statement in [keyspace, "CREATE TABLE ks.t (k int PRIMARY KEY, v int)"] {
        client.query(statement, Quorum).unwrap();
    }
    let upgrade_node = |cluster: &mut Cluster, index: usize| {
        assert!(cluster.node(index).stop().success());
        upgrade(cluster.node(index));
        cluster.node(index).start();
        Client::connect(cluster.address(index))
    };
    for index in 0..2 {
        let mut upgraded = upgrade_node(&mut cluster, index);
        for (cql, level) in NEW_STATEMENTS {
            let message = refusal(&mut upgraded, cql, level).unwrap_or_else(|| panic!("{cql} is not refused"));
            assert!(message.contains("Upgrade all nodes first"), "{cql}: {message}");
        }
    }
    assert!(client.query("SELECT k FROM ks.t", Quorum).unwrap().is_empty(), "a refused statement has written");

    let mut client = upgrade_node(&mut cluster, 2);
    for (cql, level) in NEW_STATEMENTS {
        wait_until(&format!("`{cql}` is accepted"), || refusal(&mut client, cql, level).is_none());
    }
    assert_eq!(client.query("SELECT k FROM ks.t", Quorum).unwrap().len(), 3);
    client.query("UPDATE ks.totals SET total = total + 5 WHERE k = 1", Quorum).unwrap();
    let totals = client.query("SELECT total FROM ks.totals WHERE k = 1", Quorum).unwrap();
    assert_eq!(totals[0][0].as_deref(), Some(&5_i64.to_be_bytes()[..]));
}
