//! Runs BEGIN TRANSACTION, and the plain writes of transactional tables. docs/TRANSACTIONS.md describes the protocol.
//!
//! A transaction on one partition is one round. Any other transaction that writes takes locks, as does a [`read_only`] transaction
//! whose partitions keep changing. Its [`state`] passes through [`locking`], [`checking`] and [`committing`], and
//! [`deciding`] spares it one lock. Both kinds begin after their [`admission`]. All end in [`result`].

mod admission;
mod checking;
mod committing;
mod deciding;
mod decision_keys;
mod locking;
mod read_only;
pub(super) mod result;
mod state;

use std::sync::Arc;

use parking_lot::Mutex;
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_message::Ballot;
use starling_query::plan::transaction::{BoundTransaction, Participant, Reading};
use starling_ring::ConsistencyLevel;
use starling_ring::requirement::RequirementError;
use starling_storage::model::TableRef;

use super::purpose::Purpose;
use super::step::{Action, AfterStep, Seen, Step, StepResult};
use super::{Proposer, Transaction};
use crate::coordinator::call::ClientCall;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::shared::client::Parameters;
use crate::shared::cluster_state::ClusterState;
use crate::shared::metrics::Locality;
use crate::shared::workloads::work::READ_BYTE_NS;
pub(super) use admission::Admission;
pub(super) use decision_keys::DecisionKeys;

/// A client's transaction, across its attempts.
pub(super) struct Request {
    call: ClientCall,
    bound: Arc<BoundTransaction>,
    /// The consistency level at which the writes are applied before the client has its answer.
    level: ConsistencyLevel,
    request_id: Option<u128>,
    /// The client's time for TTLs, if it has sent one.
    now_s: Option<i64>,
    /// Monotonic time at which it times out, in milliseconds.
    deadline_ms: u64,
    /// Set during its first attempt.
    room: Option<admission::Room>,
}

impl Request {
    /// A step on a participant. It still lacks its continuation, which usually takes this request.
    fn step(&self, participant: usize, action: Action) -> impl FnOnce(AfterStep) -> Box<Transaction> + use<> {
        let Participant { table, token, key, is_written, .. } = self.bound.participants()[participant].clone();
        let (trace, deadline_ms) = (self.call.trace, self.deadline_ms);
        let level = if is_written { self.level } else { ConsistencyLevel::Quorum };
        let is_part_of_write = !self.bound.is_read_only();
        move |then| {
            let mut step = Step::new(action, trace, then);
            step.is_part_of_write = is_part_of_write;
            step.at(table, (token, key), level, deadline_ms)
        }
    }

    /// The error of a transaction that has written nothing, and whose time is up.
    fn timeout(&self) -> CqlError {
        match self.bound.is_read_only() {
            true => CqlError::read_timeout(ConsistencyLevel::Serial, 0, 1, false),
            false => CqlError::write_timeout(ConsistencyLevel::Serial, 0, 1, WriteType::Cas),
        }
    }

    /// Each replica reads the data, and the coordinator decodes it.
    fn charge(&self, reading: &Reading) {
        self.call.account.iter().for_each(|account| account.charge(4 * reading.size_bytes() as u64 * READ_BYTE_NS));
    }
}

impl Transaction {
    /// See [`Step::waits`].
    fn set_waits(&mut self, waits: bool) {
        if let Purpose::Step(step) = &mut self.purpose {
            step.waits = waits;
        }
    }

    /// See [`Step::open_until`].
    fn set_open_until(&mut self, ballot_max: Option<Ballot>) {
        if let Purpose::Step(step) = &mut self.purpose {
            step.open_until = ballot_max;
        }
    }
}

/// For each participant that is read without a lock: the incarnation and the last write that its first read has found.
struct Versions(Vec<Option<(TableRef, Ballot)>>);

impl Versions {
    fn new(participants: usize) -> Self {
        Versions(vec![None; participants])
    }

    fn note(&mut self, participant: usize, seen: &Seen) {
        self.0[participant].get_or_insert((seen.table, seen.last_write));
    }

    fn has_changed(&self, participant: usize, seen: &Seen) -> bool {
        self.0[participant].is_some_and(|first| first != (seen.table, seen.last_write))
    }

    fn tables(&self) -> impl Iterator<Item = TableRef> {
        self.0.iter().flatten().map(|(table, _)| *table)
    }
}

/// The results of steps that run at the same time, in the order of their participants.
type Results = Vec<(usize, StepResult)>;

/// Returns a function that makes the continuation for each of `count` steps. The last step to end calls `then`.
fn join(
    count: usize,
    then: impl FnOnce(&Proposer, Results, &mut WorkBatch) + Send + 'static,
) -> impl Fn(usize) -> AfterStep {
    let shared = Arc::new(Mutex::new((Results::new(), Some(then))));
    move |participant| {
        let shared = shared.clone();
        Box::new(move |this, ended, turn| {
            let mut guard = shared.lock();
            guard.0.push((participant, ended));
            if guard.0.len() == count
                && let (mut results, Some(then)) = std::mem::take(&mut *guard)
            {
                drop(guard);
                results.sort_unstable_by_key(|(participant, _)| *participant);
                then(this, results, turn);
            }
        })
    }
}

impl Proposer {
    /// Executes a transaction.
    pub fn transact(
        &self,
        cluster: &ClusterState,
        mut call: ClientCall,
        mut bound: BoundTransaction,
        parameters: &Parameters,
        turn: &mut WorkBatch,
    ) {
        let is_read_only = bound.is_read_only();
        let level = match parameters.consistency {
            _ if is_read_only => ConsistencyLevel::Quorum,
            // Cassandra 6 takes SERIAL for BEGIN TRANSACTION.
            ConsistencyLevel::Serial => ConsistencyLevel::Quorum,
            ConsistencyLevel::LocalSerial => ConsistencyLevel::LocalQuorum,
            level => level,
        };
        if !parameters.serial_consistency.is_serial() {
            return call.fail(&self.context, CqlError::Invalid(RequirementError::NotSerial.to_string()));
        }
        let locality = match bound.participants() {
            [only] if cluster.is_owner(only.table.table.id, only.token) => Locality::Local,
            [_] => Locality::Remote,
            _ => Locality::Several,
        };
        call.count_arrival(&self.context, locality);
        let deadline_ms = call.began_us / 1_000 + call.write_timeout_ms(&self.context);
        let request_id = parameters.request_id.filter(|_| !is_read_only);
        request_id.into_iter().for_each(|id| bound.make_home_for(id));
        let request =
            Request { call, bound: bound.into(), level, request_id, now_s: parameters.now_s, deadline_ms, room: None };
        match (is_read_only, request.bound.is_single_round()) {
            (true, _) => self.read_twice(request, 0, turn),
            (false, true) => self.run_whole(request, turn),
            (false, false) => self.begin_locking(request, 0, turn),
        }
    }

    fn run_whole(&self, request: Request, turn: &mut WorkBatch) {
        let action =
            Action::Whole { bound: request.bound.clone(), request_id: request.request_id, now_s: request.now_s };
        let step = request.step(0, action);
        let then = move |this: &Proposer, result: StepResult, turn: &mut WorkBatch| match result {
            Ok(Seen { stored: Some(stored), covers_level, .. }) => {
                this.repeat_result(request, &stored, covers_level, turn)
            }
            Ok(Seen { effects: Some(effects), .. }) => this.answer(request, Ok((effects.is_applied, effects.cells))),
            Ok(_) => this.begin_locking(request, 0, turn),
            Err(error) => this.answer(request, Err(error)),
        };
        let mut transaction = step(Box::new(then));
        transaction.ballot_min = self.above_future_data();
        self.admit(transaction, turn);
    }

    /// The lowest timestamp with which a write cannot lose to stored data from the future, which it may not have read.
    fn above_future_data(&self) -> u64 {
        self.context.clock.future_until().map_or(0, |_| self.context.clock.latest_stored().saturating_add(2))
    }

    /// The time as of which values count as expired, in seconds since 1970.
    fn read_time_s(&self, request: &Request) -> i64 {
        let clock = &self.context.clock;
        request.now_s.unwrap_or_else(|| clock.stamp_time.issued_s(clock.peek()) - clock.disputed_s())
    }

    /// Whether a table was truncated or dropped since a step has read it.
    fn is_gone(&self, table: TableRef) -> bool {
        self.context.cluster_state().is_none_or(|cluster| cluster.table(table.id).is_none_or(|now| now.table != table))
    }
}
