//! The source of a stream: sends ranges to the nodes that become replicas of them, as they are stored here.

use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{Payload, StreamPart, StreamRequest, StreamWanted, SyncAnswer};
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;
use starling_storage::store::stream::{StreamBlock, StreamPosition, Streamed};
use starling_storage::store::stream_changes::LackingKeys;

use super::super::View;
use super::{AntiEntropy, State};

/// How much smaller parts are while clients are served, as their messages wait for them on both sides.
const BUSY_PART_DIVISOR: usize = 16;
/// Number of parts that are read before they are asked for. A node copies two ranges at a time.
const NEXT_PARTS_MAX: usize = 4;

/// The part that follows one that was sent. While no client is served it is read before it is asked for.
#[derive(Debug)]
pub(super) struct NextPart {
    table: TableRef,
    range: (Token, Token),
    after: StreamPosition,
    /// The last log entry when the part before it was sent.
    known: LogPosition,
    block: Option<StreamBlock>,
}

impl AntiEntropy {
    /// The part that another node asks for.
    pub(super) fn stream_part(
        &self,
        view: &View,
        state: &mut State,
        table: TableRef,
        request: &StreamRequest,
    ) -> Result<SyncAnswer, StoreError> {
        let after = StreamPosition::decode(&request.after.0)?;
        let range = (request.start, request.end);
        let divisor = if self.context.now().us < state.busy_until_us { BUSY_PART_DIVISOR } else { 1 };
        let part_bytes = self.context.config.stream_part_bytes / divisor;
        let store = &self.context.store;
        let _nothing_is_purged = self.context.purging.lock();
        let block = match &request.wanted {
            StreamWanted::All => {
                if after == StreamPosition::default() && is_source(view, table, range.1) {
                    store.track_changes(table, range);
                }
                self.next_part(view, state, (table, range), &after, part_bytes)?
            }
            StreamWanted::Changed(others) => {
                let awaited: Vec<HostId> =
                    others.iter().copied().filter(|other| !self.is_level(view, table, *other)).collect();
                if !awaited.is_empty() {
                    self.want_level(view, state, table, &awaited);
                    return Ok(SyncAnswer::NotYet);
                }
                let movement = view.table_ranges(table.id).and_then(|ranges| ranges.movement(range.1));
                if movement.is_some_and(|movement| movement.is_joint) {
                    // From the second step on a write needs its level among the new replicas too.
                    store.close_changes(table, range);
                }
                store.stream_block(table, range, &after, Streamed::Changed, part_bytes)?
            }
            StreamWanted::Lacking(keys) => {
                store.lacking_values(table, range, &LackingKeys::decode(&keys.0)?, part_bytes)?
            }
        };
        state.streamed_bytes += block.entries.len() as u64;
        self.metrics.stream_bytes_sent.fetch_add(block.entries.len() as u64, Ordering::Relaxed);
        Ok(SyncAnswer::Streamed(StreamPart { entries: Payload(block.entries), next: Payload(block.next.encode()) }))
    }

    /// The next part of a whole range. It may have been read already.
    fn next_part(
        &self,
        view: &View,
        state: &mut State,
        (table, range): (TableRef, (Token, Token)),
        after: &StreamPosition,
        part_bytes: usize,
    ) -> Result<StreamBlock, StoreError> {
        let known = view.metadata.position;
        let of_range = state.next_parts.iter().position(|next| (next.table, next.range) == (table, range));
        let next = of_range.and_then(|index| state.next_parts.remove(index));
        let is_it = |next: &NextPart| next.known == known && next.after == *after;
        let block = match next.filter(is_it).and_then(|next| next.block) {
            Some(block) => block,
            None => self.context.store.stream_block(table, range, after, Streamed::All, part_bytes)?,
        };
        if !block.next.is_end() {
            if state.next_parts.len() == NEXT_PARTS_MAX {
                state.next_parts.pop_front();
            }
            state.next_parts.push_back(NextPart { table, range, after: block.next.clone(), known, block: None });
        }
        Ok(block)
    }

    /// Reads the part that will be asked for next, while the last one is on its way. What is written to it meanwhile is sent
    /// later, with all that was written since the copy began.
    pub(super) fn read_ahead(&self, state: &mut State, now_us: u64) {
        if !state.is_streaming(now_us) {
            state.next_parts.clear();
        }
        let is_idle = now_us >= state.busy_until_us;
        let unread = state.next_parts.iter().position(|next| next.block.is_none()).filter(|_| is_idle);
        let Some((index, next)) = unread.and_then(|index| Some((index, state.next_parts.get_mut(index)?))) else {
            return;
        };
        let _nothing_is_purged = self.context.purging.lock();
        let part_bytes = self.context.config.stream_part_bytes;
        let read = self.context.store.stream_block(next.table, next.range, &next.after, Streamed::All, part_bytes);
        match read {
            Ok(block) => next.block = Some(block),
            // It is read again when it is asked for, and whoever asks learns why it cannot be.
            Err(_) => _ = state.next_parts.remove(index),
        }
    }

    /// Members, tables or movements have changed: forgets what was written to ranges that nobody copies from here any more.
    pub(super) fn forget_changes(&self, view: &View) {
        self.context.store.forget_changes(|table, _, end| is_source(view, table, end));
    }
}

/// Whether a new replica of the range that a token is in needs this node's data.
fn is_source(view: &View, table: TableRef, token: Token) -> bool {
    let is_gone = |host| view.metadata.is_gone(host);
    let is_there = view.table(table.id).is_some_and(|now| now.table == table);
    let movement = view.table_ranges(table.id).and_then(|ranges| ranges.movement(token));
    is_there && movement.is_some_and(|movement| movement.is_source(view.local, is_gone))
}
