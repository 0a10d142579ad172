//! A step that collects its promises while the step before it still runs, and so saves a round trip. It proposes nothing until it is
//! continued. A promise may be of any age: the replicas refuse the proposal if they have promised a higher ballot since.

use std::sync::Arc;

use parking_lot::Mutex;
use starling_coordinate::paxos::Findings;
use starling_planted::Flaw;

use super::purpose::Purpose;
use super::round::Round;
use super::step::{AfterStep, StepResult};
use super::{Proposer, Transaction};
use crate::coordinator::dispatcher::turn::WorkBatch;

/// The handle of such a step. It must be continued or cancelled, because the step holds its partition's queue.
#[derive(Clone)]
pub(super) struct EarlyStep(Arc<Mutex<State>>);

enum State {
    Preparing,
    /// The step has its promises.
    Prepared(Box<Round>, Findings),
    /// The step has failed before it was continued.
    Failed(Box<StepResult>),
    /// The step has this continuation, and at least until this monotonic time, in milliseconds.
    Continued(AfterStep, u64),
    Cancelled,
}

impl EarlyStep {
    /// Returns the handle, and the request that the caller has to start. `step` makes a step's request from its continuation.
    pub fn new(step: impl FnOnce(AfterStep) -> Box<Transaction>) -> (EarlyStep, Box<Transaction>) {
        let early = EarlyStep(Arc::new(Mutex::new(State::Preparing)));
        let handle = early.clone();
        let mut transaction = step(Box::new(move |this, ended, turn| {
            let mut state = handle.0.lock();
            match std::mem::replace(&mut *state, State::Cancelled) {
                State::Continued(then, _) => {
                    drop(state);
                    then(this, ended, turn);
                }
                State::Preparing => *state = State::Failed(Box::new(ended)),
                _ => {}
            }
        }));
        if let Purpose::Step(step) = &mut transaction.purpose {
            step.early = Some(early.clone());
        }
        (early, transaction)
    }

    /// Lets the step propose, and gives it at least until `deadline_ms`.
    pub fn go_on(self, proposer: &Proposer, then: AfterStep, deadline_ms: u64, turn: &mut WorkBatch) {
        let mut state = self.0.lock();
        if let State::Failed(_) = *state
            && let State::Failed(ended) = std::mem::replace(&mut *state, State::Cancelled)
        {
            drop(state);
            return then(proposer, *ended, turn);
        }
        let before = std::mem::replace(&mut *state, State::Continued(then, deadline_ms));
        drop(state);
        if let State::Prepared(round, findings) = before {
            proposer.on_prepared(round, findings, turn);
        }
    }

    /// Ends the step without a proposal.
    pub fn cancel(self, proposer: &Proposer, turn: &mut WorkBatch) {
        let before = std::mem::replace(&mut *self.0.lock(), State::Cancelled);
        if let State::Prepared(round, findings) = before {
            proposer.on_prepared(round, findings, turn);
        }
    }
}

impl Proposer {
    /// Continues a round whose promises show all earlier proposals applied, unless its step has to wait.
    pub(super) fn on_prepared(&self, mut round: Box<Round>, findings: Findings, turn: &mut WorkBatch) {
        let early = if let Purpose::Step(step) = &round.transaction.purpose { step.early.clone() } else { None };
        let Some(early) = early.filter(|_| !Flaw::EarlyStepDoesNotWait.is_planted()) else {
            return self.repair_and_decide(round, findings, turn);
        };
        let mut state = early.0.lock();
        match *state {
            State::Preparing => *state = State::Prepared(round, findings),
            State::Continued(_, deadline_ms) => {
                drop(state);
                round.transaction.deadline_ms = round.transaction.deadline_ms.max(deadline_ms);
                self.repair_and_decide(round, findings, turn);
            }
            _ => {
                drop(state);
                self.cancel_round(round, &findings, turn);
            }
        }
    }
}
