//! A paging state does not show the value of a masked key column.

use starling_ring::ConsistencyLevel::All;
use starling_storage::engine::rocks::{RocksEngine, RocksSettings};
use starling_storage::engine::{Batch, Durability, Engine, Space};

use crate::harness::Cluster;
use crate::log::client::Client;

#[test]
fn paging_states_hide_masked_keys_and_work_on_every_node() {
    let mut cluster = Cluster::with_long_timeouts("views-masks").with_nodes(2);
    let mut client = Client::connect(cluster.address(0));
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
        "CREATE TABLE ks.users (id int PRIMARY KEY, email text MASKED WITH DEFAULT)",
        "CREATE MATERIALIZED VIEW ks.by_email AS SELECT * FROM ks.users WHERE email IS NOT NULL AND id IS NOT NULL PRIMARY KEY (email, id)",
        "CREATE TABLE ks.logins (id int, email text, PRIMARY KEY (id, email))",
    ] {
        client.query(statement, All).unwrap();
    }
    for (table, id) in [("users", 1), ("users", 2), ("logins", 1), ("logins", 2)] {
        client.query(&format!("INSERT INTO ks.{table} (id, email) VALUES ({id}, 'secret{id}')"), All).unwrap();
    }
    let shows_secret = |state: &[u8]| state.windows(6).any(|bytes| bytes == b"secret");
    let queries = ["SELECT id FROM ks.logins", "SELECT id FROM ks.by_email"];
    let plain = client.page(queries[0], None).unwrap().1.unwrap();
    assert!(shows_secret(&plain));
    client.query("ALTER TABLE ks.logins ALTER email MASKED WITH DEFAULT", All).unwrap();
    assert!(client.page(queries[0], Some(&plain)).is_err(), "a client could make up such a state");

    let pages = queries.map(|query| client.page(query, None).unwrap());
    (0..2).for_each(|node| _ = cluster.node(node).stop());
    cluster.node(1).start();
    let mut client = Client::connect(cluster.address(1));
    for (query, (first, state)) in queries.into_iter().zip(pages) {
        let mut state = state.unwrap().to_vec();
        assert!(!shows_secret(&state), "{query}");
        let (second, _) = client.page(query, Some(&state)).unwrap();
        assert!(second.len() == 1 && second != first, "{query}");
        state[20] ^= 1;
        assert!(client.page(query, Some(&state)).is_err_and(|error| error.contains("paging state")));
    }

    // Without its key, the node looks like the last node of a rolling upgrade.
    cluster.node(1).stop();
    let mut batch = Batch::new();
    batch.delete(Space::Meta, &b"node/paging_key"[..]);
    RocksEngine::open(&cluster.node(1).data_dir, &RocksSettings::default())
        .unwrap()
        .write(batch, Durability::Sync)
        .unwrap();
    cluster.node(1).start();
    Client::connect(cluster.address(1)).page(queries[0], Some(&plain)).unwrap();
}
