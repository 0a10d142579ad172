//! Operators see what holds expired windows back, and the windows go once that ends.

use starling_ring::ConsistencyLevel::One;

use crate::harness::{Cluster, admin_ok, wait_until};
use crate::operators::{Client, settings_file};

#[test]
fn an_expired_window_names_the_node_that_it_waits_for() {
    let mut cluster = Cluster::new("expired-window");
    let settings = settings_file(&cluster, "anti_entropy_interval: 1s\npurge_interval: 10s\n");
    (0..2).for_each(|_| _ = cluster.add(&["--config", &settings]));
    let (client, node) = (Client::of(&cluster), cluster.address(0));
    client.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    client.run(
        "CREATE TABLE ks.t (k int, at timeuuid, v int, PRIMARY KEY (k, at)) WITH CLUSTERING ORDER BY (at DESC) \
         AND gc_grace_seconds = 1 AND compaction = {'class': 'TimeWindowCompactionStrategy'}",
    );
    cluster.node(1).kill();
    for ttl_s in [4, 0] {
        let insert = format!("INSERT INTO ks.t (k, at, v) VALUES (1, now(), {ttl_s}) USING TTL {ttl_s}");
        wait_until("the row is written", || {
            client.runtime.block_on(client.session.cql(&insert, ()).consistency(One).run()).is_ok()
        });
    }
    let own = node.to_string();
    let report = |format: &str| admin_ok(node, &["tablestorage", "--refresh", "--node", &own, "--format", format]);
    let has = |field: &str| report("json").replace(' ', "").contains(field);
    wait_until("the report names the node", || {
        report("table").contains(&format!("repair with {} (down)", cluster.address(1)))
    });
    assert!(has("\"windows\":1"), "{}", report("json"));

    cluster.node(1).start();
    wait_until("the window is dropped", || has("\"windows\":0") && has("\"expired_bytes\":0"));
    assert_eq!(client.lines("SELECT v FROM ks.t"), ["0"]);
}
