//! Nodes that stop, return, or are asked for a snapshot while their ranges are moving.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use starling_ring::ConsistencyLevel;

use super::{count_rows, fill, get, log_text, state, wait_for_state};
use crate::advice::between;
use crate::harness::{Cluster, Node, admin_ok, admin_refused, http_get, wait_until};
use crate::log::client::Client;

const SMALL_ROWS: usize = 200;

/// A client that writes and reads at QUORUM until it is stopped.
struct SteadyClient {
    is_done: Arc<AtomicBool>,
    rounds: Arc<AtomicUsize>,
    thread: JoinHandle<Vec<String>>,
}

impl SteadyClient {
    fn start(address: Ipv4Addr, keyspaces: &'static [&'static str]) -> Self {
        let (is_done, rounds) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
        let (stop, counter) = (is_done.clone(), rounds.clone());
        let thread = std::thread::spawn(move || {
            let (mut client, mut failures) = (Client::connect(address), Vec::new());
            // The second condition ends the thread if the test panics.
            while !stop.load(Ordering::Relaxed) && Arc::strong_count(&stop) > 1 {
                let key = 1_000 + counter.fetch_add(1, Ordering::Relaxed) % 100;
                for keyspace in keyspaces {
                    let write = format!("INSERT INTO {keyspace}.t (k) VALUES ({key})");
                    for statement in [write, format!("SELECT k FROM {keyspace}.t WHERE k = {key}")] {
                        let failure = client.query(&statement, ConsistencyLevel::Quorum).err();
                        failures.extend(failure.map(|failure| format!("{statement}: {failure:?}")));
                    }
                }
                std::thread::sleep(Duration::from_millis(5));
            }
            failures
        });
        let client = SteadyClient { is_done, rounds, thread };
        client.wait_for_rounds(20);
        client
    }

    fn wait_for_rounds(&self, count: usize) {
        let end = self.rounds.load(Ordering::Relaxed) + count;
        wait_until("the client has made more requests", || self.rounds.load(Ordering::Relaxed) >= end);
    }

    /// Returns the requests that have failed.
    fn stop(self) -> Vec<String> {
        self.is_done.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

fn slow_node(cluster: &Cluster, environment: &[(&str, &str)]) -> Node {
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_ANTI_ENTROPY_THROTTLE", "64KiB");
    environment.iter().for_each(|(name, value)| node.set_environment(name, value));
    node
}

/// Lifts the limit of [`slow_node`] on the nodes that run, and for the next start of the other nodes.
fn speed_up(cluster: &mut Cluster) {
    for index in 0..cluster.nodes().len() {
        let node = cluster.node(index);
        node.remove_environment("STARLING_ANTI_ENTROPY_THROTTLE");
        if http_get(node.address, "/livez").is_some() {
            admin_ok(node.address, &["setstreamthroughput", "0"]);
        }
    }
}

/// Starts another node, and returns its address once it is admitted.
fn begin_join(cluster: &mut Cluster, environment: &[(&str, &str)]) -> Ipv4Addr {
    let mut joiner = slow_node(cluster, environment);
    joiner.begin();
    let address = cluster.add_begun(joiner).address;
    wait_for_state(cluster.address(0), address, "UJ");
    address
}

fn wait_for_moved_ranges(address: Ipv4Addr) {
    wait_until("some ranges have moved", || {
        get(address, "/v1/log")["entries"].as_array().unwrap().iter().any(|entry| entry["kind"] == "ranges-moved")
    });
}

/// A member, and a joining node that is the only replica of half of the keyspace `small` and still copies `large`.
fn half_joined(name: &str, environment: &[(&str, &str)]) -> (Cluster, SteadyClient) {
    let mut cluster = Cluster::new(name);
    let first = cluster.add_prepared(slow_node(&cluster, environment)).address;
    fill(first, "small", 1, SMALL_ROWS, 1);
    fill(first, "large", 1, 200, 80_000);
    let client = SteadyClient::start(first, &["large"]);
    let joiner = begin_join(&mut cluster, environment);
    wait_for_moved_ranges(first);
    assert_eq!(state(first, joiner), "UJ");
    (cluster, client)
}

#[test]
fn a_joiner_with_the_only_copy_neither_expires_nor_is_removed_without_force() {
    let (mut cluster, client) = half_joined("joiner-keeps", &[("STARLING_JOINING_NODE_TIMEOUT", "1s")]);
    let (first, joiner) = (cluster.address(0), cluster.address(1));
    cluster.node(1).kill();
    client.stop();
    wait_for_state(first, joiner, "DJ");
    // Several times as long as a joining node without data would be kept.
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(state(first, joiner), "DJ");
    let refusal = admin_refused(first, &["remove", &joiner.to_string()]);
    assert!(refusal.contains("% of keyspace small has no other live replica"), "{refusal}");

    speed_up(&mut cluster);
    cluster.node(1).start();
    assert_eq!(count_rows(first, "small"), SMALL_ROWS);
}

#[test]
fn a_keyspace_created_while_a_joiner_is_down_works_and_moves_to_it_later() {
    let mut cluster = Cluster::new("joiner-first-table");
    let first = cluster.add_prepared(slow_node(&cluster, &[])).address;
    fill(first, "large", 1, 200, 80_000);
    let client = SteadyClient::start(first, &["large"]);
    let joiner = begin_join(&mut cluster, &[]);
    cluster.node(1).kill();
    client.stop();
    wait_for_state(first, joiner, "DJ");
    fill(first, "small", 1, SMALL_ROWS, 1);
    assert_eq!(count_rows(first, "small"), SMALL_ROWS);

    speed_up(&mut cluster);
    cluster.node(1).start();
    wait_for_state(first, joiner, "UN");
    assert_eq!(count_rows(joiner, "small"), SMALL_ROWS);
}

#[test]
fn a_node_that_lost_its_disk_joins_under_its_name_in_another_rack() {
    let mut cluster = Cluster::new("joiner-other-rack");
    let add = |cluster: &mut Cluster, name: &str, rack: &str| {
        let mut node = cluster.prepare(&["--rack", rack]);
        node.set_environment("STARLING_NODE_NAME", name);
        cluster.add_prepared(node).address
    };
    let [first, _, lost] = ["a", "b", "c"].map(|name| add(&mut cluster, name, "old"));
    fill(first, "small", 3, SMALL_ROWS, 1);
    cluster.node(2).kill();
    wait_for_state(first, lost, "DN");
    let back = add(&mut cluster, "c", "new");
    wait_until("the dead member is removed", || get(back, "/v1/status")["nodes"].as_array().unwrap().len() == 3);
    assert_eq!(count_rows(back, "small"), SMALL_ROWS);
}

#[test]
fn a_member_whose_removal_is_aborted_keeps_its_only_copy() {
    let mut cluster = Cluster::new("removal-aborted");
    (0..3).for_each(|_| _ = cluster.add_prepared(slow_node(&cluster, &[])));
    let (first, dead) = (cluster.address(0), cluster.address(2));
    fill(first, "small", 1, SMALL_ROWS, 1);
    fill(first, "large", 2, 200, 80_000);
    let clients = [0, 1].map(|index| SteadyClient::start(cluster.address(index), &["large"]));
    cluster.node(2).kill();
    wait_for_state(first, dead, "DN");
    admin_ok(first, &["remove", &dead.to_string(), "--force", "--no-wait"]);
    wait_for_moved_ranges(first);
    admin_ok(first, &["remove", &dead.to_string(), "--abort"]);
    clients.into_iter().for_each(|client| _ = client.stop());
    speed_up(&mut cluster);
    cluster.node(2).start();
    wait_until("the ranges have moved back", || {
        get(first, "/v1/status")["nodes"].as_array().unwrap().iter().all(|node| node["ranges_moving"] == 0)
    });
    let remaining = count_rows(first, "small");

    let mut kept = std::fs::read_dir(cluster.node(2).data_dir.join("snapshots")).unwrap();
    let kept = kept.next().unwrap().unwrap().path();
    let advised = between(&log_text(cluster.node(2)), "To get its rows, run `starling admin ", "`");
    let command = advised.replace("NEW_KEYSPACE", "rescued").replace("KEYSPACE", "small");
    let arguments = command.split(' ').map(|word| if word == "DIRECTORY" { kept.to_str().unwrap() } else { word });
    admin_ok(dead, &arguments.collect::<Vec<_>>());
    assert_eq!(count_rows(first, "small"), remaining);
    assert!(
        remaining < SMALL_ROWS && remaining + count_rows(first, "rescued") >= SMALL_ROWS,
        "{remaining} rows remain"
    );
}

#[test]
fn a_joiner_without_ranges_expires() {
    let environment = [("STARLING_JOINING_NODE_TIMEOUT", "1s")];
    let mut cluster = Cluster::new("joiner-expires");
    let first = cluster.add_prepared(slow_node(&cluster, &environment)).address;
    fill(first, "large", 1, 100, 80_000);
    let client = SteadyClient::start(first, &["large"]);
    let joiner = begin_join(&mut cluster, &environment);
    cluster.node(1).kill();
    wait_for_state(first, joiner, "");
    assert_eq!(client.stop(), Vec::<String>::new());
    assert_eq!(count_rows(first, "large"), 200);
}

#[test]
fn a_snapshot_covers_the_ranges_of_a_joiner() {
    let (mut cluster, client) = half_joined("joiner-snapshot", &[]);
    let (first, joiner) = (cluster.address(0), cluster.address(1));
    let backups = cluster.folder().join("backups");
    std::fs::create_dir(&backups).unwrap();
    let output = admin_ok(first, &["snapshot", "-t", "moving", "--to", backups.to_str().unwrap()]);
    assert!(output.contains(&joiner.to_string()), "{output}");
    client.stop();
    speed_up(&mut cluster);
    cluster.node(1).wait_until_ready();

    Client::connect(first).query("DROP KEYSPACE small", ConsistencyLevel::One).unwrap();
    admin_ok(first, &["restore", backups.join("moving").to_str().unwrap(), "small"]);
    assert_eq!(count_rows(first, "small"), SMALL_ROWS);
}

#[test]
fn a_joiner_that_is_admitted_and_stopped_fails_no_request() {
    let mut cluster = Cluster::new("joiner-stopped");
    let first = cluster.add_prepared(slow_node(&cluster, &[])).address;
    cluster.add_prepared(slow_node(&cluster, &[]));
    fill(first, "one", 1, 150, 80_000);
    fill(first, "two", 2, 50, 80_000);
    let client = SteadyClient::start(first, &["one", "two"]);
    let joiner = begin_join(&mut cluster, &[]);
    assert!(cluster.node(2).stop().success());
    wait_for_state(first, joiner, "DJ");
    client.wait_for_rounds(100);
    assert_eq!(client.stop(), Vec::<String>::new());
    Client::connect(first).query("TRUNCATE two.t", ConsistencyLevel::All).unwrap();

    speed_up(&mut cluster);
    cluster.node(2).start();
    assert_eq!((count_rows(joiner, "one"), count_rows(joiner, "two")), (250, 0));
}
