//! Builds and compares spans. A span is a run of consecutive Merkle tree leaves, with the sum of their row hashes.

use bytes::Bytes;
use starling_storage::store::Store;
use starling_storage::trees::Interval;

use super::journal::replica::hash_budget_bytes;
use super::message::{Different, Span, SpansOf};
use super::{SyncError, SyncScope};
use crate::payload::Payload;

/// Number of spans into which an interval is divided. A lower number takes fewer bytes to find a single difference, but
/// more round trips. 2 to 256.
pub(super) const FAN_OUT: usize = 16;

/// Number of budgets that a replica spends on an interval. It has hashed the interval just before, so it rarely needs more than one.
const REFRESHES_MAX: usize = 128;

/// Hashes the leaves of an interval that have become stale, if the table has a journal.
fn refresh(store: &Store, scope: SyncScope, interval: &Interval) -> Result<(), SyncError> {
    let Some(journal) = store.trees().journal(scope.table) else { return Ok(()) };
    let mut rest = interval.clone();
    for _ in 0..REFRESHES_MAX {
        (rest.start, _) = journal.refresh(&rest, &mut hash_budget_bytes())?;
        if rest.start == rest.end {
            return Ok(());
        }
    }
    Err(SyncError::NotHashed)
}

/// Groups this replica's leaves in an interval into at most `count_max` spans.
pub(super) fn spans_of(
    store: &Store,
    scope: SyncScope,
    interval: &Interval,
    count_max: usize,
) -> Result<SpansOf, SyncError> {
    refresh(store, scope, interval)?;
    if count_max == 1 {
        let sum = store.trees().sum_of(scope.table, interval)?.ok_or(SyncError::NotHashed)?;
        let spans = vec![Span { end: Payload(interval.end.clone()), sum }];
        return Ok(SpansOf { start: Payload(interval.start.clone()), spans });
    }
    // Start and sum of each span.
    let mut spans: Vec<(Bytes, u128)> = vec![(interval.start.clone(), 0)];
    let (mut leaves_per_span, mut leaves_in_last) = (1_usize, 0_usize);
    let is_hashed = store.trees().visit_leaves(scope.table, interval, |start, leaf| {
        if leaves_in_last == leaves_per_span {
            if spans.len() == 2 * count_max {
                // There are more leaves than expected: join neighbouring spans.
                let joined = spans.chunks(2).map(|pair| {
                    let sum = pair.iter().fold(0_u128, |sum, (_, part)| sum.wrapping_add(*part));
                    (pair[0].0.clone(), sum)
                });
                spans = joined.collect();
                leaves_per_span *= 2;
            }
            spans.push((Bytes::copy_from_slice(start), 0));
            leaves_in_last = 0;
        }
        leaves_in_last += 1;
        let (_, sum) = spans.last_mut().expect("the list starts with one span, and joining never empties it");
        *sum = sum.wrapping_add(leaf.sum);
    })?;
    if !is_hashed {
        return Err(SyncError::NotHashed);
    }
    let each = spans.len().div_ceil(count_max.max(1));
    let starts: Vec<(Bytes, u128)> = spans
        .chunks(each)
        .map(|part| (part[0].0.clone(), part.iter().fold(0_u128, |sum, (_, part)| sum.wrapping_add(*part))))
        .collect();
    let ends = starts.iter().skip(1).map(|(start, _)| start.clone()).chain([interval.end.clone()]);
    let spans = ends.zip(&starts).map(|(end, (_, sum))| Span { end: Payload(end), sum: *sum });
    Ok(SpansOf { start: Payload(interval.start.clone()), spans: spans.collect() })
}

/// The peer's spans whose sums differ from this replica's. All spans between two leaf boundaries that both replicas
/// have are compared as one group.
pub(super) fn differing(store: &Store, scope: SyncScope, theirs: &SpansOf) -> Result<Vec<Different>, SyncError> {
    let mut matcher = SpanMatcher { theirs: &theirs.spans, next: 0, first: 0, balance: 0, different: Vec::new() };
    let end = theirs.spans.last().ok_or(SyncError::Malformed("no spans"))?.end.0.clone();
    let interval = Interval { start: theirs.start.0.clone(), end };
    refresh(store, scope, &interval)?;
    if let [span] = theirs.spans.as_slice() {
        let sum = store.trees().sum_of(scope.table, &interval)?.ok_or(SyncError::NotHashed)?;
        return Ok(if sum == span.sum { Vec::new() } else { vec![Different { first: 0, count: 1 }] });
    }
    let is_hashed = store.trees().visit_leaves(scope.table, &interval, |start, leaf| {
        matcher.on_leaf_start(start);
        matcher.balance = matcher.balance.wrapping_add(leaf.sum);
    })?;
    if !is_hashed {
        return Err(SyncError::NotHashed);
    }
    while matcher.next < theirs.spans.len() {
        matcher.subtract_next_span();
    }
    matcher.close_group();
    Ok(matcher.different)
}

/// Walks the peer's spans alongside this replica's leaves, and compares their sums at each common boundary.
struct SpanMatcher<'a> {
    theirs: &'a [Span],
    /// Index of the next span to subtract.
    next: usize,
    /// Index of the first span since the last common boundary.
    first: usize,
    /// This replica's sum minus the peer's sum, since the last common boundary.
    balance: u128,
    different: Vec<Different>,
}

impl SpanMatcher<'_> {
    /// Subtracts the peer's spans that end at or before `start`, where a leaf of this replica begins.
    fn on_leaf_start(&mut self, start: &[u8]) {
        while let Some(span) = self.theirs.get(self.next).filter(|span| !span.end.0.is_empty()) {
            let is_common = span.end.0 == start;
            if !is_common && span.end.0.as_ref() > start {
                return;
            }
            self.subtract_next_span();
            if is_common {
                self.close_group();
            }
        }
    }

    fn subtract_next_span(&mut self) {
        let span = self.theirs.get(self.next).expect("both callers check that a span is left");
        self.balance = self.balance.wrapping_sub(span.sum);
        self.next += 1;
    }

    /// At a common boundary: records the spans since the previous common boundary if their sums differ.
    fn close_group(&mut self) {
        if self.balance != 0 && self.next > self.first {
            self.different.push(Different { first: self.first as u32, count: (self.next - self.first) as u32 });
        }
        (self.first, self.balance) = (self.next, 0);
    }
}
