//! What other replicas that compare themselves with this one are answered.

use starling_message::{Fence, ReplicaFailure, SyncAnswer, SyncAsk, SyncMessage};
use starling_repair::schedule::Pair;
use starling_repair::sync::{CompareRequest, SyncError, SyncScope, answer};
use starling_ring::HostId;
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::StoreError;

use super::super::View;
use super::super::context::Context;
use super::super::request::replica::{refused as refusal, storage_failure};
use super::applying::{Waiting, refused, send_answer};
use super::{AntiEntropy, State, shared_since};

/// How far ahead another replica's purge horizon may be, in seconds: clocks differ, but a horizon further in the future
/// would leave out what is deleted from now on.
const HORIZON_AHEAD_MAX_S: i64 = 3_600;

impl AntiEntropy {
    /// Answers the messages of other replicas that have come since the last tick. Whether there were any.
    pub(super) fn answer_others(&self, view: &View, state: &mut State) -> bool {
        let mut has_work = false;
        loop {
            let Some((from, message, came_us)) = self.inbox.lock().pop_front() else { return has_work };
            has_work = true;
            match message {
                SyncMessage::Answer { number, answer } => {
                    if let Some(answer) = self.on_stream_answer(view, state, from, number, answer) {
                        self.on_sync_answer(state, from, number, answer);
                    }
                }
                SyncMessage::Ask { number, table, purge_before_s, fence, mut ask } => {
                    if let SyncAsk::Level { age_ms } = &mut ask {
                        // Otherwise it would count for what was written while it waited here.
                        *age_ms = age_ms.saturating_add(self.context.now().us.saturating_sub(came_us) / 1_000);
                    }
                    let table = TableRef { id: TableId(table.0), incarnation: table.1 };
                    let subject = SyncScope { table, purge_before_s };
                    if let Some(answer) = self.answer_of(view, state, (from, number), subject, fence, ask) {
                        send_answer(&self.context, from, number, answer);
                    }
                }
            }
        }
    }

    /// The answer to a question; `None`: it is answered later, or not at all.
    fn answer_of(
        &self,
        view: &View,
        state: &mut State,
        (from, number): (HostId, u64),
        subject: SyncScope,
        fence: Fence,
        ask: SyncAsk,
    ) -> Option<SyncAnswer> {
        if fence.position > view.metadata.position {
            self.log.fetch_if_newer(from, fence.position);
        }
        if let Err(answer) = view.check_table_fence(fence, from, subject.table.id) {
            return Some(refused(&answer));
        }
        if let Err(gone) = self.context.store.check_table(subject.table) {
            return Some(SyncAnswer::Refused(refusal(gone)));
        }
        match ask {
            SyncAsk::Prepare { .. } if self.holds_back(state, subject.table) => Some(SyncAnswer::NotYet),
            SyncAsk::Prepare { age_ms } => {
                let since_us = self.context.now().us.saturating_sub(age_ms.saturating_mul(1_000));
                Some(self.prepare(state, subject, since_us).unwrap_or_else(|error| failed(&error)))
            }
            // A new replica must not take this node for complete.
            SyncAsk::Stream(request) if !self.has_caught_up(view, subject.table, request.start, request.end) => {
                Some(SyncAnswer::Refused(ReplicaFailure::CatchingUp))
            }
            SyncAsk::Stream(request) => {
                Some(self.stream_part(view, state, subject.table, &request).unwrap_or_else(|error| failed(&error)))
            }
            // Followed when it came.
            SyncAsk::Hurry { .. } | SyncAsk::Soon => None,
            SyncAsk::Level { age_ms } => {
                // Both know the last change of the table's replicas, or the fence would have refused the message.
                let owners = view.table_ranges(subject.table.id).map(|ranges| shared_since(view, ranges, from));
                self.note_level(Pair { table: subject.table, peer: from }, age_ms, owners.unwrap_or_default());
                None
            }
            SyncAsk::Compare(question) => self.answer_comparison(view, state, (from, number), subject, &question),
        }
    }

    /// Compares what another replica has told of its data, and answers what it lacks, or once this node has taken what it lacks
    /// itself.
    fn answer_comparison(
        &self,
        view: &View,
        state: &mut State,
        (from, number): (HostId, u64),
        subject: SyncScope,
        question: &CompareRequest,
    ) -> Option<SyncAnswer> {
        self.resync.count_page();
        match self.context.store.trees().purge_horizon_s(subject.table) {
            // A third replica has had this one leave out more since it was ready.
            Ok(own_s) if own_s > subject.purge_before_s => return Some(SyncAnswer::Ready(own_s)),
            Ok(_) => {}
            Err(error) => return Some(failed(&error)),
        }
        match answer(&self.context.store, subject, question) {
            Ok(answered) if answered.apply.is_empty() => {
                state.moved_bytes += answered.answer.row_bytes();
                Some(SyncAnswer::Compared(answered.answer))
            }
            Ok(mut answered) => {
                state.moved_bytes += question.row_bytes() + answered.answer.row_bytes();
                let answer = SyncAnswer::Compared(answered.answer);
                answered.apply.retain(|row| view.is_owner(row.table.id, row.partition.token));
                self.applying.apply(answered.apply, Waiting::Other { host: from, number, answer });
                None
            }
            Err(SyncError::NotHashed) => {
                state.want_hashed(subject.table);
                Some(SyncAnswer::NotYet)
            }
            Err(SyncError::Store(error)) => Some(failed(&error)),
            Err(SyncError::Malformed(_)) => Some(SyncAnswer::Refused(ReplicaFailure::Malformed)),
        }
    }

    /// Has a table hashed without what may be purged before this horizon.
    fn prepare(
        &self,
        state: &mut State,
        SyncScope { table, purge_before_s }: SyncScope,
        since_us: u64,
    ) -> Result<SyncAnswer, StoreError> {
        let own_s = self.context.store.trees().purge_horizon_s(table)?;
        if purge_before_s > own_s {
            if !may_be_horizon(&self.context, purge_before_s) {
                return Ok(SyncAnswer::Refused(ReplicaFailure::Behind));
            }
            self.context.store.trees().raise_purge_horizon(table, purge_before_s)?;
            state.hashed_us.remove(&table);
        }
        if state.is_hashed_since(table, since_us) {
            return Ok(SyncAnswer::Ready(own_s.max(purge_before_s)));
        }
        state.want_hashed(table);
        Ok(SyncAnswer::NotYet)
    }
}

/// Whether another replica's horizon can be followed. It never goes back, whatever `gc_grace_seconds` becomes.
pub(super) fn may_be_horizon(context: &Context, purge_before_s: i64) -> bool {
    purge_before_s <= context.platform.wall_us().div_euclid(1_000_000) + HORIZON_AHEAD_MAX_S
}

fn failed(error: &StoreError) -> SyncAnswer {
    SyncAnswer::Refused(storage_failure(error))
}
