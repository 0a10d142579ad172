//! Runs the repair sessions and surveys that this node initiates.
//!
//! Several run at once, so that their round trips overlap. A peer has one at a time, which keeps the peer's inbox short. A table has one
//! session at a time, so that this node does not fetch the same rows from several peers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use starling_message::SyncAnswer;
use starling_message::repair::Verdict;
use starling_repair::schedule::Pair;
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::SharedRepairState;
use super::outcome::finish;
use super::session::{Handover, Session, SessionEnd};
use super::survey::{Survey, tables_max};
use crate::replica::anti_entropy::Effort;
use crate::replica::anti_entropy::hashing::Hasher;
use crate::replica::anti_entropy::range_transfer::blocks_repair;
use crate::replica::anti_entropy::replicas::{is_alive, is_repair_awaited, partner};
use crate::replica::anti_entropy::tick::Tick;

/// How long a session that is due waits while this node has hints for the peer, in microseconds. Repair need not search
/// for the rows that hints deliver.
const HINTS_FIRST_US: u64 = 600_000_000;
/// Maximum number of sessions and surveys in flight. A session holds a few MiB.
const IN_FLIGHT_MAX: usize = 16;
/// While sessions run, a look at the schedule that has found nothing is repeated after this time, in microseconds.
const LOOK_INTERVAL_US: u64 = 20_000;

/// The initiating side of repair.
#[derive(Default)]
pub(crate) struct Initiator {
    /// They take steps in turn.
    sessions: VecDeque<Session>,
    surveys: BTreeMap<HostId, Survey>,
    paused: BTreeMap<Pair, Handover>,
    /// The due pairs that a survey has not found in sync.
    needs_session: BTreeSet<Pair>,
    /// Monotonic time of the next look at the schedule, in microseconds, unless a session or survey ends before.
    next_look_us: u64,
}

impl Initiator {
    /// How long the sessions and surveys in flight can wait for their next step; `None` if there are none.
    pub fn wait(&self, now_us: u64) -> Option<Duration> {
        self.sessions.iter().map(|session| session.wait(now_us)).chain(self.surveys.values().map(Survey::wait)).min()
    }

    pub fn forget_removed_pairs(&mut self, repairs: &SharedRepairState) {
        let records = repairs.records.lock();
        self.paused.retain(|pair, _| records.pairs.contains_key(pair));
        self.needs_session.retain(|pair| records.pairs.contains_key(pair));
    }

    /// Begins the next session or survey that is due, and advances one session. Returns whether there was progress.
    pub fn step(&mut self, tick: &mut Tick, hasher: &mut Hasher) -> bool {
        let now_us = tick.context.now().us;
        self.surveys.retain(|_, survey| survey.advance(tick, now_us));
        let in_flight = self.sessions.len() + self.surveys.len();
        let may_look = in_flight == 0 || in_flight < IN_FLIGHT_MAX && now_us >= self.next_look_us;
        let has_begun = may_look && self.begin_next(tick, now_us);
        if may_look && !has_begun {
            self.next_look_us = now_us + LOOK_INTERVAL_US;
        }
        (0..self.sessions.len()).any(|_| self.advance_first(tick, hasher)) || has_begun
    }

    /// Advances the session whose turn it is. Returns whether there was progress.
    fn advance_first(&mut self, tick: &mut Tick, hasher: &mut Hasher) -> bool {
        let Some(mut session) = self.sessions.pop_front() else { return false };
        let (before, began) = (session.progress(), Effort::now(tick.context));
        let outcome = session.advance(tick, hasher, began.busy_us);
        if let Some(protocol) = &session.protocol {
            let effort = Effort::now(tick.context).since(began);
            tick.shared.repairs.add_effort(session.pair.table, protocol.at().clone(), effort);
        }
        let has_progressed = outcome.is_err() || before != session.progress();
        self.keep_or_finish(tick, session, outcome, began.busy_us);
        has_progressed
    }

    fn keep_or_finish(&mut self, tick: &Tick, session: Session, outcome: Result<(), SessionEnd>, now_us: u64) {
        let Err(end) = outcome else { return self.sessions.push_back(session) };
        if let (SessionEnd::Paused, Some(handover)) = (&end, session.handover()) {
            self.paused.insert(session.pair, handover);
        }
        finish(tick, &session, end, now_us);
        self.next_look_us = 0;
    }

    /// Handles a peer's response. It is ignored unless it is for a session's last request.
    pub fn on_answer(&mut self, tick: &mut Tick, hasher: &mut Hasher, from: HostId, number: u64, answer: SyncAnswer) {
        let index = self.sessions.iter().position(|session| session.expects(from, number));
        let Some(mut session) = index.and_then(|index| self.sessions.remove(index)) else { return };
        let now_us = tick.context.now().us;
        let outcome = session.on_answer(tick, hasher, answer, now_us);
        self.keep_or_finish(tick, session, outcome, now_us);
    }

    /// Handles a peer's response to a survey.
    pub fn on_verdicts(&mut self, tick: &Tick, (peer, number): (HostId, u64), receipt: u64, verdicts: &[Verdict]) {
        let Some((_, survey)) = self.surveys.extract_if(peer..=peer, |_, survey| survey.has_number(number)).next()
        else {
            return;
        };
        self.needs_session.extend(survey.finish(tick, receipt, verdicts).into_iter().map(|table| Pair { table, peer }));
        self.next_look_us = 0;
    }

    fn is_busy_with(&self, peer: HostId) -> bool {
        self.surveys.contains_key(&peer) || self.sessions.iter().any(|session| session.pair.peer == peer)
    }

    fn is_repairing(&self, table: TableRef) -> bool {
        self.sessions.iter().any(|session| session.pair.table == table)
    }

    /// Begins a survey or a session for the next pair that is due. Returns whether there was such a pair.
    fn begin_next(&mut self, tick: &Tick, now_us: u64) -> bool {
        let Tick { cluster, context, shared, .. } = *tick;
        let interval_us = context.settings.anti_entropy_interval.get().ms * 1_000;
        let mut records = shared.repairs.records.lock();
        records.schedule.set_interval(now_us, interval_us);
        let is_free = |peer| is_alive(cluster, peer) && !self.is_busy_with(peer);
        if records.schedule.next_with(now_us, is_free, |_, _| true).is_none() {
            return false;
        }
        drop(records);
        let may_begin = may_begin(tick);
        let Some((pair, since_us)) = self.next_pair(tick, now_us, &may_begin) else { return false };
        let peer = partner(cluster, pair.peer);
        debug_assert!(peer.is_led_by(context.local), "the schedule has only the pairs that this node initiates");
        let may_survey = |pair: &Pair| !self.needs_session.contains(pair) && !self.paused.contains_key(pair);
        if peer.has_surveys && may_survey(&pair) {
            let joins = |other: &Pair, waited_us| *other != pair && may_survey(other) && may_begin(other, waited_us);
            let mut candidates = vec![(pair.table, true)];
            let records = shared.repairs.records.lock();
            candidates.extend(records.schedule.upcoming(now_us, pair.peer, joins).take(tables_max() - 1));
            drop(records);
            let (survey, changed) = Survey::begin(tick, peer, &candidates);
            self.needs_session.extend(changed.into_iter().map(|table| Pair { table, ..pair }));
            if let Some(survey) = survey {
                self.surveys.insert(pair.peer, survey);
                return true;
            }
        }
        self.needs_session.remove(&pair);
        let mut session = Session::new(pair.table, peer, since_us, now_us);
        session.resumed = self.paused.remove(&pair);
        self.sessions.push_front(session);
        true
    }

    /// The next pair whose peer and table are free, and the time up to which its session must cover writes.
    fn next_pair(&self, tick: &Tick, now_us: u64, may_begin: impl Fn(&Pair, u64) -> bool) -> Option<(Pair, u64)> {
        let (cluster, records) = (tick.cluster, tick.shared.repairs.records.lock());
        let is_waiting = |pair: &Pair, waited_us| {
            self.sessions.iter().all(|session| session.pair != *pair) && may_begin(pair, waited_us)
        };
        let may_wait = |peer| is_alive(cluster, peer) && !self.surveys.contains_key(&peer);
        let (first, since_us) = records.schedule.next_with(now_us, may_wait, is_waiting)?;
        if !self.is_busy_with(first.peer) && !self.is_repairing(first.table) {
            return Some((first, since_us));
        }
        // Later pairs leave the first pair's peer and table alone. Otherwise those might never be free at the same time.
        let is_free = |peer| peer != first.peer && is_alive(cluster, peer) && !self.is_busy_with(peer);
        records.schedule.next_with(now_us, is_free, |pair, waited_us| {
            pair.table != first.table && !self.is_repairing(pair.table) && may_begin(pair, waited_us)
        })
    }
}

/// Whether a pair that has waited for so many microseconds need not wait for hints or streaming.
fn may_begin<'a>(tick: &Tick<'a>) -> impl Fn(&Pair, u64) -> bool + use<'a> {
    let Tick { cluster, context, shared, .. } = *tick;
    let hints = if context.settings.hinted_handoff_enabled { context.store.hints().pending() } else { Vec::new() };
    // Hints that go to new owners may wait for an owner that is down, and must not hold up a moving range.
    let is_urgent = shared.catch_up.is_any_member_catching_up() || !hints.is_empty() && is_repair_awaited(cluster);
    let is_blocked = blocks_repair(tick);
    move |pair, waited_us| {
        let has_hints = hints.iter().any(|(target, _)| *target == pair.peer);
        let waits_for_hints = has_hints && waited_us <= HINTS_FIRST_US && !is_urgent;
        !waits_for_hints && !is_blocked(*pair)
    }
}
