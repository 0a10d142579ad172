//! The replica's part of a trace: measures the work on the requests that a coordinator has announced.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use starling_message::{OperationId, ReplicaWork, ReplyTo};
use starling_ring::HostId;
use starling_storage::packed::PackedRead;

use super::TracedNode;
use super::span::replica_span;
use crate::shared::statistics::count_rows;

/// Maximum number of watched requests. A further request is served without a report.
const WATCHES_MAX: usize = 4_096;
/// A request that has not been answered after this time is forgotten, in microseconds.
const EXPIRY_US: u64 = 60_000_000;

/// The coordinator of a request, and the request's number there.
type Request = (HostId, ReplyTo);

struct Watch {
    task: String,
    parent: Option<(u128, u64)>,
    /// Monotonic time.
    began_us: u64,
    work: ReplicaWork,
}

#[derive(Default)]
pub(crate) struct Watches {
    watched: Mutex<BTreeMap<(HostId, OperationId, u32), Watch>>,
    has_any: AtomicBool,
}

fn key((coordinator, reply_to): Request) -> (HostId, OperationId, u32) {
    (coordinator, reply_to.operation, reply_to.leg)
}

impl Watches {
    pub(super) fn begin(&self, node: &impl TracedNode, request: Request, task: String, parent: Option<(u128, u64)>) {
        let watch = Watch { task, parent, began_us: node.platform().monotonic_us(), work: ReplicaWork::default() };
        let mut watched = self.watched.lock();
        if watched.len() < WATCHES_MAX {
            watched.insert(key(request), watch);
            self.has_any.store(true, Ordering::Relaxed);
        }
    }

    #[inline]
    fn update(&self, request: Request, change: impl FnOnce(&mut Watch)) {
        if self.has_any.load(Ordering::Relaxed) {
            self.watched.lock().get_mut(&key(request)).map(change);
        }
    }

    /// Adds what a read has found in a partition or range. `now_s` is the read's time for TTLs.
    #[inline]
    pub fn note_read(&self, request: Request, found: &PackedRead, now_s: i64) {
        self.update(request, |watch| {
            let (counts, sum) = (count_rows(found, now_s), watch.work.read.get_or_insert_default());
            sum.rows += counts.rows;
            sum.tombstones += counts.tombstones + u64::from(found.dead_rows.count);
        });
    }

    /// Notes that a thread begins a read that has waited since `queued_us`.
    pub fn note_wait(&self, node: &impl TracedNode, request: Request, queued_us: u64) {
        self.update(request, |watch| watch.work.queued_us = node.platform().monotonic_us().saturating_sub(queued_us));
    }

    /// Ends the watch of a request that is being answered, if it has one, and exports its span.
    #[inline]
    pub fn end(&self, node: &impl TracedNode, request: Request) -> Option<ReplicaWork> {
        self.has_any.load(Ordering::Relaxed).then(|| self.take(node, request))?
    }

    fn take(&self, node: &impl TracedNode, request: Request) -> Option<ReplicaWork> {
        let mut watched = self.watched.lock();
        let Watch { task, parent, began_us, work } = watched.remove(&key(request))?;
        self.has_any.store(!watched.is_empty(), Ordering::Relaxed);
        drop(watched);
        let work = ReplicaWork { elapsed_us: node.platform().monotonic_us().saturating_sub(began_us), ..work };
        if let Some(parent) = parent {
            node.platform().export_span(replica_span(node, task, parent, &work));
        }
        Some(work)
    }

    pub(super) fn expire(&self, node: &impl TracedNode) {
        if self.has_any.load(Ordering::Relaxed) {
            let (now_us, mut watched) = (node.platform().monotonic_us(), self.watched.lock());
            watched.retain(|_, watch| now_us < watch.began_us + EXPIRY_US);
            self.has_any.store(!watched.is_empty(), Ordering::Relaxed);
        }
    }
}
