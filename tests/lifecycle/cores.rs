//! A node sizes its threads by the number of cores.

use crate::harness::Cluster;
use crate::operators::Client;

const CORES: &str = "STARLING_AVAILABLE_PROCESSORS";

#[test]
fn a_node_for_16_cores_has_more_threads_and_its_data_opens_with_one_core() {
    let mut cluster = Cluster::new("cores");
    let mut node = cluster.prepare(&[]);
    node.set_environment(CORES, "many");
    assert!(node.refused().contains("is not a number from 1 to 1024"));
    node.set_environment(CORES, "16");
    node.set_environment("STARLING_MEMORY_LIMIT", "4GiB");
    cluster.add_prepared(node);
    let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.node(0).pid().unwrap())).unwrap().flatten();
    let names = Vec::from_iter(threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok()));
    let count = |prefix: &str| names.iter().filter(|name| name.starts_with(prefix)).count();
    assert_eq!(["committer", "rocksdb:low", "rocksdb:high"].map(count), [4, 6, 2], "{names:?}");
    assert!(count("tokio") >= 16, "{names:?}");

    let client = Client::of(&cluster);
    client.run("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    client.run("CREATE TABLE k.t (a int PRIMARY KEY)");
    (0..50).for_each(|a| drop(client.run(&format!("INSERT INTO k.t (a) VALUES ({a}) IF NOT EXISTS"))));
    cluster.node(0).set_environment(CORES, "1");
    cluster.node(0).kill_and_restart();
    assert_eq!(Client::of(&cluster).run("SELECT count(*) FROM k.t").first().unwrap().get::<i64>("count").unwrap(), 50);
}
