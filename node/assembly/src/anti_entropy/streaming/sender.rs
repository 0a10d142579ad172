//! The source's side of streaming: reads the blocks that new replicas request, in their stored form.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{Payload, ReplicaFailure, StreamPart, StreamRequest, StreamWanted, SyncAnswer};
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;
use starling_storage::store::stream::{StreamBlock, StreamPosition, Streamed};
use starling_storage::store::stream_changes::LackingKeys;

use super::super::inbox::send_answer;
use super::super::repair::RepairTriggers;
use super::super::tick::Tick;
use crate::View;

/// Maximum number of blocks that are read ahead. A new replica streams two ranges at a time.
const READ_AHEAD_MAX: usize = 4;

/// The block after one that was sent. If the node is not under load, it is read before it is requested.
#[derive(Debug)]
struct ReadAhead {
    table: TableRef,
    range: (Token, Token),
    after: StreamPosition,
    /// The last log entry when the previous block was sent. The block is valid only until the next entry.
    log_position: LogPosition,
    block: Option<StreamBlock>,
}

/// Streams ranges from this node to new replicas.
#[derive(Default)]
pub(crate) struct StreamSender {
    upcoming: VecDeque<ReadAhead>,
    /// The ranges whose changes are no longer tracked, by table and last token, each with the log entry that began the
    /// second step in which tracking ended.
    closed_in: BTreeMap<(TableRef, Token), LogPosition>,
    /// For each table and new replica: the number of the last request that this node was not ready for, and the peers that it
    /// must be in sync with first.
    postponed: BTreeMap<(TableRef, HostId), (u64, Vec<HostId>)>,
}

impl StreamSender {
    /// Reads the block that a new replica requests.
    pub fn on_request(
        &mut self,
        tick: &mut Tick,
        triggers: &mut RepairTriggers,
        (from, number): (HostId, u64),
        table: TableRef,
        request: &StreamRequest,
    ) -> Result<SyncAnswer, StoreError> {
        let Tick { view, context, shared, metrics, .. } = *tick;
        // A new replica must not copy a range from a node that may have lost writes to it.
        if !shared.catch_up.covers(view, &shared.repairs, table, request.start, request.end) {
            return Ok(SyncAnswer::Refused(ReplicaFailure::CatchingUp));
        }
        let after = StreamPosition::decode(&request.after.0)?;
        let range = (request.start, request.end);
        let block_bytes = tick.throttle.block_bytes(context);
        let store = &context.store;
        let _no_purge = context.purging.lock();
        let block = match &request.wanted {
            StreamWanted::All => {
                if after == StreamPosition::default() && is_source(view, table, range.1) {
                    store.track_changes(table, range);
                    self.closed_in.remove(&(table, range.1));
                }
                self.next_block(tick, (table, range), &after, block_bytes)?
            }
            StreamWanted::Changed(others) => {
                let pending: Vec<HostId> =
                    others.iter().copied().filter(|other| !shared.repairs.is_in_sync(view, table, *other)).collect();
                if !pending.is_empty() {
                    triggers.require_in_sync(tick, table, &pending);
                    self.postponed.insert((table, from), (number, pending));
                    return Ok(SyncAnswer::NotYet);
                }
                let movement = view.table_ranges(table.id).and_then(|ranges| ranges.movement(range.1));
                if let Some(movement) = movement.filter(|movement| movement.is_joint) {
                    // If the movement was taken back since tracking ended, the tracked keys are incomplete.
                    self.closed_in.retain(|(table, end), _| is_source(view, *table, *end));
                    if self.closed_in.insert((table, range.1), movement.since).is_some_and(|at| at != movement.since) {
                        store.forget_changes(|of, _, end| (of, end) != (table, range.1));
                    }
                    // From the second step on, a write must reach its consistency level among the new replicas too, so
                    // later changes need not be tracked.
                    store.close_changes(table, range);
                }
                store.stream_block(table, range, &after, Streamed::Changed, block_bytes)?
            }
            StreamWanted::Lacking(keys) => {
                store.lacking_values(table, range, &LackingKeys::decode(&keys.0)?, block_bytes)?
            }
        };
        tick.throttle.charge_streaming(block.entries.len() as u64);
        metrics.stream_bytes_sent.fetch_add(block.entries.len() as u64, Ordering::Relaxed);
        Ok(SyncAnswer::Streamed(StreamPart { entries: Payload(block.entries), next: Payload(block.next.encode()) }))
    }

    /// Tells new replicas that the repair that their requests have waited for is done, so that they ask again at once.
    pub fn announce_readiness(&mut self, tick: &Tick) {
        let Tick { view, context, shared, .. } = *tick;
        self.postponed.retain(|(table, host), (number, peers)| {
            let is_ready = peers.iter().all(|peer| shared.repairs.is_in_sync(view, *table, *peer));
            if is_ready {
                send_answer(context, *host, *number, SyncAnswer::Ready(i64::MIN));
            }
            !is_ready && view.table_ranges(table.id).is_some_and(|ranges| ranges.is_moving())
        });
    }

    /// The next block of a full copy. It may have been read ahead.
    fn next_block(
        &mut self,
        tick: &Tick,
        (table, range): (TableRef, (Token, Token)),
        after: &StreamPosition,
        block_bytes: usize,
    ) -> Result<StreamBlock, StoreError> {
        debug_assert!(tick.context.purging.is_locked(), "no purge may run while a block is read");
        let log_position = tick.view.metadata.position;
        let index = self.upcoming.iter().position(|next| (next.table, next.range) == (table, range));
        let next = index.and_then(|index| self.upcoming.remove(index));
        let is_valid = |next: &ReadAhead| next.log_position == log_position && next.after == *after;
        let block = match next.filter(is_valid).and_then(|next| next.block) {
            Some(block) => block,
            None => tick.context.store.stream_block(table, range, after, Streamed::All, block_bytes)?,
        };
        if !block.next.is_end() {
            if self.upcoming.len() == READ_AHEAD_MAX {
                self.upcoming.pop_front();
            }
            self.upcoming.push_back(ReadAhead { table, range, after: block.next.clone(), log_position, block: None });
        }
        Ok(block)
    }

    /// Reads the block that will be requested next, while the previous block is in flight. Later writes to the block's
    /// keys are not lost: they are streamed with the changes.
    pub fn read_ahead(&mut self, tick: &Tick) {
        if !tick.throttle.is_streaming(tick.began_us) {
            self.upcoming.clear();
        }
        if tick.throttle.is_under_load(tick.began_us) {
            return;
        }
        let Some((index, next)) = self.upcoming.iter_mut().enumerate().find(|(_, next)| next.block.is_none()) else {
            return;
        };
        let _no_purge = tick.context.purging.lock();
        let block_bytes = tick.context.config.stream_part_bytes;
        match tick.context.store.stream_block(next.table, next.range, &next.after, Streamed::All, block_bytes) {
            Ok(block) => next.block = Some(block),
            // The block is read again when it is requested, and the requester then gets the error.
            Err(_) => _ = self.upcoming.remove(index),
        }
    }

    /// Stops tracking the changes of ranges that no new replica streams from this node any more.
    pub fn stop_tracking_finished_ranges(tick: &Tick) {
        tick.context.store.forget_changes(|table, _, end| is_source(tick.view, table, end));
    }
}

/// Whether a new replica of the range that contains `token` needs this node's data.
fn is_source(view: &View, table: TableRef, token: Token) -> bool {
    let is_gone = |host| view.metadata.is_gone(host);
    let exists = view.table(table.id).is_some_and(|current| current.table == table);
    let movement = view.table_ranges(table.id).and_then(|ranges| ranges.movement(token));
    exists && movement.is_some_and(|movement| movement.is_source(view.local, is_gone))
}
