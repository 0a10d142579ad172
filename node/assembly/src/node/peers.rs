//! Exchanges the [troubles](crate::shared::troubles) of nodes and the key for paging states by gossip.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_cluster::Cluster;
use starling_ring::HostId;
use starling_ring::gossip::StateKey;
use uuid::Uuid;

use super::Node;
use crate::shared::cluster_state::ClusterState;
use crate::shared::troubles::{LINGER_US, Trouble};

/// Maximum number of silent nodes that a node gossips, and of nodes that a description names.
const NAMED_MAX: usize = 8;
/// Each member lengthens the time between two reads of all members' values by this much, in microseconds. So the cost does not grow
/// with the cluster, and a small cluster reads them at every tick.
const READ_PAUSE_US: u64 = 5_000;

/// Each node's gossip generation, and the monotonic time until which the node counts as restarted, in microseconds.
#[derive(Default)]
pub(super) struct Generations {
    by_host: Mutex<BTreeMap<HostId, (u64, u64)>>,
    /// The monotonic time at which the values of the other nodes are read next, in microseconds.
    next_read_us: AtomicU64,
}

/// A node that holds up the background work which needs it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AwaitedNode {
    /// The node.
    pub host_id: HostId,
    /// Its address and its trouble, as in "10.0.0.2 is down".
    pub description: String,
    /// Whether this node has noticed the trouble itself, and the list of members does not show it.
    pub is_hidden: bool,
}

impl Node {
    /// The nodes that repair, purging, change streams and the builds of views may be waiting for.
    pub fn awaited(&self) -> Vec<AwaitedNode> {
        let Some(cluster) = self.cluster_state() else { return Vec::new() };
        // The troubles come from the last tick and from gossip, so they may still name a node that has left.
        let is_present = |host: HostId| cluster.metadata.node(host).is_some();
        let troubles = self.context.troubles.present().into_iter().filter(|(host, trouble)| match trouble {
            Trouble::SilentTo(other) => is_present(*host) && is_present(*other),
            _ => is_present(*host),
        });
        let awaited = troubles.map(|(host_id, trouble)| {
            let (is_hidden, state) = match trouble {
                Trouble::Down => (false, "is down".to_owned()),
                Trouble::Silent => (true, format!("does not answer {}", cluster.node_name(cluster.local))),
                Trouble::SilentTo(other) => (false, format!("does not answer {}", cluster.node_name(other))),
                Trouble::FullDisk => (false, "has a full disk".to_owned()),
                Trouble::SlowDisk => (host_id == cluster.local, "has a slow or failing disk".to_owned()),
                Trouble::Restarted => (false, "has just restarted".to_owned()),
            };
            AwaitedNode { host_id, description: format!("{} {state}", cluster.node_name(host_id)), is_hidden }
        });
        awaited.collect()
    }

    /// The first of those nodes in one line; `None` if there are none.
    pub fn describe_awaited(&self) -> Option<String> {
        let named: Vec<String> = self.awaited().into_iter().take(NAMED_MAX).map(|node| node.description).collect();
        (!named.is_empty()).then(|| named.join(", "))
    }

    /// Whether the last gossip of a node has said that its disk is slow or failing. The node may be down by now.
    #[doc(hidden)]
    pub fn has_gossiped_slow_disk(&self, host: HostId) -> bool {
        self.epoch_log.cluster.lock().gossiped_value(host, StateKey::TROUBLES).and_then(<[u8]>::first) == Some(&1)
    }

    /// Names the first nodes whose clocks disagree with this node's time; `None` if there are none.
    pub fn describe_other_clocks(&self) -> Option<String> {
        let (cluster, clocks) = (self.cluster_state()?, self.context.clock.disagreeing().into_iter().take(NAMED_MAX));
        let named =
            Vec::from_iter(clocks.map(|(host, offset)| format!("{} is {offset} this node", cluster.node_name(host))));
        (!named.is_empty()).then(|| named.join(", "))
    }

    /// Publishes this node's values, and reads the values of the other nodes.
    pub(super) fn follow_gossip(&self) {
        let (context, now_us) = (&*self.context, self.context.now().us);
        let silent = context.clock.silent_nodes();
        let is_disk_slow = context.troubles.watch_own_disk(now_us) || context.platform.has_hanging_disk();
        let mut own = vec![u8::from(is_disk_slow)];
        own.extend(silent.iter().take(NAMED_MAX).flat_map(|host| host.0.into_bytes()));
        let mut gossip = self.epoch_log.cluster.lock();
        gossip.publish_value(StateKey::TROUBLES, &own);
        context.paging_key.own().iter().for_each(|key| gossip.publish_value(StateKey::PAGING_KEY, key));
        let next_read_us = &self.generations.next_read_us;
        let Some(cluster) = self.cluster_state().filter(|_| now_us >= next_read_us.load(Ordering::Relaxed)) else {
            return;
        };
        next_read_us.store(now_us + READ_PAUSE_US * cluster.metadata.members.len() as u64, Ordering::Relaxed);
        let members = cluster.metadata.members.iter().map(|member| member.host_id);
        let heard = members.filter(|host| gossip.gossiped_position(*host).is_some());
        context.paging_key.follow(heard.map(|host| gossip.gossiped_value(host, StateKey::PAGING_KEY)), now_us);
        let troubles = self.troubles(&cluster, &gossip, &silent, now_us);
        drop(gossip);
        context.troubles.set_present(
            troubles,
            cluster.metadata.joining.iter().map(|joiner| joiner.member.host_id),
            now_us,
        );
        context.paging_key.save(&context.store);
    }

    fn troubles(
        &self,
        cluster: &ClusterState,
        gossip: &Cluster,
        silent: &[HostId],
        now_us: u64,
    ) -> BTreeMap<HostId, Trouble> {
        let (mut troubles, mut generations) = (BTreeMap::new(), self.generations.by_host.lock());
        generations.retain(|host, _| cluster.topology().index_of(*host).is_some());
        for (index, host) in (0..).zip(cluster.topology().members().iter().map(|member| member.host_id)) {
            if let Some(generation) = gossip.gossiped_generation(host).filter(|generation| *generation > 0) {
                let known = generations.entry(host).or_insert((generation, 0));
                *known = if known.0 == generation { *known } else { (generation, now_us + LINGER_US) };
            }
            let gossiped = gossip.gossiped_value(host, StateKey::TROUBLES).filter(|_| cluster.is_alive(index));
            let (disk, silent_there) = gossiped.and_then(<[u8]>::split_first).unwrap_or((&0, &[]));
            let signs = [
                (!cluster.is_alive(index), Trouble::Down),
                (silent.contains(&host), Trouble::Silent),
                (gossip.gossiped_disk_full(host), Trouble::FullDisk),
                (*disk == 1, Trouble::SlowDisk),
                (generations.get(&host).is_some_and(|(_, until_us)| now_us < *until_us), Trouble::Restarted),
            ];
            troubles.extend(signs.into_iter().find(|(holds, _)| *holds).map(|(_, trouble)| (host, trouble)));
            for other in silent_there.as_chunks().0.iter().copied().map(Uuid::from_bytes) {
                troubles.entry(HostId(other)).or_insert(Trouble::SilentTo(host));
            }
        }
        troubles
    }
}
