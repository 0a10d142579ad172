//! As [`super::driver`], for the session builder, typed queries, request ids, schema metadata and `NodeSession`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use starling_driver::{
    Batch, BatchKind, BigInt, Bytes, Cells, ClusteringOrder, Column, ColumnKind, ColumnMetadata, Compression,
    Conditional, ConsistencyLevel, CqlError, CqlType, DriverError, FailedAttempt, FromRow, FromValue, IndexMetadata,
    Json, KeyspaceMetadata, Metrics, NodeSession, PreparedStatement, ProtocolVersion, Query, QueryOptions, QueryResult,
    RequestId, RequestWithId, RetryDecision, RetryPolicy, Row, RowStream, Session, SessionBuilder, SessionOptions,
    StandardRetries, Statement, TableMetadata, TlsOptions, ToValue, UserTypeMetadata, Uuid, Value, ValueError, Values,
    WireRow,
};

#[derive(Debug, PartialEq, FromRow, FromValue, ToValue, Values)]
struct Derived {
    #[cql(rename = "k")]
    key: i32,
    #[cql(default)]
    count: i64,
    #[cql(skip)]
    is_seen: bool,
}

/// Implements only the methods that the traits require.
struct Manual(i32);

impl FromRow for Manual {
    fn positions(_: &[Column]) -> Result<Vec<Option<usize>>, DriverError> {
        Ok(vec![Some(0), None])
    }

    fn from_cells(cells: &Cells<'_>) -> Result<Self, DriverError> {
        Ok(Manual(cells.get::<i32>(0)? + cells.get_or_default::<i32>(1)?))
    }
}

impl FromValue for Manual {
    fn from_value(value: &Value) -> Option<Self> {
        i32::from_value(value).map(Manual)
    }
}

impl ToValue for Manual {
    fn to_value(&self) -> Result<Value, ValueError> {
        Ok(Value::Int(self.0))
    }
}

impl Values for Manual {
    fn to_values(&self, _: &[Column]) -> Result<Vec<Value>, DriverError> {
        Ok(vec![Value::Int(self.0)])
    }
}

#[test]
fn rust_types_keep_their_conversions() {
    let (key, count) = (("k".to_owned(), Value::Int(1)), ("count".to_owned(), Value::BigInt(0)));
    let derived = Derived::from_owned(Value::Udt(vec![key.clone()])).unwrap();
    assert_eq!(derived, Derived { key: 1, count: 0, is_seen: false });
    assert_eq!(derived.to_value().unwrap(), Value::Udt(vec![key, count]));
    assert_eq!(Json([1]).to_value().unwrap(), Value::Text("[1]".to_owned()));
    assert!(Manual::accepts(&CqlType::Int) && ().has_none());
    fn converts<T: FromValue + ToValue>() {}
    converts::<(BigInt, Bytes, Uuid, SystemTime, Json<i32>, serde_json::Value)>();
    converts::<(Vec<u8>, BTreeSet<i32>, HashSet<i32>, HashMap<String, Option<f64>>)>();
    fn binds<V: Values>() {}
    let _ = (binds::<Vec<i32>>, binds::<BTreeMap<String, i32>>, binds::<&Derived>, binds::<Manual>);
}

#[test]
fn errors_of_typed_queries_have_a_known_outcome() {
    let errors = [DriverError::NoRows, DriverError::ValueNames(String::new())];
    assert!(!errors.iter().any(DriverError::is_outcome_unknown));
}

type Racks = (String, String, Vec<String>);
const _: fn(DriverError) -> Option<Racks> = |error| match error {
    DriverError::UnknownRack { datacenter, rack, known_racks, .. } => Some((datacenter, rack, known_racks)),
    _ => None,
};

// The functions below are never run. They must compile, and their futures must be `Send`.
const _: () = {
    const fn is_sendable<A, B, F: Future + Send>(_: fn(A, B) -> F) {}
    is_sendable(build);
    is_sendable(query);
    is_sendable(use_request_ids);
    is_sendable(use_one_node);
    is_sendable(read_schema);
};

async fn build(tls: TlsOptions, time: Duration) -> Result<Session, DriverError> {
    let policy = |attempt: FailedAttempt<'_>| match (attempt.error, attempt.retries) {
        (CqlError::Overloaded(_), 0_u32) => RetryDecision::NextNode,
        (_, 1) => RetryDecision::SameNode,
        (_, 2) => RetryDecision::Stop,
        _ => StandardRetries.decide(attempt),
    };
    let _ = (ProtocolVersion::V4, Compression::None);
    let builder: SessionBuilder = Session::builder(["a"])
        .options(SessionOptions::default())
        .credentials("ada", "secret")
        .tls(tls)
        .quic()
        .keyspace("ks")
        .local_datacenter("dc")
        .local_rack("rack")
        .defaults(QueryOptions::default().serial_consistency(ConsistencyLevel::Serial))
        .protocol_version(ProtocolVersion::V5)
        .compression(Compression::Lz4)
        .connections_per_node(2_usize)
        .heartbeat(time, time)
        .without_heartbeat()
        .speculative_execution(time, 1_usize)
        .retry_policy(policy)
        .translate_addresses(|address: SocketAddr| address)
        .resolve_names(|_: String, _: u16| async { Ok(Vec::<SocketAddr>::new()) });
    builder.connect().await
}

async fn query(session: Session, prepared: PreparedStatement) -> Result<(), DriverError> {
    let query: Query<'_, (i32, String)> = session.cql("SELECT", (1, String::new()));
    let query = query.options(QueryOptions::default()).consistency(ConsistencyLevel::One).page_size(1_u32);
    let result: QueryResult = query.idempotent().run().await?;
    let _: (&[WireRow], bool, Option<Uuid>) = (result.wire_rows(), result.was_applied()?, result.trace_id());
    let _: Option<Result<Manual, DriverError>> = result.rows_as()?.next();
    let _: Vec<Derived> = session.cql(&prepared, ()).all().await?;
    let _: Option<(i32, String)> = session.cql(Statement::Prepared(&prepared), ()).optional().await?;
    let row: Row = session.cql(Statement::Text("SELECT"), ()).one().await?;
    let _: Option<&ValueError> = row.error(0_usize);
    let mut rows: RowStream<Derived> = session.cql(&prepared, ()).stream().await?;
    let _: Option<Derived> = rows.next_row().await?;
    let _: Conditional<Derived> = session.cql(&prepared, ()).conditional().await?;
    let _: [Conditional; 4] = [
        Conditional::of(Ok(result))?,
        Conditional::Applied,
        Conditional::NotApplied(Some(row)),
        Conditional::Unknown(DriverError::NoRows),
    ];
    let _: &mut Batch = Batch::new(BatchKind::Logged).push_values(&prepared, (1,))?;
    let _: Option<starling_ring::Token> = prepared.token(&[]);
    let metrics: Metrics = session.metrics();
    let _: [u64; 4] = [metrics.requests, metrics.errors, metrics.retries, metrics.speculative_executions];
    let _: [usize; 3] = [metrics.prepared_statements, metrics.connections, metrics.in_flight];
    let _: Option<Duration> = metrics.latency(0.99_f64);
    Ok(())
}

async fn use_request_ids(session: Session, prepared: PreparedStatement) -> Result<QueryResult, DriverError> {
    let _: [Session; 2] = [session.without_request_ids(), session.with_tracing()];
    let options = QueryOptions::default();
    let request: RequestWithId = session.with_request_id(RequestId::random());
    let _: QueryResult = request.query("UPDATE", &[], &options).await?;
    let _: QueryResult = session.with_request_id(RequestId(1_u128)).execute(&prepared, &[], &options).await?;
    session.with_request_id(Uuid::nil().into()).batch(&Batch::new(BatchKind::Counter), &options).await
}

async fn use_one_node(builder: SessionBuilder, address: SocketAddr) -> Result<QueryResult, DriverError> {
    let _: NodeSession = builder.connect_to_node().await?;
    let mut node = NodeSession::connect(address, SessionOptions::default()).await?;
    node.set_tracing(true);
    let _: (&str, Option<&str>, bool) = (node.cluster_name(), node.keyspace(), node.is_connected());
    let _: (Option<SocketAddr>, Option<u8>) = (node.address(), node.protocol_version());
    node.query("SELECT", &QueryOptions::default()).await
}

async fn read_schema(session: Session, name: String) -> Result<(), DriverError> {
    let _: Vec<String> = session.keyspace_names().await?;
    let _: Option<TableMetadata> = session.table_metadata(&name, "t").await?;
    let keyspace: KeyspaceMetadata = session.keyspace_metadata(&name).await?.ok_or(DriverError::NoRows)?;
    let _: (&String, bool, &BTreeMap<String, String>) =
        (&keyspace.name, keyspace.durable_writes, &keyspace.replication);
    let _: (&BTreeMap<String, TableMetadata>, &BTreeMap<String, UserTypeMetadata>) =
        (&keyspace.tables, &keyspace.types);
    let (table, user_type) = (&keyspace.tables["t"], &keyspace.types["u"]);
    let _: (&String, &Vec<(String, String)>) = (&user_type.name, &user_type.fields);
    let _: (&String, &Vec<ColumnMetadata>, &Vec<IndexMetadata>) = (&table.name, &table.columns, &table.indexes);
    let _: [Option<&ColumnMetadata>; 3] =
        [table.column("c"), table.partition_key().next(), table.clustering_key().next()];
    let (column, index) = (&table.columns[0], &table.indexes[0]);
    let _: (&String, &String, ColumnKind) = (&column.name, &column.cql_type, column.kind);
    let _: (Option<usize>, Option<ClusteringOrder>) = (column.position, column.clustering_order);
    let _: (&String, &String, &BTreeMap<String, String>) = (&index.name, &index.kind, &index.options);
    let _: Option<&str> = index.target();
    let _ = [ColumnKind::PartitionKey, ColumnKind::Clustering, ColumnKind::Static, ColumnKind::Regular];
    let _ = [ClusteringOrder::Ascending, ClusteringOrder::Descending];
    Ok(())
}
