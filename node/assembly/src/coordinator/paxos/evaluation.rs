//! Evaluates one request on the data that its round has read.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_catalog::schema::Companion;
use starling_coordinate::counter::{Increments, PAXOS_SHARD};
use starling_coordinate::paxos::outcome::{self, Outcome};
use starling_coordinate::paxos::{Fate, Findings, timestamp_us};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Ballot;
use starling_query::plan::{ConditionalWrite, Verdict};
use starling_storage::model::{Mutation, Partition, ReadCommand, ReadResult};
use starling_storage::packed::PackedRead;

use super::purpose::{Increment, Purpose};
use super::round::Setting;
use super::{Proposer, Transaction};
use crate::coordinator::call::ClientCall;
use crate::coordinator::read::serial_page::Version;
use crate::shared::context::Context;
use crate::shared::workloads::work::READ_BYTE_NS;

/// Maximum size of the values that are stored with the request id of a false condition, in bytes. If they are larger, a retry
/// answers only that the write was not applied.
const SHOWN_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a mutation that is kept with its request id, in bytes, so that a retry can write it at the client's level.
pub(super) const KEPT_MUTATION_BYTES_MAX: usize = 1 << 20;

/// The inputs of a request's evaluation.
pub(super) struct Basis<'a> {
    pub setting: &'a Setting,
    pub findings: &'a Findings,
    /// The timestamp of the request's write.
    pub stamp: Ballot,
    /// The request's command, and its answer.
    pub read: Option<(&'a ReadCommand, ReadResult)>,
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

impl Transaction {
    /// The mutation that stores an outcome under a request id.
    fn record(
        &self,
        context: &Context,
        (request_id, ballot): (u128, Ballot),
        outcome: &Outcome,
    ) -> Result<Mutation, CqlError> {
        let table = self
            .table
            .companion(Companion::Requests)
            .ok_or_else(|| CqlError::Server("a companion table is missing".into()))?;
        let mut record = outcome.write(&outcome::slot(table, self.token, &self.key, request_id), ballot);
        context.clock.stamp_time.expire_by_wall_clock(&mut record);
        Ok(record)
    }

    /// The origin and the outcome of this request's earlier proposal, if one was decided.
    pub(super) fn decided_proposal(&self, findings: &Findings) -> Result<Option<&(Ballot, Outcome)>, CqlError> {
        let with_fate = |fate| self.proposed.iter().find(move |(origin, _)| findings.fate(*origin) == fate);
        match with_fate(Fate::Decided) {
            None if with_fate(Fate::Unknown).is_some() => {
                Err(CqlError::cas_write_unknown(self.serial(), 0, self.quorum))
            }
            decided => Ok(decided),
        }
    }

    /// The outcome of an earlier attempt at this conditional write, if one has taken effect.
    fn earlier_outcome(&self, findings: &Findings, request_id: Option<u128>) -> Result<Option<Outcome>, CqlError> {
        let Some(request_id) = request_id else {
            return Ok(self.decided_proposal(findings)?.map(|(_, outcome)| outcome.clone()));
        };
        let damaged = || CqlError::Server("the stored outcome of the request is damaged".into());
        findings.outcome(request_id).map(|stored| Outcome::decode(stored).ok_or_else(damaged)).transpose()
    }
}

/// Whether a write's outcome is stored without the contents of its mutation. Older releases would take that for a write of nothing.
fn is_too_large_to_keep(setting: &Setting, mutation: &Mutation) -> bool {
    setting.cluster.metadata.format_version.number() >= 7 && mutation.encode().len() > KEPT_MUTATION_BYTES_MAX
}

/// Charges the data that a conditional write has read to its role. Each replica reads the data, and the coordinator decodes it.
fn charge_read(call: &ClientCall, setting: &Setting, data: ReadResult) -> ReadResult {
    let Some(account) = &call.account else { return data };
    let data = PackedRead::from(data);
    account.charge((setting.live_replicas.len() as u64 + 1) * data.size_bytes() as u64 * READ_BYTE_NS);
    data.result
}

impl Proposer {
    pub(super) fn evaluate(&self, request: &mut Transaction, mut basis: Basis<'_>) -> Result<Decision, CqlError> {
        let Basis { setting, findings, stamp, .. } = basis;
        if let Transaction { purpose: Purpose::Read(run, _), table, key, .. } = request {
            run.note_version(Version { key: key.clone(), table: table.table, last_write: findings.last_write() });
        }
        if request.purpose.action().is_some() {
            return self.evaluate_step(request, basis);
        }
        let Some((command, data)) = basis.read.take() else {
            return Ok(Decision::New(Outcome::Applied(None), Vec::new()));
        };
        if matches!(request.purpose, Purpose::Append(_) | Purpose::Count(_))
            && !request.has_followed_data
            && let Some(timestamp) = self.newer_than_ballot(&request.table, stamp, &data)
        {
            return Ok(Decision::Outbid(timestamp));
        }
        let now_s = request.purpose.now_s().unwrap_or(setting.clock_s);
        match &request.purpose {
            Purpose::Write { call, write, request_id, .. } => {
                self.evaluate_write(request, (write, *request_id), &basis, (command, charge_read(call, setting, data)))
            }
            Purpose::Append(append) => Ok(
                match (request.earlier_outcome(findings, None)?, append.mutation(command.table, &data, stamp, now_s)?) {
                    (Some(outcome), _) => Decision::Known(outcome),
                    (None, Some(mutation)) => Decision::New(Outcome::Applied(Some(mutation.clone())), vec![mutation]),
                    (None, None) => Decision::New(Outcome::Rejected(data, now_s), Vec::new()),
                },
            ),
            Purpose::Count(updates) => self.add_up(request, &basis, updates, data),
            Purpose::Read(..) | Purpose::Step(_) | Purpose::Finish => {
                Ok(Decision::New(Outcome::Rejected(data, now_s), Vec::new()))
            }
        }
    }

    fn evaluate_write(
        &self,
        request: &Transaction,
        (write, request_id): (&ConditionalWrite, Option<u128>),
        Basis { setting, findings, stamp, .. }: &Basis<'_>,
        (command, data): (&ReadCommand, ReadResult),
    ) -> Result<Decision, CqlError> {
        if let Some(outcome) = request.earlier_outcome(findings, request_id)? {
            return Ok(Decision::Known(outcome));
        }
        let now_s = request.purpose.now_s().unwrap_or(setting.clock_s);
        let verdict = write.evaluate_as_of((&data, command.now_s), *stamp, now_s, setting.clock_s)?;
        // Data that is still later after one restart is from a concurrent plain write, which may win.
        if let Verdict::Apply(Some(mutation)) = &verdict
            && let Some(timestamp) = self.hiding_timestamp(&request.table, data.partitions.iter(), mutation)?
            && !request.has_followed_data
        {
            return Ok(Decision::Outbid(timestamp));
        }
        let (outcome, mutation) = match verdict {
            Verdict::Apply(mutation) => {
                let mut mutation = mutation.map(|mutation| Mutation { table: command.table, ..mutation });
                // The proposal and a hint must have the same bytes, or a change stream would have the write twice.
                if let Some(Mutation { partition, .. }) = &mut mutation {
                    self.context.watermark.date_deletions(partition, request.table.options.gc_grace_s);
                }
                (Outcome::Applied(mutation.clone()), mutation)
            }
            Verdict::Reject => (Outcome::Rejected(data, command.now_s), None),
        };
        let store = |id, outcome: &Outcome| request.record(&self.context, (id, setting.ballot), outcome);
        let record = |id| match &outcome {
            Outcome::Applied(_) if setting.covers_level => store(id, &Outcome::Applied(None)),
            Outcome::Applied(Some(mutation)) if is_too_large_to_keep(setting, mutation) => {
                let partition = Partition::empty(mutation.partition.token, mutation.partition.key.clone());
                store(id, &Outcome::Applied(Some(Mutation { partition, ..*mutation })))
            }
            Outcome::Rejected(data, now_s) => {
                let shown =
                    Some(write.shown_part(data, *now_s)).filter(|shown| shown.encode().len() <= SHOWN_BYTES_MAX);
                store(id, &Outcome::Rejected(shown.unwrap_or_default(), *now_s))
            }
            outcome => store(id, outcome),
        };
        let mutations = mutation.into_iter().chain(request_id.map(record).transpose()?).collect();
        Ok(Decision::New(outcome, mutations))
    }

    /// Adds the counter updates whose request ids are new to the shard that Paxos writes.
    fn add_up(
        &self,
        request: &Transaction,
        Basis { setting, findings, .. }: &Basis<'_>,
        updates: &[Increment],
        mut data: ReadResult,
    ) -> Result<Decision, CqlError> {
        let (Transaction { table, token, key, .. }, ballot) = (request, setting.ballot);
        let mut increments = Increments::new(&Partition::empty(*token, key.clone()));
        let (mut mutations, mut seen) = (Vec::new(), BTreeSet::new());
        for Increment { update, request_id, .. } in updates {
            if findings.outcome(*request_id).is_none() && seen.insert(*request_id) {
                increments.add(update.clone());
                mutations.push(request.record(&self.context, (*request_id, ballot), &Outcome::Applied(None))?);
                continue;
            }
            self.context.metrics.transactions.repeated.fetch_add(1, Ordering::Relaxed);
            if !setting.covers_level {
                increments.repeat(update);
            }
        }
        if mutations.is_empty() && setting.covers_level {
            return Ok(Decision::Known(Outcome::Applied(None)));
        }
        let shard = Bytes::from_static(PAXOS_SHARD);
        let (partition, _) = increments.apply(data.partitions.pop(), &shard, timestamp_us(ballot), None);
        let totals = Mutation { table: table.table, issue_stamp: ballot, partition };
        mutations.push(totals.clone());
        Ok(Decision::New(Outcome::Applied(Some(totals)), mutations))
    }
}
