//! The source's side of streaming: reads the blocks that new replicas request, in their stored form.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{
    Payload, ReplicaFailure, StreamPart, StreamRequest, StreamWanted, SyncAnswer, SyncAsk, SyncMessage,
};
use starling_ring::{HostId, Token};
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::StoreError;
use starling_storage::store::stream::{StreamPosition, Streamed};
use starling_storage::store::stream_changes::LackingKeys;
use starling_storage::store::write_sums::WriteSums;

use super::census::answer_census;
use super::progress::TransferTotals;
use super::tracking::Tracking;
use super::{IDLE_INTERVAL, RESPONSE_TIMEOUT_US};
use crate::replica::anti_entropy::inbox::send_answer;
use crate::replica::anti_entropy::repair::RepairTriggers;
use crate::replica::anti_entropy::tick::Tick;
use crate::shared::background::{POLL_INTERVAL, Step};
use crate::shared::cluster_state::ClusterState;
use crate::shared::reply::storage_failure;

/// From this format version on, all new replicas understand a copy in parts.
const PARTS_SINCE: u8 = 8;
/// At a low byte rate, blocks are small enough for this many per second. So no request waits long for its turn.
const BLOCKS_PER_S_MIN: u64 = 4;
/// Number of postponed requests that every step may walk.
const WALKED_REQUESTS_MAX: usize = 64;

/// Streams ranges from this node to new replicas.
#[derive(Default)]
pub(crate) struct RangeSender {
    /// The log entry that began the newest movement of which this node has sent a block.
    newest_movement: LogPosition,
    tracking: Tracking,
    /// The ranges whose changes are no longer tracked, by table and last token, each with the log entry that began the
    /// second step in which tracking ended.
    closed_in: BTreeMap<(TableRef, Token), LogPosition>,
    /// For each table and new replica: the number of the last request that this node was not ready for, and the peers that it
    /// must be in sync with first.
    postponed: BTreeMap<(TableRef, HostId), (u64, Vec<HostId>)>,
    /// Monotonic time at which many postponed requests are walked again, in microseconds.
    walk_at_us: u64,
    /// Requests the repair sessions that those requests wait for.
    triggers: RepairTriggers,
    /// The entry of the epoch log at the last step.
    position: LogPosition,
    /// The transfer to each new replica.
    totals_by_peer: BTreeMap<HostId, TransferTotals>,
}

impl RangeSender {
    /// Responds to one request.
    pub fn step(&mut self, tick: &mut Tick) -> Step {
        if tick.is_starting() {
            return Step::Idle(POLL_INTERVAL);
        }
        self.follow_cluster_state(tick);
        self.announce_readiness(tick);
        if let Some((from, request)) = tick.shared.census_requests.pop() {
            answer_census(tick, from, &request);
        } else if let Some((from, message, arrived_us)) = tick.shared.sender_inbox.pop() {
            // The receiver has given up an older request, so a response would only use up the byte rate.
            if tick.began_us < arrived_us + RESPONSE_TIMEOUT_US {
                self.respond(tick, from, message);
            }
        } else {
            return if self.totals_by_peer.is_empty() {
                Step::Idle(IDLE_INTERVAL)
            } else {
                Step::Waiting(POLL_INTERVAL)
            };
        }
        Step::Worked { bytes: tick.bytes, is_urgent: false }
    }

    /// For the list of jobs.
    pub fn progress(&self, cluster: &ClusterState) -> Option<String> {
        let each =
            self.totals_by_peer.iter().map(|(to, sent)| format!("{} sent to {}", sent.size(), cluster.node_name(*to)));
        each.reduce(|all, next| format!("{all}, {next}"))
    }

    /// After a new log entry: forgets the ranges that no longer move.
    fn follow_cluster_state(&mut self, tick: &Tick) {
        let Tick { cluster, context, began_us, .. } = *tick;
        if std::mem::replace(&mut self.position, cluster.metadata.position) == cluster.metadata.position {
            return;
        }
        self.triggers.forget_dropped_tables(tick);
        self.tracking.retain(&context.store, |table, _, end| is_source(cluster, table, end));
        self.closed_in.retain(|(table, end), _| is_source(cluster, *table, *end));
        let is_receiving = |host| cluster.metadata.all_movements().any(|(_, movement)| movement.is_new_at(host));
        for (host, ended) in self.totals_by_peer.extract_if(.., |host, _| !is_receiving(*host)) {
            let (bytes, seconds) = (ended.bytes, ended.seconds(began_us));
            tracing::info!(to = %cluster.node_name(host), bytes, seconds, "streaming from this node has ended");
        }
    }

    fn respond(&mut self, tick: &mut Tick, from: HostId, message: SyncMessage) {
        let SyncMessage::Ask { number, table, fence, ask: SyncAsk::Stream(request), .. } = message else { return };
        let table = TableRef { id: TableId(table.0), incarnation: table.1 };
        let answer =
            tick.refusal(from, table, fence).map_or_else(|| self.read(tick, (from, number), table, &request), Ok);
        let answer = answer.unwrap_or_else(|error| {
            if !tick.is_gone(table) {
                tick.note_error(format!("cannot read {}: {error}", tick.cluster.table_name(table.id)));
            }
            SyncAnswer::Refused(storage_failure(&error))
        });
        send_answer(tick.context, from, number, answer);
    }

    /// Reads the block that a new replica requests.
    fn read(
        &mut self,
        tick: &mut Tick,
        (from, number): (HostId, u64),
        table: TableRef,
        request: &StreamRequest,
    ) -> Result<SyncAnswer, StoreError> {
        let Tick { cluster, context, shared, metrics, .. } = *tick;
        // A new replica must not copy a range from a node that may have lost writes to it.
        if !shared.catch_up.covers(cluster, &shared.repairs, table, request.start, request.end) {
            return Ok(SyncAnswer::Refused(ReplicaFailure::CatchingUp));
        }
        let (received, after) = WriteSums::decode_with_position(&request.after.0)?;
        let range = (request.start, request.end);
        let block_bytes = block_bytes(tick);
        let store = &context.store;
        let _no_purge = context.purging.lock();
        let movement = cluster.table_ranges(table.id).and_then(|ranges| ranges.movement(range.1));
        let block = match &request.wanted {
            StreamWanted::All => {
                if after == StreamPosition::default() && is_source(cluster, table, range.1) {
                    self.tracking.begin_copy(store, from, table, range);
                    self.closed_in.remove(&(table, range.1));
                }
                if movement.is_none_or(|movement| movement.since > self.newest_movement) {
                    self.newest_movement = movement.map_or(self.newest_movement, |movement| movement.since);
                    store.range_transfers().note_new_movement();
                }
                match cluster.metadata.format_version.number() >= PARTS_SINCE {
                    true => store.range_transfers().copy_block(table, range, &after, block_bytes)?,
                    false => store.range_transfers().stream_block(table, range, &after, Streamed::All, block_bytes)?,
                }
            }
            StreamWanted::Changed(others) => {
                let pending: Vec<HostId> =
                    others.iter().copied().filter(|other| !shared.repairs.is_in_sync(cluster, table, *other)).collect();
                if !pending.is_empty() {
                    self.triggers.require_in_sync(tick, table, &pending);
                    let last = self.postponed.get(&(table, from)).map_or(number, |(last, _)| number.max(*last));
                    self.postponed.insert((table, from), (last, pending));
                    return Ok(SyncAnswer::NotYet);
                }
                if let Some(movement) = movement.filter(|movement| movement.is_joint) {
                    // If the movement was taken back since tracking ended, the tracked keys are incomplete.
                    if self.closed_in.insert((table, range.1), movement.since).is_some_and(|at| at != movement.since) {
                        self.tracking.retain(store, |of, _, end| (of, end) != (table, range.1));
                    }
                    // From the second step on, a write must reach its consistency level among the new replicas too, so
                    // later changes need not be tracked.
                    self.tracking.close(store, table, range);
                }
                self.tracking.before_changes(store, from, table, range);
                store.range_transfers().changed_block(table, range, (&after, received.as_ref()), block_bytes)?
            }
            StreamWanted::Lacking(keys) => {
                store.range_transfers().lacking_values(table, range, &LackingKeys::decode(&keys.0)?, block_bytes)?
            }
        };
        let totals = self.totals_by_peer.entry(from).or_insert_with(|| {
            tracing::info!(to = %cluster.node_name(from), "streaming from this node has begun");
            TransferTotals { began_us: tick.began_us, bytes: 0 }
        });
        totals.bytes += block.entries.len() as u64;
        tick.bytes += block.entries.len() as u64;
        metrics.stream_bytes_sent.fetch_add(block.entries.len() as u64, Ordering::Relaxed);
        Ok(SyncAnswer::Streamed(StreamPart { entries: Payload(block.entries), next: Payload(block.next.encode()) }))
    }

    /// Tells new replicas that the repair that their requests have waited for is done, so that they ask again at once.
    fn announce_readiness(&mut self, tick: &Tick) {
        let Tick { cluster, context, shared, began_us, .. } = *tick;
        // Each table can have a postponed request, so a walk for each response would take quadratic time.
        if self.postponed.len() > WALKED_REQUESTS_MAX && began_us < self.walk_at_us {
            return;
        }
        self.walk_at_us = began_us + POLL_INTERVAL.as_micros() as u64;
        self.postponed.retain(|(table, host), (number, peers)| {
            let is_ready = peers.iter().all(|peer| shared.repairs.is_in_sync(cluster, *table, *peer));
            if is_ready {
                send_answer(context, *host, *number, SyncAnswer::Ready(i64::MIN));
            }
            !is_ready && cluster.table_ranges(table.id).is_some_and(|ranges| ranges.is_moving())
        });
    }
}

fn block_bytes(tick: &Tick) -> usize {
    let bytes_per_s = tick.context.settings.anti_entropy_throttle.get().bytes;
    tick.context.config.stream_part_bytes.min((bytes_per_s / BLOCKS_PER_S_MIN) as usize)
}

/// Whether a new replica of the range that contains `token` needs this node's data.
fn is_source(cluster: &ClusterState, table: TableRef, token: Token) -> bool {
    let is_gone = |host| cluster.metadata.is_gone(host);
    let exists = cluster.table(table.id).is_some_and(|current| current.table == table);
    let movement = cluster.table_ranges(table.id).and_then(|ranges| ranges.movement(token));
    exists && movement.is_some_and(|movement| movement.is_source(cluster.local, is_gone))
}
