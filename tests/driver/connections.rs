//! Protocol versions, compression, and a cluster that changes its addresses.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use starling_driver::{Compression, ProtocolVersion, QueryOptions, Row, Session};

use super::{Server, run};
use crate::harness::{Cluster, wait_until_async};

#[tokio::test]
async fn each_framing_carries_small_and_large_values_and_notices_a_new_column() {
    let server = Server::start("driver-framings").await;
    let admin = server.connect("CREATE TABLE t (k int PRIMARY KEY, v blob)").await;
    // Several segments of version 5. The first half can be compressed, the second cannot.
    let noise =
        (0..150_000_u64).map(|index| (index.wrapping_mul(index).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8);
    let large: Vec<u8> = std::iter::repeat_n(7, 150_000).chain(noise).collect();
    let framings = [ProtocolVersion::V4, ProtocolVersion::V5]
        .map(|version| [(version, Compression::None), (version, Compression::Lz4)]);
    for (index, (version, compression)) in framings.concat().into_iter().enumerate() {
        let builder = server.builder.clone().protocol_version(version).compression(compression).connections_per_node(2);
        let session = builder.connect().await.unwrap();
        let select = async |key: usize| session.cql("SELECT * FROM t WHERE k = ?", (key,)).one::<Row>().await.unwrap();
        for value in [&large[..0], &large[..100], &large[..]] {
            session.cql("INSERT INTO t (k, v) VALUES (?, ?)", (index, value)).run().await.unwrap();
            assert!(
                select(index).await.get::<Vec<u8>>("v").unwrap() == value,
                "{version:?} {compression:?} {}",
                value.len()
            );
        }
        run(&admin, &format!("ALTER TABLE t ADD a{index} int; UPDATE t SET a{index} = 5 WHERE k = {index}")).await;
        for _ in 0..2 {
            assert_eq!(select(index).await.get::<i32>(&format!("a{index}")).unwrap(), 5, "{version:?}");
        }
    }
    assert_eq!(server.builder.clone().connect_to_node().await.unwrap().protocol_version(), Some(5));
    assert!(admin.with_tracing().cql("SELECT k FROM t", ()).run().await.unwrap().trace_id().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_recovers_after_every_node_has_moved() {
    let mut cluster = Cluster::of("driver-moved", 2);
    let current = Arc::new(Mutex::new(cluster.address(0)));
    let named = current.clone();
    let resolve = move |_, port| std::future::ready(Ok(vec![SocketAddr::new((*named.lock().unwrap()).into(), port)]));
    let session = Session::builder(["db"]).resolve_names(resolve).connect().await.unwrap();
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 2}";
    run(
        &session,
        &format!("CREATE KEYSPACE ks WITH replication = {replication}; CREATE TABLE ks.t (k int PRIMARY KEY)"),
    )
    .await;
    session.cql("INSERT INTO ks.t (k) VALUES (?)", (1,)).run().await.unwrap();

    // The old processes are frozen, so their connections stay open and silent, as when a machine vanishes. New processes start
    // from copies of their data.
    let (moved, began) = ([cluster.address(2), cluster.address(3)], Instant::now());
    cluster.nodes().iter().for_each(|node| node.pause());
    for index in 0..2 {
        let mut node = cluster.prepare(&["--seed", &moved[0].to_string()]);
        assert!(
            Command::new("cp")
                .arg("-a")
                .args([&cluster.node(index).data_dir, &node.data_dir])
                .status()
                .unwrap()
                .success()
        );
        node.begin();
        cluster.add_begun(node);
    }
    (2..4).for_each(|index| cluster.node(index).wait_until_ready());
    println!("The nodes are ready at their new addresses after {:.1?}.", began.elapsed());
    *current.lock().unwrap() = moved[1];
    wait_until_async("the session has found both nodes", async || {
        let select =
            session.cql("SELECT k FROM ks.t WHERE k = ?", (1,)).options(QueryOptions::default().timeout_ms(1_000));
        let members = session.cluster().members().to_vec();
        select.one::<(i32,)>().await.is_ok()
            && members.iter().all(|member| moved.map(Into::into).contains(&member.rpc_address))
    })
    .await;
    println!("The session has recovered after {:.1?}.", began.elapsed());
}

#[tokio::test]
async fn a_prepared_schema_change_stays_in_its_keyspace() {
    let cluster = Cluster::of("driver-prepared-keyspace", 1);
    for version in [ProtocolVersion::V4, ProtocolVersion::V5] {
        let session = Session::builder(cluster.contact_points()).protocol_version(version).connect().await.unwrap();
        let (own, options) = (format!("own_{version:?}").to_lowercase(), QueryOptions::default());
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
        run(&session, &format!("CREATE KEYSPACE {own} WITH replication = {replication}; USE {own}")).await;
        let create = session.prepare("CREATE TABLE t (k int PRIMARY KEY)").await.unwrap();
        let describe = session.prepare("DESCRIBE TABLE t").await.unwrap();
        run(&session, "USE system").await;
        session.execute(&create, &[], &options).await.unwrap();
        session.execute(&describe, &[], &options).await.unwrap();
        run(&session, &format!("SELECT k FROM {own}.t")).await;
    }
}
