//! Evaluates the requests of a round in order, and proposes their mutations together.
//!
//! Reads see the partition as it was before the round. Each write sees the writes before it, and has a later timestamp than they.
//! The timestamps lie between the ballot of the last decision and the ballot of this round.

use starling_coordinate::paxos::outcome::Outcome;
use starling_coordinate::paxos::{Findings, time_s};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::attempt::LaterNote;
use starling_message::{Ballot, Payload};
use starling_planted::Flaw;
use starling_storage::merge::merge_partition;
use starling_storage::model::{Mutation, Partition, ReadResult};

use super::ballots::STAMP_STEP;
use super::evaluation::{Basis, Decision};
use super::purpose::Purpose;
use super::riders::{Line, Verdict};
use super::round::{Round, Setting};
use super::shared_read::part_for;
use super::step::{Action, note_of};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::read::newer_data::retryable_if_newer;
use crate::coordinator::write::legs::{mutation_bytes_max, too_large};

/// Once a proposal has so many bytes, further writes wait for the next round. Each later prepare is answered with the proposal.
const PROPOSAL_BYTES_MAX: usize = 256 << 10;
/// A read that was answered with a larger proposal has it replaced.
const CARRIED_BYTES_MAX: usize = 64 << 10;

/// The state of a round's evaluation.
struct Sequence<'a> {
    findings: &'a Findings,
    is_clean: bool,
    /// The answer to the round's command.
    data: Option<ReadResult>,
    /// The timestamp of the next write.
    stamp: Ballot,
    /// The merged rows of the writes so far, if there are riders.
    written: Option<Partition>,
    /// The encoded mutations of the proposal.
    mutations: Vec<Payload>,
    size_bytes: usize,
    /// Whether a mutation changes more than the partition's lock.
    is_write: bool,
}

impl Proposer {
    /// Evaluates a round on the data of a quorum, after all earlier decided writes have reached a quorum.
    pub(super) fn decide(&self, mut round: Box<Round>, findings: &Findings, turn: &mut WorkBatch) {
        let is_clean = findings.is_clean();
        match note_of(findings) {
            Ok(Some(LaterNote::Locked(lock))) if round.transaction.purpose.waits_for(&lock) => {
                return self.wait_for_lock(round, lock, is_clean, turn);
            }
            // The leader's attempt has the lock already.
            Ok(Some(_)) if round.transaction.purpose.is_lock() => self.return_riders(&mut round.transaction),
            Ok(_) => {}
            Err(error) => return self.end_round(round, is_clean, Err(error), turn),
        }
        let data = round.setting.command.as_ref().map(|command| findings.data(command).ok_or(())).transpose();
        let Ok(data) = data else {
            return self.end_round(round, is_clean, Err(CqlError::Server("a replica's data is damaged".into())), turn);
        };
        let stamp = self.first_stamp(&round.setting, findings);
        let mut sequence = Sequence {
            findings,
            is_clean,
            data,
            stamp,
            written: None,
            mutations: Vec::new(),
            size_bytes: 0,
            is_write: false,
        };
        let outcome = loop {
            let result = match self.evaluate_next(&mut round.transaction, &round.setting, &mut sequence) {
                Ok(Some(Decision::New(outcome, _))) => break outcome,
                Ok(Some(Decision::Known(outcome))) => Ok(outcome),
                Err(error) => Err(retryable_if_newer(error)),
                Ok(Some(Decision::Outbid(timestamp))) => {
                    round.transaction.has_followed_data = self.outbid(&mut round.transaction, timestamp);
                    return self.begin_again(round.transaction, turn);
                }
                // The riders' rows have filled the answer.
                Ok(None) => {
                    round.transaction.is_alone = true;
                    self.release(&round, is_clean, turn);
                    return self.begin_again(round.transaction, turn);
                }
            };
            let Some(former) = round.transaction.hand_over() else {
                return self.end_round(round, is_clean, result, turn);
            };
            self.end_without_proposal(&round.setting, former, result, turn);
        };
        let is_in_proposal = !sequence.mutations.is_empty();
        self.evaluate_riders(&mut round, &mut sequence, turn);
        self.propose_sequence(round, sequence, (outcome, is_in_proposal), turn);
    }

    /// The timestamp of a round's first write. Riders whose timestamps would exceed the ballot wait for the next round.
    fn first_stamp(&self, Setting { first_stamp, ballot, .. }: &Setting, findings: &Findings) -> Ballot {
        if first_stamp == ballot || Flaw::SharedStampsOverlap.is_planted() {
            return *first_stamp;
        }
        // The watermark and the marks of change streams are held back to the second of a proposal's origin.
        let second = |stamp: Ballot| (time_s(stamp), self.context.clock.stamp_time.issued_s(stamp));
        let lowest = findings.last_ballot().saturating_add(STAMP_STEP).max(*first_stamp);
        (lowest..*ballot).find(|stamp| second(stamp - 1) == second(*ballot)).unwrap_or(*ballot)
    }

    /// Evaluates one request, and adds its mutations to the sequence. `None`: it has to wait for the next round.
    fn evaluate_next(
        &self,
        request: &mut Transaction,
        setting: &Setting,
        sequence: &mut Sequence<'_>,
    ) -> Result<Option<Decision>, CqlError> {
        let (is_read, own) = (request.purpose.is_read(), request.command.take());
        if !is_read && (sequence.stamp > setting.ballot || sequence.size_bytes >= PROPOSAL_BYTES_MAX) {
            return Ok(None);
        }
        let read = if !setting.is_shared {
            setting.command.as_ref().zip(sequence.data.take())
        } else if let Some((command, shared)) = own.as_ref().zip(setting.command.as_ref().zip(sequence.data.as_ref())) {
            let written = sequence.written.as_ref().filter(|_| !is_read && !Flaw::RiderMissesWrites.is_planted());
            let Some(part) = part_for(command, shared, written) else { return Ok(None) };
            Some((command, part))
        } else {
            None
        };
        let basis = Basis { setting, findings: sequence.findings, stamp: sequence.stamp, read };
        let mut decision = self.evaluate(request, basis)?;
        if let Decision::New(_, mutations) = &mut decision {
            self.add_mutations(request, std::mem::take(mutations), setting, sequence)?;
        }
        Ok(Some(decision))
    }

    /// Adds all mutations of a request to the sequence, or none.
    fn add_mutations(
        &self,
        request: &Transaction,
        mut mutations: Vec<Mutation>,
        setting: &Setting,
        sequence: &mut Sequence<'_>,
    ) -> Result<(), CqlError> {
        // The mutations of a committed transaction are final, and must not be refused.
        let (action, table) = (request.purpose.action(), &request.table);
        let is_final = matches!(action, Some(Action::Unlock { .. } | Action::Commit { .. }));
        let (before, max) = (sequence.mutations.len(), mutation_bytes_max(&self.context, table));
        for mutation in &mut mutations {
            if !is_final {
                self.context.watermark.date_deletions(&mut mutation.partition, table.options.gc_grace_s);
            }
            let encoded = mutation.encode();
            if !is_final && encoded.len() > max {
                sequence.mutations.truncate(before);
                return Err(too_large(encoded.len(), max));
            }
            sequence.size_bytes += encoded.len();
            sequence.mutations.push(Payload(encoded));
        }
        let changes_lock = matches!(action, Some(Action::Lock { .. } | Action::Unlock { .. }));
        sequence.is_write |= mutations.len() > usize::from(changes_lock && !Flaw::LockChangesVersion.is_planted());
        for mutation in mutations.into_iter().filter(|mutation| setting.is_shared && mutation.table == table.table) {
            match &mut sequence.written {
                Some(written) => merge_partition(written, mutation.partition),
                None => sequence.written = Some(mutation.partition),
            }
            if !Flaw::RidersShareStamp.is_planted() {
                sequence.stamp = sequence.stamp.saturating_add(STAMP_STEP);
            }
        }
        Ok(())
    }

    /// Evaluates the riders. Only the riders whose outcomes depend on the proposal stay in the round.
    fn evaluate_riders(&self, round: &mut Round, sequence: &mut Sequence<'_>, turn: &mut WorkBatch) {
        let (mut postponed, count) = (Line::new(), round.transaction.riders.len());
        for mut rider in std::mem::take(&mut round.transaction.riders) {
            let (before, has_seen_writes) =
                (sequence.mutations.len(), sequence.written.is_some() && !rider.purpose.is_read());
            let result = match self.evaluate_next(&mut rider, &round.setting, sequence) {
                Ok(Some(Decision::New(outcome, _))) => Ok(outcome),
                Err(error) => Err(retryable_if_newer(error)),
                Ok(Some(Decision::Known(outcome))) => {
                    self.repeat(&round.setting, rider, outcome, turn);
                    continue;
                }
                Ok(waits) => {
                    if let Some(Decision::Outbid(timestamp)) = waits {
                        rider.has_followed_data = self.outbid(&mut rider, timestamp);
                    }
                    postponed.push_back(rider);
                    continue;
                }
            };
            let is_in_proposal = sequence.mutations.len() > before;
            let holds_now = sequence.is_clean && !has_seen_writes || Flaw::RiderAnswersEarly.is_planted();
            if holds_now && !is_in_proposal {
                self.conclude_request(rider, result, turn);
            } else {
                rider.verdict = Some(Verdict { result, is_in_proposal });
                round.transaction.riders.push_back(rider);
            }
        }
        // The replicas have read for the postponed riders in vain.
        let served = count - postponed.len();
        postponed.iter_mut().for_each(|rider| rider.riders_max = rider.riders_max.min(2 * served + 8));
        self.return_to_line(&round.transaction, postponed);
    }

    /// Proposes the mutations of a round, unless its outcome holds without a proposal. `own` is the leader's outcome, and says
    /// whether the leader has mutations.
    fn propose_sequence(
        &self,
        mut round: Box<Round>,
        sequence: Sequence<'_>,
        own: (Outcome, bool),
        turn: &mut WorkBatch,
    ) {
        let Sequence { findings, is_clean, mutations, is_write, .. } = sequence;
        if mutations.is_empty() && is_clean && !round.transaction.purpose.always_proposes() {
            self.release(&round, true, turn);
            self.replace_large_proposal(&round.transaction, findings, turn);
            return self.end(round.transaction, Ok(own.0), turn);
        }
        let datacenter = round.transaction.datacenter.clone();
        let proposal = findings.propose_encoded(round.setting.ballot, datacenter, mutations, is_write);
        match self.dispatcher.prepare_write(&round.setting.cluster, proposal, round.origin()) {
            Ok(proposal) => self.propose_own(round, proposal, own, turn),
            Err(_) if self.single_out_refused_writes(&mut round, &own.0) => {
                self.release(&round, is_clean, turn);
                self.begin_again(round.transaction, turn);
            }
            Err(error) => self.end_round(round, is_clean, Err(error), turn),
        }
    }

    /// Queues a round that replaces a large finished proposal by an empty one. The reader does not wait for that round, so it also
    /// succeeds while the replicas cannot write.
    fn replace_large_proposal(&self, reader: &Transaction, findings: &Findings, turn: &mut WorkBatch) {
        if findings.proposal_bytes() <= CARRIED_BYTES_MAX || Flaw::LargeProposalStays.is_planted() {
            return;
        }
        let (Transaction { table, token, key, datacenter, .. }, now_ms) = (reader, self.dispatcher.now_ms());
        if !self.replaced_proposals.is_recent(*token, now_ms) {
            self.replaced_proposals.note(*token, now_ms);
            let deadline_ms = self.dispatcher.write_deadline_ms();
            let mut replacing = Transaction::new(table.clone(), *token, key.clone(), Purpose::Finish, deadline_ms);
            replacing.datacenter.clone_from(datacenter);
            self.enqueue(replacing, turn);
        }
    }

    /// Makes the writes that a view refuses run alone, so that they fail no other write. Returns whether a rider is among them, and
    /// the leader is not.
    fn single_out_refused_writes(&self, round: &mut Round, own: &Outcome) -> bool {
        let (origin, cluster) = (round.origin(), &round.setting.cluster);
        let is_refused = |outcome: &Outcome| match outcome {
            Outcome::Applied(Some(mutation)) => {
                self.dispatcher.prepare_write(cluster, Payload(mutation.encode()), origin).is_err()
            }
            _ => false,
        };
        for rider in &mut round.transaction.riders {
            rider.is_alone =
                rider.verdict.as_ref().is_some_and(|verdict| verdict.result.as_ref().is_ok_and(is_refused));
        }
        round.transaction.riders.iter().any(|rider| rider.is_alone) && !is_refused(own)
    }

    /// Ends a round that has proposed nothing, and its leader.
    fn end_round(&self, round: Box<Round>, is_clean: bool, known: Result<Outcome, CqlError>, turn: &mut WorkBatch) {
        self.release(&round, is_clean, turn);
        let Round { transaction, setting, .. } = *round;
        self.end_without_proposal(&setting, transaction, known, turn);
    }

    /// Ends a request with an error, or with the outcome of an earlier proposal.
    fn end_without_proposal(
        &self,
        setting: &Setting,
        request: Box<Transaction>,
        known: Result<Outcome, CqlError>,
        turn: &mut WorkBatch,
    ) {
        match known {
            Ok(outcome) => self.repeat(setting, request, outcome, turn),
            Err(error) => self.fail(request, error, turn),
        }
    }
}
