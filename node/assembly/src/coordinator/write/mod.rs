//! Writes of clients: finds the replicas of each mutation, and checks the limits of batches.

pub(crate) mod counter;
pub(crate) mod entries;
pub(crate) mod hints;
pub(crate) mod legs;
pub(crate) mod logged_batch;

use starling_coordinate::{WriteCoordination, WriteLeg};
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_planted::{Bug, is_planted};
use starling_query::plan::WriteOperation;
use starling_ring::ConsistencyLevel;

use super::Coordinator;
use super::call::ClientCall;
use super::dispatcher::shard::InFlight;
use super::dispatcher::turn::WorkBatch;
use super::write::entries::{EntryLevel, EntryWrite};
use crate::coordinator::write::legs::checked_legs;
use crate::shared::client::ClientResponse;
use crate::shared::cluster_state::ClusterState;
use crate::shared::traces::TraceKey;

/// Continues a longer operation after its write.
pub type AfterWrite = Box<dyn FnOnce(&Coordinator, Result<(), CqlError>, &mut WorkBatch) + Send>;

/// Who waits for a write.
pub enum WriteRun {
    /// A client, which gets these warnings.
    Client(ClientCall, Vec<String>),
    /// A longer operation.
    Step(AfterWrite),
}

impl WriteRun {
    pub(crate) fn trace(&self) -> Option<TraceKey> {
        if let WriteRun::Client(call, _) = self { call.trace } else { None }
    }

    /// Passes on the outcome of the write.
    pub(super) fn finish(self, coordinator: &Coordinator, outcome: Result<(), CqlError>, turn: &mut WorkBatch) {
        match self {
            WriteRun::Client(call, warnings) => {
                let done = |()| ClientResponse::Void.with_warnings(warnings);
                call.respond(&coordinator.context, outcome.map_or_else(ClientResponse::Error, done));
            }
            WriteRun::Step(then) => then(coordinator, outcome, turn),
        }
    }

    /// Passes on an error, in a turn of its own.
    pub(crate) fn fail(self, coordinator: &Coordinator, error: CqlError) {
        coordinator.in_turn(|turn| self.finish(coordinator, Err(error), turn));
    }
}

impl Coordinator {
    /// Executes a write.
    pub fn write(&self, cluster: &ClusterState, call: ClientCall, write: WriteOperation, level: ConsistencyLevel) {
        let now_us = call.began_us;
        self.write_from(cluster, call, write, level, now_us);
    }

    /// Executes a write that begins at `now_us`, which is later than the request's arrival if lists had to be read
    /// first.
    #[inline]
    pub(super) fn write_from(
        &self,
        cluster: &ClusterState,
        call: ClientCall,
        write: WriteOperation,
        level: ConsistencyLevel,
        now_us: u64,
    ) {
        self.begin_write(cluster, call, write, level, now_us, Origin::Client);
    }

    /// Writes rows of a snapshot at QUORUM.
    pub fn write_restored(&self, cluster: &ClusterState, call: ClientCall, write: WriteOperation) {
        let now_us = call.began_us;
        self.begin_write(cluster, call, write, ConsistencyLevel::Quorum, now_us, Origin::Snapshot);
    }

    fn begin_write(
        &self,
        cluster: &ClusterState,
        call: ClientCall,
        write: WriteOperation,
        level: ConsistencyLevel,
        now_us: u64,
        origin: Origin,
    ) {
        let context = &*self.context;
        let kind = write.kind;
        let (legs, run) = match checked_legs(context, cluster, &call, write, level) {
            Ok((legs, _)) if legs.is_empty() => return call.respond(context, ClientResponse::Void),
            Ok((legs, warnings)) => (legs, WriteRun::Client(call, warnings)),
            Err(error) => return call.fail(context, error),
        };
        let now_ms = now_us / 1_000;
        let deadline_ms = now_ms + context.config.settings.write_request_timeout.ms;
        if !cluster.base_tables().is_empty() {
            return self.write_with_entries(cluster, (legs, kind), run, (level, origin), deadline_ms);
        }
        self.in_turn(|turn| self.send_write(cluster, (legs, kind), run, (now_ms, deadline_ms), turn));
    }

    /// Writes the entries that a write needs in materialized views, and then the write itself.
    #[inline(never)]
    fn write_with_entries(
        &self,
        cluster: &ClusterState,
        (legs, kind): (Vec<WriteLeg>, WriteType),
        run: WriteRun,
        (level, origin): (ConsistencyLevel, Origin),
        deadline_ms: u64,
    ) {
        let entries =
            cluster.entries_of(legs.iter().filter_map(|leg| leg.mutation.as_ref()), None).and_then(|entries| {
                match entries.refusal {
                    Some(refusal) if origin == Origin::Client => Err(refusal),
                    _ if entries.mutations.is_empty() => Ok(Vec::new()),
                    _ => self
                        .dispatcher
                        .admit()
                        .and_then(|()| legs.iter().try_for_each(WriteLeg::check_available))
                        .map(|()| entries.mutations),
                }
            });
        let entries = match entries {
            Ok(entries) => EntryWrite { entries, level: EntryLevel::Client(level), deadline_ms, trace: run.trace() },
            Err(error) => return run.fail(self, error),
        };
        self.in_turn(|turn| {
            if entries.entries.is_empty() || is_planted(Bug::RowBeforeEntry) {
                self.dispatcher.write_entries(entries, turn, Box::new(|_, _, _| {}));
                return self.send_write(cluster, (legs, kind), run, (self.dispatcher.now_ms(), deadline_ms), turn);
            }
            let then: AfterWrite = Box::new(move |this, outcome, turn| match (outcome, this.context.cluster_state()) {
                (Ok(()), Some(cluster)) => {
                    this.send_write(&cluster, (legs, kind), run, (this.dispatcher.now_ms(), deadline_ms), turn)
                }
                (Ok(()), None) => unreachable!("a node keeps its view"),
                (error, _) => run.finish(this, error, turn),
            });
            self.dispatcher.write_entries(entries, turn, then);
        });
    }

    /// Sends a client's write to its replicas, or first to the batch log.
    #[inline]
    fn send_write(
        &self,
        cluster: &ClusterState,
        (legs, kind): (Vec<WriteLeg>, WriteType),
        run: WriteRun,
        (now_ms, deadline_ms): (u64, u64),
        turn: &mut WorkBatch,
    ) {
        if kind == WriteType::Batch {
            return self.batches.write_logged(cluster, legs, run, deadline_ms, turn);
        }
        let (datacenter, mut orders) = (cluster.local_datacenter_index(), Vec::new());
        match WriteCoordination::start(legs, kind, self.context.local, datacenter, now_ms, deadline_ms, &mut orders) {
            Ok(write) => {
                if let Err(InFlight::Write(_, run)) = self.dispatcher.start(InFlight::Write(write, run), orders, turn) {
                    run.finish(self, Err(self.dispatcher.overloaded()), turn);
                }
            }
            Err(error) => run.finish(self, Err(error), turn),
        }
    }
}

/// Where a write comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Client,
    /// A row of a snapshot is restored even if its key is too long for a materialized view. It may be older than the view.
    Snapshot,
}
