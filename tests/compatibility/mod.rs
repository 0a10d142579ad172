//! What earlier releases offered is still there (docs/manual/compatibility.md). For each kind `released` has a list, and a
//! test here that names what is gone or has changed.

mod cases;
mod closed_cluster;
mod commands;
mod driver;
mod driver_changes;
pub mod http;
mod lists;
mod metrics;
mod node_paths;
mod settings;
mod shell;
mod statements;
mod tables;
mod typed_driver;

use starling_driver::{ConsistencyLevel, QueryOptions, Row, Session, SessionOptions};

use crate::harness::{Cluster, Exposition, wait_until, wait_until_async};

/// Checks everything that needs a running node, on one cluster. The second node gives the first node a peer to report.
/// It is in a datacenter of its own, so that clients do not use it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_statements_tables_routes_metrics_and_shell() {
    let mut cluster = Cluster::of("compatibility", 1);
    cluster.add(&["--dc", "elsewhere"]);
    let first = cluster.address(0);
    let defaults = QueryOptions::default().consistency(ConsistencyLevel::One);
    let options = SessionOptions { defaults, ..SessionOptions::default() };
    let session = Session::connect([&cluster.contact_points()[0]], options).await.unwrap();
    let mut broken = statements::check("statements", &session).await;
    broken.extend(tables::check(&session).await);
    broken.extend(shell::check(first).await);

    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 2}";
    run(&session, &format!("CREATE KEYSPACE kept WITH replication = {replication}")).await;
    run(&session, "CREATE TABLE kept.t (k int PRIMARY KEY, v int)").await;
    run(&session, "CREATE INDEX ON kept.t (v)").await;
    run(&session, "INSERT INTO kept.t (k, v) VALUES (2, 2)").await;
    // This keyspace lacks a quorum, so the health report has a problem to show.
    run(&session, "CREATE KEYSPACE short WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 5}")
        .await;
    run(&session, "CREATE TABLE short.t (k int PRIMARY KEY)").await;
    create_derived_data(&session).await;
    wait_until("the problem is an event", || http::get(first, "/v1/events").to_string().contains("short"));
    wait_until_async("the recall is sampled", async || {
        run(&session, "SELECT k FROM kept.captured ORDER BY at ANN OF [1, 1] LIMIT 1").await;
        Exposition::of(first).sum("starling_index_recall_expected_rows_total", &[]) > 0.0
    })
    .await;
    wait_until("the consumer group is reported", || {
        http::get(first, "/v1/reports/stream_groups")["rows"][0].is_object()
    });
    broken.extend(http::check_maintenance(first));
    run(&session, "DROP KEYSPACE short").await;
    cluster.node(1).pause();
    run(&session, "INSERT INTO kept.t (k) VALUES (1)").await;
    wait_until("a hint is kept", || http::get(first, "/v1/hints").to_string().contains("host_id"));
    broken.extend(metrics::check(first));
    broken.extend(http::check_looks(first));

    cluster.node(1).resume();
    run(&session, "DROP KEYSPACE kept").await;
    let host_id = cluster.node(1).ready("host_id");
    broken.extend(http::check_changes(first, &host_id));
    lists::assert_none(&broken);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_keeps_the_routes_of_a_recovery() {
    let mut cluster = Cluster::of("compatibility-recovery", 2);
    let options = SessionOptions::default();
    let session = Session::connect([&cluster.contact_points()[0]], options).await.unwrap();
    run(&session, "CREATE KEYSPACE kept WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}").await;
    run(&session, "CREATE TABLE kept.t (k int PRIMARY KEY)").await;
    let lost_host_id = cluster.node(1).ready("host_id");
    // With another boot id the first node may have lost the end of its log, and the second one, which it would ask, is gone.
    let boot_id_file = cluster.nodes()[0].data_dir.with_extension("boot");
    std::fs::write(&boot_id_file, "first").unwrap();
    cluster.node(0).set_environment("STARLING_COMMITLOG_SYNC", "periodic");
    cluster.node(0).set_environment("STARLING_BOOT_ID_FILE", boot_id_file.to_str().unwrap());
    cluster.node(0).kill_and_restart();
    cluster.node(1).kill();
    cluster.node(0).kill();
    std::fs::write(&boot_id_file, "second").unwrap();
    cluster.node(0).start();
    lists::assert_none(&http::check_recovery(cluster.address(0), &lost_host_id));
}

/// Some reports and metrics appear only with a view, a consumer group, or an approximate search.
async fn create_derived_data(session: &Session) {
    for statement in [
        "CREATE TABLE kept.captured (k int PRIMARY KEY, v int, at vector<float, 2>) \
         WITH cdc = {'enabled': true, 'shards': 1}",
        "CREATE INDEX ON kept.captured (at) USING 'sai' WITH OPTIONS = {'search': 'approximate'}",
        "CREATE MATERIALIZED VIEW kept.by_v AS SELECT * FROM kept.captured \
         WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
        "INSERT INTO kept.captured (k, v, at) VALUES (1, 1, [1, 0])",
    ] {
        run(session, statement).await;
    }
    let mut consumer = session.changes::<Row>("kept", "captured").group("kept").start().await.unwrap();
    consumer.next_batch().await.unwrap();
    consumer.close().await.unwrap();
}

async fn run(session: &Session, statement: &str) {
    let done = session.query(statement, &[], &QueryOptions::default()).await;
    done.unwrap_or_else(|error| panic!("{statement}: {error}"));
}
