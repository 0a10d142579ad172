//! The extra contents of data sets from format version 7 on: materialized views, change streams with a consumer group, and an
//! approximate vector index. The table of [`super::killed_under_load`] has a view and a stream too.

use std::collections::{BTreeMap, BTreeSet};

use starling_driver::ConsistencyLevel::{All, Quorum};
use starling_driver::Session;
use starling_driver::changes::Change;

use super::data::{self, KEEP};
use crate::harness::{Cluster, Exposition, HANG_GUARD, wait_until_async};

/// Changes are kept for 20 years, which is the maximum.
const CAPTURE: &str = "cdc = {'enabled': true, 'ttl': 630720000, 'shards': 2}";
/// The vectors are the points of a square grid with this side. They do not fit into one list of the index.
const GRID_SIDE: i32 = 30;

/// Run while the third node is down. The consumer group has not seen these changes.
const HINTED: &[&str] = &[
    "UPDATE derived.members SET city = 'York' WHERE id = 2",
    "DELETE FROM derived.members WHERE id = 3",
    "UPDATE derived.points SET at = [50, 50] WHERE k = 0",
    "DELETE FROM derived.points WHERE k = 1",
];

/// Queries that must return the same results as on the release.
pub const QUERIES: &[&str] = &[
    "SELECT * FROM derived.by_city",
    "SELECT id FROM derived.by_city WHERE city = 'York'",
    "SELECT view_name, base_table_name, where_clause FROM system_schema.views",
    "SELECT keyspace_name, view_name FROM system.built_views",
    "SELECT shard, sequence, change_id, operation, stamp, id, city FROM derived.members_changes \
     WHERE operation IN ('insert', 'update', 'delete') ALLOW FILTERING",
    "SELECT index_name, options FROM system_schema.indexes WHERE keyspace_name = 'derived'",
    "SELECT k FROM derived.points ORDER BY at ANN OF [0.3, 0.1] LIMIT 3",
    "SELECT k FROM derived.points ORDER BY at ANN OF [20.3, 11.1] LIMIT 3",
    "SELECT k FROM derived.points ORDER BY at ANN OF [49, 48] LIMIT 2",
];

/// Run while all nodes are up.
pub async fn write(session: &Session) {
    let statements = [
        "CREATE KEYSPACE derived WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        &format!("CREATE TABLE derived.members (id int PRIMARY KEY, city text) WITH {KEEP} AND {CAPTURE}"),
        "UPDATE derived.members SET city = 'Leeds' WHERE id IN (2, 3)",
        "CREATE MATERIALIZED VIEW derived.by_city AS SELECT * FROM derived.members \
         WHERE city IS NOT NULL AND id IS NOT NULL PRIMARY KEY (city, id) WITH CLUSTERING ORDER BY (id DESC)",
        "INSERT INTO derived.members (id, city) VALUES (1, 'York')",
        &format!("ALTER TABLE busy.numbers WITH {CAPTURE}"),
        "CREATE MATERIALIZED VIEW busy.by_number AS SELECT * FROM busy.numbers \
         WHERE n IS NOT NULL AND k IS NOT NULL PRIMARY KEY (n, k)",
        &format!("CREATE TABLE derived.points (k int PRIMARY KEY, at vector<float, 2>) WITH {KEEP}"),
        "CREATE INDEX ON derived.points (at) USING 'sai' \
         WITH OPTIONS = {'similarity_function': 'euclidean', 'search': 'approximate'}",
    ];
    data::run(session, &statements, All).await;
    let insert = |k| format!("INSERT INTO derived.points (k, at) VALUES ({k}, [{}, {}])", k % GRID_SIDE, k / GRID_SIDE);
    data::run(session, &Vec::from_iter((0..GRID_SIDE * GRID_SIDE).map(insert)), All).await;
    consume(session, 3).await;
    wait_for_count(session, "system.built_views", 2).await;
    // A consumer waits until the stream has started.
    session.changes::<(i32, i64)>("busy", "numbers").initial_scan().start().await.unwrap().next_batch().await.unwrap();
}

/// Run while the third node is down.
pub async fn write_hinted(session: &Session) {
    data::run(session, HINTED, Quorum).await;
    let changes = "derived.members_changes WHERE operation IN ('insert', 'update', 'delete') ALLOW FILTERING";
    wait_for_count(session, changes, 5).await;
}

async fn wait_for_count(session: &Session, rows: &str, count: i64) {
    let query = format!("SELECT count(*) FROM {rows}");
    wait_until_async(&query, async || session.cql(&query, ()).one::<(i64,)>().await.unwrap() == (count,)).await;
}

/// Reads the group's events until so many rows have changed, and commits them. Returns the city of each changed row.
async fn consume(session: &Session, rows: usize) -> BTreeMap<i32, Option<String>> {
    let mut consumer = session.changes::<(i32, String)>("derived", "members").group("copy").start().await.unwrap();
    let mut cities = BTreeMap::new();
    while cities.len() < rows {
        for event in tokio::time::timeout(HANG_GUARD, consumer.next_batch()).await.unwrap().unwrap() {
            match event.change {
                Change::Upserted { row: (id, city), .. } => cities.insert(id, Some(city)),
                Change::Deleted { key } => cities.insert(key.get("id").unwrap(), None),
                Change::Truncated => panic!("the table was never truncated"),
            };
        }
    }
    consumer.close().await.unwrap();
    cities
}

/// Checks that the view and the stream have the writes that were in flight when the nodes were killed.
pub async fn check_last_writes(session: &Session) {
    let rows = async |table: &str| {
        let query = format!("SELECT k, n FROM busy.{table}");
        BTreeSet::from_iter(session.cql(&query, ()).consistency(All).all::<(Option<i32>, Option<i64>)>().await.unwrap())
    };
    let table = rows("numbers").await;
    assert_eq!(rows("by_number").await, table);
    wait_until_async("the stream has every row", async || table.is_subset(&rows("numbers_changes").await)).await;
}

/// Checks that the group continues at its stored position, and that the view and the index take new writes.
pub async fn check_new_writes(cluster: &Cluster, session: &Session) {
    let writes = [
        "INSERT INTO derived.members (id, city) VALUES (4, 'York')",
        "INSERT INTO derived.points (k, at) VALUES (-1, [60, 60])",
    ];
    data::run(session, &writes, All).await;
    let york = || Some("York".to_owned());
    assert_eq!(consume(session, 3).await, BTreeMap::from([(2, york()), (3, None), (4, york())]));
    let keys = async |query: &str| session.cql(query, ()).all::<(i32,)>().await.unwrap();
    assert_eq!(keys("SELECT id FROM derived.by_city WHERE city = 'York'").await, [(4,), (2,), (1,)]);
    assert_eq!(keys("SELECT k FROM derived.points ORDER BY at ANN OF [70, 70] LIMIT 2").await, [(-1,), (0,)]);
    let metrics = Exposition::of(cluster.address(0));
    assert!(metrics.sum("starling_index_vector_approximations_total", &[]) > 0.0, "no search has used the lists");
}
