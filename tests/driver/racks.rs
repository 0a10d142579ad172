//! A session that prefers a rack.

#[path = "../../driver/examples/documented/rack.rs"]
mod example;

use starling_driver::{ConsistencyLevel, DriverError, Session};

use super::run;
use crate::harness::{Cluster, Exposition, wait_until, wait_until_async};

const SCHEMA: &str = "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'eu': 3};
    CREATE TABLE ks.t (k int PRIMARY KEY)";
const KEYS: i32 = 30;

/// The rack of the node that coordinates a statement without a token.
async fn coordinator_rack(session: &Session) -> String {
    session.cql("SELECT rack FROM system.local", ()).one::<(String,)>().await.unwrap().0
}

async fn read_all_keys(session: &Session) {
    for key in 0..KEYS {
        let select = session.cql("SELECT k FROM ks.t WHERE k = ?", (key,)).consistency(ConsistencyLevel::One);
        assert_eq!(select.one::<(i32,)>().await.unwrap(), (key,));
    }
}

/// The number of prepared reads that a node has coordinated as a replica.
fn coordinated_reads(cluster: &Cluster, node: usize) -> i32 {
    let labels = [("operation", "read"), ("prepared", "true")];
    Exposition::of(cluster.address(node)).sum("starling_requests_local_total", &labels) as i32
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_go_to_the_preferred_rack_unless_its_node_is_down() {
    let mut cluster = Cluster::new("driver-racks");
    for rack in ["a", "b", "c"] {
        cluster.add(&["--dc", "eu", "--rack", rack]);
    }
    let host = cluster.address(0).to_string();
    let session = example::connect(&host, "b").await.unwrap();
    run(&session, SCHEMA).await;
    for key in 0..KEYS {
        session.cql("INSERT INTO ks.t (k) VALUES (?)", (key,)).consistency(ConsistencyLevel::All).run().await.unwrap();
    }
    read_all_keys(&session).await;
    let reads = || [0, 1, 2].map(|node| coordinated_reads(&cluster, node));
    wait_until("all reads are counted", || reads().iter().sum::<i32>() >= KEYS);
    assert_eq!(reads(), [0, KEYS, 0]);
    for _ in 0..3 {
        assert_eq!(coordinator_rack(&session).await, "b");
    }

    cluster.node(1).kill();
    read_all_keys(&session).await;
    let late_session = example::connect(&host, "b").await.unwrap();
    assert_ne!(coordinator_rack(&late_session).await, "b");

    cluster.node(1).start();
    wait_until_async("the session uses its rack again", async || coordinator_rack(&session).await == "b").await;
}

#[tokio::test]
async fn connecting_fails_if_the_preferred_rack_has_no_node() {
    let mut cluster = Cluster::new("driver-unknown-rack");
    let host = cluster.add(&["--dc", "eu", "--rack", "a"]).address.to_string();
    let error = example::connect(&host, "A").await.unwrap_err();
    assert!(matches!(&error, DriverError::UnknownRack { known_racks, .. } if known_racks == &["a"]), "{error}");
}
