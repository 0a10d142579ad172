//! The manual's remedy for a damaged block of a data file.

use std::fs;

use starling_ring::ConsistencyLevel::{All, One};

use crate::harness::{Cluster, admin_ok, admin_refused, wait_until};
use crate::operators::Client;

#[test]
fn repair_replaces_a_discarded_block_of_columns() {
    let mut cluster = Cluster::with_long_timeouts("damaged-block").with_nodes(2);
    let (client, node) = (Client::of(&cluster), cluster.address(1));
    client.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}");
    client.run(
        "CREATE TABLE ks.t (k int, at timeuuid, v uuid, PRIMARY KEY (k, at)) \
         WITH default_time_to_live = 2592000 AND gc_grace_seconds = 1 AND compaction = {'class': 'TimeWindowCompactionStrategy'}",
    );
    for key in 0..40 {
        let inserts = format!("INSERT INTO ks.t (k, at, v) VALUES ({key}, now(), uuid());").repeat(200);
        let batch = format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH");
        client.runtime.block_on(client.session.cql(&batch, ()).consistency(All).run()).unwrap();
    }
    let read = |client: &Client| {
        client
            .runtime
            .block_on(client.session.cql("SELECT JSON * FROM ks.t", ()).consistency(One).all::<(String,)>())
            .ok()
    };
    let whole = read(&client).filter(|rows| rows.len() == 8_000).unwrap();
    // RocksDB may rewrite a flushed file after the restart, and a compaction that meets the damage stops the node.
    ["repair", "compact"].into_iter().for_each(|command| _ = admin_ok(node, &[command]));
    cluster.node(1).stop();
    let files = fs::read_dir(&cluster.node(1).data_dir).unwrap().map(|entry| entry.unwrap().path());
    let sorted = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let path = sorted.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    bytes[50_000] ^= 1;
    fs::write(path, bytes).unwrap();

    cluster.node(1).start();
    assert!(admin_refused(node, &["repair", "--verify"]).contains("could not be read"));
    cluster.node(1).stop();
    let log = fs::read_to_string(&cluster.node(1).stderr_path).unwrap();
    let advice = log.split('`').find(|advised| advised.starts_with("--discard-damaged")).unwrap();
    cluster.node(1).add_arguments(&Vec::from_iter(advice.split(' ')));
    cluster.node(1).start();
    admin_ok(node, &["repair", "--verify"]);
    cluster.node(0).stop();
    let client = Client::connect(node, None);
    wait_until("the node reads alone", || {
        read(&client).inspect(|rows| assert!(*rows == whole, "{}", rows.len())).is_some()
    });
}
