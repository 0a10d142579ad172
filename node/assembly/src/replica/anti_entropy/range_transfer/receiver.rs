//! The new replica's side of streaming: plans the ranges, chooses their sources, and requests one block after another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::Ordering;
use std::time::Duration;

use starling_catalog::schema::Companion;
use starling_cluster::LogPosition;
use starling_format::record;
use starling_message::{
    Destination, Payload, PeerMessage, ReplicaFailure, StreamRequest, SyncAnswer, SyncAsk, SyncMessage,
};
use starling_ring::HostId;
use starling_storage::model::TableRef;
use starling_storage::store::Store;
use starling_storage::store::stream::StreamPosition;

use super::ingest::IngestBuffer;
use super::progress::TransferTotals;
use super::queue::RangeQueue;
use super::range::{CHECKPOINT_PREFIX, Checkpoint, RangeTransfer, TransferredRange};
use super::{IDLE_INTERVAL, RESPONSE_TIMEOUT_US};
use crate::replica::anti_entropy::replicas::{is_alive, live_members, table_fence};
use crate::replica::anti_entropy::tick::{Tick, delete_stale_keys};
use crate::shared::background::{POLL_INTERVAL, Step};
use crate::shared::cluster_state::ClusterState;

/// After this many consecutive failures a range is streamed from another source, if it has one.
const FAILURES_MAX: u32 = 15;
/// Pause after the first failure, in microseconds. It is short, because the source usually only lacks the newest log entry.
/// The pause doubles with each further failure, up to [`RETRY_US`].
const FIRST_RETRY_US: u64 = 20_000;
/// Longest pause after a failure, in microseconds. A source that was not ready is asked again after this time too, in case
/// its message that it is ready was lost.
const RETRY_US: u64 = 1_000_000;
/// Number of unfinished copies that every step may walk.
const WALKED_COPIES_MAX: usize = 256;

/// A request for a block that is in flight.
#[derive(Debug)]
struct BlockRequest {
    range: TransferredRange,
    source: HostId,
    number: u64,
    /// Monotonic time, in microseconds.
    sent_us: u64,
    /// Whether the response has arrived and was counted, while the request was a prefetch.
    is_counted: bool,
}

impl BlockRequest {
    fn is_lost(&self, tick: &Tick, now_us: u64) -> bool {
        now_us > self.sent_us + RESPONSE_TIMEOUT_US
            || !is_alive(tick.cluster, self.source)
            || tick.shared.has_restarted(self.source, self.sent_us)
    }
}

/// The request for the first block of the next range, which is sent while the current range is still streaming.
#[derive(Debug)]
struct Prefetch {
    request: BlockRequest,
    answer: Option<SyncAnswer>,
}

/// The ranges that are streamed to this node.
#[derive(Debug, Default)]
pub(crate) struct RangeReceiver {
    pub(super) transfers: BTreeMap<TransferredRange, RangeTransfer>,
    pub(super) queue: RangeQueue,
    pub(super) buffer: IngestBuffer,
    /// Number of consecutive failures of all transfers. It decides the length of the pause.
    pub(super) failures: u32,
    /// For the tables that Paxos writes to: the companion with their Paxos state.
    paxos_tables: BTreeMap<TableRef, TableRef>,
    in_flight: Option<BlockRequest>,
    prefetch: Option<Prefetch>,
    /// For each table and source: the number of the last request that the source was not ready for.
    postponed: BTreeMap<(TableRef, HostId), u64>,
    /// Monotonic time before which no request is sent, in microseconds.
    paused_until_us: u64,
    /// Monotonic time at which the blocked repairs are published again, in microseconds.
    publish_at_us: u64,
    /// The entry of the epoch log that the transfers were planned for.
    planned_for: LogPosition,
    /// The members that were alive at the last step.
    alive: BTreeSet<HostId>,
    totals: Option<TransferTotals>,
}

impl RangeReceiver {
    /// Handles one response, or requests the next block if none is in flight.
    pub fn step(&mut self, tick: &mut Tick) -> Step {
        if tick.is_starting() {
            return Step::Idle(POLL_INTERVAL);
        }
        self.follow_cluster_state(tick);
        let has_worked =
            if let Some((from, SyncMessage::Answer { number, answer }, _)) = tick.shared.receiver_inbox.pop() {
                self.on_answer(tick, from, number, answer);
                true
            } else {
                if self.should_flush(tick.context.now().us) {
                    let written = self.ingest_buffer(tick);
                    self.restart_on_error(tick, written);
                }
                self.request_next(tick)
            };
        self.publish_blocked_repairs(tick);
        if has_worked {
            Step::Worked { bytes: tick.bytes, is_urgent: false }
        } else if self.transfers.is_empty() {
            Step::Idle(IDLE_INTERVAL)
        } else {
            Step::Waiting(self.paused_until_us.checked_sub(tick.began_us).map_or(POLL_INTERVAL, Duration::from_micros))
        }
    }

    /// Follows the cluster state during a pause for the byte rate, which can last for a minute. Requests and receives nothing.
    pub fn step_throttled(&mut self, tick: &mut Tick) -> Step {
        if !tick.is_starting() {
            self.follow_cluster_state(tick);
            self.publish_blocked_repairs(tick);
        }
        Step::Waiting(POLL_INTERVAL)
    }

    /// Publishing walks all unfinished copies, so it is done only at intervals while there are many.
    fn publish_blocked_repairs(&mut self, tick: &Tick) {
        if self.queue.copies.len() <= WALKED_COPIES_MAX || tick.began_us >= self.publish_at_us {
            self.publish_at_us = tick.began_us + POLL_INTERVAL.as_micros() as u64;
            tick.shared.transfer_progress.set_blocked_repairs(tick, self);
        }
    }

    /// For the list of jobs.
    pub fn progress(&self) -> Option<String> {
        let left = || self.transfers.values().filter(|transfer| !transfer.is_done());
        let progress = format!("{} received, ranges left: {}", self.totals?.size(), left().count());
        Some(match left().filter(|transfer| transfer.is_stalled()).count() {
            0 => progress,
            stalled => format!("{progress}, without a live source: {stalled}"),
        })
    }

    fn follow_cluster_state(&mut self, tick: &Tick) {
        let (position, alive) = (tick.cluster.metadata.position, live_members(tick.cluster));
        if (position, &alive) == (self.planned_for, &self.alive) {
            return;
        }
        (self.planned_for, self.alive) = (position, alive);
        self.replan(tick);
        self.resume();
        if self.totals.is_none() && !self.transfers.is_empty() {
            tracing::info!(tables = self.tables().len(), "streaming to this node has begun");
            self.totals = Some(TransferTotals { began_us: tick.began_us, bytes: 0 });
        } else if let Some(ended) = self.totals.take_if(|_| self.transfers.is_empty()) {
            tracing::info!(
                bytes = ended.bytes,
                seconds = ended.seconds(tick.began_us),
                "streaming to this node has ended"
            );
        }
    }

    /// Finds the ranges to transfer to this node, after members, liveness, tables or movements may have changed.
    fn replan(&mut self, tick: &Tick) {
        let Tick { cluster, context, shared, .. } = *tick;
        let is_gone = |host| cluster.metadata.is_gone(host);
        let new = cluster.metadata.all_movements().filter(|(_, movement)| movement.is_new_at(cluster.local));
        let wanted: BTreeMap<TransferredRange, (Vec<HostId>, bool)> = new
            .flat_map(|(keyspace, movement)| {
                let tables =
                    cluster.metadata.schema.keyspaces.get(keyspace).into_iter().flat_map(|k| k.stored_tables());
                let sources = movement.sources(cluster.local, is_gone);
                tables.map(move |table| (TransferredRange::of(table, movement), (sources.clone(), movement.is_joint)))
            })
            .collect();
        let steps: BTreeSet<_> = self.transfers.keys().map(TransferredRange::step).collect();
        let tables = self.tables();
        self.forget_outdated(|range, sources| wanted.get(range).is_some_and(|(wanted, _)| wanted == sources));
        let mut before = std::mem::take(&mut self.transfers);
        for (range, (sources, is_joint)) in wanted {
            let mut transfer = before.remove(&range).unwrap_or_else(|| {
                let stored = load_checkpoint(&context.store, &range);
                // If a table was created during this step, all writes to it were sent to this node too.
                let is_new = !tables.contains(&range.table) && steps.contains(&range.step());
                if is_new {
                    RangeTransfer::of_new_table(sources, is_joint)
                } else {
                    RangeTransfer::new(sources, is_joint, range.since, stored)
                }
            });
            let is_stalled = !transfer.sources.iter().any(|source| is_alive(cluster, *source));
            transfer.stalled_since_us = is_stalled.then_some(transfer.stalled_since_us.unwrap_or(tick.began_us));
            self.transfers.insert(range, transfer);
        }
        (self.queue, self.paxos_tables, self.publish_at_us) =
            (RangeQueue::of(&self.transfers), paxos_tables(cluster), 0);
        delete_stale_keys(
            &context.store,
            CHECKPOINT_PREFIX,
            &self.transfers.keys().map(TransferredRange::key).collect(),
        );
        shared.transfer_progress.set_plan(self, context.now().us);
        shared.transfer_progress.set_complete(self.complete_ranges());
    }

    /// Forgets the transfers that are no longer wanted with their sources, and all that was received or requested for them. A new
    /// transfer of the same range resumes at its checkpoint, so a response to the old transfer would make it skip rows.
    fn forget_outdated(&mut self, is_wanted: impl Fn(&TransferredRange, &[HostId]) -> bool) {
        self.transfers.retain(|range, transfer| is_wanted(range, &transfer.sources));
        if !self.buffer.ranges.iter().all(|range| self.transfers.contains_key(range)) {
            // Part of the buffer must not be written any more. Drop all of it, and resume at the checkpoints.
            let dropped = std::mem::take(&mut self.buffer).ranges;
            self.transfers.retain(|range, _| !dropped.contains(range));
        }
        self.in_flight.take_if(|request| !self.transfers.contains_key(&request.range));
        self.prefetch.take_if(|prefetch| !self.transfers.contains_key(&prefetch.request.range));
    }

    /// Ends all pauses, because a new log entry or a change of liveness may have removed their causes.
    fn resume(&mut self) {
        self.paused_until_us = 0;
        self.postponed.clear();
        self.transfers.values_mut().for_each(|transfer| transfer.paused_until_us = 0);
    }

    fn on_answer(&mut self, tick: &mut Tick, from: HostId, number: u64, answer: SyncAnswer) {
        let now_us = tick.context.now().us;
        self.count_bytes(tick, number, &answer);
        if let Some(prefetch) = self.prefetch.as_mut().filter(|prefetch| prefetch.request.number == number) {
            (prefetch.answer, prefetch.request.is_counted) = (Some(answer), true);
            return;
        }
        if matches!(answer, SyncAnswer::Ready(_)) && self.on_source_ready(from, number) {
            return;
        }
        let Some(BlockRequest { range, .. }) = self.in_flight.take_if(|request| request.number == number) else {
            return;
        };
        match answer {
            SyncAnswer::Streamed(part) => {
                let written = self.on_block(tick, range, part);
                self.restart_on_error(tick, written);
            }
            SyncAnswer::NotYet => self.wait_for_source(range.table, from, number, now_us),
            other => {
                if let SyncAnswer::Stale(position) = other {
                    tick.shared.epoch_log.fetch_if_newer(from, position);
                }
                tracing::debug!(?range, %from, "streaming request failed: {other:?}");
                self.on_source_failure(&range, now_us);
                // The first failures are normal, while a log entry has reached only one of the two nodes.
                if self.paused_until_us >= now_us + RETRY_US
                    && !matches!(other, SyncAnswer::Refused(ReplicaFailure::Gone))
                {
                    tick.note_error(format!("{} does not send its data: {other:?}", tick.cluster.node_name(from)));
                }
            }
        }
    }

    /// Counts a block against the byte rate when it arrives, even if it is dropped later.
    fn count_bytes(&mut self, tick: &mut Tick, number: u64, answer: &SyncAnswer) {
        let is_counted = self.in_flight.as_ref().is_some_and(|request| request.number == number && request.is_counted);
        if let (SyncAnswer::Streamed(part), false) = (answer, is_counted) {
            let size_bytes = part.entries.0.len() as u64;
            tick.bytes += size_bytes;
            self.totals.iter_mut().for_each(|totals| totals.bytes += size_bytes);
            tick.metrics.stream_bytes_received.fetch_add(size_bytes, Ordering::Relaxed);
        }
    }

    /// Requests the next block, unless a request is in flight or the receiver is paused. Returns whether it did.
    pub(super) fn request_next(&mut self, tick: &mut Tick) -> bool {
        let (cluster, now_us) = (tick.cluster, tick.context.now().us);
        if let Some(lost) = self.in_flight.take_if(|request| request.is_lost(tick, now_us)) {
            tick.note_error(format!("{} has not answered a request for data", cluster.node_name(lost.source)));
            self.on_source_failure(&lost.range, now_us);
        }
        // A prefetched block expires, because it must be written here before other replicas may purge any of its data.
        self.prefetch.take_if(|prefetch| prefetch.request.is_lost(tick, now_us));
        let Some((range, source)) = self.next_with_source(now_us, |host| is_alive(cluster, host)) else { return false };
        self.in_flight = match self.take_prefetch(&range, source) {
            Some(Prefetch { request, answer }) => {
                if let Some(answer) = answer {
                    let message = SyncMessage::Answer { number: request.number, answer };
                    tick.shared.receiver_inbox.requeue((source, message, tick.context.now().us));
                }
                Some(request)
            }
            None => self.send_request(tick, range, source),
        };
        if self.prefetch.is_none() && may_prefetch(tick) {
            let following = self.range_to_prefetch(&range, |host| is_alive(cluster, host));
            let request = following.and_then(|(range, source)| self.send_request(tick, range, source));
            self.prefetch = request.map(|request| Prefetch { request, answer: None });
        }
        self.in_flight.is_some()
    }

    fn send_request(&self, tick: &mut Tick, range: TransferredRange, source: HostId) -> Option<BlockRequest> {
        let transfer = self.transfers.get(&range).expect("the range was chosen from the planned transfers");
        debug_assert_eq!(transfer.source, Some(source), "a transfer's position is valid only for its own source");
        let fence = table_fence(tick.cluster, tick.cluster.table_ranges(range.table.id)?);
        let (after, wanted) = (Payload(transfer.at.encode()), transfer.wanted());
        let ask = SyncAsk::Stream(StreamRequest { start: range.start, end: range.end, after, wanted });
        let (number, table) = (tick.next_request_number(), (range.table.id.0, range.table.incarnation));
        let message = SyncMessage::Ask { number, table, purge_before_s: i64::MIN, fence, ask };
        tick.context.send(Destination::Host(source), PeerMessage::Sync(message));
        Some(BlockRequest { range, source, number, sent_us: tick.context.now().us, is_counted: false })
    }

    /// If received data could not be written, drops all state in memory and resumes at the checkpoints.
    fn restart_on_error(&mut self, tick: &Tick, written: Result<(), String>) {
        if let Err(error) = written {
            if !self.transfers.keys().any(|range| tick.is_gone(range.table)) {
                let error = format!("cannot store streamed data, and will stream it again: {error}");
                tracing::warn!("{error}");
                tick.note_error(error);
            }
            let RangeReceiver { failures, planned_for, alive, totals, .. } = std::mem::take(self);
            *self = RangeReceiver { failures, planned_for, alive, totals, ..RangeReceiver::default() };
            self.back_off(tick.context.now().us);
            self.replan(tick);
        }
    }

    /// The tables that have ranges to transfer.
    pub(super) fn tables(&self) -> BTreeSet<TableRef> {
        self.transfers.keys().map(|range| range.table).collect()
    }

    /// The ranges that have been received and ingested into their tables.
    fn complete_ranges(&self) -> BTreeSet<TransferredRange> {
        let done = self.transfers.iter().filter(|(_, transfer)| transfer.is_done());
        done.map(|(range, _)| *range).filter(|range| !self.buffer.ranges.contains(range)).collect()
    }

    /// The transfers of a part of the queue.
    pub(super) fn queued<'a>(
        &'a self,
        ranges: &'a BTreeSet<TransferredRange>,
    ) -> impl Iterator<Item = (&'a TransferredRange, &'a RangeTransfer)> {
        ranges.iter().map(|range| (range, self.transfers.get(range).expect("`replan` rebuilds the queue")))
    }

    /// The next range to transfer. Changes go before full copies, because the source has to track them until then.
    pub(super) fn next_range(&self, now_us: u64) -> Option<(&TransferredRange, &RangeTransfer)> {
        let is_ready = |(range, transfer): &(&TransferredRange, &RangeTransfer)| {
            debug_assert!(!transfer.is_done(), "a finished transfer leaves the queue");
            let is_due = !transfer.is_stalled() && now_us >= transfer.paused_until_us;
            is_due && !(transfer.is_joint && self.lacks_paxos_state(range))
        };
        self.queued(&self.queue.changes).chain(self.queued(&self.queue.copies)).find(is_ready)
    }

    /// Whether the Paxos state of a range has yet to arrive. That state tells which write a replica has applied, so it must not
    /// be newer than the data: in the last step it is streamed first.
    fn lacks_paxos_state(&self, range: &TransferredRange) -> bool {
        let Some(state) = self.paxos_tables.get(&range.table).map(|table| TransferredRange { table: *table, ..*range })
        else {
            return false;
        };
        self.transfers.get(&state).is_some_and(|transfer| !transfer.is_done()) || self.buffer.ranges.contains(&state)
    }

    /// The next range to transfer and its source; `None` if nothing can be requested now.
    fn next_with_source(
        &mut self,
        now_us: u64,
        is_alive: impl Fn(HostId) -> bool,
    ) -> Option<(TransferredRange, HostId)> {
        if self.in_flight.is_some() || now_us < self.paused_until_us {
            return None;
        }
        let range = *self.next_range(now_us)?.0;
        let source = self.choose_source(&range, is_alive);
        if source.is_none() {
            self.on_source_failure(&range, now_us);
        }
        Some((range, source?))
    }

    /// The range after `range` and its source, if both ranges need a full copy and the later one has not begun.
    fn range_to_prefetch(
        &mut self,
        range: &TransferredRange,
        is_alive: impl Fn(HostId) -> bool,
    ) -> Option<(TransferredRange, HostId)> {
        self.transfers.get(range).filter(|transfer| transfer.needs_full_copy())?;
        let mut later = self.transfers.range((Bound::Excluded(range), Bound::Unbounded));
        let next = later.find(|(_, transfer)| transfer.needs_full_copy() && !transfer.is_stalled());
        let next = *next.filter(|(_, transfer)| transfer.at == StreamPosition::default())?.0;
        Some((next, self.choose_source(&next, is_alive)?))
    }

    /// Takes the prefetch, if it is for the next block of this range and from this source.
    fn take_prefetch(&mut self, range: &TransferredRange, source: HostId) -> Option<Prefetch> {
        self.transfers
            .get(range)
            .filter(|transfer| !transfer.only_changed && transfer.at == StreamPosition::default())?;
        let prefetch = self.prefetch.take_if(|prefetch| prefetch.request.range == *range)?;
        Some(prefetch).filter(|prefetch| prefetch.request.source == source)
    }

    /// The source of a range, if it is alive. Chooses one if the range has none yet, or after too many failures.
    fn choose_source(&mut self, range: &TransferredRange, is_alive: impl Fn(HostId) -> bool) -> Option<HostId> {
        let transfer = self.transfers.get_mut(range).expect("the range was chosen from the planned transfers");
        let may_switch = transfer.source.is_none() || transfer.failures >= FAILURES_MAX;
        let candidates: Vec<HostId> = transfer.other_sources().into_iter().filter(|host| is_alive(*host)).collect();
        // The start token spreads neighbouring ranges over the sources.
        let candidate = candidates.get(range.start.0.unsigned_abs() as usize % candidates.len().max(1));
        if let Some(candidate) = candidate.filter(|_| may_switch) {
            self.failures = 0;
            transfer.switch_source(*candidate);
            self.queue.update(*range, transfer);
        }
        transfer.source.filter(|source| is_alive(*source))
    }

    /// Whether the buffer has data and no further block is coming: the remaining ranges are no longer wanted, or their
    /// source is unavailable.
    fn should_flush(&self, now_us: u64) -> bool {
        let is_stalled = || now_us < self.paused_until_us || self.next_range(now_us).is_none();
        !self.buffer.ranges.is_empty() && self.in_flight.is_none() && is_stalled()
    }

    /// Counts a failure against the source of one range, and pauses.
    fn on_source_failure(&mut self, range: &TransferredRange, now_us: u64) {
        self.transfers.entry(*range).and_modify(|transfer| transfer.failures = transfer.failures.saturating_add(1));
        self.back_off(now_us);
    }

    /// Counts a failure, abandons the requests in flight, and pauses.
    fn back_off(&mut self, now_us: u64) {
        (self.in_flight, self.prefetch) = (None, None);
        self.paused_until_us = now_us + FIRST_RETRY_US.saturating_mul(2u64.saturating_pow(self.failures)).min(RETRY_US);
        self.failures = self.failures.saturating_add(1);
    }

    /// The source is not ready to send a range's changes. Pauses all transfers of that table's changes from that source.
    fn wait_for_source(&mut self, table: TableRef, source: HostId, number: u64, now_us: u64) {
        self.postponed.insert((table, source), number);
        self.pause_changes(table, source, now_us + RETRY_US);
    }

    /// Resumes the transfers that were paused by the request with this number. Returns whether there was such a request.
    fn on_source_ready(&mut self, source: HostId, number: u64) -> bool {
        let ready = self.postponed.extract_if(.., |(_, host), asked| (*host, *asked) == (source, number)).next();
        ready.inspect(|((table, _), _)| self.pause_changes(*table, source, 0)).is_some()
    }

    fn pause_changes(&mut self, table: TableRef, source: HostId, until_us: u64) {
        let from_table = self.transfers.range_mut(TransferredRange::first_of(table)..);
        for (_, transfer) in from_table.take_while(|(range, _)| range.table == table) {
            if transfer.source == Some(source) && transfer.only_changed {
                transfer.paused_until_us = until_us;
            }
        }
    }
}

/// Below one block per second, a prefetch gains nothing, and its block may expire during the pauses.
fn may_prefetch(tick: &Tick) -> bool {
    tick.context.live_settings.read().anti_entropy_throttle.bytes >= tick.context.config.stream_part_bytes as u64
}

fn load_checkpoint(store: &Store, range: &TransferredRange) -> Option<Checkpoint> {
    record::decode(&store.meta().get(&range.key()).ok()??).ok()
}

fn paxos_tables(cluster: &ClusterState) -> BTreeMap<TableRef, TableRef> {
    let owners = cluster.primary_tables().filter_map(|table| Some((table, table.companion(Companion::Paxos)?)));
    let written = owners.flat_map(|(table, paxos)| table.with_companions().map(move |table| (table, paxos)));
    written.filter(|(table, paxos)| table != paxos).collect()
}

#[cfg(test)]
mod tests {
    use starling_ring::Token;
    use starling_storage::model::TableId;
    use uuid::Uuid;

    use super::*;

    /// Two adjacent ranges of a table. The first is in the buffer, and the second, which is returned, has not begun.
    fn half_streamed() -> (RangeReceiver, TransferredRange) {
        let table = TableRef { id: TableId(1), incarnation: 0 };
        let range =
            |start| TransferredRange { table, start: Token(start), end: Token(start + 1), since: LogPosition::ZERO };
        let sources = vec![HostId(Uuid::from_u128(1))];
        let transfers = [
            (range(0), RangeTransfer::of_new_table(sources.clone(), false)),
            (range(1), RangeTransfer::new(sources, false, LogPosition::ZERO, None)),
        ];
        let mut receiver = RangeReceiver { transfers: transfers.into(), ..RangeReceiver::default() };
        receiver.queue = RangeQueue::of(&receiver.transfers);
        receiver.buffer.ranges.insert(range(0));
        (receiver, range(1))
    }

    #[test]
    fn requests_and_data_of_a_transfer_are_forgotten_when_its_sources_change() {
        let (mut receiver, second) = half_streamed();
        let request = |range| BlockRequest {
            range,
            source: HostId(Uuid::from_u128(1)),
            number: 7,
            sent_us: 0,
            is_counted: false,
        };
        receiver.in_flight = Some(request(second));
        receiver.forget_outdated(|_, _| true);
        assert!(receiver.in_flight.is_some() && receiver.transfers.len() == 2);

        receiver.prefetch = Some(Prefetch { request: request(second), answer: None });
        receiver.forget_outdated(|range, _| *range != second);
        assert!(receiver.in_flight.is_none() && receiver.prefetch.is_none());
        assert_eq!(receiver.buffer.ranges.len(), 1, "the other range keeps its data");

        receiver.forget_outdated(|_, _| false);
        assert!(receiver.buffer.ranges.is_empty());
    }

    #[test]
    fn changes_are_requested_again_as_soon_as_the_source_is_ready() {
        let (mut receiver, second) = half_streamed();
        let source = HostId(Uuid::from_u128(1));
        let transfer = receiver.transfers.get_mut(&second).unwrap();
        (transfer.source, transfer.only_changed) = (Some(source), true);
        receiver.queue = RangeQueue::of(&receiver.transfers);
        receiver.wait_for_source(second.table, source, 7, 0);
        assert!(!receiver.on_source_ready(source, 8), "this response is for another request");
        assert!(receiver.next_range(1).is_none());
        assert!(receiver.next_range(RETRY_US).is_some(), "the source's message may be lost");
        assert!(receiver.on_source_ready(source, 7));
        assert!(receiver.next_range(1).is_some());
    }

    #[test]
    fn pause_after_failures_begins_short_and_ends_when_the_cluster_changes() {
        let (mut receiver, _) = half_streamed();
        let pauses_ms = [(); 8].map(|()| {
            receiver.back_off(0);
            receiver.paused_until_us / 1_000
        });
        assert_eq!(pauses_ms, [20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        assert!(receiver.next_with_source(1, |_| true).is_none());
        receiver.resume();
        assert!(receiver.next_with_source(1, |_| true).is_some());
    }

    #[test]
    fn only_the_transfer_whose_source_is_dead_switches_to_another_source() {
        let (mut receiver, copying) = half_streamed();
        let [dead, live, other] = [1, 2, 3].map(|number| HostId(Uuid::from_u128(number)));
        for (range, transfer) in &mut receiver.transfers {
            *transfer = RangeTransfer::new(vec![dead, live, other], false, LogPosition::ZERO, None);
            (transfer.source, transfer.only_changed) =
                if *range == copying { (Some(dead), false) } else { (Some(live), true) };
        }
        receiver.queue = RangeQueue::of(&receiver.transfers);
        let switches = (0..=u64::from(FAILURES_MAX)).any(|second| {
            let now_us = second * RETRY_US;
            // The other transfer goes first, and its source is never ready.
            assert_eq!(receiver.next_with_source(now_us, |host| host != dead).map(|(_, source)| source), Some(live));
            receiver.wait_for_source(copying.table, live, second, now_us);
            receiver.next_with_source(now_us, |host| host != dead).is_some_and(|(range, _)| range == copying)
        });
        assert!(switches);
    }

    #[test]
    fn buffer_is_flushed_when_no_further_block_is_coming() {
        let (mut receiver, second) = half_streamed();
        assert!(!receiver.should_flush(0), "the second range follows");
        receiver.transfers.remove(&second);
        receiver.queue = RangeQueue::of(&receiver.transfers);
        assert!(receiver.should_flush(0), "the second range is no longer wanted");
        assert!(receiver.complete_ranges().is_empty());

        let (mut receiver, _) = half_streamed();
        receiver.back_off(0);
        assert!(receiver.should_flush(1), "the source of the second range is down");
        assert!(!receiver.should_flush(RETRY_US));
    }
}
