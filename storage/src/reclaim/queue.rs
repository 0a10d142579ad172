//! The durable queue of key ranges whose disk space has yet to be reclaimed.
//!
//! A request is a metadata key. It is written in the same batch as the deletion that it belongs to, so a crash loses
//! either both or neither.

use std::collections::BTreeMap;

use starling_model::key;
use starling_model::model::{TableId, TableRef};
use starling_ring::Token;

use super::StoreError;
use crate::engine::large_values::Collection;
use crate::engine::{Batch, Direction, Engine, Space};

/// Prefix of the requests' metadata keys. Kind, table, incarnation and both tokens follow it.
/// The kind has 1 byte, and the tokens are i64, big-endian. The value is nothing, or its progress: a byte that is 1 if only the purge
/// has asked; then for kind 2 the number of a key space (1 byte) and the start of a key, or else the earlier garbage in blob files
/// (u64, big-endian). Kind 0: the incarnation and all earlier ones are dropped; 1: the range is deleted; 2: it has live data too.
const PREFIX: &[u8] = b"reclaim/";
/// Number of requests from which a request for a token range is widened to its whole table. Requests for whole tables are
/// always accepted, so the queue exceeds this by at most the number of tables.
pub(super) const REQUESTS_MAX: usize = 10_000;

/// The stored value of a new request that only the purge has made. Other new requests have an empty value.
pub(super) const ROUTINE: &[u8] = &[1];
/// A stored position has only the table and the token of its key, so that the metadata has no keys of users.
const STORED_KEY_BYTES: usize = 16;

/// What has happened to the data of a request. Requests are served in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// This incarnation of the table and all earlier ones are deleted, and are never written again.
    Dropped = 0,
    /// The token range is deleted. It is written again if this node becomes its replica again.
    Cleared = 1,
    /// The token range has live data among deleted data.
    Mixed = 2,
}

/// A request to reclaim the tokens `start < token <= end` of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Request {
    pub kind: Kind,
    pub table: TableRef,
    pub start: Token,
    pub end: Token,
}

impl Request {
    pub fn whole(kind: Kind, table: TableRef) -> Request {
        Request { kind, table, start: Token::MIN, end: Token(i64::MAX) }
    }

    /// The engine keys `start..end` of the request's rows and partition headers.
    pub fn keys(&self) -> (Vec<u8>, Vec<u8>) {
        match self.kind {
            Kind::Dropped => (key::whole_table(self.table.id).0, key::incarnation_end(self.table)),
            Kind::Cleared | Kind::Mixed => key::token_range(self.table, self.start, self.end),
        }
    }

    pub fn meta_key(&self) -> Vec<u8> {
        let (id, incarnation) = (self.table.id.0.to_be_bytes(), self.table.incarnation.to_be_bytes());
        [PREFIX, &[self.kind as u8], &id, &incarnation, &self.start.0.to_be_bytes(), &self.end.0.to_be_bytes()].concat()
    }

    fn parse(meta_key: &[u8]) -> Option<Request> {
        let (kind, rest) = meta_key.strip_prefix(PREFIX)?.split_first()?;
        let kind = [Kind::Dropped, Kind::Cleared, Kind::Mixed].into_iter().find(|known| *known as u8 == *kind)?;
        let (id, rest) = rest.split_first_chunk()?;
        let (incarnation, rest) = rest.split_first_chunk()?;
        let (start, end) = rest.split_first_chunk()?;
        let table = TableRef { id: TableId(u32::from_be_bytes(*id)), incarnation: u32::from_be_bytes(*incarnation) };
        let (start, end) = (Token(i64::from_be_bytes(*start)), Token(i64::from_be_bytes(end.try_into().ok()?)));
        Some(Request { kind, table, start, end })
    }
}

/// The requests, as they are stored.
#[derive(Debug, Default)]
pub(super) struct ReclaimQueue {
    pub requests: BTreeMap<Request, Progress>,
    /// Number of requests for deleted data since the store was opened.
    pub deletions: u64,
}

/// How far a request has come.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The request was repeated after the work on it had begun, so it must be served once more.
    pub is_repeated: bool,
    /// Only the purge has asked, so garbage may stay in the blob files.
    pub is_routine: bool,
    /// The collection that it waits for, once its large values have become garbage.
    pub collection: Option<Collection>,
    /// The garbage in the blob files before its deletion was first compacted there, in bytes.
    pub earlier_garbage_bytes: Option<u64>,
    /// The garbage in the blob files when the request was queued, in bytes. It is not stored.
    pub queued_garbage_bytes: Option<u64>,
    /// Number of times that its whole files were deleted.
    pub file_deletions: u8,
    /// Where its compaction goes on: the index of the key range, and the key. `None` before the first step.
    pub resume: Option<(usize, Vec<u8>)>,
}

impl Progress {
    /// The part that outlives a restart.
    pub fn encode(&self, kind: Kind) -> Vec<u8> {
        let mut value = vec![u8::from(self.is_routine)];
        if kind != Kind::Mixed {
            value.extend(self.earlier_garbage_bytes.into_iter().flat_map(u64::to_be_bytes));
        } else if let Some((index, key)) = &self.resume {
            value.push(u8::try_from(*index).unwrap_or(u8::MAX));
            value.extend(key.iter().take(STORED_KEY_BYTES));
        }
        value
    }

    fn decode(kind: Kind, value: &[u8]) -> Progress {
        let (rest, is_routine) = (value.get(1..).unwrap_or_default(), value.starts_with(ROUTINE));
        if kind == Kind::Mixed {
            let resume = rest.split_first().map(|(index, key)| (usize::from(*index), key.to_vec()));
            return Progress { is_routine, resume, ..Progress::default() };
        }
        Progress { earlier_garbage_bytes: rest.try_into().ok().map(u64::from_be_bytes), ..Progress::default() }
    }
}

impl ReclaimQueue {
    pub fn load(engine: &dyn Engine) -> Result<ReclaimQueue, StoreError> {
        let snapshot = engine.snapshot()?;
        let mut cursor = snapshot.cursor(Space::Meta, PREFIX, &[PREFIX, &[0xFF]].concat(), Direction::Forward)?;
        let mut queue = ReclaimQueue::default();
        while cursor.advance()? {
            queue.requests.extend(
                Request::parse(cursor.key()).map(|request| (request, Progress::decode(request.kind, cursor.value()))),
            );
        }
        Ok(queue)
    }

    /// Writes `batch` together with `requests` by calling `write`, and queues the requests if that succeeds.
    pub fn add(
        &mut self,
        garbage_bytes: u64,
        requests: &[Request],
        mut batch: Batch,
        write: impl FnOnce(Batch) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let room = REQUESTS_MAX.saturating_sub(self.requests.len());
        let fit = |(index, request): (usize, &Request)| match request.kind {
            Kind::Cleared | Kind::Mixed if index >= room => Request::whole(Kind::Mixed, request.table),
            _ => *request,
        };
        let mut requests: Vec<Request> = requests.iter().enumerate().map(fit).collect();
        requests.dedup();
        requests.iter().for_each(|request| batch.put(Space::Meta, request.meta_key(), Vec::new()));
        write(batch)?;
        for request in requests {
            self.deletions += u64::from(request.kind != Kind::Mixed);
            self.requests
                .entry(request)
                .and_modify(|progress| (progress.is_repeated, progress.is_routine) = (true, false))
                .or_insert(Progress { queued_garbage_bytes: Some(garbage_bytes), ..Progress::default() });
        }
        Ok(())
    }
}
