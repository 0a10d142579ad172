//! The schemas and features of a cluster work on a test node.

use starling_driver::changes::{Change, Start};
use starling_driver::testing::TestNode;
use starling_driver::{ConsistencyLevel, Row};

use super::connect;
use crate::harness::{program, wait_until};
use crate::operators::Client;

fn start() -> (Client, TestNode) {
    let node = TestNode::builder().binary(program()).datacenter("eu").start().unwrap();
    (connect(&node.address().to_string()), node)
}

#[test]
fn keyspaces_for_large_clusters_work_at_quorum() {
    use ConsistencyLevel::{All, EachQuorum, LocalQuorum, Quorum};
    let (client, node) = start();
    assert_eq!(
        client.lines("SELECT data_center, rpc_port FROM system.local"),
        [format!("eu | {}", node.address().port())]
    );
    for (name, replication, is_rewritten) in [
        ("simple", "'SimpleStrategy', 'replication_factor': 3", true),
        ("everywhere", "'org.apache.cassandra.locator.NetworkTopologyStrategy', 'replication_factor': '3'", true),
        ("named", "'NetworkTopologyStrategy', 'eu': 3, 'us': 3, 'asia': 0", true),
        ("elsewhere", "'NetworkTopologyStrategy', 'us': 1", true),
        ("fitting", "'NetworkTopologyStrategy', 'eu': 1", false),
    ] {
        let created = client.run(&format!("CREATE KEYSPACE {name} WITH replication = {{'class': {replication}}}"));
        let warning = format!("This is a test node, so the keyspace {name} has one replica, in the datacenter eu");
        assert_eq!(created.warnings(), Vec::from_iter(is_rewritten.then_some(warning)));
        client.run(&format!("CREATE TABLE {name}.t (k int PRIMARY KEY)"));
        client.run(&format!("ALTER KEYSPACE {name} WITH replication = {{'class': {replication}}}"));
        for (key, level) in [Quorum, LocalQuorum, EachQuorum, All].into_iter().enumerate() {
            let run =
                |cql: String| client.runtime.block_on(client.session.cql(&cql, ()).consistency(level).run()).unwrap();
            run(format!("INSERT INTO {name}.t (k) VALUES ({key})"));
            assert_eq!(run(format!("SELECT k FROM {name}.t WHERE k = {key}")).rows().len(), 1);
        }
        assert!(client.run(&format!("INSERT INTO {name}.t (k) VALUES (9) IF NOT EXISTS")).was_applied().unwrap());
    }
}

#[test]
fn a_keyspace_that_every_cluster_refuses_is_refused() {
    let (client, _node) = start();
    for (replication, reason) in [
        ("'SimpleStrategy', 'replication_factor': 3, 'eu': 3", "Unrecognized strategy option {eu}"),
        ("'NetworkTopologyStrategy', 'eu': 'three', 'us': 3", "must be numeric"),
        ("'NetworkTopologyStrategy', 'eu': 0", "at least one datacenter"),
        ("'Simple', 'replication_factor': 3", "Unable to find replication strategy"),
    ] {
        let create = format!("CREATE KEYSPACE k WITH replication = {{'class': {replication}}}");
        let error = client.runtime.block_on(client.session.cql(&create, ()).run()).unwrap_err();
        assert!(error.to_string().contains(reason), "{replication}: {error}");
    }
}

#[test]
fn transactions_views_searches_and_streams_work_at_once() {
    let (client, _node) = start();
    for statement in [
        "CREATE KEYSPACE app WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
        "CREATE TABLE app.balances (account text PRIMARY KEY, balance int) WITH transactional_mode = 'full'",
        "BEGIN TRANSACTION INSERT INTO app.balances (account, balance) VALUES ('ada', 1);
         INSERT INTO app.balances (account, balance) VALUES ('bob', 2); COMMIT TRANSACTION",
        "CREATE TABLE app.notes (id int PRIMARY KEY, author text, body text, look vector<float, 2>) WITH cdc = true",
        "CREATE MATERIALIZED VIEW app.by_author AS SELECT * FROM app.notes WHERE author IS NOT NULL AND id IS NOT NULL
         PRIMARY KEY (author, id)",
        "CREATE INDEX ON app.notes (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'}",
        "CREATE INDEX ON app.notes (look) USING 'sai'",
        "INSERT INTO app.notes (id, author, body, look) VALUES (7, 'ada', 'Tea is brewed', [1, 0])",
    ] {
        client.run(statement);
    }
    assert_eq!(client.lines("SELECT id FROM app.by_author WHERE author = 'ada'"), ["7"]);
    assert_eq!(client.lines("SELECT id FROM app.notes WHERE body : 'brewing'"), ["7"]);
    assert_eq!(client.lines("SELECT id FROM app.notes ORDER BY look ANN OF [1, 1] LIMIT 1"), ["7"]);
    assert_eq!(client.lines("SELECT sum(balance) FROM app.balances WHERE account IN ('ada', 'bob')"), ["3"]);
    let consumer = client.session.changes::<Row>("app", "notes").start_at(Start::Oldest).start();
    let mut consumer = client.runtime.block_on(consumer).unwrap();
    wait_until("the change comes", || {
        let events = client.runtime.block_on(consumer.next_batch()).unwrap();
        events
            .iter()
            .any(|event| matches!(&event.change, Change::Upserted { row, .. } if row.get::<i32>("id").unwrap() == 7))
    });
}
