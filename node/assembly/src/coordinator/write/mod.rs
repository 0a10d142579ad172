//! Writes. This file has the plain writes of clients and of restores. Every kind of write passes its [`preparation`].

pub(crate) mod counter;
pub(crate) mod entries;
mod future_data;
pub(crate) mod hints;
pub(crate) mod legs;
pub(crate) mod logged_batch;
mod outbox;
pub(crate) mod preparation;

use starling_catalog::schema::ClientTimestamps;
use starling_coordinate::WriteLeg;
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_query::plan::{TableMutation, WriteOperation};
use starling_ring::ConsistencyLevel;

use super::Coordinator;
use super::call::ClientCall;
use super::dispatcher::shard::InFlight;
use super::dispatcher::turn::WorkBatch;
use crate::shared::client::ClientResponse;
use crate::shared::cluster_state::ClusterState;
use crate::shared::traces::TraceKey;
use future_data::{Liftable, Lifting};
use legs::{checked_legs, write_leg};
use preparation::{Origin, Pending, Prepared, Ready};

/// Continues a longer operation after its write.
pub type AfterWrite = Box<dyn FnOnce(&Coordinator, Result<(), CqlError>, &mut WorkBatch) + Send>;

/// The client or the operation that waits for a write.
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
        mut call: ClientCall,
        mut write: WriteOperation,
        level: ConsistencyLevel,
        now_us: u64,
    ) {
        for TableMutation { table, mutation } in &mut write.mutations {
            self.context.watermark.date_deletions(&mut mutation.partition, table.options.gc_grace_s);
        }
        let clock = &self.context.clock;
        let honours_driver = |part: &TableMutation| part.table.options.client_timestamps() == ClientTimestamps::Honour;
        let since =
            clock.of_former_time(call.driver_timestamp_us).filter(|_| write.mutations.iter().any(honours_driver));
        let seen_until = call.rare.as_ref().and_then(|rare| rare.seen_until);
        let until = clock.future_until().max(seen_until).max(since.map(|_| clock.reachable()));
        match until.filter(|_| !write.mutations.is_empty()) {
            None => self.begin_write(cluster, call, write, level, now_us, Origin::Client(level)),
            Some(until) => {
                let timeout_ms = call.write_timeout_ms(&self.context);
                let liftable =
                    if call.chooses_timestamps { Liftable::None } else { Liftable::Defaults(call.driver_timestamp_us) };
                self.write_over_future_data(
                    cluster,
                    call,
                    write,
                    Lifting { liftable, level, since, until, deadline_ms: now_us / 1_000 + timeout_ms, timeout_ms },
                );
            }
        }
    }

    #[cold]
    fn write_over_future_data(
        &self,
        cluster: &ClusterState,
        call: ClientCall,
        write: WriteOperation,
        lifting: Lifting,
    ) {
        let WriteOperation { mutations, kind, is_batch } = write;
        let check =
            |part: &TableMutation| write_leg(&self.context, cluster, part.clone(), lifting.level)?.check_available();
        if let Err(error) = self.dispatcher.admit().and_then(|()| mutations.iter().try_for_each(check)) {
            return call.fail(&self.context, error);
        }
        let then = move |this: &Coordinator, lifted, _: &mut WorkBatch| match lifted {
            Ok((mutations, level)) => {
                let cluster = this.context.cluster_state().expect("a node keeps its cluster state");
                let write = WriteOperation { mutations, kind, is_batch };
                this.begin_write(&cluster, call, write, level, this.context.now().us, Origin::Client(level));
            }
            Err(error) => call.fail(&this.context, error),
        };
        self.in_turn(|turn| self.dispatcher.lift_if_hidden(mutations, lifting, turn, Box::new(then)));
    }

    /// Writes rows of a snapshot at QUORUM.
    pub fn write_restored(&self, cluster: &ClusterState, call: ClientCall, write: WriteOperation) {
        let (level, now_us) = (ConsistencyLevel::Quorum, call.began_us);
        self.begin_write(cluster, call, write, level, now_us, Origin::Snapshot(level));
    }

    fn begin_write(
        &self,
        cluster: &ClusterState,
        mut call: ClientCall,
        write: WriteOperation,
        level: ConsistencyLevel,
        now_us: u64,
        origin: Origin,
    ) {
        let context = &*self.context;
        let (kind, timeout_ms) = (write.kind, call.write_timeout_ms(context));
        let (legs, run) = match checked_legs(context, cluster, &call, write, level) {
            Ok((legs, _)) if legs.is_empty() => return call.respond(context, ClientResponse::Void),
            Ok((legs, warnings)) => (legs, WriteRun::Client(call, warnings)),
            Err(error) => return call.fail(context, error),
        };
        let now_ms = now_us / 1_000;
        let deadline_ms = now_ms + timeout_ms;
        match self.dispatcher.prepare_write(cluster, legs, origin) {
            Ok(Prepared::Ready(legs)) => {
                self.in_turn(|turn| self.send_write(cluster, (legs, kind), run, (now_ms, deadline_ms), turn))
            }
            Ok(Prepared::Pending(legs)) => self.send_when_ready((legs, kind), run, deadline_ms),
            Err(error) => run.fail(self, error),
        }
    }

    /// Sends a write after its preparation. A write that cannot succeed is refused before that preparation sends anything.
    #[inline(never)]
    fn send_when_ready(&self, (legs, kind): (Pending<Vec<WriteLeg>>, WriteType), run: WriteRun, deadline_ms: u64) {
        if let Err(error) =
            self.dispatcher.admit().and_then(|()| legs.write().iter().try_for_each(WriteLeg::check_available))
        {
            return run.fail(self, error);
        }
        let limits = (deadline_ms, run.trace());
        let send = move |this: &Coordinator, legs, turn: &mut WorkBatch| match legs {
            Ok(legs) => {
                let cluster = this.context.cluster_state().expect("a node keeps its cluster state");
                this.send_write(&cluster, (legs, kind), run, (this.dispatcher.now_ms(), deadline_ms), turn);
            }
            Err(error) => run.finish(this, Err(error), turn),
        };
        self.in_turn(|turn| self.dispatcher.when_ready(Prepared::Pending(legs), limits, turn, send));
    }

    /// Sends a client's write to its replicas, or first to the batch log.
    #[inline]
    fn send_write(
        &self,
        cluster: &ClusterState,
        (legs, kind): (Ready<Vec<WriteLeg>>, WriteType),
        run: WriteRun,
        (now_ms, deadline_ms): (u64, u64),
        turn: &mut WorkBatch,
    ) {
        let stamp = legs.first().and_then(|leg| leg.mutation.as_ref()).map_or(0, |mutation| mutation.issue_stamp);
        // This node may be the only one to store the write, as a hint or in its batch log.
        self.context.clock.note_write(stamp, || legs.iter().any(|leg| leg.check_available().is_err()));
        if kind == WriteType::Batch {
            return self.batches.write_logged(cluster, legs, run, deadline_ms, turn);
        }
        let (datacenter, mut orders) = (cluster.local_datacenter_index(), Vec::new());
        match legs.start(kind, (self.context.local, datacenter), (now_ms, deadline_ms), &mut orders) {
            Ok(write) => {
                if let Err(InFlight::Write(_, run)) = self.dispatcher.start(InFlight::Write(write, run), orders, turn) {
                    run.finish(self, Err(self.dispatcher.overloaded()), turn);
                }
            }
            Err(error) => run.finish(self, Err(error), turn),
        }
    }
}
