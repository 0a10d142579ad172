//! Starts repair when a peer is back. The peer has missed writes, or this node has missed the peer's writes.
//!
//! A peer that restarts within a few seconds is never seen as down. Only its gossip generation shows that it was away.

use std::collections::{BTreeMap, BTreeSet};

use starling_message::SyncAsk;
use starling_repair::schedule::Pair;
use starling_ring::HostId;

use super::triggers::notify;
use crate::replica::anti_entropy::replicas::live_members;
use crate::replica::anti_entropy::tick::Tick;

/// The liveness and the generations of the members at the last look.
#[derive(Default)]
pub(crate) struct ReturnWatch {
    alive: BTreeSet<HostId>,
    /// The generation with which each member was last seen alive.
    generations: BTreeMap<HostId, u64>,
}

impl ReturnWatch {
    /// Calls [`ReturnWatch::look`] if the set of live members has changed.
    pub fn follow_liveness(&mut self, tick: &Tick) {
        if live_members(tick.cluster) != self.alive {
            self.look(tick);
        }
    }

    /// Starts repair with the peers that are up again or have restarted. It takes the lock of the epoch log.
    pub fn look(&mut self, tick: &Tick) {
        let Tick { cluster, context, shared, .. } = *tick;
        let before = std::mem::replace(&mut self.alive, live_members(cluster));
        let (generations, now_us) = (shared.epoch_log.generations(self.alive.iter().copied()), context.now().us);
        let mut back: BTreeSet<HostId> = self.alive.difference(&before).copied().collect();
        for (host, generation) in &generations {
            if self.generations.get(host).is_some_and(|known| known != generation) {
                tracing::info!(host_id = %host, "node {} has restarted", cluster.node_name(*host));
                back.insert(*host);
                shared.restarted_us.lock().insert(*host, now_us);
            }
        }
        if !back.is_empty() {
            shared.repairs.schedule_now(now_us, |pair| back.contains(&pair.peer));
            // A peer that initiates the sessions does not know until when this node has taken it for down.
            let must_ask = |Pair { peer, .. }: &Pair| {
                *peer < context.local && back.contains(peer) && self.generations.contains_key(peer)
            };
            let pairs: Vec<Pair> = shared.repairs.records.lock().pairs.keys().copied().filter(must_ask).collect();
            for Pair { table, peer } in pairs {
                notify(context, cluster, table, &SyncAsk::Hurry { age_ms: 0 }, |member| member == peer);
            }
        }
        self.generations.extend(generations);
        self.generations.retain(|host, _| cluster.topology().index_of(*host).is_some());
        shared.restarted_us.lock().retain(|host, _| self.generations.contains_key(host));
    }
}
