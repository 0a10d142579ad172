//! Operations that wait for the epoch log: a replica has reported that the owners of the data have changed. Once this
//! node has the newer entries, they restart with the new replicas, within their original timeout.

use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_cluster::LogPosition;
use starling_coordinate::{WriteCoordination, WriteLeg};
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_planted::{Limit, limit};
use starling_query::plan::TableMutation;
use starling_ring::HostId;
use starling_storage::model::Mutation;

use super::Coordinator;
use super::dispatcher::shard::InFlight;
use super::dispatcher::turn::WorkBatch;
use super::read::ReadRun;
use super::write::WriteRun;
use super::write::legs::write_leg;
use crate::coordinator::write::preparation::{Origin, Ready};
use crate::shared::depths::Depth;

/// Maximum number of operations that wait for the log. Further ones end with a timeout.
const PARKED_MAX: usize = 16_384;
/// How long after a change of replicas the shards are searched for operations that wait for a new replica, in
/// milliseconds. One search is not enough: a request may have taken its cluster state just before the change.
const SEARCH_MS: u64 = 300;

/// The operations that wait for the log.
#[derive(Default)]
pub(super) struct Parked {
    /// Each operation with the log position that it needs.
    waiting: Mutex<Vec<(LogPosition, InFlight)>>,
    /// The last log entry that changed the replicas of any range, and when it was noticed, in monotonic milliseconds.
    last_change: Mutex<(LogPosition, u64)>,
}

impl Parked {
    /// Number of waiting operations, and its limit.
    pub fn depth(&self) -> Depth {
        Depth::new(self.waiting.lock().len(), PARKED_MAX)
    }

    /// Whether the change of replicas at `position` was first seen only a moment ago.
    fn is_recent(&self, position: LogPosition, now_ms: u64) -> bool {
        let mut last = self.last_change.lock();
        if position > last.0 {
            *last = (position, now_ms);
        }
        now_ms < last.1 + SEARCH_MS
    }
}

impl Coordinator {
    /// Restarts the operations whose log position this node has reached, and ends those that have timed out.
    pub fn resume_parked(&self) {
        let now_ms = self.context.now().us / 1_000;
        let positions =
            self.context.cluster_state().map(|cluster| (cluster.metadata.position, cluster.ranges_changed_at()));
        let (position, changed_at) = positions.unwrap_or_default();
        let mut waiting = self.parked.waiting.lock();
        let mut due: Vec<(LogPosition, InFlight)> = waiting
            .extract_if(.., |(wanted, operation)| *wanted <= position || operation.deadline_ms() <= now_ms)
            .collect();
        drop(waiting);
        if self.parked.is_recent(changed_at, now_ms) {
            // The change may have taken a movement back because its new replica is down. No replica would tell an
            // operation that waits for that replica alone.
            for shard in 0..self.dispatcher.shard_count() {
                let taken = self.dispatcher.lock_shard(shard).take_joint_operations(changed_at);
                due.extend(taken.into_iter().map(|operation| (changed_at, operation)));
            }
        }
        for (_, operation) in due {
            if operation.deadline_ms() <= now_ms {
                self.give_up(operation);
                continue;
            }
            self.context.metrics.begun_anew.fetch_add(1, Ordering::Relaxed);
            match operation {
                InFlight::Write(write, run) => self.write_anew(write.into_inner(), run),
                // Neither is ever parked.
                InFlight::Settling(_) | InFlight::Step(..) => {}
                InFlight::Read(_, run) | InFlight::Ranges(_, run) => self.read_anew(run),
            }
        }
    }

    /// Keeps an operation until this node has the log up to `position`, and fetches that from `from`.
    pub(super) fn park(&self, from: HostId, position: LogPosition, operation: InFlight) {
        self.epoch_log.fetch_if_newer(from, position);
        let mut waiting = self.parked.waiting.lock();
        if waiting.len() < limit(Limit::Parked, PARKED_MAX) {
            waiting.push((position, operation));
            return;
        }
        drop(waiting);
        self.give_up(operation);
    }

    fn give_up(&self, operation: InFlight) {
        match operation {
            InFlight::Write(write, run) => run.fail(self, write.timed_out()),
            InFlight::Settling(_) | InFlight::Step(..) => {}
            InFlight::Read(read, run) => {
                self.in_turn(|turn| self.on_command_read(run, Err(read.timed_out()), turn));
            }
            InFlight::Ranges(read, run) => self.in_turn(|turn| self.on_command_read(run, Err(read.timed_out()), turn)),
        }
    }

    fn write_anew(&self, write: WriteCoordination, run: WriteRun) {
        let context = &*self.context;
        let unknown = write.timed_out();
        let Some(cluster) = context.cluster_state() else { return run.fail(self, unknown) };
        let (legs, kind, deadline_ms) = write.into_legs();
        let mut anew = Vec::new();
        for leg in legs {
            let level = leg.requirement.level();
            let Ok(mutation) = Mutation::decode(&leg.encoded) else { return run.fail(self, unknown) };
            let table = match cluster.table(mutation.table.id) {
                Some(table) => table,
                // A view that was dropped needs no entries.
                None if kind == WriteType::View => continue,
                // The table was dropped, so that nobody can see what was written.
                None => return run.fail(self, unknown),
            };
            match write_leg(context, &cluster, TableMutation { table: table.clone(), mutation }, level) {
                Ok(leg) => anew.push(leg),
                Err(_) => return run.fail(self, unknown),
            }
        }
        let Some(origin) = anew.first().map(|leg| Origin::Restarted(leg.requirement.level())) else {
            return self.in_turn(|turn| run.finish(self, Ok(()), turn));
        };
        let Ok(prepared) = self.dispatcher.prepare_write(&cluster, anew, origin) else {
            return run.fail(self, unknown);
        };
        let (limits, datacenter) = ((deadline_ms, run.trace()), cluster.local_datacenter_index());
        self.in_turn(|turn| {
            self.dispatcher.when_ready(prepared, limits, turn, move |this, legs, turn| match legs {
                Ok(legs) => this.send_anew((legs, kind, deadline_ms), datacenter, run, unknown, turn),
                Err(_) => run.finish(this, Err(unknown), turn),
            })
        });
    }

    /// `unknown` is the error if the write cannot be sent. Replicas may have applied the first attempt, so that Unavailable would be a
    /// false promise.
    fn send_anew(
        &self,
        (legs, kind, deadline_ms): (Ready<Vec<WriteLeg>>, WriteType, u64),
        datacenter: u16,
        run: WriteRun,
        unknown: CqlError,
        turn: &mut WorkBatch,
    ) {
        let (now_ms, mut orders) = (self.dispatcher.now_ms(), Vec::new());
        match legs.start(kind, (self.context.local, datacenter), (now_ms, deadline_ms), &mut orders) {
            Ok(write) => {
                if let Err(InFlight::Write(_, run)) = self.dispatcher.start(InFlight::Write(write, run), orders, turn) {
                    run.finish(self, Err(unknown), turn);
                }
            }
            Err(_) => run.finish(self, Err(unknown), turn),
        }
    }

    fn read_anew(&self, mut run: Box<ReadRun>) {
        let renewed = self.context.cluster_state().map(|cluster| run.renew(cluster));
        self.in_turn(|turn| match renewed {
            Some(Err(error)) => self.on_command_read(run, Err(error), turn),
            _ => self.next_read(run, turn),
        });
    }
}
