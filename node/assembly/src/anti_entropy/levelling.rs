//! Up to when this node has what the other replicas of its tables have: part of the [settled time](super::super::settled).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_ring::HostId;

use super::super::View;
use super::super::settled::{CATCHING_UP, HAS_NO_OTHERS, NEVER, SWITCHED_OFF};
use super::{AntiEntropy, State};

/// Time between two looks, in microseconds.
const LEVELLING_US: u64 = 1_000_000;

impl AntiEntropy {
    /// Publishes up to when this node has what others have, and takes what they have published.
    pub(super) fn note_settled(&self, view: &View, state: &mut State, now_us: u64) {
        if now_us < state.settle_at_us {
            return;
        }
        state.settle_at_us = now_us + LEVELLING_US;
        let metadata = &view.metadata;
        let nodes = metadata.members.iter().chain(metadata.joining.iter().map(|joiner| &joiner.member));
        let mut published = self.log.published_level_at(nodes.map(|member| member.host_id));
        let is_needed = published.values().any(|level_at_s| *level_at_s == Some(CATCHING_UP));
        self.is_needed.store(is_needed, Ordering::Relaxed);
        if !self.resync.is_complete() {
            return self.log.publish_level_at(CATCHING_UP);
        }
        if self.context.clock.check().is_err() {
            return;
        }
        // Before it has looked up whom it is compared with, it has no others only seemingly.
        let is_looked_up = state.pairs_of == view.metadata.position || !self.is_enabled();
        let level_at_s = self.level_at_s(&published).filter(|_| is_looked_up).unwrap_or(NEVER);
        self.log.publish_level_at(level_at_s);
        published.insert(self.context.local, Some(level_at_s));
        let now_s = self.context.platform.wall_us().div_euclid(1_000_000);
        self.context.settled.note(&self.context.store, published.into_values(), now_s);
    }

    /// When the pair of replicas that has waited the longest was equal; `None` if one has never been.
    fn level_at_s(&self, published: &BTreeMap<HostId, Option<u64>>) -> Option<u64> {
        if !self.is_enabled() {
            return Some(SWITCHED_OFF);
        }
        let now = self.context.now().us;
        let known = self.known.lock();
        let is_compared = |peer: &HostId| published.get(peer) != Some(&Some(SWITCHED_OFF));
        let pairs = known.pairs.iter().filter(|(pair, _)| is_compared(&pair.peer));
        // Only what was found since this start counts, as the wall clock may have been wrong before.
        let others = pairs.map(|(_, status)| status.level_us);
        let Some(earliest_us) = others.min() else { return Some(HAS_NO_OTHERS) };
        Some(self.context.wall_ms().saturating_sub((now.saturating_sub(earliest_us?)) / 1_000) / 1_000)
    }
}
