//! The rounds of which an [`attempt`](super::attempt) at a transaction consists.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::{Companion, Table, TableRole};
use starling_coordinate::paxos::outcome::Outcome;
use starling_coordinate::paxos::{Findings, Slot, note};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Ballot;
use starling_message::attempt::{Commit, Decided, LATER_NOTES_SINCE, LaterLock, LaterNote};
use starling_ordering::time::Stamp;
use starling_planted::Flaw;
use starling_query::plan::transaction::{BoundTransaction, Effects, Reading};
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::{Mutation, ReadCommand, ReadResult, TableRef};

use super::attempt::result::stored_result;
use super::early_step::EarlyStep;
use super::evaluation::{Basis, Decision};
use super::open_round::OpenRound;
use super::purpose::Purpose;
use super::round::Setting;
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::shared::traces::TraceKey;

/// For how many seconds an abort is kept beyond the lock's deadline. A coordinator that was frozen for longer has passed its deadline.
const ABORT_KEPT_S: i64 = 600;

/// The operation that a step performs on its partition.
pub(super) enum Action {
    /// A serial read. Without a command, it only finds the last write.
    Read(Option<ReadCommand>),
    /// Takes the lock, unless the attempt has it already, and reads.
    Lock { lock: LaterLock, command: Option<ReadCommand>, request_id: Option<u128> },
    /// Stores a commit or an abort, unless the attempt is decided.
    Decide { lock: LaterLock, commit: Option<Commit> },
    /// Writes the mutations and the commit at a deciding partition. Only the round with this ballot may propose them.
    Commit { ballot: Ballot, mutations: Vec<Mutation> },
    /// Ends the open round of an attempt at its deciding partition, and reads the slot of its commit. The ballot has to exceed `ballot_max`.
    Fence { commit: Slot, ballot_max: Ballot },
    /// Writes the mutations and unlocks, if the attempt still holds the lock. The ballot has to exceed `stamp`.
    Unlock { attempt: u128, stamp: Stamp, mutations: Vec<Mutation>, is_recovery: bool },
    /// A whole transaction on this partition. `now_s` is the client's time for TTLs, if it has sent one.
    Whole { bound: Arc<BoundTransaction>, request_id: Option<u128>, now_s: Option<i64> },
}

/// The partition's state, as the last round of a step has read it.
pub(super) struct Seen {
    /// The incarnation that the round has used.
    pub table: TableRef,
    pub ballot: Ballot,
    pub last_write: Ballot,
    /// The decision, or the lock before the step.
    pub note: Option<LaterNote>,
    pub data: Option<ReadResult>,
    /// The encoded result of an earlier attempt with the same request id.
    pub stored: Option<Bytes>,
    /// See [`Setting::covers_level`].
    pub covers_level: bool,
    /// The result of a transaction that ran in one round. `None` if its reads need more than one command.
    pub effects: Option<Effects>,
    /// Whether the step has done nothing, because it may not wait for another attempt's lock.
    pub is_blocked: bool,
    /// Whether a step that locks has ended because it has got the gate.
    pub has_gate: bool,
    /// Whether a step that commits has done so. Otherwise the commit can never be decided.
    pub has_committed: bool,
    /// The round of a step that has not locked yet.
    pub open: Option<OpenRound>,
}

impl Seen {
    /// The state that a round has found.
    pub fn of(
        step: &Step,
        table: TableRef,
        (setting, findings): (&Setting, &Findings),
        data: Option<ReadResult>,
    ) -> Result<Seen, CqlError> {
        Ok(Seen {
            ballot: setting.ballot,
            last_write: findings.last_write(),
            note: note_of(findings)?,
            data,
            stored: step.request_id().and_then(|id| findings.outcome(id)).cloned(),
            covers_level: setting.covers_level,
            is_blocked: false,
            ..Seen::blocked(table, None)
        })
    }

    /// The decision about an attempt, after a step on that decision.
    pub fn decision_for(&self, lock: &LaterLock) -> Decided<'_> {
        self.note.as_ref().map_or(Decided::NotYet, |note| note.decision_for(lock))
    }

    /// Whether the step has found a lock of this attempt.
    pub fn is_locked_by(&self, attempt: u128) -> bool {
        matches!(&self.note, Some(LaterNote::Locked(lock)) if lock.attempt == attempt)
    }

    /// The result of a step that has ended at this lock, or at the gate.
    pub fn blocked(table: TableRef, lock: Option<LaterLock>) -> Seen {
        Seen {
            table,
            ballot: 0,
            last_write: 0,
            note: lock.map(LaterNote::Locked),
            data: None,
            stored: None,
            covers_level: true,
            effects: None,
            is_blocked: true,
            has_gate: false,
            has_committed: false,
            open: None,
        }
    }
}

pub(super) type StepResult = Result<Seen, CqlError>;

pub(super) type AfterStep = Box<dyn FnOnce(&Proposer, StepResult, &mut WorkBatch) + Send>;

pub(super) struct Step {
    pub action: Action,
    pub trace: Option<TraceKey>,
    /// Whether the step waits for another attempt's lock. Otherwise it ends as [blocked](Seen::is_blocked).
    pub waits: bool,
    /// Whether the step's errors are those of a write, even if it reads.
    pub is_part_of_write: bool,
    /// Whether the step waits at a gate while its attempt holds other gates.
    pub has_other_gates: bool,
    pub early: Option<EarlyStep>,
    /// A step that locks leaves its round [open](OpenRound) if the ballot is at most this.
    pub open_until: Option<Ballot>,
    pub seen: Option<Seen>,
    /// The effects of each proposal of a whole transaction, by its origin.
    proposed: Vec<(Ballot, Effects)>,
    pub then: AfterStep,
}

impl Step {
    pub fn new(action: Action, trace: Option<TraceKey>, then: AfterStep) -> Step {
        Step {
            action,
            trace,
            waits: true,
            is_part_of_write: false,
            has_other_gates: false,
            early: None,
            open_until: None,
            seen: None,
            proposed: Vec::new(),
            then,
        }
    }

    /// The request that runs this step on a partition.
    pub fn at(
        self,
        table: Arc<Table>,
        (token, key): (Token, Bytes),
        level: ConsistencyLevel,
        deadline_ms: u64,
    ) -> Box<Transaction> {
        let ballot_min = match self.action {
            // The partition's next write must get a later timestamp, whatever this node's clock shows.
            Action::Unlock { stamp, .. } if !Flaw::ApplyBelowStamp.is_planted() => stamp.saturating_add(2),
            Action::Fence { ballot_max, .. } => ballot_max.saturating_add(1),
            _ => 0,
        };
        let mut transaction = Transaction::new(table, token, key, Purpose::Step(Box::new(self)), deadline_ms);
        (transaction.level, transaction.ballot_min) = (level, ballot_min);
        transaction
    }

    pub fn request_id(&self) -> Option<u128> {
        match self.action {
            Action::Lock { request_id, .. } | Action::Whole { request_id, .. } => request_id,
            _ => None,
        }
    }

    /// The read that travels with the prepare. `now_s` is the time as of which a whole transaction reads.
    pub fn read_command(&self, now_s: i64) -> Option<ReadCommand> {
        match &self.action {
            Action::Read(command) | Action::Lock { command, .. } => command.clone(),
            Action::Whole { bound, .. } => Reading::new(bound, now_s).next_command(0),
            Action::Fence { commit, .. } => Some(commit.read_command()),
            Action::Decide { .. } | Action::Commit { .. } | Action::Unlock { .. } => None,
        }
    }

    pub fn end(self, proposer: &Proposer, result: Result<(), CqlError>, turn: &mut WorkBatch) {
        let Step { seen, then, .. } = self;
        let result = result.map(|()| seen.expect("a step succeeds only after a round has evaluated it"));
        proposer.dispatcher.pause(0, turn, move |this, turn| then(&this.proposer, result, turn));
    }
}

fn damaged<E>(_: E) -> CqlError {
    CqlError::Server("the lock or the decision of a transaction is damaged".into())
}

pub(super) fn note_of(findings: &Findings) -> Result<Option<LaterNote>, CqlError> {
    findings.later_note().map_err(damaged)
}

/// The partition of a step, during one round.
struct Site<'a> {
    request: &'a Transaction,
    setting: &'a Setting,
}

impl Site<'_> {
    fn slot(&self) -> Result<Slot, CqlError> {
        let Transaction { table, token, key, .. } = self.request;
        let table = table.companion(Companion::Paxos).ok_or(()).map_err(damaged)?;
        Ok(Slot { table, token: *token, key: key.clone() })
    }

    /// The mutation that replaces the note. `expires_at_s` is in seconds since 1970, and does not apply to a lock.
    fn write_note(&self, note: Option<LaterNote>, expires_at_s: i64) -> Result<Mutation, CqlError> {
        let (is_decision, role) = (matches!(note, Some(LaterNote::Decided { .. })), self.request.table.role());
        debug_assert_eq!(is_decision, role == TableRole::Decisions, "locks and decisions have separate tables");
        note::replace(&self.slot()?, self.setting.ballot, note, expires_at_s).map_err(damaged)
    }

    /// While the cluster may have older nodes, a read lock is stored as a write lock.
    fn write_lock(&self, mut lock: LaterLock) -> Result<Mutation, CqlError> {
        lock.is_read_lock &= self.setting.cluster.metadata.format_version >= LATER_NOTES_SINCE;
        self.write_note(Some(LaterNote::Locked(lock)), 0)
    }
}

impl Proposer {
    /// Evaluates a step on the state of a quorum. No other attempt's lock is in its way.
    pub(super) fn evaluate_step(&self, request: &mut Transaction, basis: Basis<'_>) -> Result<Decision, CqlError> {
        let Basis { setting, findings, stamp, read } = basis;
        let Purpose::Step(step) = &request.purpose else { unreachable!("the caller has matched the purpose") };
        let (command, data) = read.unzip();
        let mut seen = Seen::of(step, request.table.table, (setting, findings), data)?;
        let site = Site { request, setting };
        let only = |mutations: Option<Mutation>| Decision::New(Outcome::Applied(None), mutations.into_iter().collect());
        let decision = match &step.action {
            Action::Read(_) | Action::Fence { .. } => only(None),
            Action::Commit { ballot, mutations } => {
                let is_decided = request.decided_proposal(findings)?.is_some();
                let proposes = !is_decided && (*ballot == setting.ballot || Flaw::CommitInLaterRound.is_planted());
                seen.has_committed = is_decided || proposes;
                match is_decided {
                    true => Decision::Known(Outcome::Applied(None)),
                    false => {
                        Decision::New(Outcome::Applied(None), if proposes { mutations.clone() } else { Vec::new() })
                    }
                }
            }
            Action::Lock { lock, .. } => only(seen.note.is_none().then(|| site.write_lock(lock.clone())).transpose()?),
            Action::Decide { lock, .. } if seen.decision_for(lock) != Decided::NotYet => only(None),
            Action::Decide { lock, commit } => {
                only(Some(self.new_decision(&site, lock, commit.as_ref(), &mut seen)?))
            }
            Action::Unlock { attempt, stamp, mutations, is_recovery } => {
                debug_assert!(*stamp > 0 || mutations.is_empty(), "only a committed attempt writes");
                debug_assert!(
                    seen.ballot > *stamp || Flaw::ApplyBelowStamp.is_planted(),
                    "the next write must be later"
                );
                self.evaluate_unlock(&site, (*attempt, *is_recovery), mutations, &seen)?
            }
            Action::Whole { .. } if seen.stored.is_some() => Decision::Known(Outcome::Applied(None)),
            Action::Whole { bound, request_id, .. } => match request.decided_proposal(findings)? {
                Some((decided, outcome)) => {
                    let proposed = step.proposed.iter().find(|(origin, _)| origin == decided);
                    seen.effects = proposed.map(|(_, effects)| effects.clone());
                    Decision::Known(outcome.clone())
                }
                None => self.evaluate_whole(&site, (bound, *request_id), (command, stamp), &mut seen)?,
            },
        };
        if let Purpose::Step(step) = &mut request.purpose {
            step.proposed.extend(seen.effects.iter().map(|effects| (seen.ballot, effects.clone())));
            step.seen = Some(seen);
        }
        Ok(decision)
    }

    /// A commit expires at once. It is purged when the watermark has passed the deadline, which any lock of the attempt prevents.
    fn new_decision(
        &self,
        site: &Site<'_>,
        lock: &LaterLock,
        commit: Option<&Commit>,
        seen: &mut Seen,
    ) -> Result<Mutation, CqlError> {
        let clock = &self.context.clock;
        // The promises may be so recent that an abort has been purged.
        let is_late = clock.stamp_now() > lock.deadline || self.dispatcher.now_ms() >= site.request.deadline_ms;
        if commit.is_some() && is_late && !Flaw::CommitAfterDeadline.is_planted() {
            return Err(site.request.timeout());
        }
        let until_s = clock.stamp_time.issued_s(lock.deadline.max(seen.ballot)) + 1;
        let attempt = (lock.attempt != lock.decision_key).then_some(lock.attempt);
        seen.note = Some(LaterNote::Decided { attempt, commit: commit.cloned() });
        site.write_note(seen.note.clone(), if commit.is_some() { until_s } else { until_s + ABORT_KEPT_S })
    }

    fn evaluate_unlock(
        &self,
        site: &Site<'_>,
        (attempt, is_recovery): (u128, bool),
        mutations: &[Mutation],
        seen: &Seen,
    ) -> Result<Decision, CqlError> {
        let written = mutations.iter().find(|mutation| mutation.table == seen.table).cloned();
        let unlocked = || site.write_note(None, self.context.clock.stamp_time.issued_s(seen.ballot) + 1);
        match seen.note {
            _ if seen.is_locked_by(attempt) => {
                Ok(Decision::New(Outcome::Applied(written), mutations.iter().cloned().chain([unlocked()?]).collect()))
            }
            // That removes a lock that is still undecided, or that a replica has kept because it has missed the unlock.
            None if is_recovery || written.is_none() => Ok(Decision::New(Outcome::Applied(None), vec![unlocked()?])),
            _ => Ok(Decision::Known(Outcome::Applied(written.filter(|_| !is_recovery)))),
        }
    }

    fn evaluate_whole(
        &self,
        Site { request, setting }: &Site<'_>,
        (bound, request_id): (&Arc<BoundTransaction>, Option<u128>),
        (command, stamp): (Option<&ReadCommand>, Stamp),
        seen: &mut Seen,
    ) -> Result<Decision, CqlError> {
        let (table, now_s) = (&request.table, request.purpose.now_s().unwrap_or(setting.clock_s));
        let mut reading = Reading::new(bound, command.map_or(now_s, |command| command.now_s));
        seen.data.take().map_or(Ok(()), |data| reading.feed(0, data))?;
        if reading.next_command(0).is_some() {
            return Ok(Decision::New(Outcome::Applied(None), Vec::new()));
        }
        let mut effects = bound.evaluate(&reading, stamp, now_s, setting.clock_s)?;
        let mut mutation = effects.mutations.pop().map(|(_, mutation)| Mutation { table: seen.table, ..mutation });
        if let Some(mutation) = &mut mutation {
            let hiding = self.hiding_timestamp(table, reading.data(0), mutation)?;
            if let Some(timestamp) = hiding.filter(|_| !request.has_followed_data) {
                return Ok(Decision::Outbid(timestamp));
            }
            self.context.watermark.date_deletions(&mut mutation.partition, table.options.gc_grace_s);
        }
        let kept = mutation.as_slice().iter().filter(|_| !setting.covers_level);
        let record = request_id
            .map(|id| stored_result(&self.context, (table, bound), (id, setting.ballot), &effects, kept))
            .transpose()?;
        seen.effects = Some(effects);
        Ok(Decision::New(Outcome::Applied(mutation.clone()), mutation.into_iter().chain(record).collect()))
    }
}
