//! Starts repair when a peer is back. The peer has missed writes, or this node has missed the peer's writes.
//!
//! A peer that restarts within a few seconds is never seen as down. Only its gossip generation shows that it was away.

use std::collections::{BTreeMap, BTreeSet};

use starling_cluster::LogPosition;
use starling_message::SyncAsk;
use starling_message::repair::RepairMessage;
use starling_repair::schedule::Pair;
use starling_repair::sync::Partner;
use starling_ring::HostId;

use super::triggers::notify;
use crate::replica::anti_entropy::inbox::send_message;
use crate::replica::anti_entropy::replicas::{live_members, partner};
use crate::replica::anti_entropy::tick::Tick;

/// The liveness and the generations of the members at the last look.
#[derive(Default)]
pub(crate) struct ReturnWatch {
    alive: BTreeSet<HostId>,
    /// The log entry and the liveness of the last call of `follow_liveness`. Each step of repair makes that call.
    followed: (LogPosition, Vec<bool>),
    /// The generation with which each member was last seen alive.
    generations: BTreeMap<HostId, u64>,
}

impl ReturnWatch {
    /// Calls [`ReturnWatch::look`] if the set of live members has changed.
    pub fn follow_liveness(&mut self, tick: &Tick) {
        let (position, liveness) = (tick.cluster.metadata.position, tick.cluster.liveness());
        if self.followed.0 == position && self.followed.1 == liveness {
            return;
        }
        self.followed = (position, liveness.to_vec());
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
            let must_ask = |peer: &HostId| self.generations.contains_key(peer) && *peer != context.local;
            for peer in back.into_iter().filter(must_ask).map(|peer| partner(cluster, peer)) {
                if !peer.is_led_by(context.local) {
                    ask_for_repair(tick, peer);
                }
            }
        }
        self.generations.extend(generations);
        self.generations.retain(|host, _| cluster.topology().index_of(*host).is_some());
        shared.restarted_us.lock().retain(|host, _| self.generations.contains_key(host));
    }
}

/// Asks a peer to repair now all tables that it shares with this node.
fn ask_for_repair(tick: &Tick, peer: Partner) {
    let Tick { cluster, context, shared, .. } = *tick;
    if peer.has_surveys {
        return send_message(context, cluster, peer.host, RepairMessage::Back);
    }
    let pairs =
        Vec::from_iter(shared.repairs.records.lock().pairs.keys().copied().filter(|pair| pair.peer == peer.host));
    for Pair { table, .. } in pairs {
        notify(context, cluster, table, &SyncAsk::Hurry { age_ms: 0 }, |member| member == peer.host);
    }
}
