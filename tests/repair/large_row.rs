//! A row that has grown beyond 64 MiB, the size of the largest message before format version 6.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::Ipv4Addr;

use starling_driver::{ConsistencyLevel, QueryOptions, Session, SessionOptions, Value};

use super::replicas::Replicas;
use crate::harness::{Exposition, admin_ok};
use crate::log::client::Client;

const ELEMENT_BYTES: usize = 8 << 20;
const ELEMENTS: i32 = 9;

/// Streaming cannot compress it, because LZ4 looks back only 64 KiB.
fn element(number: i32) -> String {
    let (period, hasher) = (128 << 10, BuildHasherDefault::<DefaultHasher>::default());
    String::from_iter((0..period).map(|at| char::from(hasher.hash_one((number, at)) as u8 % 128)))
        .repeat(ELEMENT_BYTES / period)
}

fn grow_row(address: Ipv4Addr) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let session = Session::connect(vec![address.to_string()], SessionOptions::default()).await.unwrap();
        let append = session.prepare("UPDATE sync.large SET m[?] = ? WHERE k = 1").await.unwrap();
        for number in 0..ELEMENTS {
            let values = [Value::Int(number), Value::Text(element(number))];
            session
                .execute(&append, &values, &QueryOptions::default().consistency(ConsistencyLevel::One))
                .await
                .unwrap();
        }
    });
}

#[test]
fn a_row_of_72_mib_is_repaired_streamed_and_read() {
    let timeouts = [("STARLING_READ_REQUEST_TIMEOUT", "60s"), ("STARLING_WRITE_REQUEST_TIMEOUT", "60s")];
    let mut replicas = Replicas::new("large-row", &timeouts);
    let [first, second, third] = [0, 1, 2].map(|index| replicas.cluster.address(index));
    replicas.change(&[
        "CREATE TABLE sync.large (k int PRIMARY KEY, m map<int, text>) WITH compression = {'enabled': false}",
    ]);
    replicas.without_second(|_| grow_row(first));
    admin_ok(second, &["repair", "sync", "large"]);
    let row_bytes = (ELEMENTS as usize * ELEMENT_BYTES) as f64;
    assert!(replicas.counters().row_bytes >= row_bytes);

    let mut joiner = replicas.cluster.prepare(&[]);
    timeouts.iter().for_each(|(name, value)| joiner.set_environment(name, value));
    replicas.cluster.add_prepared(joiner);
    replicas.change(&["ALTER KEYSPACE sync WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"]);
    admin_ok(third, &["cleanup"]);
    let streamed =
        [first, second, third].map(|node| Exposition::of(node).sum("starling_stream_received_bytes_total", &[]));
    assert!(streamed.iter().sum::<f64>() >= row_bytes, "{streamed:?}");
    let last = Client::connect(third).query("SELECT m[8] FROM sync.large WHERE k = 1", ConsistencyLevel::All).unwrap();
    assert!(last[0][0].as_deref() == Some(element(8).as_bytes()));
}
