//! Five nodes whose links the test controls, and the faults and operations that strike them.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use starling_ring::ConsistencyLevel::Quorum;

use crate::faults::door::Door;
use crate::faults::draw::Draw;
use crate::faults::relay::{Quality, Relay};
use crate::harness::space::Space;
use crate::harness::{Cluster, Exposition, STREAMING_GUARD, admin_ok, wait_at_most, wait_until};
use crate::log::client::Client;

const NODES: usize = 5;
/// The node that leaves, joins and is replaced. Node 0 is never restarted, so a leak would show there.
const CHANGING: usize = NODES - 1;

#[derive(Clone, Copy, Debug)]
pub enum Strike {
    Kill,
    Freeze,
    Partition,
    LeaveAndJoin,
    Replace,
    AlterKeyspace,
    AlterTable,
}

pub const STRIKES: [Strike; 7] = [
    Strike::Kill,
    Strike::Freeze,
    Strike::Partition,
    Strike::LeaveAndJoin,
    Strike::Replace,
    Strike::AlterKeyspace,
    Strike::AlterTable,
];

/// A cluster with each node in a network namespace of its own.
pub struct Target {
    pub cluster: Cluster,
    _doors: Vec<Door>,
    relay: Relay,
    spaces: Vec<Arc<Space>>,
    replicas: usize,
    columns: usize,
}

fn sleep_up_to(limit_ms: u64, draw: &mut Draw) {
    std::thread::sleep(Duration::from_millis(draw.below(limit_ms)));
}

impl Target {
    pub fn start(draw: &mut Draw) -> Target {
        let mut cluster = Cluster::new("mixture");
        let spaces: Vec<Arc<Space>> = (0..NODES).map(|_| Arc::new(Space::make())).collect();
        let nodes: Vec<(Ipv4Addr, &Space)> = (0..NODES).map(|node| (cluster.address(node), &*spaces[node])).collect();
        let relay = Relay::between(&nodes, draw);
        let doors = (0..NODES).map(|node| Door::of(cluster.address(node), spaces[node].clone())).collect();
        for space in &spaces {
            let mut node = cluster.prepare(&[]);
            node.set_launcher(&space.launcher().each_ref().map(String::as_str));
            // The caches and memtables are so small that they are full within the first minutes.
            node.set_environment("STARLING_BLOCK_CACHE_SIZE", "8MiB");
            node.set_environment("STARLING_MEMTABLE_SIZE", "8MiB");
            node.set_environment("STARLING_ANTI_ENTROPY_INTERVAL", "30s");
            cluster.add_prepared(node);
        }
        Target { cluster, _doors: doors, relay, spaces, replicas: 3, columns: 0 }
    }

    /// Runs `starling admin` on a node, where it has to succeed.
    pub fn admin(&self, node: usize, arguments: &[&str]) -> String {
        let address = self.cluster.address(node);
        self.spaces[node].within(|| admin_ok(address, arguments))
    }

    pub fn metrics(&self, node: usize) -> Exposition {
        let address = self.cluster.address(node);
        self.spaces[node].within(|| Exposition::of(address))
    }

    /// Strikes, and waits until all nodes are up again.
    pub fn strike(&mut self, strike: Strike, draw: &mut Draw) {
        match strike {
            Strike::Kill => self.kill(draw),
            Strike::Freeze => self.freeze(draw),
            Strike::Partition => self.partition(draw),
            Strike::LeaveAndJoin => self.leave_and_join(draw),
            Strike::Replace => self.replace(),
            Strike::AlterKeyspace => self.alter_keyspace(draw),
            Strike::AlterTable => self.alter_table(),
        }
        let sees_all = |node: usize| self.metrics(node).value("starling_members_alive") == Some(NODES as f64);
        wait_until("every node sees all others", || (0..NODES).all(sees_all));
    }

    fn kill(&mut self, draw: &mut Draw) {
        let node = self.cluster.node(1 + draw.below(CHANGING as u64 - 1) as usize);
        node.kill();
        sleep_up_to(10_000, draw);
        node.start();
    }

    fn freeze(&mut self, draw: &mut Draw) {
        let node = self.cluster.node(draw.below(NODES as u64) as usize);
        node.pause();
        sleep_up_to(10_000, draw);
        node.resume();
    }

    /// Cuts two nodes off from the other three.
    fn partition(&self, draw: &mut Draw) {
        let first = draw.below(NODES as u64) as usize;
        let is_apart = |node: usize| node == first || node == (first + 1) % NODES;
        let ways = (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
        for (from, to) in ways.filter(|(from, to)| is_apart(*from) != is_apart(*to)) {
            self.relay.set(from, to, Quality { is_cut: true, ..Quality::default() });
        }
        sleep_up_to(15_000, draw);
        self.relay.heal();
    }

    /// A node leaves, and a new one joins at its address. Another node is killed during the join.
    fn leave_and_join(&mut self, draw: &mut Draw) {
        self.admin(CHANGING, &["decommission"]);
        let node = self.cluster.node(CHANGING);
        assert_eq!(node.wait().code(), Some(0));
        fs::remove_dir_all(&node.data_dir).unwrap();
        node.begin();
        sleep_up_to(3_000, draw);
        self.kill(draw);
        self.cluster.node(CHANGING).wait_until_ready();
    }

    fn replace(&mut self) {
        let node = self.cluster.node(CHANGING);
        let address = node.address.to_string();
        node.kill();
        fs::remove_dir_all(&node.data_dir).unwrap();
        wait_until("the node is down", || self.admin(0, &["status"]).contains(&format!("DN  {address}")));
        let node = self.cluster.node(CHANGING);
        node.set_environment("STARLING_REPLACE_ADDRESS", &address);
        node.start();
        node.remove_environment("STARLING_REPLACE_ADDRESS");
    }

    /// Changes the replication factor between 3 and 4. A node is frozen while the ranges move.
    fn alter_keyspace(&mut self, draw: &mut Draw) {
        self.replicas = if self.replicas == 3 { 4 } else { 3 };
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {}}}", self.replicas);
        self.change_schema(&format!("ALTER KEYSPACE faults WITH replication = {replication}"));
        self.freeze(draw);
        let have_moved = || self.metrics(0).value("starling_ranges_moving") == Some(0.0);
        wait_at_most(STREAMING_GUARD, "the ranges have moved", have_moved);
    }

    fn alter_table(&mut self) {
        self.change_schema(&format!("ALTER TABLE faults.documents DROP IF EXISTS extra{}", self.columns));
        self.columns += 1;
        self.change_schema(&format!("ALTER TABLE faults.documents ADD IF NOT EXISTS extra{} int", self.columns));
    }

    fn change_schema(&self, cql: &str) {
        let run = || Client::connect(self.cluster.address(0)).query(cql, Quorum);
        wait_until(cql, || run().inspect_err(|failure| println!("{cql}: {failure:?}")).is_ok());
    }
}
