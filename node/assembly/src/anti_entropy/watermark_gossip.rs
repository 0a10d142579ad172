//! Gossips up to when this node is in sync with all its peers, and advances the [repair watermark](crate::watermark)
//! from the times that all nodes gossip.

use std::collections::BTreeMap;

use starling_cluster::LogPosition;
use starling_ring::HostId;

use super::tick::Tick;
use crate::watermark::{CATCHING_UP, NEVER_IN_SYNC, NO_PEERS, REPAIR_DISABLED};

/// Time between two updates, in microseconds.
const UPDATE_INTERVAL_US: u64 = 1_000_000;

/// Updates the repair watermark once a second.
#[derive(Default)]
pub(crate) struct WatermarkGossip {
    /// Monotonic time of the next update, in microseconds.
    next_update_us: u64,
}

impl WatermarkGossip {
    /// Publishes this node's in-sync time and reads the other nodes' times, if an update is due. `pairs_built_for` is
    /// the log entry that the list of repair pairs was built for.
    pub fn step(&mut self, tick: &Tick, pairs_built_for: LogPosition) {
        let Tick { view, context, shared, began_us, .. } = *tick;
        if began_us < self.next_update_us {
            return;
        }
        self.next_update_us = began_us + UPDATE_INTERVAL_US;
        let metadata = &view.metadata;
        let nodes = metadata.members.iter().chain(metadata.joining.iter().map(|joiner| &joiner.member));
        let mut gossiped = shared.log.published_level_at(nodes.map(|member| member.host_id));
        shared.catch_up.set_gossiped_catching_up(gossiped.values().any(|at_s| *at_s == Some(CATCHING_UP)));
        if !shared.resync.is_complete() {
            return shared.log.publish_level_at(CATCHING_UP);
        }
        if context.clock.check().is_err() {
            return;
        }
        // The pairs are empty or outdated until they are built for this view; do not report that as "no peers".
        let has_pairs = pairs_built_for == metadata.position || !context.config.settings.anti_entropy_enabled;
        let own_s = in_sync_at_s(tick, &gossiped).filter(|_| has_pairs).unwrap_or(NEVER_IN_SYNC);
        shared.log.publish_level_at(own_s);
        gossiped.insert(context.local, Some(own_s));
        let now_s = context.platform.wall_us().div_euclid(1_000_000);
        context.watermark.advance(&context.store, gossiped.into_values(), now_s);
    }
}

/// The oldest in-sync time of this node's pairs, in seconds since 1970; `None` if some pair has not been in sync since
/// the node started. Earlier results do not count, because the wall clock may have been wrong then.
fn in_sync_at_s(tick: &Tick, gossiped: &BTreeMap<HostId, Option<u64>>) -> Option<u64> {
    if !tick.context.config.settings.anti_entropy_enabled {
        return Some(REPAIR_DISABLED);
    }
    let now_us = tick.context.now().us;
    let runs_repair = |peer: HostId| gossiped.get(&peer) != Some(&Some(REPAIR_DISABLED));
    let Some(oldest_us) = tick.shared.repairs.oldest_in_sync_us(runs_repair) else { return Some(NO_PEERS) };
    Some(tick.context.wall_ms().saturating_sub(now_us.saturating_sub(oldest_us?) / 1_000) / 1_000)
}
