//! The driver's public items with their types, as applications use them: this file does not compile when one is gone or
//! has changed. What is new is not in the way. (`cargo semver-checks` does not see items that come from other crates, as
//! values, types and errors do here.)

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use starling_driver::{
    Batch, BatchKind, ClusterMap, Column, ConsistencyLevel, ContactPoint, CqlError, CqlType, Credentials, DEFAULT_PORT,
    Decimal, DriverError, Duration, FromValue, Pages, PreparedStatement, QueryOptions, QueryResult, Row, Session,
    SessionOptions, TlsOptions, Value, ValueError,
};
use uuid::Uuid;

#[test]
fn options_keep_their_fields_and_defaults() {
    let SessionOptions { port, keyspace, local_datacenter, connect_timeout_ms, max_in_flight, defaults, .. } =
        SessionOptions::default();
    let port: u16 = port;
    assert_eq!((port, DEFAULT_PORT), (9042, 9042));
    assert_eq!((connect_timeout_ms, max_in_flight), (5_000_u64, 2_048_usize));
    assert_eq!((keyspace, local_datacenter), (None::<String>, None::<String>));
    assert_eq!(defaults, QueryOptions::default());
    let options = QueryOptions::default()
        .consistency(ConsistencyLevel::One)
        .page_size(10_u32)
        .paging_state(Bytes::new())
        .timestamp_us(7_i64)
        .timeout_ms(9_u64)
        .idempotent();
    let written = QueryOptions {
        consistency: Some(ConsistencyLevel::One),
        serial_consistency: None::<ConsistencyLevel>,
        page_size: Some(10),
        paging_state: Some(Bytes::new()),
        timestamp_us: Some(7),
        idempotent: Some(true),
        timeout_ms: Some(9),
    };
    assert_eq!(options, written);
}

#[test]
fn logins_and_tls_keep_their_options() {
    let SessionOptions { credentials, tls, .. } = SessionOptions::default();
    let (credentials, tls): (Option<Credentials>, Option<TlsOptions>) = (credentials, tls);
    assert!(credentials.is_none() && tls.is_none());
    let Credentials { user, password } = Credentials::new("ada", "secret".to_owned()).clone();
    assert_eq!((user, password), ("ada".to_owned(), "secret".to_owned()));

    let missing = Path::new("/no/such/file");
    assert!(matches!(TlsOptions::new(missing), Err(DriverError::Tls(_))));
    assert!(matches!(TlsOptions::with_certificate(missing, missing, missing), Err(DriverError::Tls(_))));
    assert!(matches!(TlsOptions::from_pem(b""), Err(DriverError::Tls(_))));
    assert!(matches!(TlsOptions::from_pem_with_certificate("", String::new(), vec![0_u8]), Err(DriverError::Tls(_))));
    let _: fn(TlsOptions, &str) -> Result<TlsOptions, DriverError> = TlsOptions::server_name;
    let _ = async |tls: TlsOptions, socket: tokio::net::TcpStream| tls.clone().connect(socket).await.is_ok();
}

#[test]
fn values_convert() {
    let decimal: Decimal = "1.50".parse().unwrap();
    let duration = Duration { months: 1_i32, days: 2_i32, nanos: 3_i64 };
    let address = IpAddr::from([127, 0, 0, 1]);
    let values: [(Value, Value); 16] = [
        ("a".into(), Value::Text("a".to_owned())),
        ("a".to_owned().into(), Value::Text("a".to_owned())),
        (true.into(), Value::Boolean(true)),
        (1_i8.into(), Value::TinyInt(1)),
        (1_i16.into(), Value::SmallInt(1)),
        (1_i32.into(), Value::Int(1)),
        (1_i64.into(), Value::BigInt(1)),
        (1.0_f32.into(), Value::Float(1.0)),
        (1.0_f64.into(), Value::Double(1.0)),
        (Uuid::nil().into(), Value::Uuid(Uuid::nil())),
        (address.into(), Value::Inet(address)),
        (Bytes::new().into(), Value::Blob(Bytes::new())),
        (vec![1_u8].into(), Value::Blob(Bytes::from_static(&[1]))),
        (decimal.clone().into(), Value::Decimal(decimal)),
        (duration.into(), Value::Duration(duration)),
        (None::<i32>.into(), Value::Null),
    ];
    for (converted, written) in values {
        assert_eq!(converted, written);
    }
    let row = row_of(&[
        ("others", Value::Tuple(vec![Value::Unset, Value::Empty, Value::Date(1), Value::Time(1), Value::Timestamp(1)])),
        ("counter", Value::Counter(5)),
        ("list", Value::List(vec![1.into()])),
        ("set", Value::Set(vec![2.into()])),
        ("vector", Value::Vector(vec![1.5_f32.into()])),
        ("map", Value::Map(vec![("a".into(), 1.into())])),
        ("user", Value::Udt(vec![("a".to_owned(), 1.into())])),
        ("null", Value::Null),
    ]);
    assert_eq!(row.get::<u64>("counter").unwrap(), 5);
    assert_eq!((row.get::<Vec<i8>>("list").unwrap(), row.get::<Vec<u32>>("set").unwrap()), (vec![1], vec![2]));
    assert_eq!(row.get::<Vec<f64>>("vector").unwrap(), [1.5]);
    assert_eq!(row.get::<BTreeMap<String, i32>>("map").unwrap(), BTreeMap::from([("a".to_owned(), 1)]));
    assert_eq!(row.get::<Option<Bytes>>("null").unwrap(), None);
    assert!(matches!(row.get::<bool>("none"), Err(DriverError::Column(_))));
    assert_eq!(row.values().len(), 8);
    assert!(matches!(row.value("user"), Some(Value::Udt(_))));
    fn reads<T: FromValue>() {}
    let _ = (reads::<Value>, reads::<i16>, reads::<i64>, reads::<u8>, reads::<u16>, reads::<f32>, reads::<Uuid>);
    let _ = (reads::<IpAddr>, reads::<Decimal>, reads::<Duration>);
}

fn row_of(cells: &[(&str, Value)]) -> Row {
    let column = |name: &str| Column {
        keyspace: "ks".to_owned(),
        table: "t".to_owned(),
        name: name.to_owned(),
        cql_type: CqlType::Int,
    };
    let columns: Arc<[Column]> = cells.iter().map(|(name, _)| column(name)).collect();
    Row::new(columns, cells.iter().map(|(_, value)| value.clone()).collect())
}

#[test]
fn types_and_errors_keep_their_names() {
    use CqlType::{
        Ascii, BigInt, Blob, Boolean, Counter, Custom, Date, Double, Float, Frozen, Inet, Int, List, Map, Set,
        SmallInt, Text, Time, TimeUuid, Timestamp, TinyInt, Tuple, Udt, Varint, Vector,
    };
    let native =
        [Ascii, BigInt, Blob, Boolean, Counter, Date, CqlType::Decimal, Double, CqlType::Duration, Float, Inet, Int];
    let more = [SmallInt, Text, Time, Timestamp, TimeUuid, TinyInt, CqlType::Uuid, Varint];
    let names: Vec<String> = native.iter().chain(&more).map(ToString::to_string).collect();
    assert_eq!(
        names.join(" "),
        "ascii bigint blob boolean counter date decimal double duration float inet int smallint text time timestamp \
         timeuuid tinyint uuid varint"
    );
    let int = || Box::new(Int);
    let nested = [List(int()), Set(int()), Map(int(), int()), Tuple(vec![Int]), Vector(int(), 3), Frozen(int())];
    let others = [Custom("x".to_owned()), Udt { keyspace: String::new(), name: String::new(), fields: vec![] }];
    assert_eq!(nested.len() + others.len(), 8);

    let error = CqlError::Invalid("why".to_owned());
    assert_eq!((error.code(), error.to_string()), (0x2200, "why".to_owned()));
    let error = DriverError::from(error);
    assert!(matches!(error.server(), Some(CqlError::Invalid(_))));
    let host = SocketAddr::from(([127, 0, 0, 1], 9042));
    let errors = [
        DriverError::NoHostAvailable { attempts: vec![(host, String::new())] },
        DriverError::OutcomeUnknown { host, reason: String::new() },
        DriverError::Timeout { host, timeout_ms: 1_u64 },
        DriverError::Protocol(String::new()),
        DriverError::Value(ValueError::Invalid(String::new())),
        DriverError::ValueCount { expected: 1_usize, given: 2_usize },
        DriverError::ContactPoint { contact_point: String::new(), reason: String::new() },
    ];
    assert!(errors.iter().all(|error| error.server().is_none()));
    let levels = ["ANY", "ONE", "TWO", "THREE", "QUORUM", "ALL", "LOCAL_QUORUM", "EACH_QUORUM", "LOCAL_ONE"];
    for name in levels.iter().chain(&["SERIAL", "LOCAL_SERIAL"]) {
        assert_eq!(name.parse::<ConsistencyLevel>().unwrap().to_string(), *name);
    }
}

#[test]
fn batches_keep_their_methods() {
    let mut batch = Batch::new(BatchKind::Unlogged);
    let _: &mut Batch = batch.push("INSERT").push("DELETE".to_owned());
    assert_eq!((batch.len(), batch.is_empty()), (2, false));
    let _ = (BatchKind::Logged, BatchKind::Counter);
    let _: for<'a> fn(&'a mut Batch, &PreparedStatement, &[Value]) -> &'a mut Batch = Batch::push_prepared;
}

/// Never run: that it compiles is the test. Futures can go to other threads.
async fn use_a_session(session: Session, address: SocketAddr) -> Result<(), DriverError> {
    let points: [ContactPoint; 4] = ["a".into(), "a:9042".to_owned().into(), address.ip().into(), address.into()];
    let _: Session = Session::connect(points, SessionOptions::default()).await?;
    let options = QueryOptions::default();
    let values: &[Value] = &[];
    let result: QueryResult = session.query("SELECT", values, &options).await?;
    let _: (&[Column], &[Row], Option<&Row>) = (result.columns(), result.rows(), result.first());
    let _: (Option<&Bytes>, &[String]) = (result.paging_state(), result.warnings());
    let _: Vec<Row> = result.into_rows();
    let statement: PreparedStatement = session.prepare("SELECT").await?;
    let _: (&str, Arc<[Column]>, Arc<[Column]>) = (statement.cql(), statement.variables(), statement.columns());
    let _: QueryResult = session.execute(&statement, values, &options).await?;
    let _: QueryResult = session.batch(&Batch::new(BatchKind::Logged), &options).await?;
    let mut pages: Pages = session.query_pages("SELECT", values, &options);
    let _: Option<QueryResult> = pages.next_page().await?;
    let mut pages: Pages = session.execute_pages(&statement, values, &options);
    let _: Option<Row> = pages.next_row().await?;
    session.use_keyspace("ks").await?;
    let _: Option<String> = session.keyspace();
    session.observe_stamp(session.clone().last_stamp());
    let cluster: Arc<ClusterMap> = session.cluster();
    let _: (&str, usize) = (cluster.name(), cluster.members().len());
    let _: &[u16] = cluster.replicas("ks", starling_ring::Token(0));
    Ok(())
}

#[test]
fn sessions_keep_their_methods() {
    fn is_sendable<F: Future + Send + 'static>(_: fn(Session, SocketAddr) -> F) {}
    is_sendable(use_a_session);
}
