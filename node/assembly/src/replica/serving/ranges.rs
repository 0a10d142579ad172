//! This node as a replica of several token ranges in one read. Short reads run at once. Scans wait for a thread of the long reads.
//! Lookups and vector searches run on threads of their own, and queue up again after each step.

use std::sync::Arc;

use parking_lot::Mutex;
use starling_cluster::LogPosition;
use starling_message::{Fence, Payload, ReplicaAnswer, ReplicaFailure, ReplyTo};
use starling_ring::HostId;
use starling_storage::range_read::{RangeAnswer, RangeRead};
use starling_storage::store::ReadMode;

use super::{Attempt, Replica, brief};
use crate::shared::cluster_state::ClusterState;
use crate::shared::platform::{Deferral, PendingRanges, PendingRead};
use crate::shared::reply::storage_failure;

/// The coordinator of a request, and where its answer belongs.
type Request = (HostId, ReplyTo);
/// The answer or the refusal; `None` while the read waits for a thread.
type Outcome = Option<Result<RangeAnswer, ReplicaAnswer>>;

impl Replica {
    /// Reads for another coordinator, at once or deferred.
    pub(super) fn read_ranges_for(&self, cluster: &ClusterState, fence: Fence, request: Request, read: &Payload) {
        let outcome = match RangeRead::decode(&read.0) {
            Ok(read) => self.read_ranges(cluster, fence, request, Arc::new(read), None),
            Err(_) => Some(Err(ReplicaFailure::Malformed.into())),
        };
        self.answer_ranges(request, outcome);
    }

    pub(super) fn answer_ranges(&self, (coordinator, reply_to): Request, outcome: Outcome) {
        if let Some(outcome) = outcome {
            let answer =
                outcome.map_or_else(|refusal| refusal, |answer| ReplicaAnswer::Ranges(Payload(answer.encode())));
            self.answer(coordinator, reply_to, answer);
        }
    }

    /// Begins a read. With a `deferral`, even a short read moves to another thread.
    pub fn read_ranges(
        &self,
        cluster: &ClusterState,
        fence: Fence,
        request: Request,
        read: Arc<RangeRead>,
        deferral: Option<Deferral>,
    ) -> Outcome {
        let (command, position) = (read.command.clone(), cluster.metadata.position);
        let checked = self.anti_entropy.check_ranges(cluster, command.table, &read.ranges);
        let checked = checked.and_then(|()| self.context.view_barrier.check_scan(cluster, command.table.id, fence));
        let attempt = cluster.check_ranges(fence, request.0, &read).and(checked).and_then(|()| match deferral {
            None if command.narrowing.is_some() => {
                Ok(self.attempt_with(brief(&command, false), |mode| self.context.store.read_ranges(&read, mode))?)
            }
            _ => Ok(Attempt::Deferred(deferral.unwrap_or(Deferral::Long))),
        });
        match attempt {
            Ok(Attempt::Found(answer)) => Some(self.end_ranges(request, &read, position, answer)),
            Ok(Attempt::Deferred(why)) => {
                let ranges = Some(Arc::new(PendingRanges { read, lookup: Mutex::default() }));
                let ((coordinator, reply_to), came_us) = (request, self.context.now().us);
                let pending = PendingRead {
                    coordinator,
                    reply_to,
                    command,
                    digest_only: false,
                    live_only: false,
                    came_us,
                    position,
                    ranges,
                };
                self.queue(pending, why)
            }
            Err(refusal) => Some(Err(refusal)),
        }
    }

    /// Carries out a deferred read, or the next step of a deferred lookup.
    pub(super) fn continue_ranges(&self, pending: &PendingRead, ranges: &PendingRanges, deferral: Deferral) -> Outcome {
        let (store, request, read) = (&self.context.store, (pending.coordinator, pending.reply_to), &ranges.read);
        let begun = ranges.lookup.lock().take();
        if begun.is_none() {
            self.context.traces.watches.note_wait(&*self.context, request, pending.came_us);
        }
        let found = match deferral {
            Deferral::Disk => self.read_files(|| store.read_ranges(read, brief(&read.command, false))),
            Deferral::Long if read.command.asks_for_candidates() => {
                match begun.unwrap_or_else(|| store.indexer().look_up(read.clone())).step() {
                    Ok(answer) => answer.map(Some).map_err(|error| storage_failure(&error)),
                    Err(rest) => {
                        *ranges.lookup.lock() = Some(rest);
                        Ok(None)
                    }
                }
            }
            Deferral::Long => store.read_ranges(read, ReadMode::default()).map_err(|error| storage_failure(&error)),
        };
        match found {
            Ok(Some(answer)) => Some(self.end_ranges(request, read, pending.position, answer)),
            Ok(None) => self.queue(pending.clone(), Deferral::Long),
            Err(failure) => Some(Err(failure.into())),
        }
    }

    fn queue(&self, pending: PendingRead, why: Deferral) -> Outcome {
        let platform = &self.context.platform;
        let queued = match why {
            Deferral::Disk => platform.read_from_disk(pending),
            Deferral::Long if pending.command.asks_for_candidates() => platform.search_later(pending),
            Deferral::Long => platform.read_later(pending),
        };
        queued.err().map(|failure| Err(failure.into()))
    }

    /// The answer, if the replicas of the ranges are still those that they were at `position`.
    fn end_ranges(
        &self,
        request: Request,
        read: &RangeRead,
        position: LogPosition,
        answer: RangeAnswer,
    ) -> Result<RangeAnswer, ReplicaAnswer> {
        answer.parts.iter().for_each(|part| self.context.traces.watches.note_read(request, part, read.command.now_s));
        self.context.check_answered(&read.command, position).map(|()| answer)
    }
}
