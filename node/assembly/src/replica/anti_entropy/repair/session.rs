//! The state machine of one repair session on its initiator: hashing, requests, timeouts and purge horizons.

use std::mem::Discriminant;
use std::time::Duration;

use starling_cluster::LogPosition;
use starling_cluster::MemberState;
use starling_message::{
    Destination, Fence, OperationId, PeerMessage, ReplicaFailure, SyncAnswer, SyncAsk, SyncMessage,
};
use starling_repair::schedule::Pair;
use starling_repair::sync::{CompareRequest, Partner, SyncError, SyncGoal, SyncScope, SyncSession};
use starling_ring::HostId;
use starling_storage::model::TableRef;
use starling_storage::store::{Refusal, StoreError};
use starling_storage::trees::Interval;

use super::applier::Waiter;
use super::responder::is_plausible_horizon;
use crate::replica::anti_entropy::hashing::Hasher;
use crate::replica::anti_entropy::replicas::{is_alive, partner, shared_ranges, shared_since, table_fence};
use crate::replica::anti_entropy::tick::Tick;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// How long the session waits for a response before it aborts, in microseconds.
pub(super) const RESPONSE_TIMEOUT_US: u64 = 30_000_000;
/// The first request is sent once more after this time, in microseconds. A session often begins when a peer has just
/// restarted, and a message on the old connection to that peer is lost.
pub(super) const FIRST_RESEND_US: u64 = 1_500_000;
/// The timeout is longer by this many times the time that this node took to build the request.
const TIMEOUT_FACTOR: u64 = 20;
/// Shortest and longest time between two requests to a peer that is still hashing, in microseconds. The time grows with the
/// wait so far, so a small table does not wait as long as a large table.
const POLL_INTERVAL_MIN_US: u64 = 2_000;
pub(super) const POLL_INTERVAL_MAX_US: u64 = 100_000;
/// How long a new session polls a peer that is still hashing before other pairs get their turn, in microseconds.
const PREPARE_TIMEOUT_US: u64 = 1_000_000;
/// How long a session that has begun comparing waits for either side to hash again, in microseconds.
const REHASH_TIMEOUT_US: u64 = 10_000_000;
/// After this time a session with journals stores its progress and lets other pairs go first, in microseconds.
const TURN_US: u64 = 20_000_000;

pub(super) const PEER_DOWN: &str = "the other replica is down";
pub(super) const NO_ANSWER: &str = "the other replica does not answer";
const TABLE_GONE: &str = "the table is gone";
const OWNERS_CHANGED: &str = "the owners have changed";
const PEER_RESTARTED: &str = "the other replica has restarted";
const PEER_BEHIND: &str = "refused: Behind";
const UNEXPECTED_RESPONSE: &str = "the response does not match the request";
const HAS_PROTOCOL: &str = "a session creates its protocol state before it leaves the hashing phase";

/// What a session is waiting for.
pub(super) enum Phase {
    /// This node is hashing the table.
    Hashing,
    /// The peer has been asked to hash the table.
    Preparing,
    /// Received rows are being committed.
    Applying(OperationId),
    /// The next request can be sent.
    ReadyToSend,
    /// This request is in flight.
    AwaitingResponse(CompareRequest),
}

/// A repair session in flight. Times are monotonic microseconds.
pub(super) struct Session {
    pub pair: Pair,
    partner: Partner,
    /// The session covers all writes before this time.
    pub since_us: u64,
    /// The state of the comparison; `None` until this node has hashed the table.
    pub protocol: Option<SyncSession>,
    /// The last log entry that changed the replicas of the compared ranges.
    pub owners: LogPosition,
    /// The log entry at which `owners` was last checked.
    owners_checked_at: LogPosition,
    /// Whether rows have been sent or received.
    pub has_differences: bool,
    pub resumed: Option<Handover>,
    began_us: u64,
    phase: Phase,
    /// The number of the last request.
    request_number: u64,
    /// When the last request was sent.
    sent_us: u64,
    /// When to repeat the last request; 0 if it is not repeated.
    resend_at_us: u64,
    /// How long this node took to build the last request.
    build_time_us: u64,
    /// Since when the session has been waiting for either side to hash.
    hashing_wait_since_us: Option<u64>,
}

/// The state that a paused session hands to the next session of its pair.
#[derive(Clone, Copy)]
pub(super) struct Handover {
    goal: SyncGoal,
    since_us: u64,
    owners: LogPosition,
}

/// How a session ended.
pub(super) enum SessionEnd {
    /// The peer is still hashing, so other pairs go first.
    Postponed,
    /// The session has had its turn. The pair's next session continues its work.
    Paused,
    /// The session failed for this reason, and is retried later.
    Aborted(String),
    /// Both replicas have the same data. The message that tells the peer carries this fence.
    InSync(Fence),
}

impl SessionEnd {
    /// Whether the session ended because one of the two nodes had a newer entry of the epoch log, or has restarted.
    pub fn is_outdated(&self) -> bool {
        matches!(self, SessionEnd::Aborted(reason) if [OWNERS_CHANGED, PEER_BEHIND, PEER_RESTARTED, TABLE_GONE].contains(&reason.as_str()))
    }
}

impl From<StoreError> for SessionEnd {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Refused(Refusal::Gone) => aborted(TABLE_GONE),
            error => aborted(error),
        }
    }
}

impl From<SyncError> for SessionEnd {
    fn from(error: SyncError) -> Self {
        match error {
            SyncError::Store(error) => error.into(),
            error => aborted(error),
        }
    }
}

fn aborted(reason: impl ToString) -> SessionEnd {
    SessionEnd::Aborted(reason.to_string())
}

impl Session {
    pub fn new(table: TableRef, partner: Partner, since_us: u64, now_us: u64) -> Self {
        Session {
            pair: Pair { table, peer: partner.host },
            partner,
            since_us,
            protocol: None,
            owners: LogPosition::ZERO,
            owners_checked_at: LogPosition::ZERO,
            has_differences: false,
            resumed: None,
            began_us: now_us,
            phase: Phase::Hashing,
            request_number: 0,
            sent_us: now_us,
            resend_at_us: 0,
            build_time_us: 0,
            hashing_wait_since_us: None,
        }
    }

    /// A value that changes whenever the session sends a request or enters another phase.
    pub fn progress(&self) -> (u64, Discriminant<Phase>) {
        (self.request_number, std::mem::discriminant(&self.phase))
    }

    /// Whether a response is for this session's last request.
    pub fn expects(&self, from: HostId, number: u64) -> bool {
        self.pair.peer == from && self.request_number == number
    }

    /// The time until the session has to look at its timers again.
    pub fn wait(&self, now_us: u64) -> Duration {
        let wait_us = self.resend_at_us.checked_sub(now_us).unwrap_or(POLL_INTERVAL_MAX_US);
        Duration::from_micros(wait_us.min(POLL_INTERVAL_MAX_US))
    }

    pub fn handover(&self) -> Option<Handover> {
        Some(Handover { goal: self.protocol.as_ref()?.goal()?, since_us: self.since_us, owners: self.owners })
    }

    pub fn is_waiting_for_hashing(&self) -> bool {
        self.hashing_wait_since_us.is_some()
    }

    /// Takes the next step, if one is possible. An `Err` ends the session, successfully or not.
    pub fn advance(&mut self, tick: &mut Tick, hasher: &mut Hasher, now_us: u64) -> Result<(), SessionEnd> {
        let Tick { cluster, context, shared, .. } = *tick;
        let table = self.pair.table;
        if !is_alive(cluster, self.pair.peer) {
            return Err(aborted(PEER_DOWN));
        }
        if shared.has_restarted(self.pair.peer, self.sent_us) {
            return Err(aborted(PEER_RESTARTED));
        }
        if partner(cluster, self.pair.peer) != self.partner {
            return Err(aborted(OWNERS_CHANGED));
        }
        let is_resend_due = self.resend_at_us != 0 && now_us >= self.resend_at_us;
        match &self.phase {
            Phase::Hashing if hasher.prepare(tick, table, self.since_us)? => self.begin(tick, now_us),
            Phase::Hashing => Ok(()),
            Phase::Applying(operation) => match shared.applier.own_outcome(self.pair.peer, *operation) {
                Some(Ok(())) => {
                    self.phase = Phase::ReadyToSend;
                    Ok(())
                }
                Some(Err(ReplicaFailure::Gone)) => Err(aborted(TABLE_GONE)),
                Some(Err(failure)) => Err(aborted(format!("rows were not applied: {failure:?}"))),
                None => Ok(()),
            },
            Phase::Preparing | Phase::AwaitingResponse(_)
                if now_us > self.sent_us + RESPONSE_TIMEOUT_US + TIMEOUT_FACTOR * self.build_time_us =>
            {
                Err(aborted(NO_ANSWER))
            }
            // A third replica or a purge has raised this node's horizon above the one that the peer was told.
            Phase::ReadyToSend | Phase::Preparing | Phase::AwaitingResponse(_) if self.is_horizon_stale(context)? => {
                // No request of a session has the number 0, so a response that is still in flight is ignored.
                (self.phase, self.request_number) = (Phase::Hashing, 0);
                Ok(())
            }
            Phase::ReadyToSend => self.send_next(tick, hasher, now_us),
            Phase::Preparing if is_resend_due => self.send_prepare(tick, now_us),
            Phase::AwaitingResponse(request) if is_resend_due => {
                let ask = SyncAsk::Compare(request.clone());
                self.send_request(tick, ask, now_us)
            }
            Phase::Preparing | Phase::AwaitingResponse(_) => Ok(()),
        }
    }

    /// Begins to compare, or begins again at another purge horizon.
    fn begin(&mut self, tick: &mut Tick, now_us: u64) -> Result<(), SessionEnd> {
        let (cluster, trees, Pair { table, peer }) = (tick.cluster, tick.context.store.trees(), self.pair);
        let scope = SyncScope { table, purge_before_s: trees.purge_horizon_s(table)? };
        self.owners = shared_since(cluster, cluster.table_ranges(table.id).ok_or_else(|| aborted(TABLE_GONE))?, peer);
        self.owners_checked_at = cluster.metadata.position;
        let ranges = ranges_to_compare(cluster, self.pair)?;
        self.protocol = Some(if trees.journal(table).is_some() {
            let resumed = self.resumed.filter(|resumed| resumed.owners == self.owners);
            self.since_us = resumed.map_or(now_us, |resumed| resumed.since_us);
            SyncSession::with_partner(scope, ranges, self.partner, resumed.map(|resumed| resumed.goal))
        } else {
            SyncSession::new(scope, ranges)
        });
        self.phase = Phase::Preparing;
        self.send_prepare(tick, now_us)?;
        self.resend_at_us = now_us + FIRST_RESEND_US;
        Ok(())
    }

    /// Counts the bytes of rows that are sent or received, and logs the first difference.
    fn count_rows(&mut self, tick: &mut Tick, bytes: u64) {
        tick.bytes += bytes;
        if bytes > 0 && !std::mem::replace(&mut self.has_differences, true) {
            let (table, with) = (tick.cluster.table_name(self.pair.table.id), tick.cluster.node_name(self.pair.peer));
            tracing::info!(%table, %with, "repair of differing rows has begun");
        }
    }

    fn scope(&self) -> SyncScope {
        self.protocol.as_ref().expect(HAS_PROTOCOL).scope()
    }

    /// Whether this node's purge horizon has changed after the session began comparing.
    fn is_horizon_stale(&self, context: &Context) -> Result<bool, SessionEnd> {
        Ok(self.scope().purge_before_s != context.store.trees().purge_horizon_s(self.pair.table)?)
    }

    fn send_prepare(&mut self, tick: &mut Tick, now_us: u64) -> Result<(), SessionEnd> {
        let age_ms = now_us.saturating_sub(self.since_us) / 1_000;
        self.send_request(tick, SyncAsk::Prepare { age_ms }, now_us)
    }

    /// Sends the protocol's next request, or ends the session if nothing is left to compare.
    fn send_next(&mut self, tick: &mut Tick, hasher: &mut Hasher, now_us: u64) -> Result<(), SessionEnd> {
        let protocol = self.protocol.as_mut().expect(HAS_PROTOCOL);
        if now_us >= self.began_us + TURN_US {
            protocol.pause();
        }
        let next = protocol.ask(&tick.context.store);
        self.build_time_us = tick.context.now().us.saturating_sub(now_us);
        match next {
            Ok(Some(request)) => {
                self.hashing_wait_since_us = None;
                self.count_rows(tick, request.row_bytes());
                self.phase = Phase::AwaitingResponse(request.clone());
                self.send_request(tick, SyncAsk::Compare(request), now_us)
            }
            Ok(None) if protocol.is_paused() && !protocol.is_incomplete() => Err(SessionEnd::Paused),
            Ok(None) if protocol.is_incomplete() => Err(aborted("some rows were skipped: unreadable, or too many")),
            Ok(None) => Err(SessionEnd::InSync(self.fence(tick.cluster)?)),
            Err(SyncError::NotHashed) => {
                hasher.enqueue(self.pair.table);
                self.wait_for_hashing(now_us)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn send_request(&mut self, tick: &mut Tick, ask: SyncAsk, now_us: u64) -> Result<(), SessionEnd> {
        let fence = self.fence(tick.cluster)?;
        (self.request_number, self.sent_us, self.resend_at_us) = (tick.next_request_number(), now_us, 0);
        self.send(tick.context, fence, ask);
        Ok(())
    }

    /// The fence for the next message. Aborts the session if the replicas of its ranges have changed since it began.
    fn fence(&mut self, cluster: &ClusterState) -> Result<Fence, SessionEnd> {
        let ranges = cluster.table_ranges(self.pair.table.id).ok_or_else(|| aborted(TABLE_GONE))?;
        let fence = table_fence(cluster, ranges);
        if self.owners_checked_at != fence.position {
            self.owners_checked_at = fence.position;
            if shared_since(cluster, ranges, self.pair.peer) != self.owners {
                return Err(aborted(OWNERS_CHANGED));
            }
        }
        Ok(fence)
    }

    /// Sends the peer a message with the current request number.
    pub fn send(&self, context: &Context, fence: Fence, ask: SyncAsk) {
        let SyncScope { table, purge_before_s } = self.scope();
        let table = (table.id.0, table.incarnation);
        let message = SyncMessage::Ask { number: self.request_number, table, purge_before_s, fence, ask };
        context.send(Destination::Host(self.pair.peer), PeerMessage::Sync(message));
    }

    /// Handles the response to the last request. An `Err` ends the session.
    pub fn on_answer(
        &mut self,
        tick: &mut Tick,
        hasher: &mut Hasher,
        answer: SyncAnswer,
        now_us: u64,
    ) -> Result<(), SessionEnd> {
        match answer {
            SyncAnswer::NotYet => {
                let waited_us = self.hashing_wait_since_us.map_or(0, |since_us| now_us.saturating_sub(since_us));
                self.resend_at_us = now_us + waited_us.clamp(POLL_INTERVAL_MIN_US, POLL_INTERVAL_MAX_US);
                self.wait_for_hashing(now_us)
            }
            // A joining node gives this answer until it has learnt that it is a member.
            SyncAnswer::Off if tick.cluster.metadata.member_state(self.pair.peer) == MemberState::Joining => {
                Err(aborted(PEER_BEHIND))
            }
            SyncAnswer::Off => Err(aborted("the other replica has anti-entropy switched off")),
            SyncAnswer::Refused(ReplicaFailure::Behind) => Err(aborted(PEER_BEHIND)),
            SyncAnswer::Refused(ReplicaFailure::Gone) => Err(aborted(TABLE_GONE)),
            SyncAnswer::Refused(failure) => Err(aborted(format!("refused: {failure:?}"))),
            SyncAnswer::Stale(position) => {
                tick.shared.epoch_log.fetch_if_newer(self.pair.peer, position);
                Err(aborted(OWNERS_CHANGED))
            }
            SyncAnswer::Ready(horizon_s) if matches!(self.phase, Phase::Preparing | Phase::AwaitingResponse(_)) => {
                self.on_peer_ready(tick, hasher, horizon_s)
            }
            SyncAnswer::Compared(response) if matches!(self.phase, Phase::AwaitingResponse(_)) => {
                tick.shared.resync.count_page();
                let protocol = self.protocol.as_mut().expect(HAS_PROTOCOL);
                let rows = protocol.on_answer(&tick.context.store, response)?;
                self.phase = Phase::ReadyToSend;
                if !rows.is_empty() {
                    self.count_rows(tick, rows.iter().map(|row| row.encode().len() as u64).sum());
                    self.phase = Phase::Applying(tick.shared.applier.apply(rows, Waiter::OwnSession(self.pair.peer)));
                }
                Ok(())
            }
            SyncAnswer::Ready(_) | SyncAnswer::Compared(_) | SyncAnswer::Streamed(_) => {
                Err(aborted(UNEXPECTED_RESPONSE))
            }
        }
    }

    /// Handles the peer's report of its purge horizon. Both sides must compare at the later of their two horizons.
    fn on_peer_ready(&mut self, tick: &Tick, hasher: &mut Hasher, horizon_s: i64) -> Result<(), SessionEnd> {
        self.hashing_wait_since_us = None;
        if horizon_s <= self.scope().purge_before_s {
            if matches!(self.phase, Phase::AwaitingResponse(_)) {
                // Continuing would skip the intervals of the request in flight.
                return Err(aborted(UNEXPECTED_RESPONSE));
            }
            self.phase = Phase::ReadyToSend;
            return Ok(());
        }
        if !is_plausible_horizon(tick.context, horizon_s) {
            return Err(aborted("the other replica's purge horizon is in the future: check the clocks"));
        }
        // The peer may have purged tombstones up to its horizon, so this node hashes again at that horizon.
        hasher.raise_horizon(tick, self.pair.table, horizon_s)?;
        self.phase = Phase::Hashing;
        Ok(())
    }

    /// Keeps waiting for one side to hash, or ends the session if that has taken too long.
    fn wait_for_hashing(&mut self, now_us: u64) -> Result<(), SessionEnd> {
        let waited_us = now_us.saturating_sub(*self.hashing_wait_since_us.get_or_insert(now_us));
        match self.phase {
            Phase::Preparing if waited_us > PREPARE_TIMEOUT_US => Err(SessionEnd::Postponed),
            _ if waited_us > REHASH_TIMEOUT_US => Err(aborted("Merkle tree leaves changed during the session")),
            _ => Ok(()),
        }
    }
}

/// The ranges of the table that both nodes of a pair are replicas of.
fn ranges_to_compare(cluster: &ClusterState, pair: Pair) -> Result<Vec<Interval>, SessionEnd> {
    let (Some(ranges), Some(peer)) = (cluster.table_ranges(pair.table.id), cluster.topology().index_of(pair.peer))
    else {
        return Err(aborted(OWNERS_CHANGED));
    };
    Ok(shared_ranges(cluster, ranges, peer))
}

#[cfg(test)]
mod tests {
    use starling_storage::model::TableId;
    use uuid::Uuid;

    use super::*;

    /// The leaf that a session waits for may have been merged with its neighbour, so its boundary never comes back.
    #[test]
    fn waiting_for_hashing_times_out() {
        let table = TableRef { id: TableId(1), incarnation: 1 };
        let partner = Partner { host: HostId(Uuid::from_u128(1)), is_reversed: false, has_surveys: true };
        let mut session = Session { phase: Phase::ReadyToSend, ..Session::new(table, partner, 0, 0) };
        assert!(session.wait_for_hashing(5).is_ok());
        assert!(session.wait_for_hashing(5 + REHASH_TIMEOUT_US).is_ok());
        assert!(matches!(session.wait_for_hashing(6 + REHASH_TIMEOUT_US), Err(SessionEnd::Aborted(_))));
        // A session that has not compared anything yet lets other pairs go first.
        (session.phase, session.hashing_wait_since_us) = (Phase::Preparing, None);
        assert!(session.wait_for_hashing(5).is_ok());
        assert!(matches!(session.wait_for_hashing(6 + PREPARE_TIMEOUT_US), Err(SessionEnd::Postponed)));
    }
}
