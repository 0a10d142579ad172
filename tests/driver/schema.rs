//! Schema metadata. These tests also run against Cassandra, see [`super::SERVER_VARIABLE`].

use starling_driver::ClusteringOrder::{Ascending, Descending};
use starling_driver::ColumnKind::{Clustering, PartitionKey, Regular, Static};

use super::{Server, run};

const SCHEMA: &str = "CREATE TYPE address (zip int, \"Street\" text);
    CREATE TABLE \"Events\" (z int, y text, x timestamp, w int, owner text STATIC, \"Labels\" map<text, int>,
        homes list<frozen<address>>, look vector<float, 2>, size int, PRIMARY KEY ((z, y), x, w))
        WITH CLUSTERING ORDER BY (x DESC, w ASC);
    CREATE TABLE plain (k int PRIMARY KEY);
    CREATE INDEX by_size ON \"Events\" (size) USING 'sai';
    CREATE INDEX by_label ON \"Events\" (keys(\"Labels\"))";

#[tokio::test]
async fn metadata_describes_columns_indexes_and_types() {
    let server = Server::start("driver-metadata").await;
    let session = server.connect(SCHEMA).await;
    let keyspace = session.keyspace_metadata("driver_metadata").await.unwrap().unwrap();
    assert!(keyspace.durable_writes && keyspace.replication["class"].ends_with("SimpleStrategy"), "{keyspace:?}");
    assert_eq!(keyspace.replication["replication_factor"], "1");
    assert_eq!(keyspace.tables.keys().collect::<Vec<_>>(), ["Events", "plain"]);
    let fields = [("zip", "int"), ("Street", "text")].map(|(name, cql_type)| (name.to_owned(), cql_type.to_owned()));
    assert_eq!(keyspace.types["address"].fields, fields);

    let table = session.table_metadata("driver_metadata", "Events").await.unwrap().unwrap();
    assert_eq!(table, keyspace.tables["Events"]);
    let columns = table.columns.iter().map(|column| {
        (column.name.as_str(), column.cql_type.as_str(), column.kind, column.position, column.clustering_order)
    });
    let expected = [
        ("z", "int", PartitionKey, Some(0), None),
        ("y", "text", PartitionKey, Some(1), None),
        ("x", "timestamp", Clustering, Some(0), Some(Descending)),
        ("w", "int", Clustering, Some(1), Some(Ascending)),
        ("owner", "text", Static, None, None),
        ("Labels", "map<text, int>", Regular, None, None),
        ("homes", "list<frozen<address>>", Regular, None, None),
        ("look", "vector<float, 2>", Regular, None, None),
        ("size", "int", Regular, None, None),
    ];
    assert_eq!(columns.collect::<Vec<_>>(), expected);
    assert!(table.partition_key().eq(&table.columns[..2]) && table.clustering_key().eq(&table.columns[2..4]));
    let indexes = table.indexes.iter().map(|index| (index.name.as_str(), index.kind.as_str(), index.target()));
    let expected = [("by_label", "COMPOSITES", Some("keys(\"Labels\")")), ("by_size", "CUSTOM", Some("size"))];
    assert_eq!(indexes.collect::<Vec<_>>(), expected);
    assert!(keyspace.tables["plain"].indexes.is_empty());
}

#[tokio::test]
async fn metadata_follows_schema_changes_and_is_none_for_unknown_names() {
    let server = Server::start("driver-changes").await;
    let session = server.connect("CREATE TABLE t (k int PRIMARY KEY, old int)").await;
    let table = async |keyspace: &str, name: &str| session.table_metadata(keyspace, name).await.unwrap();
    assert!(table("driver_changes", "t").await.unwrap().column("old").is_some());
    run(&session, "ALTER TABLE t DROP old; ALTER TABLE t ADD added text").await;
    let altered = table("driver_changes", "t").await.unwrap();
    assert!(altered.column("old").is_none() && altered.column("added").is_some(), "{altered:?}");

    for (keyspace, name) in [("driver_changes", "T"), ("driver_changes", ""), ("it's missing", "t"), ("", "t")] {
        assert_eq!(table(keyspace, name).await, None, "{keyspace}.{name}");
    }
    for keyspace in ["it's missing", ""] {
        assert_eq!(session.keyspace_metadata(keyspace).await.unwrap(), None);
    }
}

#[tokio::test]
async fn keyspaces_are_listed_and_system_keyspaces_can_be_read() {
    let server = Server::start("driver-keyspaces").await;
    let session = server.connect("CREATE TABLE t (k int PRIMARY KEY)").await;
    let names = session.keyspace_names().await.unwrap();
    assert!(names.is_sorted() && names.contains(&"driver_keyspaces".to_owned()), "{names:?}");
    // On a shared server, other tests drop their keyspaces at any time.
    for name in names.iter().filter(|name| name.starts_with("system")) {
        let keyspace = session.keyspace_metadata(name).await.unwrap().unwrap();
        assert!(keyspace.tables.values().all(|table| table.partition_key().next().is_some()), "{name}");
    }
    assert!(session.table_metadata("system_schema", "columns").await.unwrap().is_some());
}
