//! The Rust driver against real nodes. `driver/tests` has its tests against scripted servers.

mod connections;
mod documented;
#[path = "../../driver/examples/typed.rs"]
#[allow(dead_code, reason = "whoever runs the example begins in its `main`")]
mod example;
mod examples;
mod package;
mod preparing;
mod quic;
mod racks;
mod schema;
mod tls;
mod transactions;
mod typed;

use starling_driver::{QueryOptions, Session, SessionBuilder};

use crate::harness::Cluster;

/// A server that is already running at this address is used instead of a new cluster, where a test allows that. It can be Cassandra.
const SERVER_VARIABLE: &str = "TEST_DRIVER_SERVER";

/// One node, and a keyspace of the test's own.
struct Server {
    builder: SessionBuilder,
    _cluster: Option<Cluster>,
}

impl Server {
    async fn start(name: &str) -> Server {
        let running = std::env::var(SERVER_VARIABLE).ok();
        let cluster = running.is_none().then(|| Cluster::with_long_timeouts(name).with_nodes(1));
        let host = running.or(cluster.as_ref().map(|cluster| cluster.address(0).to_string()));
        let builder = Session::builder(host).defaults(QueryOptions::default().timeout_ms(120_000));
        let (session, keyspace) = (builder.clone().connect().await.unwrap(), name.replace('-', "_"));
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
        run(
            &session,
            &format!("DROP KEYSPACE IF EXISTS {keyspace}; CREATE KEYSPACE {keyspace} WITH replication = {replication}"),
        )
        .await;
        Server { builder: builder.keyspace(keyspace), _cluster: cluster }
    }

    async fn connect(&self, schema: &str) -> Session {
        let session = self.builder.clone().connect().await.unwrap();
        run(&session, schema).await;
        session
    }
}

async fn run(session: &Session, statements: &str) {
    for statement in statements.split(';') {
        session.cql(statement, ()).run().await.expect(statement);
    }
}

#[tokio::test]
async fn the_typed_example_registers_a_name_once() {
    let cluster = Cluster::with_long_timeouts("driver-example").with_nodes(1);
    let listed =
        "User { name: \"ada\", home: Some(Address { street: \"Main Street\", zip: 12345 }), tags: [\"admin\"] }";
    for outcome in ["registered", "the name is taken"] {
        assert_eq!(example::register(&cluster.address(0).to_string()).await.unwrap(), format!("{outcome}\n{listed}"));
    }
}
