//! The responder's side of a repair session.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use starling_planted::{Limit, limit};
use starling_storage::model::Mutation;
use starling_storage::store::Store;
use starling_storage::trees::Interval;

use super::corruption::split_at_corruption;
use super::message::{
    CompareRequest, CompareResponse, DIGESTS_MAX, Digest, ROWS_BYTES_MAX, RowsAnswer, RowsOf, SPANS_MAX, Sent,
};
use super::row_transfer::{Outgoing, add_rows, decoded, missing_from, mutations, without_empty_rows};
use super::spans::differing;
use super::{SyncError, SyncScope};
use crate::payload::Payload;

/// Maximum number of rows that the responder finds missing on the initiator, per interval and request.
const MISSING_ROWS_MAX: usize = 2 * DIGESTS_MAX;

/// A response, and the mutations to apply before it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncReply {
    /// The response.
    pub answer: CompareResponse,
    /// The mutations that must be durable before the response is sent.
    pub apply: Vec<Mutation>,
}

/// Computes the response to a request from this replica's data.
///
/// # Errors
/// If the trees are not up to date, the table is gone, or the request is invalid.
pub fn answer(store: &Store, scope: SyncScope, request: &CompareRequest) -> Result<SyncReply, SyncError> {
    let (answer, apply) = match request {
        CompareRequest::Spans(parts) => {
            if parts.iter().map(|part| part.spans.len()).sum::<usize>() > limit(Limit::RepairSpans, SPANS_MAX) {
                return Err(SyncError::Malformed("too many spans"));
            }
            // The initiator may have no journal yet, and then has not asked for sums before.
            store.trees().journal(scope.table).map_or(Ok(()), |journal| journal.invalidate_leaves())?;
            let different: Result<_, _> = parts.iter().map(|part| differing(store, scope, part)).collect();
            (CompareResponse::Spans(different?), Vec::new())
        }
        CompareRequest::Rows(parts) => {
            if parts.iter().map(|part| part.digests.len()).sum::<usize>() > limit(Limit::RepairDigests, DIGESTS_MAX) {
                return Err(SyncError::Malformed("too many rows"));
            }
            let mut room_bytes = limit(Limit::RepairBytes, ROWS_BYTES_MAX);
            let rows: Result<_, _> =
                parts.iter().map(|part| rows_or_damage(store, scope, part, &mut room_bytes)).collect();
            (CompareResponse::Rows(rows?), Vec::new())
        }
        CompareRequest::Take(sent) => take(store, scope, sent)?,
    };
    Ok(SyncReply { answer, apply })
}

/// Like [`rows`], but reports unreadable data in the response, so that the other intervals are still compared.
fn rows_or_damage(
    store: &Store,
    scope: SyncScope,
    theirs: &RowsOf,
    room_bytes: &mut usize,
) -> Result<RowsAnswer, SyncError> {
    match rows(store, scope, theirs, room_bytes) {
        Err(SyncError::Store(error)) if error.is_damage() => {
            let interval = Interval { start: theirs.start.0.clone(), end: theirs.end.0.clone() };
            let cut_at = split_at_corruption(store, scope, &interval)?.map(Payload);
            Ok(RowsAnswer { is_damaged: cut_at.is_none(), cut_at, ..RowsAnswer::default() })
        }
        answer => answer,
    }
}

/// Compares this replica's rows in an interval with the initiator's digests.
fn rows(store: &Store, scope: SyncScope, theirs: &RowsOf, room_bytes: &mut usize) -> Result<RowsAnswer, SyncError> {
    if *room_bytes == 0 {
        return Ok(RowsAnswer { cut_at: Some(theirs.start.clone()), ..RowsAnswer::default() });
    }
    let interval = Interval { start: theirs.start.0.clone(), end: theirs.end.0.clone() };
    let mut unmatched: BTreeMap<u64, (u32, Digest)> =
        (0..).zip(&theirs.digests).map(|(number, digest)| (digest.content(), (number, *digest))).collect();
    let mut own: Vec<(Bytes, Digest)> = Vec::new();
    let mut buffer = Vec::new();
    store.trees().visit_items(scope.table, &interval, scope.purge_before_s, |item| {
        let digest = Digest::from(item.digest(&mut buffer));
        if unmatched.remove(&digest.content()).is_none() {
            own.push((Bytes::copy_from_slice(item.position()), digest));
        }
        // The initiator may lack any number of rows. Those beyond the limit are found by the next request.
        own.len() < limit(Limit::RepairDigests, MISSING_ROWS_MAX)
    })?;
    let mut cut_at = (own.len() == limit(Limit::RepairDigests, MISSING_ROWS_MAX))
        .then(|| own.pop())
        .flatten()
        .map(|(place, _)| place);
    let mut unmatched: BTreeMap<u64, (u32, Digest)> =
        unmatched.into_values().map(|(number, digest)| (digest.place(), (number, digest))).collect();
    let mut wanted = Vec::new();
    // The newer version of a row is sent first. Its receiver then sends back the data that this version lacks.
    own.retain(|(_, digest)| match unmatched.get(&digest.place()) {
        Some((number, theirs)) if theirs.newest() >= digest.newest() => {
            wanted.push((*number, true));
            unmatched.remove(&digest.place());
            false
        }
        _ => {
            unmatched.remove(&digest.place());
            true
        }
    });
    wanted.extend(unmatched.into_values().map(|(number, _)| (number, false)));
    let mut lacking: VecDeque<(Bytes, bool)> = own.into_iter().map(|(place, _)| (place, false)).collect();
    let mut outgoing = Outgoing::default();
    add_rows(store, scope, &mut lacking, &mut outgoing, *room_bytes)?;
    *room_bytes = room_bytes.saturating_sub(outgoing.size_bytes);
    cut_at = lacking.pop_front().map(|(place, _)| place).or(cut_at);
    if cut_at.is_some() {
        wanted.clear();
    }
    wanted.sort_unstable();
    let rows = outgoing.into_fragments().iter().map(|(rows, _)| Payload(rows.encode())).collect();
    Ok(RowsAnswer { rows, wanted, is_damaged: false, cut_at: cut_at.map(Payload) })
}

/// Handles rows from the initiator: returns them as mutations, and responds with the local data that they lack.
fn take(store: &Store, scope: SyncScope, sent: &[Sent]) -> Result<(CompareResponse, Vec<Mutation>), SyncError> {
    let (mut rest, mut rest_bytes) = (Vec::new(), 0);
    let mut apply = Vec::with_capacity(sent.len());
    for Sent { rows, wants_rest } in sent {
        let rows = decoded(std::slice::from_ref(rows))?;
        for partition in rows {
            if *wants_rest
                && rest_bytes < limit(Limit::RepairBytes, ROWS_BYTES_MAX)
                && let Some(own) = missing_from(store, scope, &partition)?
            {
                let own = own.encode();
                rest_bytes += own.len();
                rest.push(Payload(own));
            }
            apply.extend(without_empty_rows(partition));
        }
    }
    Ok((
        CompareResponse::Taken(rest, rest_bytes >= limit(Limit::RepairBytes, ROWS_BYTES_MAX)),
        mutations(store, scope, apply),
    ))
}
