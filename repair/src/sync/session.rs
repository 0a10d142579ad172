//! The initiator's side of a repair session: sends one request at a time, until no difference is left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::HostId;
use starling_storage::model::{Mutation, Partition};
use starling_storage::store::{Store, StoreError};
use starling_storage::trees::{Interval, Journal};

use super::corruption::split_at_corruption;
use super::journal::message::Response;
use super::journal::partner::Partner;
use super::journal::{JournalComparison, Next, Places, SyncGoal};
use super::message::{
    CompareRequest, CompareResponse, DIGESTS_MAX, Different, ROWS_BYTES_MAX, RowsAnswer, RowsOf, SPANS_MAX, Sent,
    SpansOf,
};
use super::row_transfer::{Outgoing, add_rows, decoded, missing_from, mutations};
use super::spans::{FAN_OUT, spans_of};
use super::{SyncError, SyncScope};
use crate::payload::Payload;

/// Counters of a repair session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStats {
    /// Size of the rows sent and received, in bytes.
    pub row_bytes: u64,
    /// Intervals that were compared row by row.
    pub leaves: u64,
    /// Rows sent.
    pub rows_sent: u64,
    /// Rows received.
    pub rows_received: u64,
}

impl SyncStats {
    /// Adds two sets of counters.
    pub fn plus(&self, other: &SyncStats) -> SyncStats {
        SyncStats {
            row_bytes: self.row_bytes + other.row_bytes,
            leaves: self.leaves + other.leaves,
            rows_sent: self.rows_sent + other.rows_sent,
            rows_received: self.rows_received + other.rows_received,
        }
    }
}

/// An interval that is still to be compared.
#[derive(Clone, Debug)]
enum Task {
    /// Compare the sum of the whole interval.
    Check(Interval),
    /// The interval differs: compare the sums of its parts.
    Narrow(Interval),
    /// The interval differs, and the replicas have no common leaf boundary inside it: compare its rows.
    Rows(Interval),
}

impl Task {
    fn interval(&self) -> &Interval {
        let (Task::Check(interval) | Task::Narrow(interval) | Task::Rows(interval)) = self;
        interval
    }
}

/// Intervals are narrowed breadth-first, which takes the fewest requests, until this many tasks are queued. Beyond that
/// they are narrowed depth-first, to limit memory. A task takes about 100 bytes.
const BREADTH_FIRST_MAX: usize = 16_384;

/// The request in flight.
#[derive(Debug)]
enum PendingRequest {
    Spans(Vec<SpansOf>),
    /// The intervals, each with the positions of its rows.
    Rows(Vec<(Interval, Vec<Bytes>)>),
    Take,
    Journal,
}

/// A repair session: compares ranges of one table with another replica.
#[derive(Debug)]
pub struct SyncSession {
    scope: SyncScope,
    tasks: VecDeque<Task>,
    /// The positions of the rows that the peer lacks, in one sorted list per interval. The flag says that the peer has
    /// a different version of the row.
    lacking: VecDeque<VecDeque<(Bytes, bool)>>,
    /// This replica's data that the received rows lacked. It is sent back to the peer.
    send_back: Vec<Partition>,
    /// Received rows that are applied together with a later response, which can bring other rows of the same writes.
    postponed: Vec<Partition>,
    in_flight: Option<PendingRequest>,
    /// Counters by start of the range.
    ranges: BTreeMap<Bytes, SyncStats>,
    /// Start of the first interval in the last request.
    at: Bytes,
    /// Whether the session skipped data that was unreadable or did not fit into a message.
    is_incomplete: bool,
    /// The same since the journals were last asked for places to compare.
    has_skipped: bool,
    /// `None` if the session compares only the Merkle trees.
    journals: Option<Box<JournalComparison>>,
}

impl SyncSession {
    /// Creates a session that compares these ranges.
    pub fn new(scope: SyncScope, ranges: impl IntoIterator<Item = Interval>) -> Self {
        let tasks: VecDeque<Task> = ranges.into_iter().map(Task::Check).collect();
        let ranges = tasks.iter().map(|task| (task.interval().start.clone(), SyncStats::default())).collect();
        let (lacking, send_back) = (VecDeque::new(), Vec::new());
        SyncSession {
            scope,
            tasks,
            lacking,
            send_back,
            postponed: Vec::new(),
            in_flight: None,
            ranges,
            at: Bytes::new(),
            is_incomplete: false,
            has_skipped: false,
            journals: None,
        }
    }

    /// Creates a session that compares only what has changed in these ranges, by the journals of this replica and of `peer`. The same
    /// replica must initiate all sessions of the two, and the peer must respond with [`answer_peer`](super::answer_peer). With the `goal` of a paused
    /// session, it covers only the writes before that session.
    pub fn with_journals(scope: SyncScope, ranges: Vec<Interval>, peer: HostId, goal: Option<SyncGoal>) -> Self {
        SyncSession::with_partner(scope, ranges, Partner::of_release_5(peer), goal)
    }

    /// Like [`SyncSession::with_journals`], for either replica as the initiator. The peer must respond with
    /// [`answer_partner`](super::answer_partner).
    #[doc(hidden)]
    pub fn with_partner(scope: SyncScope, ranges: Vec<Interval>, peer: Partner, goal: Option<SyncGoal>) -> Self {
        let journals = Some(Box::new(JournalComparison::new(peer, ranges.clone(), goal.unwrap_or_default())));
        SyncSession { tasks: VecDeque::new(), journals, ..SyncSession::new(scope, ranges) }
    }

    /// The goal of a session with journals.
    pub fn goal(&self) -> Option<SyncGoal> {
        self.journals.as_ref().map(|journals| journals.goal)
    }

    /// Lets a session with journals end early. The next session continues its work.
    pub fn pause(&mut self) {
        self.journals.iter_mut().for_each(|journals| journals.wants_pause = true);
    }

    /// Whether a session that has ended has left work for the next session.
    pub fn is_paused(&self) -> bool {
        self.journals.as_ref().is_some_and(|journals| !journals.has_compared_all())
    }

    /// Whether the session skipped some data, so that the replicas may still differ when it ends.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete || self.has_skipped
    }

    /// Counters of each range, by its start.
    pub fn ranges(&self) -> &BTreeMap<Bytes, SyncStats> {
        &self.ranges
    }

    /// Counters of all ranges.
    pub fn stats(&self) -> SyncStats {
        self.ranges.values().fold(SyncStats::default(), |all, range| all.plus(range))
    }

    /// Start of the range that the last request was about. If the request covered several ranges, the first of them.
    pub fn at(&self) -> &Bytes {
        let range = self.ranges.range::<Bytes, _>(..=&self.at).next_back();
        range.map_or(&self.at, |(start, _)| start)
    }

    fn add_stats(&mut self, position: &[u8], stats: &SyncStats) {
        let range = self.ranges.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(position))).next_back();
        if let Some((_, range)) = range {
            *range = range.plus(stats);
        }
    }

    fn count_rows(&mut self, rows: &Partition, size_bytes: usize, is_sent: bool) {
        let count = rows.rows.len().max(1) as u64;
        let (rows_sent, rows_received) = if is_sent { (count, 0) } else { (0, count) };
        let stats = SyncStats { row_bytes: size_bytes as u64, leaves: 0, rows_sent, rows_received };
        self.add_stats(&Interval::position(rows.token, &rows.key, &[]), &stats);
    }

    /// The table and the purge horizon.
    pub fn scope(&self) -> SyncScope {
        self.scope
    }

    /// Returns the next request; `None` if the session is done. The caller must have applied the mutations of the last
    /// response.
    ///
    /// # Errors
    /// If the trees are not up to date, or the store fails.
    pub fn ask(&mut self, store: &Store) -> Result<Option<CompareRequest>, SyncError> {
        if !self.send_back.is_empty() || !self.lacking.is_empty() {
            return Ok(Some(self.send(store)?));
        }
        while self.tasks.is_empty()
            && let Some(journals) = &mut self.journals
        {
            self.is_incomplete |= self.has_skipped;
            match journals.next(&journal_of(store, self.scope)?, std::mem::take(&mut self.has_skipped))? {
                Next::Ask(request) => {
                    self.in_flight = Some(PendingRequest::Journal);
                    return Ok(Some(request));
                }
                Next::Compare(places) => self.add_places(places),
                Next::End => break,
            }
        }
        let Some(first) = self.tasks.front() else { return Ok(None) };
        self.at = first.interval().start.clone();
        let request = if matches!(first, Task::Rows(_)) { self.ask_rows(store)? } else { self.ask_spans(store)? };
        match request {
            Some(request) => Ok(Some(request)),
            None => self.ask(store),
        }
    }

    fn add_places(&mut self, Places { rows, intervals }: Places) {
        self.tasks.extend(rows.into_iter().map(Task::Rows).chain(intervals.into_iter().map(Task::Narrow)));
    }

    /// See [`BREADTH_FIRST_MAX`].
    fn add_task(&mut self, task: Task) {
        if self.tasks.len() < BREADTH_FIRST_MAX { self.tasks.push_back(task) } else { self.tasks.push_front(task) }
    }

    fn ask_spans(&mut self, store: &Store) -> Result<Option<CompareRequest>, SyncError> {
        let (mut parts, mut count, mut leaves) = (Vec::new(), 0, Vec::new());
        while count + FAN_OUT <= limit(Limit::RepairSpans, SPANS_MAX) {
            let (interval, fan_out) = match self.tasks.front() {
                Some(Task::Check(interval)) => (interval.clone(), 1),
                Some(Task::Narrow(interval)) => (interval.clone(), FAN_OUT),
                Some(Task::Rows(_)) | None => break,
            };
            let spans = match spans_of(store, self.scope, &interval, fan_out) {
                // Send the intervals that are hashed first; this interval stays in the queue.
                Err(SyncError::NotHashed) if !parts.is_empty() => break,
                spans => spans?,
            };
            self.tasks.pop_front();
            if fan_out > 1 && spans.spans.len() == 1 {
                leaves.push(Task::Rows(interval));
                continue;
            }
            count += spans.spans.len();
            parts.push(spans);
        }
        leaves.into_iter().for_each(|leaf| self.add_task(leaf));
        if parts.is_empty() {
            return Ok(None);
        }
        debug_assert!(count <= limit(Limit::RepairSpans, SPANS_MAX), "the responder refuses a request with more spans");
        self.in_flight = Some(PendingRequest::Spans(parts.clone()));
        Ok(Some(CompareRequest::Spans(parts)))
    }

    fn ask_rows(&mut self, store: &Store) -> Result<Option<CompareRequest>, SyncError> {
        let (mut parts, mut asked, mut count) = (Vec::new(), Vec::new(), 0);
        while let Some(Task::Rows(interval)) = self.tasks.front().cloned() {
            let (mut digests, mut positions, mut rest) = (Vec::new(), Vec::new(), None);
            let mut buffer = Vec::new();
            let visited = store.trees().visit_items(self.scope.table, &interval, self.scope.purge_before_s, |item| {
                if count == limit(Limit::RepairDigests, DIGESTS_MAX) {
                    rest = Some(Bytes::copy_from_slice(item.position()));
                    return false;
                }
                count += 1;
                digests.push(item.digest(&mut buffer).into());
                positions.push(Bytes::copy_from_slice(item.position()));
                true
            });
            self.tasks.pop_front();
            match visited {
                Err(error) if error.is_damage() => {
                    count -= digests.len();
                    match split_at_corruption(store, self.scope, &interval)? {
                        Some(at) => self.split_rows_task(interval, at),
                        None => self.has_skipped = true,
                    }
                    continue;
                }
                visited => visited?,
            }
            let Interval { start, end } = interval;
            let reached = rest.clone().unwrap_or_else(|| end.clone());
            if let Some(rest) = &rest {
                self.tasks.push_front(Task::Rows(Interval { start: rest.clone(), end }));
            }
            if rest.as_ref() != Some(&start) {
                self.add_stats(&start, &SyncStats { leaves: 1, ..SyncStats::default() });
                parts.push(RowsOf { start: Payload(start.clone()), end: Payload(reached.clone()), digests });
                asked.push((Interval { start, end: reached }, positions));
            }
            if rest.is_some()
                || count == limit(Limit::RepairDigests, DIGESTS_MAX)
                || parts.len() == limit(Limit::RepairSpans, SPANS_MAX)
            {
                break;
            }
        }
        debug_assert!(
            count <= limit(Limit::RepairDigests, DIGESTS_MAX),
            "the responder refuses a request with more digests"
        );
        self.in_flight = Some(PendingRequest::Rows(asked));
        Ok(Some(CompareRequest::Rows(parts)))
    }

    /// Queues the row comparison of an interval as two tasks, split at `at`.
    fn split_rows_task(&mut self, Interval { start, end }: Interval, at: Bytes) {
        self.tasks.push_front(Task::Rows(Interval { start: at.clone(), end }));
        if at != start {
            self.tasks.push_front(Task::Rows(Interval { start, end: at }));
        }
    }

    /// Builds a request with as many of the rows that the peer lacks as fit.
    fn send(&mut self, store: &Store) -> Result<CompareRequest, SyncError> {
        let rest = std::mem::take(&mut self.send_back);
        let mut outgoing = Outgoing::default();
        rest.into_iter().for_each(|rows| outgoing.add_rows(rows));
        while let Some(mut lacking) = self.lacking.pop_front() {
            add_rows(store, self.scope, &mut lacking, &mut outgoing, limit(Limit::RepairBytes, ROWS_BYTES_MAX))?;
            if outgoing.size_bytes >= limit(Limit::RepairBytes, ROWS_BYTES_MAX) {
                if !lacking.is_empty() {
                    self.lacking.push_front(lacking);
                }
                break;
            }
        }
        let mut sent = Vec::new();
        for (fragment, wants_rest) in outgoing.into_fragments() {
            let rows = Payload(fragment.encode());
            self.count_rows(&fragment, rows.0.len(), true);
            sent.push(Sent { rows, wants_rest });
        }
        self.in_flight = Some(PendingRequest::Take);
        Ok(CompareRequest::Take(sent))
    }

    /// Handles the response to the last request. Returns the mutations to apply before the next request.
    ///
    /// # Errors
    /// If the response is invalid, or the store fails.
    pub fn on_answer(&mut self, store: &Store, answer: CompareResponse) -> Result<Vec<Mutation>, SyncError> {
        match (self.in_flight.take(), answer) {
            (Some(PendingRequest::Spans(asked)), CompareResponse::Spans(different))
                if asked.len() == different.len() =>
            {
                for (asked, different) in asked.iter().zip(&different) {
                    for different in different {
                        self.on_different(asked, *different)?;
                    }
                }
                Ok(Vec::new())
            }
            (Some(PendingRequest::Rows(asked)), CompareResponse::Rows(answers)) if asked.len() == answers.len() => {
                let mut apply = Vec::new();
                for ((interval, positions), answer) in asked.into_iter().zip(answers) {
                    apply.extend(self.on_rows(store, interval, &positions, answer)?);
                }
                self.postpone_incomplete_partitions(&mut apply)?;
                Ok(mutations(store, self.scope, apply))
            }
            (Some(PendingRequest::Take), CompareResponse::Taken(rest, has_more)) => {
                self.has_skipped |= has_more;
                let mut apply = std::mem::take(&mut self.postponed);
                self.postpone_incomplete_partitions(&mut apply)?;
                apply.extend(self.received(&rest)?);
                Ok(mutations(store, self.scope, apply))
            }
            (Some(PendingRequest::Journal), CompareResponse::Taken(payloads, _)) => {
                let journals = self.journals.as_mut().expect("only the journals make such a request");
                let places = journals.on_response(&journal_of(store, self.scope)?, Response::within(&payloads)?)?;
                self.add_places(places);
                Ok(Vec::new())
            }
            _ => Err(SyncError::Malformed("the response does not match the request")),
        }
    }

    /// Takes the partitions out of `received` for which the peer still has to send its version of some rows.
    fn postpone_incomplete_partitions(&mut self, received: &mut Vec<Partition>) -> Result<(), StoreError> {
        let mut tokens = BTreeSet::new();
        for (position, _) in self.lacking.iter().flatten().filter(|(_, has_other)| *has_other) {
            tokens.insert(Interval::place(position)?.0);
        }
        self.postponed.extend(received.extract_if(.., |rows| tokens.contains(&rows.token)));
        Ok(())
    }

    fn received(&mut self, encoded: &[Payload]) -> Result<Vec<Partition>, SyncError> {
        let rows = decoded(encoded)?;
        rows.iter().zip(encoded).for_each(|(rows, encoded)| self.count_rows(rows, encoded.0.len(), false));
        Ok(rows)
    }

    fn on_different(&mut self, asked: &SpansOf, Different { first, count }: Different) -> Result<(), SyncError> {
        let (first, count) = (first as usize, count as usize);
        let end = |number: usize| asked.spans.get(number).map(|span| span.end.0.clone());
        let start = if first == 0 { Some(asked.start.0.clone()) } else { end(first - 1) };
        let last = (first.checked_add(count)).and_then(|after| after.checked_sub(1)).and_then(end);
        let (Some(start), Some(end)) = (start, last) else {
            return Err(SyncError::Malformed("spans that were not in the request"));
        };
        let is_narrower = count < asked.spans.len() || asked.spans.len() == 1;
        let interval = Interval { start, end };
        self.add_task(if is_narrower { Task::Narrow(interval) } else { Task::Rows(interval) });
        Ok(())
    }

    fn on_rows(
        &mut self,
        store: &Store,
        interval: Interval,
        positions: &[Bytes],
        answer: RowsAnswer,
    ) -> Result<Vec<Partition>, SyncError> {
        if let Some(Payload(cut_at)) = answer.cut_at {
            if !interval.contains(&cut_at) {
                return Err(SyncError::Malformed("a cut outside the requested interval"));
            }
            // The received rows are applied before the next comparison, so they do not show up as differences again.
            self.split_rows_task(interval, cut_at);
        }
        self.has_skipped |= answer.is_damaged;
        let rows = self.received(&answer.rows)?;
        let mut rest_bytes = 0;
        for partition in &rows {
            if rest_bytes >= limit(Limit::RepairBytes, ROWS_BYTES_MAX) {
                self.has_skipped = true;
                break;
            }
            let rest = missing_from(store, self.scope, partition)?;
            rest_bytes += rest.as_ref().map_or(0, |rest| rest.encode().len());
            self.send_back.extend(rest);
        }
        if is_planted(Bug::SyncOneWay) {
            self.send_back.clear();
            return Ok(rows);
        }
        let place = |(number, has_other)| Some((positions.get(number as usize)?.clone(), has_other));
        let lacking: Option<VecDeque<(Bytes, bool)>> = answer.wanted.into_iter().map(place).collect();
        let mut lacking = lacking.ok_or(SyncError::Malformed("a row that was not in the request"))?;
        lacking.make_contiguous().sort_unstable();
        if !lacking.is_empty() {
            self.lacking.push_back(lacking);
        }
        Ok(rows)
    }
}

fn journal_of(store: &Store, scope: SyncScope) -> Result<Journal<'_>, SyncError> {
    store.check_table(scope.table).map_err(StoreError::from)?;
    store.trees().journal(scope.table).ok_or(SyncError::NotHashed)
}

#[cfg(test)]
mod tests {
    use starling_storage::model::{TableId, TableRef};

    use super::super::message::Span;
    use super::*;

    /// A million leaves that all differ.
    #[test]
    fn the_task_queue_is_bounded() {
        const LEAVES: u64 = 1 << 20;
        let position = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
        let number = |position: &Bytes| position.iter().fold(0_u64, |all, byte| (all << 8) | u64::from(*byte));
        let scope = SyncScope { table: TableRef { id: TableId(1), incarnation: 1 }, purge_before_s: 0 };
        let mut session = SyncSession::new(scope, [Interval { start: position(0), end: position(LEAVES) }]);
        let (mut leaves, mut most) = (0, 0);
        while let Some(task) = session.tasks.pop_front() {
            most = most.max(session.tasks.len());
            let Interval { start, end } = task.interval().clone();
            let width = (number(&end) - number(&start)) / FAN_OUT as u64;
            if width == 0 {
                leaves += 1;
                continue;
            }
            let ends = (1..=FAN_OUT as u64).map(|part| position(number(&start) + part * width));
            let spans = ends.map(|end| Span { end: Payload(end), sum: 1 }).collect();
            let asked = SpansOf { start: Payload(start), spans };
            for first in 0..FAN_OUT as u32 {
                session.on_different(&asked, Different { first, count: 1 }).expect("the span was in the request");
            }
        }
        assert_eq!(leaves, LEAVES);
        assert!(most < BREADTH_FIRST_MAX + 6 * SPANS_MAX, "{most} tasks");
    }
}
