//! Statements over a connection: prepared statements after schema changes, warnings, timeouts.

use bytes::Bytes;
use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::{PreparedStatement, Response};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::request::{QueryParameters, Request};
use starling_ring::ConsistencyLevel;
use starling_settings::{Duration, Settings, Size};

use super::fixture::{Client, query, serve};

async fn prepare(client: &mut Client, text: &str) -> PreparedStatement {
    match client.ask(&Request::Prepare { query: text, keyspace: None }).await {
        Response::Prepared(prepared) => prepared,
        other => panic!("{text}: {other:?}"),
    }
}

async fn execute(client: &mut Client, id: &Bytes, skip_metadata: bool) -> Response {
    let parameters = QueryParameters { skip_metadata, ..QueryParameters::new(ConsistencyLevel::One) };
    client.ask(&Request::Execute { id, result_metadata_id: &[], parameters }).await
}

/// Whether a client that relies on the columns from PREPARE is told to prepare the statement again.
async fn must_prepare(client: &mut Client, id: &Bytes) -> bool {
    matches!(execute(client, id, true).await, Response::Error(CqlError::Unprepared { id: named, .. }) if named == *id)
}

/// Runs a prepared statement for a client that knows its columns. Returns the columns if they were sent anyway.
async fn columns_sent(client: &mut Client, id: &Bytes) -> Option<Vec<String>> {
    match execute(client, id, true).await {
        Response::Rows(rows) => Some(rows.metadata.columns?.into_iter().map(|column| column.name).collect()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn result_metadata_is_skipped_only_if_the_client_has_the_current_columns() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    let all = prepare(&mut client, "SELECT * FROM ks.t").await;
    let one = prepare(&mut client, "SELECT v FROM ks.t").await;
    let key = prepare(&mut client, "SELECT k FROM ks.t").await;
    assert_eq!(columns_sent(&mut client, &one.id).await, None);
    client.query("ALTER TABLE ks.t ADD a int").await;
    prepare(&mut client, "SELECT * FROM ks.t").await;
    let expected = ["k", "a", "v"].map(str::to_owned).to_vec();
    assert_eq!(columns_sent(&mut client, &all.id).await, Some(expected));
    assert_eq!(columns_sent(&mut client, &one.id).await, None);
    // Recreate the column with the same name and a different type.
    client.query("DROP TABLE ks.t").await;
    client.query("CREATE TABLE ks.t (k int PRIMARY KEY, v text)").await;
    prepare(&mut client, "SELECT v FROM ks.t").await;
    assert_eq!(columns_sent(&mut client, &one.id).await, Some(vec!["v".to_owned()]));
    client.query("CREATE TABLE ks.u (k int PRIMARY KEY)").await;
    // The new columns are still sent after the next schema change.
    assert_eq!(columns_sent(&mut client, &one.id).await, Some(vec!["v".to_owned()]));
    assert_eq!(columns_sent(&mut client, &key.id).await, None);
}

#[tokio::test]
async fn every_connection_prepares_again_after_the_columns_have_changed() {
    let served = serve(NodeConfig::default()).await;
    let (mut first, mut second) = (served.client().await, served.client().await);
    first.query("CREATE TYPE ks.pair (a int)").await;
    first.query("CREATE TABLE ks.c (k int PRIMARY KEY, v int, p frozen<pair>)").await;
    for (text, changes) in [
        ("SELECT * FROM ks.c", &["ALTER TABLE ks.c ADD a int"][..]),
        ("SELECT * FROM ks.c", &["ALTER TABLE ks.c DROP a"]),
        ("SELECT * FROM ks.c", &["ALTER TABLE ks.c RENAME k TO id"]),
        ("SELECT v FROM ks.c", &["ALTER TABLE ks.c DROP v", "ALTER TABLE ks.c ADD v float"]),
        ("SELECT p FROM ks.c", &["ALTER TYPE ks.pair ADD b int"]),
    ] {
        let id = prepare(&mut first, text).await.id;
        prepare(&mut second, text).await;
        for change in changes {
            first.query(change).await;
        }
        assert_eq!(prepare(&mut first, text).await.id, id, "drivers refuse another id");
        assert!(!must_prepare(&mut first, &id).await, "{changes:?}");
        // A driver shares its prepared statements among its connections, including those that it opens later.
        for client in [&mut second, &mut served.client().await] {
            assert!(must_prepare(client, &id).await, "{changes:?}");
            assert!(must_prepare(client, &id).await, "requests that were sent together are all refused");
            assert!(matches!(execute(client, &id, false).await, Response::Rows(_)), "the response has the columns");
            prepare(client, text).await;
            assert!(!must_prepare(client, &id).await, "{changes:?}");
        }
    }
    let id = prepare(&mut second, "SELECT * FROM ks.c").await.id;
    first.query("ALTER TABLE ks.c WITH comment = 'the same columns'").await;
    assert!(!must_prepare(&mut second, &id).await);
}

#[tokio::test]
async fn use_does_not_change_the_id_of_a_statement_that_names_its_keyspace() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    let named = prepare(&mut client, "SELECT * FROM ks.t").await;
    client.query("USE ks").await;
    let unnamed = prepare(&mut client, "SELECT * FROM t").await;
    assert_eq!(unnamed.result.columns.map(|columns| columns[1].name.clone()), Some("v".to_owned()));
    client.query("USE other").await;
    assert_eq!(prepare(&mut client, "SELECT * FROM ks.t").await.id, named.id);
    let elsewhere = prepare(&mut client, "SELECT * FROM t").await;
    assert_ne!(elsewhere.id, unnamed.id);
    // A prepared statement keeps its keyspace, regardless of later USE statements.
    assert_eq!(columns_sent(&mut client, &unnamed.id).await, Some(vec!["k".to_owned(), "v".to_owned()]));
    assert_eq!(columns_sent(&mut client, &elsewhere.id).await, Some(vec!["k".to_owned(), "w".to_owned()]));
}

#[tokio::test]
async fn aggregation_over_all_partitions_gets_a_warning() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    client.send(&query("SELECT count(*) FROM ks.t")).await;
    assert_eq!(client.frame().await.1.warnings, ["Aggregation query used without partition key"]);
    client.send(&query("SELECT count(*) FROM ks.t WHERE k = 1")).await;
    assert!(client.frame().await.1.warnings.is_empty());
}

#[tokio::test]
async fn a_scan_of_local_data_ends_at_its_deadline() {
    let served = serve(Settings { range_request_timeout: Duration { ms: 0 }, ..Settings::default() }.into()).await;
    let mut client = served.client().await;
    let late = client.ask(&query("SELECT * FROM ks.t")).await;
    assert!(matches!(late, Response::Error(CqlError::ReadTimeout { .. })), "{late:?}");
    client.query("SELECT * FROM ks.t WHERE k = 1").await;
}

#[tokio::test]
async fn a_batch_merges_rows_in_any_order_and_has_a_row_limit() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    client.query("CREATE TABLE ks.w (k int, c int, v int, PRIMARY KEY (k, c))").await;
    let mut batch = String::from("BEGIN BATCH ");
    for c in (0..1_500).rev() {
        batch += &format!("INSERT INTO ks.w (k, c, v) VALUES (1, {c}, {c}); ");
    }
    client.query(&(batch + "APPLY BATCH")).await;
    let Response::Rows(counted) = client.query("SELECT count(*), min(c), max(c), sum(v) FROM ks.w WHERE k = 1").await
    else {
        panic!("no rows");
    };
    let expected = [&1_500_i64.to_be_bytes()[..], &0_i32.to_be_bytes(), &1_499_i32.to_be_bytes()];
    let cells: Vec<&[u8]> = counted.rows[0].iter().flatten().map(|cell| &cell[..]).collect();
    assert_eq!(cells[..3], expected);

    let numbers: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    let numbers = numbers.join(", ");
    let many = format!("DELETE FROM ks.w WHERE k IN ({numbers}) AND c IN ({numbers}); ");
    let refused = client.ask(&query(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", many.repeat(11)))).await;
    assert!(matches!(&refused, Response::Error(CqlError::Invalid(text)) if text.contains("too large")), "{refused:?}");
    client.query(&format!("BEGIN UNLOGGED BATCH {many} APPLY BATCH")).await;
}

#[tokio::test]
async fn batches_above_the_size_thresholds_get_a_warning_or_fail() {
    let (warn, fail) = (Size { bytes: 1_000 }, Size { bytes: 10_000 });
    let settings = Settings { batch_size_warn_threshold: warn, batch_size_fail_threshold: fail, ..Settings::default() };
    let served = serve(settings.into()).await;
    let mut client = served.client().await;
    let batch = |partitions: usize, bytes: usize| {
        let value = "00".repeat(bytes);
        let inserts: Vec<String> =
            (0..partitions).map(|k| format!("INSERT INTO ks.t (k, v) VALUES ({k}, 0x{value})")).collect();
        format!("BEGIN UNLOGGED BATCH {}; APPLY BATCH", inserts.join("; "))
    };
    let mut outcome = async |partitions: usize, bytes: usize| {
        client.send(&query(&batch(partitions, bytes))).await;
        client.frame().await.1
    };
    let quiet = outcome(2, 10).await;
    assert_eq!((quiet.response, quiet.warnings), (Response::Void, Vec::<String>::new()));
    let large = outcome(2, 2_000).await;
    assert_eq!(large.response, Response::Void);
    assert!(large.warnings[0].starts_with("Batch for table [ks.t] is of size "), "{:?}", large.warnings);
    let wide = outcome(11, 1).await;
    assert!(wide.warnings[0].starts_with("Unlogged batch covering 11 partitions detected against table [ks.t]."));
    let refused = outcome(2, 6_000).await.response;
    assert!(
        matches!(&refused, Response::Error(CqlError::Invalid(m)) if m.starts_with("Batch too large")),
        "{refused:?}"
    );
    assert_eq!(outcome(1, 60_000).await.response, Response::Void, "one partition is a mutation like any other");
}

#[tokio::test]
async fn one_key_in_several_tables_of_a_keyspace_is_one_partition_of_a_batch() {
    let settings = Settings {
        batch_size_warn_threshold: Size { bytes: 1_000 },
        batch_size_fail_threshold: Size { bytes: 10_000 },
        max_mutation_size: Size { bytes: 100_000 },
        unlogged_batch_across_partitions_warn_threshold: 2,
        ..Settings::default()
    };
    let served = serve(settings.into()).await;
    let mut client = served.client().await;
    for table in ["ks.u", "other.u"] {
        client.query(&format!("CREATE TABLE {table} (k int PRIMARY KEY, v blob)")).await;
    }
    let mut outcome = async |kind: &str, places: &[(&str, i32)], bytes: usize| {
        let value = "00".repeat(bytes);
        let insert = |(table, k): &(&str, i32)| format!("INSERT INTO {table} (k, v) VALUES ({k}, 0x{value});");
        let inserts: String = places.iter().map(insert).collect();
        client.send(&query(&format!("BEGIN {kind} BATCH {inserts} APPLY BATCH"))).await;
        let frame = client.frame().await.1;
        match frame.response {
            Response::Error(error) => error.to_string(),
            _ => frame.warnings.concat(),
        }
    };
    for kind in ["", "UNLOGGED"] {
        assert_eq!(outcome(kind, &[("ks.t", 1), ("ks.u", 1)], 40_000).await, "");
        let refusal = outcome(kind, &[("ks.t", 1), ("ks.u", 1)], 60_000).await;
        assert!(refusal.ends_with("too large for the maximum size of 100000"), "{refusal}");
        for second in [("ks.u", 2), ("other.u", 1)] {
            assert!(outcome(kind, &[("ks.t", 1), second], 40_000).await.starts_with("Batch too large"), "{second:?}");
        }
    }
    assert_eq!(outcome("UNLOGGED", &[("ks.t", 1), ("ks.u", 1), ("ks.t", 2), ("ks.u", 2)], 1).await, "");
}

#[tokio::test]
async fn dropped_columns_are_listed() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    for cql in [
        "CREATE TYPE ks.pair (a int, b text)",
        "CREATE TABLE ks.d (k int, c int, \"A b\" int, s set<text> static, p list<frozen<pair>>, PRIMARY KEY (k, c))",
        "ALTER TABLE ks.d DROP (\"A b\", p)",
        "ALTER TABLE ks.d DROP s USING TIMESTAMP 5000",
        "ALTER TABLE ks.d ADD s int",
        "ALTER TABLE ks.d WITH comment = 'other options'",
        "DROP TYPE ks.pair",
        "CREATE TABLE ks.copy LIKE ks.d",
    ] {
        client.query(cql).await;
    }
    let mut listed = async |filter: &str| {
        let from = "FROM system_schema.dropped_columns WHERE keyspace_name = 'ks'";
        let cql = format!("SELECT table_name, column_name, kind, type {from} AND {filter} ALLOW FILTERING");
        let Response::Rows(rows) = client.query(&cql).await else { panic!("no rows") };
        let texts = rows.rows.iter().flatten().flatten().map(|cell| String::from_utf8_lossy(cell));
        texts.collect::<Vec<_>>().join("|")
    };
    assert_eq!(listed("dropped_time = 5").await, "d|s|static|set<text>");
    assert_eq!(
        listed("dropped_time > '2020-01-01'").await,
        "d|A b|regular|int|d|p|regular|list<frozen<tuple<int, text>>>"
    );
}

#[tokio::test]
async fn dropping_a_nonexistent_object_succeeds_only_with_if_exists() {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    for kind in ["INDEX", "TYPE", "FUNCTION", "AGGREGATE", "MATERIALIZED VIEW"] {
        assert_eq!(client.query(&format!("DROP {kind} IF EXISTS ks.x")).await, Response::Void, "{kind}");
        let missing = client.ask(&query(&format!("DROP {kind} ks.x"))).await;
        assert!(
            matches!(&missing, Response::Error(CqlError::Invalid(m)) if m.ends_with("'ks.x' doesn't exist")),
            "{missing:?}"
        );
    }
}
