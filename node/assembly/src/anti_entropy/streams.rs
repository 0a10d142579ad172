//! The ranges that are copied to this node, and how far each is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::mpsc::Receiver;

use serde::{Deserialize, Serialize};
use starling_cluster::LogPosition;
use starling_cluster::movements::RangeMovement;
use starling_message::{Payload, StreamWanted, SyncAnswer};
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::store::StoreError;
use starling_storage::store::stream::{StagedStream, StreamBatch, StreamPosition};
use starling_storage::store::stream_changes::LackingKeys;

use super::transfers::Planned;

/// After so many failures in succession a range is copied from another source, if it has one.
const FAILURES_MAX: u32 = 10;
/// Pause after a failure, and before a source is asked again that was not ready, in microseconds.
const RETRY_US: u64 = 1_000_000;
/// How long an answer is waited for, in microseconds.
const PATIENCE_US: u64 = 30_000_000;
/// Where it is stored how far a range is copied.
pub(super) const PROGRESS_KEY: &[u8] = b"sync/stream/";

/// A range of a table that comes here. In the order in which they are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamedRange {
    pub(super) table: TableRef,
    pub(super) start: Token,
    pub(super) end: Token,
    /// The entry with which the present step of its movement began.
    pub(super) since: LogPosition,
}

impl StreamedRange {
    /// The range of a table that a movement is about.
    pub fn of(table: TableRef, movement: &RangeMovement) -> Self {
        StreamedRange { table, start: movement.start, end: movement.end, since: movement.since }
    }

    /// The step of the movement, for all tables.
    pub(super) fn step(&self) -> (Token, Token, LogPosition) {
        (self.start, self.end, self.since)
    }

    /// The same for all steps of the movement.
    pub(super) fn key(&self) -> Vec<u8> {
        let table = [self.table.id.0.to_be_bytes(), self.table.incarnation.to_be_bytes()].concat();
        [PROGRESS_KEY, &table, &self.start.0.to_be_bytes(), &self.end.0.to_be_bytes()].concat()
    }
}

/// How far a range is copied, as it is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The entry with which that step of its movement began.
    pub since: LogPosition,
    /// The replica that it is copied from.
    pub source: Option<HostId>,
    /// Whether all of it is here, and what was written since is being copied.
    pub only_changed: bool,
    /// The encoded `StreamPosition`.
    pub at: Payload,
}

/// The copy of one range.
#[derive(Clone, Debug)]
pub(super) struct Stream {
    /// The replicas whose data is needed.
    pub sources: Vec<HostId>,
    /// The one that is copied; none before the first question.
    pub source: Option<HostId>,
    /// Whether the movement is in its second step: all data has been here already.
    pub is_joint: bool,
    /// Whether all of it is here, and what was written since is being copied.
    pub only_changed: bool,
    pub at: StreamPosition,
    /// Of the changes after that position: the keys whose values are still to come, and where the next ones begin.
    pub lacking: Option<(LackingKeys, StreamPosition)>,
    /// Monotonic time before which the source need not be asked, in microseconds.
    pub pause_until_us: u64,
}

impl Stream {
    /// The copy of a range, which goes on where it was.
    pub fn new(sources: Vec<HostId>, is_joint: bool, since: LogPosition, stored: Option<Progress>) -> Self {
        let mut stream = Stream {
            sources,
            source: None,
            is_joint,
            only_changed: is_joint,
            at: StreamPosition::default(),
            lacking: None,
            pause_until_us: 0,
        };
        let Some(stored) = stored.filter(|stored| stored.source.is_some_and(|host| stream.sources.contains(&host)))
        else {
            return stream;
        };
        stream.source = stored.source;
        if let Some(at) = StreamPosition::decode(&stored.at.0).ok().filter(|_| stored.since == since) {
            (stream.only_changed, stream.at) = (stored.only_changed, at);
        }
        stream
    }

    /// A range of which nothing is to be copied.
    pub fn of_new_table(sources: Vec<HostId>, is_joint: bool) -> Self {
        let mut stream = Stream::new(sources, is_joint, LogPosition::ZERO, None);
        (stream.only_changed, stream.at) = (true, StreamPosition::END);
        stream
    }

    /// Begins anew with another source. One that has not noted what was written sends everything.
    fn turn_to(&mut self, source: HostId) {
        (self.source, self.only_changed, self.at) = (Some(source), self.is_joint, StreamPosition::default());
        self.lacking = None;
    }

    /// Whether nothing is left to copy in this step.
    pub fn is_done(&self) -> bool {
        self.at.is_end()
    }

    /// The other replicas that the source has to be equal to first.
    pub fn others(&self) -> Vec<HostId> {
        self.sources.iter().copied().filter(|host| Some(*host) != self.source).collect()
    }

    /// What to ask the source for.
    pub fn wanted(&self) -> StreamWanted {
        match &self.lacking {
            Some((keys, _)) => StreamWanted::Lacking(Payload(keys.encode())),
            None if self.only_changed => StreamWanted::Changed(self.others()),
            None => StreamWanted::All,
        }
    }

    /// Goes on after a part. Where the data of several replicas is needed, the copy of one is followed by what it has got
    /// from the others.
    pub fn advance(&mut self, next: StreamPosition) {
        self.at = next;
        if self.at.is_end() && !self.only_changed && self.sources.len() > 1 {
            (self.only_changed, self.at) = (true, StreamPosition::default());
        }
    }
}

/// A question that waits for its answer.
#[derive(Debug)]
pub(super) struct Asked {
    pub range: StreamedRange,
    pub source: HostId,
    pub number: u64,
    pub at_us: u64,
}

impl Asked {
    /// Whether it is no longer waited for.
    pub fn is_overdue(&self, now_us: u64) -> bool {
        now_us > self.at_us + PATIENCE_US
    }
}

/// The first part of the range that is copied next. It comes while the rest of the one before it does.
#[derive(Debug)]
pub(super) struct Early {
    pub asked: Asked,
    pub answer: Option<SyncAnswer>,
}

/// The ranges that are copied to this node.
#[derive(Debug, Default)]
pub(super) struct Streaming {
    pub streams: BTreeMap<StreamedRange, Stream>,
    pub asked: Option<Asked>,
    pub early: Option<Early>,
    /// What came and is in memory only, and whether it is what was written since a copy began.
    pub gathered: Option<(StreamBatch, bool)>,
    /// What is in files that are no part of their tables yet, and what is being written to one.
    pub staged: Vec<StagedStream>,
    pub being_staged: Option<Receiver<Result<StagedStream, StoreError>>>,
    /// Size of both, in bytes.
    pub staged_bytes: usize,
    /// The ranges that both are of.
    pub unwritten: BTreeSet<StreamedRange>,
    /// Failures in succession.
    pub failures: u32,
    pause_until_us: u64,
}

impl Streaming {
    /// Whether a first copy of some range of a table is still to come: comparing it would bring the same row by row.
    pub fn holds_back(&self, table: TableRef) -> bool {
        self.streams.iter().any(|(range, stream)| range.table == table && !stream.only_changed && !stream.is_done())
    }

    /// The tables whose ranges come here.
    pub fn tables(&self) -> BTreeSet<TableRef> {
        self.streams.keys().map(|range| range.table).collect()
    }

    /// What comes of a table, and how much of it is here.
    pub fn planned(&self, table: TableRef) -> Planned {
        let first = StreamedRange { table, start: Token::MIN, end: Token::MIN, since: LogPosition::ZERO };
        let (mut planned, mut copied, mut all) = (Planned::default(), 0.0, 0.0);
        for (range, stream) in self.streams.range(first..).take_while(|(range, _)| range.table == table) {
            planned.sources.extend(stream.source.map_or_else(|| stream.sources.clone(), |source| vec![source]));
            planned.ranges += 1;
            planned.ranges_left += usize::from(!stream.is_done());
            let width = range.end.0 as f64 - range.start.0 as f64;
            copied += width * if stream.only_changed { 1.0 } else { stream.at.done(range.start, range.end) };
            all += width;
        }
        planned.done = if all > 0.0 { copied / all } else { 1.0 };
        planned
    }

    /// The next range to copy. Changes come first, as the source remembers them until then.
    pub fn next(&self, now_us: u64) -> Option<(&StreamedRange, &Stream)> {
        let is_next = |(_, stream): &(&StreamedRange, &Stream)| !stream.is_done() && now_us >= stream.pause_until_us;
        let mut left = self.streams.iter().filter(is_next);
        left.clone().find(|(_, stream)| stream.only_changed).or_else(|| left.next())
    }

    /// The next range to copy, with its source; `None` if there is nothing to ask for now.
    pub fn next_source(&mut self, now_us: u64, is_alive: impl Fn(HostId) -> bool) -> Option<(StreamedRange, HostId)> {
        if self.asked.is_some() || now_us < self.pause_until_us {
            return None;
        }
        let range = *self.next(now_us)?.0;
        let source = self.source_of(&range, is_alive);
        if source.is_none() {
            self.fail(now_us);
        }
        Some((range, source?))
    }

    /// The range to copy after this one, if both are copied whole, with its source.
    pub fn following(
        &mut self,
        range: &StreamedRange,
        is_alive: impl Fn(HostId) -> bool,
    ) -> Option<(StreamedRange, HostId)> {
        let is_whole = |stream: &Stream| !stream.only_changed && !stream.is_done();
        self.streams.get(range).filter(|stream| is_whole(stream))?;
        let later = self.streams.range((Bound::Excluded(range), Bound::Unbounded)).find(|(_, stream)| is_whole(stream));
        let following = *later.filter(|(_, stream)| stream.at == StreamPosition::default())?.0;
        Some((following, self.source_of(&following, is_alive)?))
    }

    /// What was asked for early, if it is the next part of this range from this source.
    pub fn take_early(&mut self, range: &StreamedRange, source: HostId) -> Option<Early> {
        let stream = self.streams.get(range).filter(|stream| !stream.only_changed)?;
        if stream.at != StreamPosition::default() {
            return None;
        }
        let early = self.early.take_if(|early| early.asked.range == *range)?;
        Some(early).filter(|early| early.asked.source == source)
    }

    /// The replica that a range is copied from, if it is alive.
    fn source_of(&mut self, range: &StreamedRange, is_alive: impl Fn(HostId) -> bool) -> Option<HostId> {
        let stream = self.streams.get_mut(range)?;
        let may_turn = stream.source.is_none() || self.failures >= FAILURES_MAX;
        let others: Vec<HostId> = stream.others().into_iter().filter(|host| is_alive(*host)).collect();
        // Neighbouring ranges are copied from different ones.
        let other = others.get(range.start.0.unsigned_abs() as usize % others.len().max(1));
        if let Some(other) = other.filter(|_| may_turn) {
            self.failures = 0;
            stream.turn_to(*other);
        }
        stream.source.filter(|source| is_alive(*source))
    }

    /// The ranges that are here and part of their tables.
    pub fn copied(&self) -> BTreeSet<StreamedRange> {
        let is_here = |(range, stream): &(&StreamedRange, &Stream)| stream.is_done() && !self.unwritten.contains(range);
        self.streams.iter().filter(is_here).map(|(range, _)| *range).collect()
    }

    /// Whether there is something that is not written yet, and nothing comes that it could be written with.
    pub fn has_rest(&self, now_us: u64) -> bool {
        let is_waiting = now_us < self.pause_until_us || self.next(now_us).is_none();
        !self.unwritten.is_empty() && self.asked.is_none() && is_waiting
    }

    pub fn fail(&mut self, now_us: u64) {
        (self.asked, self.early) = (None, None);
        self.failures = self.failures.saturating_add(1);
        self.pause_until_us = now_us + RETRY_US;
    }

    /// Forgets what is not written. The ranges that it is of are no longer known, and have to be planned again.
    pub fn forget_unwritten(&mut self) {
        let of = std::mem::take(&mut self.unwritten);
        self.streams.retain(|range, _| !of.contains(range));
        self.staged.clear();
        (self.gathered, self.being_staged, self.staged_bytes) = (None, None, 0);
        (self.asked, self.early) = (None, None);
    }

    /// Forgets all that is not written, after a failure.
    pub fn begin_anew(&mut self, now_us: u64) {
        *self = Streaming { failures: self.failures, ..Streaming::default() };
        self.fail(now_us);
    }

    /// The source of a range is not ready, nor is it for others of that table.
    pub fn wait(&mut self, range: &StreamedRange, now_us: u64) {
        let source = self.streams.get(range).and_then(|stream| stream.source);
        for (_, stream) in self.streams.iter_mut().filter(|(other, _)| other.table == range.table) {
            if stream.source == source && stream.only_changed {
                stream.pause_until_us = now_us + RETRY_US;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use starling_storage::model::TableId;
    use uuid::Uuid;

    use super::*;

    /// Two neighbouring ranges of a table: the first one is here, and is to be written with the second one.
    fn half() -> (Streaming, StreamedRange) {
        let table = TableRef { id: TableId(1), incarnation: 0 };
        let range =
            |start| StreamedRange { table, start: Token(start), end: Token(start + 1), since: LogPosition::ZERO };
        let sources = vec![HostId(Uuid::from_u128(1))];
        let streams = [
            (range(0), Stream::of_new_table(sources.clone(), false)),
            (range(1), Stream::new(sources, false, LogPosition::ZERO, None)),
        ];
        let unwritten = BTreeSet::from([range(0)]);
        (Streaming { streams: streams.into(), unwritten, ..Streaming::default() }, range(1))
    }

    #[test]
    fn what_came_waits_only_for_what_still_comes() {
        let (mut streaming, second) = half();
        assert!(!streaming.has_rest(0), "the second range follows");
        streaming.streams.remove(&second);
        assert!(streaming.has_rest(0), "it is no longer wanted");
        assert!(streaming.copied().is_empty());

        let (mut streaming, _) = half();
        streaming.fail(0);
        assert!(streaming.has_rest(1), "its source is away");
        assert!(!streaming.has_rest(RETRY_US));
    }
}
