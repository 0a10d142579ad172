//! Today's nodes start on the data folders of three nodes of an earlier release and show every value.
//!
//! With STARLING_BLESS set the folders are made anew, by the program that STARLING_RELEASED_PROGRAM names.

use starling_driver::{ConsistencyLevel, QueryOptions, Session, SessionOptions};

use super::{data, downgrade, packed, released_program, upgrade};
use crate::harness::{Cluster, Exposition, http_get, wait_until};

/// The nodes' addresses are part of the data: 127.253.1.1 to 127.253.1.3, where no other test is.
const BLOCK: u8 = 1;
const CLUSTER: &str = "released-1";

fn folders(cluster: &Cluster) -> Vec<String> {
    (0..3).map(|index| format!("data-{}", cluster.address(index))).collect()
}

async fn connect(cluster: &Cluster, index: usize) -> Session {
    Session::connect(vec![cluster.address(index).to_string()], SessionOptions::default()).await.unwrap()
}

/// Writes the data set with nodes of the first release, and packs what they leave behind.
async fn make_data() {
    let mut cluster = Cluster::at(CLUSTER, BLOCK);
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        downgrade(&mut node);
        cluster.add_prepared(node);
    }
    let session = connect(&cluster, 0).await;
    let all = QueryOptions::default().consistency(ConsistencyLevel::All);
    for statement in data::first_statements() {
        session.query(&statement, &[], &all).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    // What lives for a second is over.
    std::thread::sleep(std::time::Duration::from_secs(2));
    cluster.node(2).kill();
    let alive = |index: usize| Exposition::of(cluster.address(index)).value("starling_members_alive");
    wait_until("the third node is seen down", || alive(0) == Some(2.0) && alive(1) == Some(2.0));
    let quorum = QueryOptions::default().consistency(ConsistencyLevel::Quorum);
    for statement in data::HINTED {
        session.query(statement, &[], &quorum).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    let contents = data::contents(&session, ConsistencyLevel::Quorum).await;
    assert!(Exposition::of(cluster.address(0)).sum("starling_hints_pending", &[]) > 0.0);
    // One ends in order, one does not: what it has is in its log alone.
    cluster.node(1).stop();
    cluster.node(0).kill();
    packed::pack(cluster.folder(), &folders(&cluster), &packed::file("version-1.tar.gz"));
    std::fs::write(packed::file("version-1.txt"), contents).unwrap();
}

fn hints_pending(cluster: &Cluster) -> f64 {
    (0..3).map(|index| Exposition::of(cluster.address(index)).sum("starling_hints_pending", &[])).sum()
}

/// Each node alone has everything, its own replicas first.
async fn check(cluster: &Cluster, when: &str) {
    wait_until("all hints are delivered", || hints_pending(cluster) == 0.0);
    let expected = std::fs::read_to_string(packed::file("version-1.txt")).unwrap();
    for index in 0..3 {
        let session = connect(cluster, index).await;
        for level in [ConsistencyLevel::One, ConsistencyLevel::All] {
            let found = data::contents(&session, level).await;
            assert_eq!(found, expected, "{when}, node {index} at {level:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_version_1_opens_whole() {
    if std::env::var_os("STARLING_BLESS").is_some() && released_program().is_some() {
        make_data().await;
    }
    let mut cluster = Cluster::at(CLUSTER, BLOCK);
    packed::unpack(&packed::file("version-1.tar.gz"), cluster.folder());
    for _ in 0..3 {
        // They know each other already: none is ready before a majority is there.
        let mut node = cluster.prepare(&[]);
        upgrade(&mut node);
        node.begin();
        cluster.add_begun(node);
    }
    (0..3).for_each(|index| cluster.node(index).wait_until_ready());
    check(&cluster, "after the upgrade").await;
    wait_until("the newer format is written", || {
        (0..3).all(|index| {
            http_get(cluster.address(index), "/v1/log").is_some_and(|(_, log)| log.contains("format-version"))
        })
    });
    for index in 0..3 {
        cluster.node(index).kill();
    }
    (0..3).for_each(|index| cluster.node(index).begin());
    (0..3).for_each(|index| cluster.node(index).wait_until_ready());
    check(&cluster, "in the newer format").await;
}
