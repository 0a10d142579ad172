//! Streaming: a new replica of a range copies it, as it is stored, from the replica whose place it takes.
//!
//! That makes it complete for the first step of the movement. For the second one it gets what was written there since the copy
//! began. Where it needs the data of several replicas it copies one, and in each step gets the changes once that one has been
//! found equal to the others. A copy goes on where it was after a restart of either side.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::mpsc;

use starling_format::{FormatVersion, record};
use starling_message::{
    Destination, Fence, Payload, PeerMessage, StreamPart, StreamRequest, SyncAnswer, SyncAsk, SyncMessage,
};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;
use starling_storage::engine::Durability;
use starling_storage::format::FormatError;
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;
use starling_storage::store::stream::{StreamBatch, StreamBlock, StreamPosition};

use super::super::View;
use super::streams::{Asked, Early, PROGRESS_KEY, Progress, Stream, StreamedRange, Streaming};
use super::{AntiEntropy, State, is_alive};

/// Data that is gathered in memory until it is written as one file. 8 to 128 MiB.
const FILE_BYTES: usize = 32 << 20;
/// Data in such files that is taken into the tables together. Each time a memtable is written out and a compaction comes
/// closer; but after a restart what was not taken in comes again. 32 MiB to 1 GiB.
const INGESTED_BYTES: usize = 256 << 20;
/// What is written to a file between two syncs while no client is served, in bytes. Fewer take longer, as each sync waits for
/// the disk.
const SYNCED_BYTES_IDLE: usize = 16 << 20;
/// Number of stored positions that are read together.
const POSITIONS_EACH: usize = 1_000;

impl AntiEntropy {
    /// Members, tables or movements have changed: finds the ranges that come to this node.
    pub(super) fn plan_streams(&self, view: &View, streaming: &mut Streaming) {
        let is_gone = |host| view.metadata.is_gone(host);
        let new = view.metadata.all_movements().filter(|(_, movement)| movement.is_new_at(view.local));
        let wanted: BTreeMap<StreamedRange, (Vec<HostId>, bool)> = new
            .flat_map(|(keyspace, movement)| {
                let tables = view.metadata.schema.keyspaces.get(keyspace).into_iter().flat_map(|k| k.tables.values());
                let sources = movement.sources(view.local, is_gone);
                tables
                    .map(move |table| (StreamedRange::of(table.table, movement), (sources.clone(), movement.is_joint)))
            })
            .collect();
        let steps: BTreeSet<_> = streaming.streams.keys().map(StreamedRange::step).collect();
        let tables = streaming.tables();
        if !streaming.unwritten.iter().all(|range| wanted.contains_key(range)) {
            // Some of it must not be written any more: the rest comes again.
            streaming.forget_unwritten();
        }
        let mut before = std::mem::take(&mut streaming.streams);
        for (range, (sources, is_joint)) in wanted {
            let known = before.remove(&range).filter(|stream| stream.sources == sources);
            let stream = known.unwrap_or_else(|| {
                let stored = self.stored(&range);
                // All that was ever written to a table that was made in this step was written to this node too.
                let is_new = !tables.contains(&range.table) && steps.contains(&range.step());
                if is_new {
                    Stream::of_new_table(sources, is_joint)
                } else {
                    Stream::new(sources, is_joint, range.since, stored)
                }
            });
            streaming.streams.insert(range, stream);
        }
        self.forget_progress(&streaming.streams);
        self.plan_transfers(streaming);
        self.known.lock().copied = streaming.copied();
    }

    /// Whether all data of a range that comes to this node is here, as far as the present step of its movement needs it.
    pub(crate) fn is_copied(&self, range: &StreamedRange) -> bool {
        self.known.lock().copied.contains(range)
    }

    /// Whether comparisons of a table wait for a first copy of some range. Not while a member has to catch up: it needs them
    /// before it is a source for others.
    pub(super) fn holds_back(&self, state: &State, table: TableRef) -> bool {
        !self.is_somebody_catching_up() && state.streaming.holds_back(table)
    }

    fn stored(&self, range: &StreamedRange) -> Option<Progress> {
        record::decode(&self.context.store.get_meta(&range.key()).ok()??).ok()
    }

    fn forget_progress(&self, streams: &BTreeMap<StreamedRange, Stream>) {
        let kept: BTreeSet<Vec<u8>> = streams.keys().map(StreamedRange::key).collect();
        let mut after = None;
        while let Ok(stored) = self.context.store.scan_meta(PROGRESS_KEY, after.as_deref(), POSITIONS_EACH) {
            let gone: Vec<_> =
                stored.iter().map(|(key, _)| (&key[..], None)).filter(|(key, _)| !kept.contains(*key)).collect();
            // What stays is looked at again after the next change.
            let _ = self.context.store.put_meta_all(&gone, Durability::NoSync);
            match stored.last() {
                Some((last, _)) => after = Some(last.clone()),
                None => return,
            }
        }
    }

    /// Goes on with what is copied to this node. Whether there was something to do.
    pub(super) fn stream(&self, view: &View, state: &mut State) -> bool {
        // What was to come with it is no longer wanted, or its source is away.
        if state.streaming.has_rest(self.context.now().us) {
            let written = self.ingest_all(&mut state.streaming);
            self.check_written(view, state, written);
        }
        self.ask_for_next(view, state)
    }

    /// Asks for the next part, unless one is awaited. Whether there was something to do.
    fn ask_for_next(&self, view: &View, state: &mut State) -> bool {
        let now_us = self.context.now().us;
        let streaming = &mut state.streaming;
        if streaming.asked.as_ref().is_some_and(|asked| asked.is_overdue(now_us)) {
            streaming.fail(now_us);
        }
        // Not kept for long: nothing of it may be purged elsewhere before it is written here.
        streaming.early.take_if(|early| early.asked.is_overdue(now_us));
        let next = streaming.next_source(now_us, |host| is_alive(view, host));
        let Some((range, source)) = next else { return false };
        state.streaming.asked = match state.streaming.take_early(&range, source) {
            Some(Early { asked, answer }) => {
                let message = answer.map(|answer| SyncMessage::Answer { number: asked.number, answer });
                self.inbox.lock().extend(message.map(|message| (source, message, self.context.now().us)));
                Some(asked)
            }
            None => self.ask_for_part(view, state, range, source),
        };
        // Not while clients are served: their messages wait for data that is on its way.
        if now_us >= state.busy_until_us && state.streaming.early.is_none() {
            let following = state.streaming.following(&range, |host| is_alive(view, host));
            let asked = following.and_then(|(range, source)| self.ask_for_part(view, state, range, source));
            state.streaming.early = asked.map(|asked| Early { asked, answer: None });
        }
        state.streaming.asked.is_some()
    }

    fn ask_for_part(&self, view: &View, state: &mut State, range: StreamedRange, source: HostId) -> Option<Asked> {
        let (stream, ranges) = (state.streaming.streams.get(&range)?, view.table_ranges(range.table.id)?);
        let ask = StreamRequest {
            start: range.start,
            end: range.end,
            after: Payload(stream.at.encode()),
            wanted: stream.wanted(),
        };
        state.next_number += 1;
        let message = SyncMessage::Ask {
            number: state.next_number,
            table: (range.table.id.0, range.table.incarnation),
            purge_before_s: i64::MIN,
            fence: Fence { position: view.metadata.position, changed_at: ranges.history.last_change() },
            ask: SyncAsk::Stream(ask),
        };
        self.context.send(Destination::Host(source), PeerMessage::Sync(message));
        Some(Asked { range, source, number: state.next_number, at_us: self.context.now().us })
    }

    /// Takes an answer, if it is one to the last question. Returns it otherwise.
    pub(super) fn on_stream_answer(
        &self,
        view: &View,
        state: &mut State,
        from: HostId,
        number: u64,
        answer: SyncAnswer,
    ) -> Option<SyncAnswer> {
        let now_us = self.context.now().us;
        if let Some(early) = state.streaming.early.as_mut().filter(|early| early.asked.number == number) {
            early.answer = Some(answer);
            return None;
        }
        let Some(Asked { range, .. }) = state.streaming.asked.take_if(|asked| asked.number == number) else {
            return Some(answer);
        };
        let part = match answer {
            SyncAnswer::Streamed(part) => part,
            SyncAnswer::NotYet => {
                state.streaming.wait(&range, now_us);
                return None;
            }
            other => {
                if let SyncAnswer::Stale(position) = other {
                    self.log.fetch_if_newer(from, position);
                }
                tracing::debug!(?range, %from, "not copied: {other:?}");
                state.streaming.fail(now_us);
                return None;
            }
        };
        let size_bytes = part.entries.0.len() as u64;
        state.streamed_bytes += size_bytes;
        self.metrics.stream_bytes_received.fetch_add(size_bytes, Ordering::Relaxed);
        let written = self.gather(view, state, range, part);
        self.check_written(view, state, written);
        None
    }

    /// What could not be written is copied again.
    fn check_written(&self, view: &View, state: &mut State, written: Result<(), String>) {
        if let Err(error) = written {
            tracing::warn!("what was copied cannot be stored, and is copied again: {error}");
            state.streaming.begin_anew(self.context.now().us);
            self.plan_streams(view, &mut state.streaming);
        }
    }

    /// Adds a part to what is gathered, asks for the next one, and writes a file once there is enough for it.
    fn gather(&self, view: &View, state: &mut State, range: StreamedRange, part: StreamPart) -> Result<(), String> {
        let (tokens, text) = ((range.start, range.end), |error: StoreError| error.to_string());
        let now_us = self.context.now().us;
        let next = StreamPosition::decode(&part.next.0).map_err(|error| error.to_string())?;
        let mut block = StreamBlock { entries: part.entries.0, next };
        let streaming = &mut state.streaming;
        // It may have been given up meanwhile.
        let Some(stream) = streaming.streams.get_mut(&range) else { return Ok(()) };
        let only_changed = stream.only_changed;
        if only_changed {
            match self.compare_changes(range, stream, block).map_err(text)? {
                Some(values) => block = values,
                None => {
                    streaming.failures = 0;
                    self.ask_for_next(view, state);
                    return Ok(());
                }
            }
        } else if is_planted(Bug::CopyFirstPartOnly) {
            block.next = StreamPosition::END;
        }
        streaming.unwritten.insert(range);
        if let Some(stream) = streaming.streams.get_mut(&range) {
            stream.advance(block.next.clone());
        }
        streaming.failures = 0;
        // The source reads while this node takes in what came.
        self.ask_for_next(view, state);
        let is_busy = now_us < state.busy_until_us;
        let streaming = &mut state.streaming;
        let fits = |(batch, of): &(StreamBatch, bool)| *of == only_changed && batch.takes(range.table, tokens);
        if !streaming.gathered.as_ref().is_none_or(fits) {
            self.stage_gathered(streaming)?;
        }
        let (batch, _) = streaming.gathered.get_or_insert_with(|| (StreamBatch::new(range.table), only_changed));
        batch.add(tokens, &block).map_err(text)?;
        if !is_busy {
            batch.synced_bytes = SYNCED_BYTES_IDLE;
        }
        let is_full = batch.size_bytes >= FILE_BYTES;
        self.count_transfer(streaming, range.table, block.entries.len() as u64);
        let goes_on = |(next, stream): (&StreamedRange, &Stream)| {
            next.table == range.table && stream.only_changed == only_changed
        };
        let is_last = !streaming.next(now_us).is_some_and(goes_on);
        if is_full {
            self.stage_gathered(&mut state.streaming)?;
        }
        if is_last || state.streaming.staged_bytes >= INGESTED_BYTES {
            self.ingest_all(&mut state.streaming)
        } else {
            Ok(())
        }
    }

    /// The values of a part of the changes; `None` if they are still to be asked for. The source tells digests first, as most of
    /// what was written during the copy has come here as a write.
    fn compare_changes(
        &self,
        range: StreamedRange,
        stream: &mut Stream,
        part: StreamBlock,
    ) -> Result<Option<StreamBlock>, StoreError> {
        let Some((mut lacking, next)) = stream.lacking.take() else {
            let lacking = self.context.store.lacking_keys(range.table, (range.start, range.end), &part)?;
            if lacking.is_empty() || is_planted(Bug::TakeChangesAsKnown) {
                return Ok(Some(StreamBlock::empty(part.next)));
            }
            stream.lacking = Some((lacking, part.next));
            return Ok(None);
        };
        if !lacking.remove_up_to(&part.next) {
            return Err(StoreError::Corrupt(FormatError::Malformed("values that were not asked for")));
        }
        if lacking.is_empty() {
            return Ok(Some(StreamBlock { next, ..part }));
        }
        stream.lacking = Some((lacking, next));
        Ok(Some(StreamBlock { next: stream.at.clone(), ..part }))
    }

    /// Writes what is gathered to a file. While no client is served the next parts come meanwhile.
    fn stage_gathered(&self, streaming: &mut Streaming) -> Result<(), String> {
        let Some((batch, _)) = streaming.gathered.take() else { return Ok(()) };
        await_staged(streaming)?;
        streaming.staged_bytes += batch.size_bytes;
        let is_idle = batch.synced_bytes == SYNCED_BYTES_IDLE;
        let (tell, told) = mpsc::sync_channel(1);
        let context = self.context.clone();
        let write = move || _ = tell.send(context.store.stage_stream(batch));
        streaming.being_staged = Some(told);
        if is_idle {
            self.context.platform.in_background(Box::new(write));
        } else {
            write();
        }
        Ok(())
    }

    /// Makes all that came part of its tables, and notes how far that is.
    fn ingest_all(&self, streaming: &mut Streaming) -> Result<(), String> {
        self.stage_gathered(streaming)?;
        await_staged(streaming)?;
        let (staged, of) = (std::mem::take(&mut streaming.staged), std::mem::take(&mut streaming.unwritten));
        streaming.staged_bytes = 0;
        let mut progress = Vec::new();
        for (range, stream) in of.iter().filter_map(|range| Some((range, streaming.streams.get(range)?))) {
            let Stream { source, only_changed, at, .. } = stream;
            let stored =
                Progress { since: range.since, source: *source, only_changed: *only_changed, at: Payload(at.encode()) };
            let stored = record::encode(FormatVersion::OLDEST, &stored).map_err(|error| error.to_string())?;
            progress.push((range.key(), stored));
        }
        self.context.store.ingest_stream(staged, &progress).map_err(|error| error.to_string())?;
        self.known.lock().copied = streaming.copied();
        Ok(())
    }
}

/// Waits until the last file is written.
fn await_staged(streaming: &mut Streaming) -> Result<(), String> {
    let Some(told) = streaming.being_staged.take() else { return Ok(()) };
    let staged = told.recv().map_err(|_| "nothing was written")?;
    streaming.staged.push(staged.map_err(|error| error.to_string())?);
    Ok(())
}
