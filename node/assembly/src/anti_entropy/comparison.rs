//! The one comparison that this node leads at a time.

use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{Destination, Fence, OperationId, PeerMessage, SyncAnswer, SyncAsk, SyncMessage};
use starling_repair::schedule::{ComparisonOutcome, Pair};
use starling_repair::sync::{CompareRequest, SyncError, SyncScope, SyncSession, SyncStats};
use starling_ring::HostId;
use starling_storage::store::{Refusal, StoreError};
use starling_storage::trees::Interval;

use super::super::View;
use super::answering::may_be_horizon;
use super::applying::Waiting;
use super::early::SOON_PART;
use super::{AntiEntropy, Effort, State, is_alive, shared_ranges, shared_since};

/// How long an answer is waited for before the comparison is broken off, in microseconds.
const PATIENCE_US: u64 = 30_000_000;
/// How long a comparison waits while there are hints for the other replica, in microseconds: what they bring need not be
/// looked for.
const HINTS_FIRST_US: u64 = 600_000_000;
/// Time between two questions to a replica that is still hashing, in microseconds; and how long it is asked before other
/// comparisons have their turn.
const ASK_AGAIN_US: u64 = 100_000;
const PREPARING_US: u64 = 1_000_000;
/// How long a comparison that has begun waits for a side that has to hash again, in microseconds.
const HASHING_US: u64 = 10_000_000;
/// The time for an answer is longer by so many times the time that the question took here.
const PATIENCE_PART: u64 = 20;

/// How far a comparison is.
enum Phase {
    /// This side is being hashed.
    Hashing,
    /// The other side is to be hashed.
    Preparing,
    /// Rows that came are being applied.
    Applying(OperationId),
    /// The next question is to be asked.
    Asking,
    /// This question waits for its answer.
    Asked(CompareRequest),
}

/// A comparison under way.
pub(super) struct Comparison {
    pub pair: Pair,
    /// Everything written before this monotonic time is compared.
    since_us: u64,
    phase: Phase,
    session: Option<SyncSession>,
    /// The last change of the replicas of the ranges that are compared.
    owners: LogPosition,
    /// The last entry as of which that was looked up.
    owners_at: LogPosition,
    /// The last question, and when it was asked.
    number: u64,
    asked_us: u64,
    /// Monotonic time before which nothing is asked again; 0: the answer is awaited.
    pause_until_us: u64,
    /// How long this side took for the question.
    spent_us: u64,
    /// Since when the comparison waits for a side that has to hash.
    unhashed_since_us: Option<u64>,
}

/// How a comparison ended.
enum Ended {
    /// The other side is still hashing: other comparisons have their turn first.
    PutOff,
    /// Broken off for this reason; it is tried again.
    Later(String),
    /// Both replicas hold the same; the other is told so with this fence.
    Level(Fence),
}

impl AntiEntropy {
    /// Goes on with the comparison that this node leads, or begins the next. Whether there was something to do.
    pub(super) fn lead(&self, view: &View, state: &mut State) -> bool {
        let now_us = self.context.now().us;
        if state.leading.is_none() {
            let hints = if self.context.config.settings.hinted_handoff_enabled {
                self.context.store.hints().pending()
            } else {
                Vec::new()
            };
            let is_catching_up = self.is_somebody_catching_up();
            let may = |pair: &Pair, due_us: u64| {
                let has_hints = hints.iter().any(|(target, _)| *target == pair.peer);
                let is_due = due_us > HINTS_FIRST_US || !has_hints || is_catching_up;
                is_alive(view, pair.peer) && is_due && !self.holds_back(state, pair.table)
            };
            let next = self.known.lock().rounds.next(now_us, may);
            let Some((pair, due_us)) = next else { return false };
            state.leading = Some(Comparison {
                pair,
                since_us: due_us,
                phase: Phase::Hashing,
                session: None,
                owners: LogPosition::ZERO,
                owners_at: LogPosition::ZERO,
                number: 0,
                asked_us: now_us,
                pause_until_us: 0,
                spent_us: 0,
                unhashed_since_us: None,
            });
        }
        let Some(mut comparison) = state.leading.take() else { return false };
        let before = (comparison.number, std::mem::discriminant(&comparison.phase));
        let began = Effort::now(&self.context);
        let outcome = comparison.go_on(self, view, state, now_us);
        if let Some(session) = &comparison.session {
            let range = (comparison.pair.table, session.at().clone());
            let effort = Effort::now(&self.context).since(began);
            self.known.lock().ranges.entry(range).or_default().add(&SyncStats::default(), effort);
        }
        match outcome {
            Ok(()) => {
                let has_moved = before != (comparison.number, std::mem::discriminant(&comparison.phase));
                state.leading = Some(comparison);
                has_moved
            }
            Err(ended) => {
                self.ended(&comparison, ended, now_us);
                true
            }
        }
    }

    /// The other replica has answered.
    pub(super) fn on_sync_answer(&self, state: &mut State, from: HostId, number: u64, answer: SyncAnswer) {
        let now_us = self.context.now().us;
        let Some(mut comparison) = state.leading.take_if(|l| l.pair.peer == from && l.number == number) else { return };
        match comparison.follow_answer(self, state, answer, now_us) {
            Ok(()) => state.leading = Some(comparison),
            Err(ended) => self.ended(&comparison, ended, now_us),
        }
    }

    fn ended(&self, comparison: &Comparison, ended: Ended, now_us: u64) {
        let metrics = &self.metrics;
        let table = comparison.pair.table;
        let mut moved = SyncStats::default();
        let mut known = self.known.lock();
        for (start, range) in comparison.session.iter().flat_map(SyncSession::ranges) {
            known.ranges.entry((table, start.clone())).or_default().add(range, Effort::default());
            moved = moved.plus(range);
        }
        metrics.rows_sent.fetch_add(moved.rows_sent, Ordering::Relaxed);
        metrics.rows_received.fetch_add(moved.rows_received, Ordering::Relaxed);
        metrics.row_bytes.fetch_add(moved.row_bytes, Ordering::Relaxed);
        metrics.leaves_differing.fetch_add(moved.leaves, Ordering::Relaxed);
        let outcome = match ended {
            Ended::Level(_) => ComparisonOutcome::Equal,
            _ if comparison.unhashed_since_us.is_some() => ComparisonOutcome::NotReady,
            _ => ComparisonOutcome::Failed,
        };
        known.rounds.ended(now_us, comparison.pair, comparison.since_us, outcome);
        if moved.rows_received > 0 {
            known.rounds.bring_forward(now_us, SOON_PART, |pair| pair.table == table && *pair != comparison.pair);
        }
        match ended {
            Ended::Level(fence) => {
                metrics.completed.fetch_add(1, Ordering::Relaxed);
                drop(known);
                // Last, so that whoever sees a repair done finds its rows counted.
                let age_ms = self.context.now().us.saturating_sub(comparison.since_us) / 1_000;
                comparison.send(self, fence, SyncAsk::Level { age_ms });
                self.note_level(comparison.pair, age_ms, comparison.owners);
            }
            Ended::PutOff => {}
            Ended::Later(reason) => {
                metrics.failed.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(?table, peer = %comparison.pair.peer, "not compared to the end: {reason}");
                if let Some(status) = known.pairs.get_mut(&comparison.pair) {
                    status.failure = Some(reason);
                }
            }
        }
    }
}

impl Comparison {
    fn go_on(&mut self, node: &AntiEntropy, view: &View, state: &mut State, now_us: u64) -> Result<(), Ended> {
        let table = self.pair.table;
        if !is_alive(view, self.pair.peer) {
            return Err(Ended::Later("the other replica is away".into()));
        }
        match &self.phase {
            Phase::Hashing if state.is_hashed_since(table, self.since_us) => {
                let purge_before_s =
                    node.context.store.trees().purge_horizon_s(table).map_err(|error| later(&error))?;
                let subject = SyncScope { table, purge_before_s };
                let ranges = view.table_ranges(table.id).ok_or_else(|| Ended::Later("the table is gone".into()))?;
                self.owners = shared_since(view, ranges, self.pair.peer);
                self.owners_at = view.metadata.position;
                self.session = Some(SyncSession::new(subject, shared_with(view, self.pair)?));
                self.phase = Phase::Preparing;
                self.prepare_other(node, view, state, now_us)
            }
            Phase::Hashing => {
                node.context.store.check_table(table).map_err(|refusal| later(&refusal.into()))?;
                state.want_hashed(table);
                Ok(())
            }
            Phase::Applying(operation) => match node.applying.take_own(*operation) {
                Some(Ok(())) => {
                    self.phase = Phase::Asking;
                    Ok(())
                }
                Some(Err(failure)) => Err(Ended::Later(format!("rows were not applied: {failure:?}"))),
                None => Ok(()),
            },
            Phase::Preparing | Phase::Asked(_)
                if now_us > self.asked_us + PATIENCE_US + PATIENCE_PART * self.spent_us =>
            {
                Err(Ended::Later("the other replica does not answer".into()))
            }
            // Its trees leave out more now than the other side was told, as a third replica wanted that.
            Phase::Asking | Phase::Preparing | Phase::Asked(_) if self.is_outdated(node)? => {
                // No question has this number: an answer that is still on its way does not count.
                (self.phase, self.number) = (Phase::Hashing, 0);
                Ok(())
            }
            Phase::Asking => self.ask_next(node, view, state, now_us),
            // It was not ready.
            Phase::Preparing if self.pause_until_us != 0 && now_us >= self.pause_until_us => {
                self.prepare_other(node, view, state, now_us)
            }
            Phase::Asked(question) if self.pause_until_us != 0 && now_us >= self.pause_until_us => {
                let ask = SyncAsk::Compare(question.clone());
                self.ask(node, view, state, ask, now_us)
            }
            Phase::Preparing | Phase::Asked(_) => Ok(()),
        }
    }

    /// Whether this node's purge horizon was raised since the comparison began.
    fn is_outdated(&self, node: &AntiEntropy) -> Result<bool, Ended> {
        let own_s = node.context.store.trees().purge_horizon_s(self.pair.table).map_err(|error| later(&error))?;
        Ok(self.session.as_ref().is_some_and(|session| session.scope().purge_before_s < own_s))
    }

    fn prepare_other(&mut self, node: &AntiEntropy, view: &View, state: &mut State, now_us: u64) -> Result<(), Ended> {
        let age_ms = now_us.saturating_sub(self.since_us) / 1_000;
        self.ask(node, view, state, SyncAsk::Prepare { age_ms }, now_us)
    }

    fn ask_next(&mut self, node: &AntiEntropy, view: &View, state: &mut State, now_us: u64) -> Result<(), Ended> {
        let Some(session) = &mut self.session else { return Err(Ended::Later("it has not begun".into())) };
        let asked = session.ask(&node.context.store);
        self.spent_us = node.context.now().us.saturating_sub(now_us);
        match asked {
            Ok(Some(question)) => {
                self.unhashed_since_us = None;
                state.moved_bytes += question.row_bytes();
                self.phase = Phase::Asked(question.clone());
                self.ask(node, view, state, SyncAsk::Compare(question), now_us)
            }
            Ok(None) if session.is_incomplete() => {
                Err(Ended::Later("some rows were left out: unreadable, or too many".into()))
            }
            Ok(None) => Err(Ended::Level(self.fence(view)?)),
            Err(SyncError::NotHashed) => {
                state.want_hashed(self.pair.table);
                self.wait_for_hashing(now_us)
            }
            Err(error) => Err(Ended::Later(error.to_string())),
        }
    }

    fn ask(
        &mut self,
        node: &AntiEntropy,
        view: &View,
        state: &mut State,
        ask: SyncAsk,
        now_us: u64,
    ) -> Result<(), Ended> {
        let fence = self.fence(view)?;
        state.next_number += 1;
        (self.number, self.asked_us, self.pause_until_us) = (state.next_number, now_us, 0);
        self.send(node, fence, ask);
        Ok(())
    }

    /// The fence for the next message, unless the owners have changed since the comparison began.
    fn fence(&mut self, view: &View) -> Result<Fence, Ended> {
        let ranges = view.table_ranges(self.pair.table.id).ok_or_else(|| Ended::Later("the table is gone".into()))?;
        let fence = Fence { position: view.metadata.position, changed_at: ranges.history.last_change() };
        if self.owners_at != fence.position {
            self.owners_at = fence.position;
            if shared_since(view, ranges, self.pair.peer) != self.owners {
                return Err(Ended::Later("the owners have changed".into()));
            }
        }
        Ok(fence)
    }

    fn send(&self, node: &AntiEntropy, fence: Fence, ask: SyncAsk) {
        let Some(SyncScope { table, purge_before_s }) = self.session.as_ref().map(SyncSession::scope) else { return };
        let table = (table.id.0, table.incarnation);
        let message = SyncMessage::Ask { number: self.number, table, purge_before_s, fence, ask };
        node.context.send(Destination::Host(self.pair.peer), PeerMessage::Sync(message));
    }

    fn follow_answer(
        &mut self,
        node: &AntiEntropy,
        state: &mut State,
        answer: SyncAnswer,
        now_us: u64,
    ) -> Result<(), Ended> {
        match answer {
            SyncAnswer::NotYet => {
                self.pause_until_us = now_us + ASK_AGAIN_US;
                self.wait_for_hashing(now_us)
            }
            SyncAnswer::Off => Err(Ended::Later("the other replica has anti-entropy switched off".into())),
            SyncAnswer::Refused(failure) => Err(Ended::Later(format!("refused: {failure:?}"))),
            SyncAnswer::Stale(position) => {
                node.log.fetch_if_newer(self.pair.peer, position);
                Err(Ended::Later("the owners have changed".into()))
            }
            SyncAnswer::Ready(purge_before_s) if matches!(self.phase, Phase::Preparing | Phase::Asked(_)) => {
                let own_s = self.session.as_ref().map_or(i64::MIN, |session| session.scope().purge_before_s);
                self.unhashed_since_us = None;
                if purge_before_s <= own_s {
                    if matches!(self.phase, Phase::Asked(_)) {
                        // To go on would leave out what was asked about.
                        return Err(Ended::Later("not an answer to what was asked".into()));
                    }
                    self.phase = Phase::Asking;
                    return Ok(());
                }
                if !may_be_horizon(&node.context, purge_before_s) {
                    return Err(Ended::Later(
                        "the other replica has purged what is not old enough: see to the clocks".into(),
                    ));
                }
                // Beyond it the other may have purged something: this side is hashed at its horizon.
                node.context
                    .store
                    .trees()
                    .raise_purge_horizon(self.pair.table, purge_before_s)
                    .map_err(|error| later(&error))?;
                state.hashed_us.remove(&self.pair.table);
                self.phase = Phase::Hashing;
                Ok(())
            }
            SyncAnswer::Compared(answer) if matches!(self.phase, Phase::Asked(_)) => {
                node.resync.count_page();
                let Some(session) = &mut self.session else { return Err(Ended::Later("it has not begun".into())) };
                let rows = session.on_answer(&node.context.store, answer);
                let rows = rows.map_err(|error| Ended::Later(error.to_string()))?;
                self.phase = Phase::Asking;
                if !rows.is_empty() {
                    state.moved_bytes += rows.iter().map(|row| row.encode().len() as u64).sum::<u64>();
                    self.phase = Phase::Applying(node.applying.apply(rows, Waiting::Own));
                }
                Ok(())
            }
            SyncAnswer::Ready(_) | SyncAnswer::Compared(_) | SyncAnswer::Streamed(_) => {
                Err(Ended::Later("not an answer to what was asked".into()))
            }
        }
    }

    /// One side has to hash first: goes on waiting, unless that has taken too long.
    fn wait_for_hashing(&mut self, now_us: u64) -> Result<(), Ended> {
        let waited_us = now_us.saturating_sub(*self.unhashed_since_us.get_or_insert(now_us));
        match self.phase {
            Phase::Preparing if waited_us > PREPARING_US => Err(Ended::PutOff),
            _ if waited_us > HASHING_US => Err(Ended::Later("leaves have changed meanwhile".into())),
            _ => Ok(()),
        }
    }
}

/// The ranges that this node compares with the other replica.
fn shared_with(view: &View, pair: Pair) -> Result<Vec<Interval>, Ended> {
    let placement = view.table(pair.table.id).and_then(|table| view.written_placement(&table.keyspace));
    let peer = view.topology().index_of(pair.peer);
    let (Some(placement), Some(peer)) = (placement, peer) else {
        return Err(Ended::Later("the owners have changed".into()));
    };
    Ok(shared_ranges(view, placement, peer))
}

fn later(error: &StoreError) -> Ended {
    match error {
        StoreError::Refused(Refusal::Gone) => Ended::Later("the table is gone".into()),
        error => Ended::Later(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use starling_storage::model::{TableId, TableRef};
    use uuid::Uuid;

    use super::*;

    /// What is not hashed may have been joined to its neighbour meanwhile, and its boundary gone for good.
    #[test]
    fn what_is_never_hashed_is_not_waited_for() {
        let pair = Pair { table: TableRef { id: TableId(1), incarnation: 1 }, peer: HostId(Uuid::from_u128(1)) };
        let mut comparison = Comparison {
            pair,
            since_us: 0,
            phase: Phase::Asking,
            session: None,
            owners: LogPosition::ZERO,
            owners_at: LogPosition::ZERO,
            number: 0,
            asked_us: 0,
            pause_until_us: 0,
            spent_us: 0,
            unhashed_since_us: None,
        };
        assert!(comparison.wait_for_hashing(5).is_ok());
        assert!(comparison.wait_for_hashing(5 + HASHING_US).is_ok());
        assert!(matches!(comparison.wait_for_hashing(6 + HASHING_US), Err(Ended::Later(_))), "it begins anew");
        // Before anything is compared others have their turn first.
        (comparison.phase, comparison.unhashed_since_us) = (Phase::Preparing, None);
        assert!(comparison.wait_for_hashing(5).is_ok());
        assert!(matches!(comparison.wait_for_hashing(6 + PREPARING_US), Err(Ended::PutOff)));
    }
}
