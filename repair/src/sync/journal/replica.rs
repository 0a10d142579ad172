//! Answers requests from a replica's journal. The initiator asks its own journal in the same way.

use std::ops::Range;

use starling_format::record;
use starling_planted::Flaw;
use starling_ring::{HostId, Token};
use starling_storage::store::Store;
use starling_storage::trees::{Interval, Journal};

use super::RESPONDER;
use super::interval_set::IntervalSet;
use super::matcher::page_bytes;
use super::message::{Opening, Page, Request, Response, Suspects, encode};
use super::sync_point::SyncPoint;
use crate::payload::Payload;
use crate::sync::{CompareRequest, Span, SyncError, SyncReply, SyncScope, answer};

/// How much a replica hashes for one request, in bytes: 2 MiB.
pub(crate) fn hash_budget_bytes() -> usize {
    4 * page_bytes() as usize
}

/// Like [`answer`], but also answers the requests of a session that compares journals. `peer` is the initiator.
///
/// # Errors
/// As [`answer`]. The error is `NotHashed` while the table has no journal.
pub fn answer_peer(
    store: &Store,
    scope: SyncScope,
    peer: HostId,
    request: &CompareRequest,
) -> Result<SyncReply, SyncError> {
    let Some((run, request)) = Request::within(request)? else { return answer(store, scope, request) };
    let journal = store.trees().journal(scope.table).ok_or(SyncError::NotHashed)?;
    let is_current =
        run == journal.run() || matches!(request, Request::Open(_)) || Flaw::IgnorePeerRestart.is_planted();
    let response = if is_current { respond(&journal, peer, &request)? } else { Response::Outdated };
    Ok(SyncReply { answer: response.wrap()?, apply: Vec::new() })
}

pub(super) fn respond(journal: &Journal<'_>, peer: HostId, request: &Request) -> Result<Response, SyncError> {
    match request {
        Request::Open(theirs) => {
            let own = opening(journal, peer)?;
            let common = SyncPoint::common([theirs, &own]);
            journal.release(peer, common.map_or(own.offsets.end, |point| point.offsets[RESPONDER]));
            Ok(Response::Open(own))
        }
        Request::Page { offsets, .. } | Request::Suspects { offsets, .. }
            if offsets.end.checked_sub(offsets.start).is_none_or(|bytes| bytes > page_bytes()) =>
        {
            Err(SyncError::Malformed("too many journal records"))
        }
        Request::Page { offsets, ranges } => page(journal, offsets.clone(), ranges),
        Request::Suspects { offsets, hashes } => suspects(journal, offsets.clone(), hashes),
        Request::Sums(ranges) => sums(journal, ranges.intervals(), hash_budget_bytes()).map(Response::Sums),
        Request::Save(points) => Ok(journal.save_sync_point(peer, encode(points)?).map(|()| Response::Save)?),
    }
}

pub(super) fn opening(journal: &Journal<'_>, peer: HostId) -> Result<Opening, SyncError> {
    // Without a readable sync point, the session compares the Merkle trees and stores a new point.
    let stored = journal.sync_point(peer).or_else(|error| if error.is_damage() { Ok(None) } else { Err(error) })?;
    Ok(Opening {
        run: journal.run(),
        offsets: journal.cut(),
        points: stored.and_then(|stored| record::decode(&stored).ok()).unwrap_or_default(),
    })
}

fn page(journal: &Journal<'_>, offsets: Range<u64>, ranges: &IntervalSet) -> Result<Response, SyncError> {
    let tokens: Vec<(Token, Token)> = ranges.intervals().iter().map(Interval::tokens).collect();
    let is_compared =
        |token| tokens.get(tokens.partition_point(|(_, last)| *last < token)).is_some_and(|(first, _)| *first <= token);
    let mut page = Page::default();
    let is_stored = journal.read(offsets, |entry| {
        page.stamp = page.stamp.max(entry.stamp());
        if entry.token().is_none_or(is_compared) {
            page.hashes.extend(entry.hash());
            page.has_unique |= entry.hash().is_none();
        }
        Ok(())
    })?;
    Ok(if is_stored { Response::Page(page) } else { Response::Outdated })
}

fn suspects(journal: &Journal<'_>, offsets: Range<u64>, hashes: &[u64]) -> Result<Response, SyncError> {
    let (mut rows, mut intervals) = (Vec::new(), Vec::new());
    let is_stored = journal.read(offsets, |entry| match entry.hash() {
        Some(hash) if hashes.binary_search(&hash).is_err() => Ok(()),
        _ => entry.add_intervals(if entry.token().is_some() { &mut rows } else { &mut intervals }),
    })?;
    rows.sort_unstable();
    rows.dedup();
    let suspects = Suspects {
        row_count: rows.len() as u64,
        rows: IntervalSet::new(journal.join_neighbours(rows)?),
        intervals: IntervalSet::new(intervals),
    };
    Ok(if is_stored { Response::Suspects(suspects) } else { Response::Outdated })
}

/// The sums of as many of these intervals as the budget allows. They cover all writes so far.
pub(super) fn sums(
    journal: &Journal<'_>,
    intervals: &[Interval],
    mut budget_bytes: usize,
) -> Result<Vec<Span>, SyncError> {
    journal.invalidate_leaves()?;
    let mut spans = Vec::new();
    for interval in intervals {
        let (end, sum) = journal.refresh(interval, &mut budget_bytes)?;
        spans.push(Span { end: Payload(end), sum });
        if budget_bytes == 0 {
            break;
        }
    }
    Ok(spans)
}
