//! Comparisons before their turn: where replicas are known to differ, or somebody asks for it.

use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{Destination, Fence, PeerMessage, SyncAsk, SyncMessage};
use starling_repair::schedule::Pair;
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::super::View;
use super::{AntiEntropy, State};

/// A comparison that is wanted soon comes after the interval divided by this.
pub(super) const SOON_PART: u64 = 10;

/// A repeated request means the first one, which arrived at most so much later than it was sent, in microseconds.
const SAME_US: u64 = 1_000_000;

/// Time after which a comparison that is waited for is asked for again, in microseconds, as a message may be lost.
const WANT_AGAIN_US: u64 = 5_000_000;
/// Time after which it is to cover what was written meanwhile too, in microseconds, as after a restart either may not know that
/// it is due. Twice as long each time: a comparison that begins anew too early never ends.
const WANT_ANEW_US: u64 = 30_000_000;

/// A comparison that something waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// The last change of any range's replicas.
    owners: LogPosition,
    /// It is to cover what was written up to then, in monotonic microseconds.
    as_of_us: u64,
    again_at_us: u64,
    patience_us: u64,
}

impl AntiEntropy {
    /// Replicas of a table did not answer a read alike. What was read is mended; what else is missing nobody has seen.
    pub(crate) fn note_differing(&self, table: TableRef) {
        if self.context.config.settings.anti_entropy_enabled {
            self.differing.lock().insert(table);
        }
    }

    /// Has tables compared soon whose replicas differ, or may because hints were dropped, by whoever leads that. A replica
    /// that is away is compared once it is back.
    pub(super) fn compare_differing(&self, view: &View, state: &mut State, now_us: u64) {
        let mut tables = std::mem::take(&mut *self.differing.lock());
        let hints = self.context.store.hints().stats();
        let counters = [&hints.dropped_full, &hints.dropped_window, &self.handoff.metrics.dropped];
        let dropped = counters.iter().map(|counter| counter.load(Ordering::Relaxed)).sum();
        if std::mem::replace(&mut state.hints_dropped, dropped) != dropped {
            tables.extend(view.user_tables().map(|table| table.table));
        }
        let pause_us = self.context.config.settings.anti_entropy_interval.ms * 1_000 / SOON_PART;
        let is_early = |table: &TableRef| state.told_us.get(table).is_some_and(|told_us| now_us < told_us + pause_us);
        self.differing.lock().extend(tables.extract_if(.., |table| is_early(table)));
        if tables.is_empty() {
            return;
        }
        self.known.lock().rounds.bring_forward(now_us, SOON_PART, |pair| tables.contains(&pair.table));
        for table in tables {
            state.told_us.insert(table, now_us);
            self.tell_others(view, table, &SyncAsk::Soon);
        }
    }

    /// Another member asks for a table to be compared, now or soon.
    pub(super) fn on_early_request(&self, from: HostId, table: TableRef, ask: &SyncAsk) {
        let now_us = self.context.now().us;
        let mut known = self.known.lock();
        let SyncAsk::Hurry { age_ms } = ask else {
            return known.rounds.bring_forward(now_us, SOON_PART, |pair| pair.table == table);
        };
        let asked_us = now_us.saturating_sub(age_ms.saturating_mul(1_000));
        let is_again = *age_ms > 0;
        known.rounds.request_again(now_us, asked_us, if is_again { SAME_US } else { 0 }, |pair| pair.table == table);
        let with_sender = Pair { table, peer: from };
        // The sender counts no comparison that began before it asked, however shortly.
        known.rounds.request_unless_awaited(now_us, asked_us, with_sender);
        let level_us = known.pairs.get(&with_sender).and_then(|status| status.level_us);
        drop(known);
        let level_us = level_us.filter(|at_us| is_again && at_us + SAME_US >= asked_us);
        if let (Some(level_us), Some(view)) = (level_us, self.context.view()) {
            // It may not have heard of that.
            let age_ms = now_us.saturating_sub(level_us) / 1_000;
            self.tell(&view, table, &SyncAsk::Level { age_ms }, |member| member == from);
        }
    }

    /// Has this node compared with these replicas of a table, by whoever leads that, as something waits for it. To be called
    /// until it has been.
    pub(super) fn want_level(&self, view: &View, state: &mut State, table: TableRef, peers: &[HostId]) {
        let now_us = self.context.now().us;
        let owners = view.ranges_changed_at();
        let first = Wanted { owners, as_of_us: now_us, again_at_us: now_us, patience_us: WANT_ANEW_US };
        let known = state.awaited.get(&table).filter(|wanted| wanted.owners == owners);
        let mut wanted = known.copied().unwrap_or(first);
        if now_us < wanted.again_at_us {
            return;
        }
        wanted.again_at_us = now_us + WANT_AGAIN_US;
        if now_us >= wanted.as_of_us + wanted.patience_us {
            (wanted.as_of_us, wanted.patience_us) = (now_us, wanted.patience_us.saturating_mul(2));
        }
        state.awaited.insert(table, wanted);
        let is_wanted = |pair: &Pair| pair.table == table && peers.contains(&pair.peer);
        self.known.lock().rounds.request(now_us, wanted.as_of_us, is_wanted);
        let leads = |member| peers.contains(&member) && member < self.context.local;
        self.tell(view, table, &SyncAsk::Hurry { age_ms: (now_us - wanted.as_of_us) / 1_000 }, leads);
    }

    /// Asks all other members to compare a table, now or soon.
    pub(super) fn tell_others(&self, view: &View, table: TableRef, ask: &SyncAsk) {
        self.tell(view, table, ask, |member| member != self.context.local);
    }

    fn tell(&self, view: &View, table: TableRef, ask: &SyncAsk, whom: impl Fn(HostId) -> bool) {
        let Some(ranges) = view.table_ranges(table.id) else { return };
        let fence = Fence { position: view.metadata.position, changed_at: ranges.history.last_change() };
        let table = (table.id.0, table.incarnation);
        for member in view.topology().members().iter().filter(|member| whom(member.host_id)) {
            let message = SyncMessage::Ask { number: 0, table, purge_before_s: i64::MIN, fence, ask: ask.clone() };
            self.context.send(Destination::Host(member.host_id), PeerMessage::Sync(message));
        }
    }
}
