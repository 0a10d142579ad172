//! Which replicas there are to compare with: it follows members, tables and their owners.

use std::collections::BTreeMap;

use starling_cluster::LogPosition;
use starling_repair::schedule::Pair;
use starling_ring::HostId;

use super::super::View;
use super::known::PairStatus;
use super::status::{forget_pairs, stored_status};
use super::{AntiEntropy, State, partners, shared_since};

/// Whether two replicas of a table have to be found equal before a new replica is complete.
fn must_compare(view: &View, pair: &Pair) -> bool {
    let is_gone = |host| view.metadata.is_gone(host);
    let movements = view.table_ranges(pair.table.id).map_or(&[][..], |ranges| ranges.movements());
    !view.metadata.can_move_ranges() || movements.iter().any(|m| m.compares(view.local, pair.peer, is_gone))
}

impl State {
    /// Notes when the replicas of tables with moving ranges have changed.
    fn note_movements(&mut self, view: &View, now_us: u64) {
        let moving = view.user_tables().filter_map(|table| {
            let ranges = view.table_ranges(table.table.id).filter(|ranges| ranges.is_moving())?;
            Some((table.table, ranges.history.last_change()))
        });
        let known = std::mem::take(&mut self.moved_us);
        self.moved_us = moving
            .map(|(table, changed_at)| {
                let before = known.get(&table).filter(|(before, _)| *before == changed_at);
                (table, before.copied().unwrap_or((changed_at, now_us)))
            })
            .collect();
    }
}

impl AntiEntropy {
    /// Members, tables and liveness may have changed.
    pub(super) fn follow_view(&self, view: &View, state: &mut State, now_us: u64) {
        if state.pairs_of != view.metadata.position {
            let is_first = state.pairs_of == LogPosition::ZERO;
            state.pairs_of = view.metadata.position;
            self.follow_pairs(view, is_first, now_us);
            state.hashed_us.retain(|table, _| self.context.store.check_table(*table).is_ok());
            state.note_movements(view, now_us);
            self.plan_streams(view, &mut state.streaming);
            self.forget_changes(view);
            state.told_us.retain(|table, _| self.context.store.check_table(*table).is_ok());
            state.awaited.retain(|table, _| self.context.store.check_table(*table).is_ok());
        }
        let members = view.topology().members().iter().zip(0..);
        let alive: Vec<HostId> =
            members.filter(|(_, index)| view.is_alive(*index)).map(|(member, _)| member.host_id).collect();
        if alive != state.alive {
            let before = std::mem::replace(&mut state.alive, alive);
            // Whoever is back has missed something, this node too.
            let is_back = |pair: &Pair| state.alive.contains(&pair.peer) && !before.contains(&pair.peer);
            self.known.lock().rounds.request(now_us, now_us, is_back);
        }
    }

    /// Tables, their owners or members may have changed.
    fn follow_pairs(&self, view: &View, is_first: bool, now_us: u64) {
        let before = self.known.lock().pairs.clone();
        let mut pairs = BTreeMap::new();
        for keyspace in view.metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            let others =
                view.written_placement(&keyspace.name).map(|placement| partners(view, placement)).unwrap_or_default();
            let Some(ranges) = view.ranges(&keyspace.name) else { continue };
            let others: Vec<_> = others.into_iter().map(|peer| (peer, shared_since(view, ranges, peer))).collect();
            for table in keyspace.tables.values().map(|table| table.table) {
                for (pair, owners) in others.iter().map(|(peer, owners)| (Pair { table, peer: *peer }, *owners)) {
                    let known = before.get(&pair).filter(|status| status.owners == owners).cloned();
                    pairs.insert(pair, known.unwrap_or_else(|| stored_status(&self.context.store, pair, owners)));
                }
            }
        }
        if is_first || before.keys().any(|pair| !pairs.contains_key(pair)) {
            forget_pairs(&self.context.store, &pairs);
        }
        let led: Vec<Pair> = pairs.keys().copied().filter(|pair| pair.peer > self.context.local).collect();
        let now_ms = self.context.wall_ms();
        let mut known = self.known.lock();
        known.rounds.set_pairs(now_us, &led, |pair| {
            let at_ms = pairs.get(&pair)?.level_at_ms?;
            Some(now_ms.saturating_sub(at_ms) * 1_000)
        });
        // Whoever has become a replica has to get what there is.
        known.rounds.request(now_us, now_us, |pair| {
            let owners = |pairs: &BTreeMap<Pair, PairStatus>| pairs.get(pair).map(|status| status.owners);
            owners(&before) != owners(&pairs) && must_compare(view, pair)
        });
        known.pairs = pairs;
        known.ranges.retain(|(table, _), _| self.context.store.check_table(*table).is_ok());
    }
}
