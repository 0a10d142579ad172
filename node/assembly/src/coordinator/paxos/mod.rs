//! The proposer's side of Paxos: conditional writes, serial reads, counter updates with a request id, and
//! [`append`]s to change streams. docs/TRANSACTIONS.md describes the protocol.
//!
//! A [`Transaction`] waits in its partition's [`queue`], and gets the table its [`companions`] if it has none. It then runs
//! [`round`]s until one brings its [`purpose`] to an outcome, which is [`accept`]ed and [`commit`]ted. The first round is usually a
//! [`short_round`]. The requests that wait meanwhile are the [`riders`] of the next round, whose [`decision`] has the
//! [`evaluation`] of each. The [`sweep`] finishes the proposals that their proposers have left behind.
//!
//! A transaction over several partitions makes [`attempt`]s, which consist of [`step`]s. Each step is such a request. On a transactional
//! table, requests pass a [`gate`], and wait for [`locks`]. A lock whose coordinator is gone needs [`recovery`].

mod accept;
mod append;
mod attempt;
mod ballots;
mod commit;
mod companions;
mod decision;
mod early_step;
mod evaluation;
mod gate;
mod locks;
mod migration;
mod open_round;
mod proposing;
mod purpose;
mod queue;
mod recovery;
mod riders;
mod round;
mod shared_read;
mod short_round;
mod step;
mod sweep;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_coordinate::paxos::outcome::Outcome;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{Ballot, TRANSACTIONS_SINCE};
use starling_query::plan::ConditionalWrite;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::{ReadCommand, ReadTarget};

use super::call::ClientCall;
use super::dispatcher::Dispatcher;
use super::dispatcher::shard::Ended;
use super::dispatcher::turn::WorkBatch;
use super::read::ReadRun;
use crate::replica::epoch_log::EpochLog;
use crate::replica::partition::Contention;
use crate::shared::client::Parameters;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::shared::metrics::Locality;
pub(crate) use append::Appended;
use companions::CompanionRequests;
pub(super) use purpose::Increment;
use purpose::Purpose;
use queue::Queues;
pub(crate) use sweep::Sweeper;

/// Additional time for the first requests to a table, which wait for an entry of the epoch log, in milliseconds.
const FIRST_USE_MS: u64 = 3_000;

/// A request that needs Paxos, from its arrival to its answer.
pub(super) struct Transaction {
    table: Arc<Table>,
    token: Token,
    key: Bytes,
    /// The datacenter whose replicas vote (LOCAL_SERIAL); `None` if all replicas do (SERIAL).
    datacenter: Option<String>,
    /// The consistency level of the commit.
    level: ConsistencyLevel,
    purpose: Purpose,
    /// Monotonic time at which it times out, in milliseconds.
    deadline_ms: u64,
    /// Number of rounds that have failed.
    retries: u32,
    /// Whether it has begun a round.
    has_prepared: bool,
    /// Size of the quorum in the last round, for errors.
    quorum: u32,
    /// Whether its rounds ask for promises. A serial read first tries without.
    promises: bool,
    /// Whether it has restarted once because the data has later timestamps than its ballot.
    has_followed_data: bool,
    /// The lowest ballot that can win. It is ahead of the clock only if the partition has ballots or data from the future.
    ballot_min: Ballot,
    /// Whether a replica has asked for a ballot that no stored data explains.
    has_met_wrong_clock: bool,
    /// Its proposals that some replica may have accepted, each with its origin and what it would mean for the client.
    proposed: Vec<(Ballot, Outcome)>,
    /// Whether the partition's other transactions wait for this one.
    holds_queue: bool,
    /// Whether it has passed the partition's gate, and not left it.
    holds_gate: bool,
    /// Whether it has waited at the gate or for a lock.
    has_waited: bool,
    /// The attempt whose lock it has found last, and how often it has found that lock.
    polls: Option<(u128, u32)>,
    /// The requests that share its present round.
    riders: riders::Line,
    /// Whether it must not share a round.
    is_alone: bool,
    /// Maximum number of its riders. It is lowered after a round that had no room for this request.
    riders_max: usize,
    /// Its own read, during a shared round.
    command: Option<ReadCommand>,
    /// Its result, while it is a rider of a proposal.
    verdict: Option<riders::Verdict>,
}

impl Transaction {
    fn new(table: Arc<Table>, token: Token, key: Bytes, purpose: Purpose, deadline_ms: u64) -> Box<Self> {
        Box::new(Transaction {
            deadline_ms: deadline_ms + if table.first_companion.is_none() { FIRST_USE_MS } else { 0 },
            table,
            token,
            key,
            datacenter: None,
            level: ConsistencyLevel::Any,
            retries: 0,
            has_prepared: false,
            quorum: 0,
            promises: !purpose.is_read(),
            purpose,
            has_followed_data: false,
            ballot_min: 0,
            has_met_wrong_clock: false,
            proposed: Vec::new(),
            holds_queue: false,
            holds_gate: false,
            has_waited: false,
            polls: None,
            riders: riders::Line::new(),
            is_alone: false,
            riders_max: riders::RIDERS_MAX,
            command: None,
            verdict: None,
        })
    }

    /// Lets the replicas vote that a serial consistency level names. Counters and transactional tables always use SERIAL, because
    /// the two levels do not order each other.
    fn set_serial(&mut self, cluster: &ClusterState, serial: ConsistencyLevel) {
        let is_local =
            serial == ConsistencyLevel::LocalSerial && !self.table.is_counter() && !self.table.is_transactional();
        self.datacenter = is_local.then(|| cluster.local_datacenter.clone());
    }

    fn serial(&self) -> ConsistencyLevel {
        if self.datacenter.is_some() { ConsistencyLevel::LocalSerial } else { ConsistencyLevel::Serial }
    }
}

fn dropped() -> CqlError {
    CqlError::invalid("the table was dropped meanwhile")
}

/// Refuses a feature while the cluster may have nodes of a release that lacks it.
pub(super) fn check_format(cluster: &ClusterState, feature: &str) -> Result<(), CqlError> {
    if cluster.metadata.format_version < TRANSACTIONS_SINCE {
        return Err(CqlError::Invalid(format!("{feature} cannot be used yet: {}", starling_cluster::TOO_OLD)));
    }
    Ok(())
}

/// Runs the transactions that this node coordinates.
pub(crate) struct Proposer {
    context: Arc<Context>,
    dispatcher: Arc<Dispatcher>,
    epoch_log: Arc<EpochLog>,
    queues: Queues,
    gates: gate::Gates,
    admission: attempt::Admission,
    recoveries: recovery::Recoveries,
    decision_keys: attempt::DecisionKeys,
    /// The partitions where this node has lately met a lock.
    met_locks: Contention,
    /// The partitions whose large proposal this node has lately begun to replace.
    replaced_proposals: Contention,
    migrations: migration::Migrations,
    companion_requests: CompanionRequests,
    /// The monotonic time until which short rounds ask all voters, because one of them was slow. In milliseconds.
    asks_all_until_ms: AtomicU64,
}

impl Proposer {
    pub fn new(dispatcher: Arc<Dispatcher>, epoch_log: Arc<EpochLog>) -> Self {
        let (queues, gates, recoveries, migrations, companion_requests, asks_all_until_ms) = Default::default();
        Proposer {
            context: dispatcher.context.clone(),
            dispatcher,
            epoch_log,
            queues,
            gates,
            admission: attempt::Admission::default(),
            recoveries,
            decision_keys: attempt::DecisionKeys::default(),
            met_locks: Contention::new(),
            replaced_proposals: Contention::new(),
            migrations,
            companion_requests,
            asks_all_until_ms,
        }
    }

    /// Executes a conditional statement or batch.
    pub fn write_if(
        &self,
        cluster: &ClusterState,
        mut call: ClientCall,
        write: Box<ConditionalWrite>,
        parameters: &Parameters,
        turn: &mut WorkBatch,
    ) {
        if let Err(error) = check_format(cluster, "Conditional writes (lightweight transactions)")
            .and_then(|()| check_levels(parameters))
        {
            return call.fail(&self.context, error);
        }
        let ReadTarget::Partition { token, key } = write.read_command(0).target else {
            return call.fail(&self.context, CqlError::Server("a conditional write has no partition".into()));
        };
        let table = write.table().clone();
        let is_local = cluster.is_owner(table.table.id, token);
        call.count_arrival(&self.context, if is_local { Locality::Local } else { Locality::Remote });
        let deadline_ms = call.began_us / 1_000 + call.write_timeout_ms(&self.context);
        // The rounds cannot see whether a row that they do not read has data from the future.
        let is_blind = self.context.clock.future_until().is_some() && !write.reads_all_written_rows();
        let purpose = Purpose::Write { call, write, request_id: parameters.request_id, now_s: parameters.now_s };
        let mut transaction = Transaction::new(table, token, key, purpose, deadline_ms);
        transaction.set_serial(cluster, parameters.serial_consistency);
        transaction.level = parameters.consistency;
        transaction.ballot_min = if is_blind { self.context.clock.latest_stored().saturating_add(2) } else { 0 };
        self.admit(transaction, turn);
    }

    /// Executes one command of a read at SERIAL or LOCAL_SERIAL.
    pub(super) fn read_serial(
        &self,
        cluster: &ClusterState,
        run: Box<ReadRun>,
        command: ReadCommand,
        turn: &mut WorkBatch,
    ) {
        let (Some(table), ReadTarget::Partition { token, key }) =
            (cluster.table(command.table.id), command.target.clone())
        else {
            return turn.ended.push(Ended::Read(run, Err(dropped())));
        };
        let (serial, deadline_ms) = (run.level(), run.deadline_ms);
        let mut transaction = Transaction::new(table.clone(), token, key, Purpose::Read(run, command), deadline_ms);
        transaction.set_serial(cluster, serial);
        self.admit(transaction, turn);
    }

    /// Executes the part of a counter update that has a request id and concerns one partition.
    pub(super) fn count_once(
        &self,
        table: Arc<Table>,
        increment: Increment,
        level: ConsistencyLevel,
        deadline_ms: u64,
        turn: &mut WorkBatch,
    ) {
        let (token, key) = (increment.update.token, increment.update.key.clone());
        let mut transaction = Transaction::new(table, token, key, Purpose::Count(vec![increment]), deadline_ms);
        transaction.level = level;
        self.enqueue(transaction, turn);
    }
}

fn check_levels(parameters: &Parameters) -> Result<(), CqlError> {
    let error = if !parameters.serial_consistency.is_serial() {
        starling_ring::requirement::RequirementError::NotSerial
    } else if parameters.consistency.is_serial() {
        starling_ring::requirement::RequirementError::SerialForCommit(parameters.consistency)
    } else {
        return Ok(());
    };
    Err(CqlError::Invalid(error.to_string()))
}
