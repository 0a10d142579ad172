//! What a transaction is for: what it reads, what it makes of the data, and how it answers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_catalog::schema::Companion;
use starling_coordinate::counter::{Increments, PAXOS_SHARD};
use starling_coordinate::paxos::outcome::{self, Outcome};
use starling_coordinate::paxos::{Fate, Findings, timestamp_us};
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_message::attempt::Note;
use starling_query::plan::{ConditionalWrite, Verdict};
use starling_storage::model::{Mutation, Partition, ReadCommand, ReadResult, ReadTarget};
use starling_storage::packed::PackedRead;

use super::append::PendingAppend;
use super::round::{Round, Setting};
use super::step::{Action, Step, note_of};
use super::{Proposer, Transaction};
use crate::coordinator::call::ClientCall;
use crate::coordinator::dispatcher::shard::Ended;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::read::ReadRun;
use crate::coordinator::read::newer_data::retryable_if_newer;
use crate::coordinator::read::serial_page::Version;
use crate::coordinator::write::counter::CounterCall;
use crate::shared::client::{ClientResponse, ColumnMetadata, RowsMetadata};
use crate::shared::context::Context;
use crate::shared::traces::TraceKey;
use crate::shared::workloads::work::READ_BYTE_NS;

/// Maximum size of the values that are stored with the request id of a false condition, in bytes. If they are larger, a retry
/// answers only that the write was not applied.
const SHOWN_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a mutation that is kept with its request id, in bytes, so that a retry can write it at the client's level.
pub(super) const KEPT_MUTATION_BYTES_MAX: usize = 1 << 20;

/// What a transaction is for.
pub(super) enum Purpose {
    /// A conditional write. `now_s` is the client's time for TTLs, if it has sent one.
    Write { call: ClientCall, write: Box<ConditionalWrite>, request_id: Option<u128>, now_s: Option<i64> },
    /// Counter updates with request ids.
    Count(Vec<Increment>),
    /// One command of a serial read.
    Read(Box<ReadRun>, ReadCommand),
    /// An append to the log of a change stream.
    Append(Box<PendingAppend>),
    /// A step of a transaction on transactional tables.
    Step(Box<Step>),
    /// Finishing a proposal that was left behind.
    Finish,
}

/// The part of a counter update with a request id that concerns one partition.
pub(in crate::coordinator) struct Increment {
    /// The live cells hold the deltas.
    pub update: Partition,
    pub request_id: u128,
    pub call: Arc<CounterCall>,
}

/// The result of evaluating a transaction on the data.
pub(super) enum Decision {
    /// An earlier proposal has brought this outcome.
    Known(Outcome),
    /// The outcome holds once these mutations are decided. There may be none.
    New(Outcome, Vec<Mutation>),
    /// The data has this timestamp, and would hide the write.
    Outbid(u64),
}

impl Purpose {
    pub fn action(&self) -> Option<&Action> {
        if let Purpose::Step(step) = self { Some(&step.action) } else { None }
    }

    /// Whether a round has to wait while this attempt holds the partition's lock.
    fn waits_for(&self, attempt: u128) -> bool {
        match self.action() {
            Some(Action::Lock { lock, .. }) => lock.attempt != attempt,
            Some(Action::Unlock { .. }) => false,
            _ => !matches!(self, Purpose::Finish),
        }
    }

    /// Of several counter updates that share a round, only one can trace it.
    pub fn trace(&self) -> Option<TraceKey> {
        match self {
            Purpose::Write { call, .. } => call.trace,
            Purpose::Count(increments) => increments.iter().find_map(|increment| increment.call.trace),
            Purpose::Read(run, _) => run.trace(),
            Purpose::Step(step) => step.trace,
            Purpose::Append(_) | Purpose::Finish => None,
        }
    }

    pub fn request_ids(&self) -> Vec<u128> {
        match self {
            Purpose::Write { request_id, .. } => request_id.iter().copied().collect(),
            Purpose::Count(increments) => increments.iter().map(|increment| increment.request_id).collect(),
            Purpose::Step(step) => step.request_id().into_iter().collect(),
            Purpose::Read(..) | Purpose::Append(_) | Purpose::Finish => Vec::new(),
        }
    }

    /// The time for TTLs, if it is not that of the ballot.
    pub fn now_s(&self) -> Option<i64> {
        match self {
            Purpose::Write { now_s, .. } => *now_s,
            Purpose::Read(_, command) => Some(command.now_s),
            Purpose::Step(step) => {
                if let Action::Whole { now_s, .. } = step.action {
                    now_s
                } else {
                    None
                }
            }
            Purpose::Count(_) | Purpose::Append(_) | Purpose::Finish => None,
        }
    }

    /// The type of write in errors; `None` for a read.
    pub fn write_type(&self) -> Option<WriteType> {
        match self {
            Purpose::Write { .. } | Purpose::Append(_) | Purpose::Finish => Some(WriteType::Cas),
            Purpose::Step(step) => (!matches!(step.action, Action::Read(_))).then_some(WriteType::Cas),
            Purpose::Count(_) => Some(WriteType::Counter),
            Purpose::Read(..) => None,
        }
    }
}

impl Transaction {
    /// The read that travels with the prepare.
    pub(super) fn read_command(&self, context: &Context, now_s: i64) -> Option<ReadCommand> {
        let table = self.table.table;
        let read_s = || self.purpose.now_s().unwrap_or(now_s - context.clock.disputed_s());
        let with_grace = |command: ReadCommand| {
            let gc_grace_s = context.watermark.grace_s(table.id, command.gc_grace_s, command.now_s);
            ReadCommand { table, gc_grace_s, ..command }
        };
        match &self.purpose {
            Purpose::Write { write, .. } => Some(with_grace(write.read_command(read_s()))),
            Purpose::Step(step) => step.read_command(read_s()).map(with_grace),
            Purpose::Count(increments) => {
                let target = ReadTarget::Partition { token: self.token, key: self.key.clone() };
                let mut command = ReadCommand::of_stored(table, self.table.has_clustering(), target);
                if command.has_clustering {
                    let mut all = Increments::new(&Partition::empty(self.token, self.key.clone()));
                    increments.iter().for_each(|increment| all.repeat(&increment.update));
                    command.slices = all.slices();
                }
                let gc_grace_s = context.watermark.grace_s(table.id, self.table.options.gc_grace_s, now_s);
                Some(ReadCommand { now_s, gc_grace_s, ..command })
            }
            Purpose::Read(_, command) => Some(ReadCommand { table, ..command.clone() }),
            Purpose::Append(append) => Some(append.read_command(table, now_s)),
            Purpose::Finish => None,
        }
    }

    /// The error of a transaction whose time is up.
    pub(super) fn timeout(&self) -> CqlError {
        let mut error = match self.purpose.write_type() {
            Some(kind) => CqlError::write_timeout(self.serial(), 0, self.quorum, kind),
            None => CqlError::read_timeout(self.serial(), 0, self.quorum, false),
        };
        if let CqlError::WriteTimeout { contentions, write_type: WriteType::Cas, .. } = &mut error {
            *contentions = u16::try_from(self.retries).unwrap_or(u16::MAX);
        }
        error
    }
}

impl Round {
    /// The mutation that stores an outcome under a request id.
    fn record(&self, context: &Context, request_id: u128, outcome: &Outcome) -> Result<Mutation, CqlError> {
        let Transaction { table, token, key, .. } = &*self.transaction;
        let table = table
            .companion(Companion::Requests)
            .ok_or_else(|| CqlError::Server("a companion table is missing".into()))?;
        let mut record = outcome.write(&outcome::slot(table, *token, key, request_id), self.setting.ballot);
        context.clock.stamp_time.expire_by_wall_clock(&mut record);
        Ok(record)
    }

    /// The outcome of an earlier attempt at this conditional write, if one has taken effect.
    pub(super) fn earlier_outcome(
        &self,
        findings: &Findings,
        request_id: Option<u128>,
    ) -> Result<Option<Outcome>, CqlError> {
        if let Some(request_id) = request_id {
            let damaged = || CqlError::Server("the stored outcome of the request is damaged".into());
            return findings.outcome(request_id).map(|stored| Outcome::decode(stored).ok_or_else(damaged)).transpose();
        }
        let with_fate = |fate| self.transaction.proposed.iter().find(move |(origin, _)| findings.fate(*origin) == fate);
        match with_fate(Fate::Decided) {
            Some((_, outcome)) => Ok(Some(outcome.clone())),
            None if with_fate(Fate::Unknown).is_some() => Err(self.transaction.timeout()),
            None => Ok(None),
        }
    }
}

/// Whether a write's outcome is stored without the contents of its mutation. Older releases would take that for a write of nothing.
fn is_too_large_to_keep(round: &Round, mutation: &Mutation) -> bool {
    round.setting.cluster.metadata.format_version.number() >= 7 && mutation.encode().len() > KEPT_MUTATION_BYTES_MAX
}

/// Charges the data that a conditional write has read to its role. Each replica reads the data, and the coordinator decodes it.
fn charge_read(call: &ClientCall, round: &Round, data: ReadResult) -> ReadResult {
    let Some(account) = &call.account else { return data };
    let data = PackedRead::from(data);
    account.charge((round.setting.live_replicas.len() as u64 + 1) * data.size_bytes() as u64 * READ_BYTE_NS);
    data.result
}

impl Proposer {
    /// Evaluates the transaction on the data of a quorum, after all earlier decided writes have reached a quorum.
    pub(super) fn decide(&self, mut round: Box<Round>, findings: &Findings, turn: &mut WorkBatch) {
        let is_clean = findings.is_clean();
        let decision = match note_of(findings) {
            Ok(Some(Note::Locked(lock))) if round.transaction.purpose.waits_for(lock.attempt) => {
                return self.wait_for_lock(round, lock, is_clean, turn);
            }
            Ok(_) if round.transaction.purpose.action().is_some() => self.evaluate_step(&mut round, findings),
            Ok(_) => self.evaluate(&round, findings),
            Err(error) => Err(error),
        };
        if let Transaction { purpose: Purpose::Read(run, _), table, key, .. } = &mut *round.transaction {
            run.note_version(Version { key: key.clone(), table: table.table, last_write: findings.last_write() });
        }
        let (outcome, mut mutations) = match decision {
            Ok(Decision::New(outcome, mutations)) => (outcome, mutations),
            Ok(Decision::Known(outcome)) => {
                self.release(&round, is_clean, turn);
                return self.repeat(round, outcome, turn);
            }
            Ok(Decision::Outbid(timestamp)) => {
                round.transaction.has_followed_data = self.outbid(&mut round.transaction, timestamp);
                return self.dispatcher.pause(0, turn, |this, turn| this.proposer.prepare(round.transaction, turn));
            }
            Err(error) => {
                self.release(&round, is_clean, turn);
                return self.fail(round.transaction, retryable_if_newer(error), turn);
            }
        };
        if mutations.is_empty() && is_clean && !matches!(round.transaction.purpose, Purpose::Finish) {
            self.release(&round, true, turn);
            return self.end(round.transaction, Ok(outcome), turn);
        }
        // The mutations of a committed transaction are final, and must not be refused.
        let is_final = matches!(round.transaction.purpose.action(), Some(Action::Unlock { .. }));
        let gc_grace_s = round.transaction.table.options.gc_grace_s;
        for mutation in mutations.iter_mut().filter(|_| !is_final) {
            self.context.watermark.date_deletions(&mut mutation.partition, gc_grace_s);
        }
        let proposal = findings.propose(round.setting.ballot, round.transaction.datacenter.clone(), &mutations);
        let max = crate::coordinator::write::legs::mutation_bytes_max(&self.context, &round.transaction.table);
        if let Some(size) =
            proposal.mutations.iter().map(|mutation| mutation.0.len()).find(|size| !is_final && *size > max)
        {
            self.release(&round, is_clean, turn);
            return self.fail(round.transaction, crate::coordinator::write::legs::too_large(size, max), turn);
        }
        match self.dispatcher.prepare_write(&round.setting.cluster, proposal, round.origin()) {
            Ok(proposal) => self.propose_own(round, proposal, outcome, turn),
            Err(error) => {
                self.release(&round, is_clean, turn);
                self.fail(round.transaction, error, turn);
            }
        }
    }

    fn evaluate(&self, round: &Round, findings: &Findings) -> Result<Decision, CqlError> {
        let Setting { command, ballot, now_s, clock_s, covers_level, .. } = &round.setting;
        let Some(command) = command else { return Ok(Decision::New(Outcome::Applied(None), Vec::new())) };
        let data = findings.data(command).ok_or_else(|| CqlError::Server("a replica's data is damaged".into()))?;
        if matches!(round.transaction.purpose, Purpose::Append(_) | Purpose::Count(_))
            && !round.transaction.has_followed_data
            && let Some(timestamp) = self.newer_than_ballot(round, &data)
        {
            return Ok(Decision::Outbid(timestamp));
        }
        match &round.transaction.purpose {
            Purpose::Write { call, write, request_id, .. } => {
                let data = charge_read(call, round, data);
                if let Some(outcome) = round.earlier_outcome(findings, *request_id)? {
                    return Ok(Decision::Known(outcome));
                }
                let verdict = write.evaluate_as_of((&data, command.now_s), *ballot, *now_s, *clock_s)?;
                // Data that is still later after one restart is from a concurrent plain write, which may win.
                if let Verdict::Apply(Some(mutation)) = &verdict
                    && let Some(timestamp) =
                        self.hiding_timestamp(&round.transaction.table, data.partitions.iter(), mutation)?
                    && !round.transaction.has_followed_data
                {
                    return Ok(Decision::Outbid(timestamp));
                }
                let (outcome, mutation) = match verdict {
                    Verdict::Apply(mutation) => {
                        let mutation = mutation.map(|mutation| Mutation { table: command.table, ..mutation });
                        (Outcome::Applied(mutation.clone()), mutation)
                    }
                    Verdict::Reject => (Outcome::Rejected(data, command.now_s), None),
                };
                let record = |id| match &outcome {
                    Outcome::Applied(_) if *covers_level => round.record(&self.context, id, &Outcome::Applied(None)),
                    Outcome::Applied(Some(mutation)) if is_too_large_to_keep(round, mutation) => {
                        let partition = Partition::empty(mutation.partition.token, mutation.partition.key.clone());
                        round.record(&self.context, id, &Outcome::Applied(Some(Mutation { partition, ..*mutation })))
                    }
                    Outcome::Rejected(data, now_s) => {
                        let shown = Some(write.shown_part(data, *now_s))
                            .filter(|shown| shown.encode().len() <= SHOWN_BYTES_MAX);
                        round.record(&self.context, id, &Outcome::Rejected(shown.unwrap_or_default(), *now_s))
                    }
                    outcome => round.record(&self.context, id, outcome),
                };
                let mutations = mutation.into_iter().chain(request_id.map(record).transpose()?).collect();
                Ok(Decision::New(outcome, mutations))
            }
            Purpose::Append(append) => Ok(
                match (round.earlier_outcome(findings, None)?, append.mutation(command.table, &data, *ballot, *now_s)?)
                {
                    (Some(outcome), _) => Decision::Known(outcome),
                    (None, Some(mutation)) => Decision::New(Outcome::Applied(Some(mutation.clone())), vec![mutation]),
                    (None, None) => Decision::New(Outcome::Rejected(data, *now_s), Vec::new()),
                },
            ),

            Purpose::Count(updates) => self.add_up(round, findings, updates, data),
            Purpose::Read(..) | Purpose::Step(_) | Purpose::Finish => {
                Ok(Decision::New(Outcome::Rejected(data, *now_s), Vec::new()))
            }
        }
    }

    /// Adds the counter updates whose request ids are new to the shard that Paxos writes.
    fn add_up(
        &self,
        round: &Round,
        findings: &Findings,
        updates: &[Increment],
        mut data: ReadResult,
    ) -> Result<Decision, CqlError> {
        let Transaction { table, token, key, .. } = &*round.transaction;
        let mut increments = Increments::new(&Partition::empty(*token, key.clone()));
        let (mut mutations, mut seen) = (Vec::new(), BTreeSet::new());
        for Increment { update, request_id, .. } in updates {
            if findings.outcome(*request_id).is_none() && seen.insert(*request_id) {
                increments.add(update.clone());
                mutations.push(round.record(&self.context, *request_id, &Outcome::Applied(None))?);
                continue;
            }
            self.context.metrics.transactions.repeated.fetch_add(1, Ordering::Relaxed);
            if !round.setting.covers_level {
                increments.repeat(update);
            }
        }
        if mutations.is_empty() && round.setting.covers_level {
            return Ok(Decision::Known(Outcome::Applied(None)));
        }
        let (ballot, shard) = (round.setting.ballot, Bytes::from_static(PAXOS_SHARD));
        let (partition, _) = increments.apply(data.partitions.pop(), &shard, timestamp_us(ballot), None);
        let totals = Mutation { table: table.table, issue_stamp: ballot, partition };
        mutations.push(totals.clone());
        Ok(Decision::New(Outcome::Applied(Some(totals)), mutations))
    }

    /// Ends a transaction that has no outcome. If one of its proposals may still be decided, the error says "unknown".
    pub(super) fn fail(&self, transaction: Box<Transaction>, error: CqlError, turn: &mut WorkBatch) {
        let is_lock = matches!(transaction.purpose.action(), Some(Action::Lock { .. }));
        let error = match transaction.purpose {
            // A lock writes nothing that a client can see.
            _ if transaction.proposed.is_empty() || is_lock => error,
            Purpose::Write { .. } | Purpose::Step(_) => {
                CqlError::cas_write_unknown(transaction.serial(), 0, transaction.quorum)
            }
            _ => transaction.timeout(),
        };
        self.end(transaction, Err(error), turn);
    }

    /// Answers whoever waits for a transaction.
    pub(super) fn end(
        &self,
        mut transaction: Box<Transaction>,
        result: Result<Outcome, CqlError>,
        turn: &mut WorkBatch,
    ) {
        self.leave_queue(&mut transaction, turn);
        let keeps_gate = transaction.holds_gate && matches!(transaction.purpose.action(), Some(Action::Lock { .. }));
        if transaction.holds_gate && !keeps_gate {
            self.leave_gate(&transaction.place(), turn);
        }
        let (context, metrics) = (&*self.context, &self.context.metrics.transactions);
        match transaction.purpose {
            Purpose::Write { call, write, .. } => {
                let counter = match &result {
                    Ok(Outcome::Applied(_)) => &metrics.applied,
                    Ok(Outcome::Rejected(..)) => &metrics.not_applied,
                    Err(_) if transaction.proposed.is_empty() => &metrics.failed,
                    Err(_) => &metrics.unknown,
                };
                counter.fetch_add(1, Ordering::Relaxed);
                call.respond(
                    context,
                    result.and_then(|outcome| rows(&write, &outcome)).unwrap_or_else(ClientResponse::Error),
                );
            }
            Purpose::Count(increments) => {
                let result = result.map(|_| ());
                increments.into_iter().for_each(|increment| increment.call.end_part(context, result.clone()));
            }
            Purpose::Read(run, _) => {
                metrics.serial_reads.fetch_add(1, Ordering::Relaxed);
                let data = result.map(|outcome| match outcome {
                    Outcome::Rejected(data, _) => data.into(),
                    Outcome::Applied(_) => unreachable!("a read has data as its outcome"),
                });
                turn.ended.push(Ended::Read(run, data));
            }
            Purpose::Append(append) => append.end(result),
            Purpose::Step(step) => step.end(self, result.map(drop), keeps_gate, turn),
            Purpose::Finish => {}
        }
    }
}

fn rows(write: &ConditionalWrite, outcome: &Outcome) -> Result<ClientResponse, CqlError> {
    let (columns, page) = match outcome {
        Outcome::Applied(_) => write.result(None, 0)?,
        Outcome::Rejected(data, now_s) => write.result(Some(data), *now_s)?,
    };
    // The columns depend on the outcome, so PREPARE could not announce them.
    let metadata = RowsMetadata::Conditional(write.table().clone(), columns);
    Ok(ClientResponse::Rows { metadata, page, descriptions: ColumnMetadata::Full })
}
