//! A proposal for a table with materialized views is made only after its entries are written, because any later round may finish it.

use starling_coordinate::paxos::outcome::Outcome;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Proposal;
use starling_planted::{Bug, is_planted};
use starling_query::plan::TableMutation;
use starling_ring::ConsistencyLevel::{LocalQuorum, Quorum};
use starling_storage::model::Mutation;

use super::Proposer;
use super::round::Round;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::write::AfterWrite;
use crate::coordinator::write::entries::{EntryLevel, EntryWrite};

impl Round {
    /// The entries of this round's own mutations.
    pub fn entries_of(&self, mutations: &[Mutation]) -> Result<Vec<TableMutation>, CqlError> {
        let entries = self
            .setting
            .cluster
            .entries_of(mutations.iter().filter(|_| !is_planted(Bug::ProposeWithoutEntries)), None)?;
        entries.refusal.map_or(Ok(entries.mutations), Err)
    }

    /// A serial read can show the write as soon as the voters have accepted it, so the entries need their quorum too.
    fn entry_level(&self) -> EntryLevel {
        let quorum = if self.transaction.datacenter.is_some() { LocalQuorum } else { Quorum };
        if self.setting.covers_level {
            EntryLevel::Client(quorum)
        } else {
            EntryLevel::Both(quorum, self.transaction.level)
        }
    }
}

impl Proposer {
    /// Proposes the round's own outcome after its entries.
    pub(super) fn propose_own(
        &self,
        round: Box<Round>,
        proposal: Proposal,
        outcome: Outcome,
        entries: Vec<TableMutation>,
        turn: &mut WorkBatch,
    ) {
        let write = EntryWrite {
            entries,
            level: round.entry_level(),
            deadline_ms: round.transaction.deadline_ms,
            trace: round.trace(),
        };
        let propose = move |this: &Proposer, mut round: Box<Round>, turn: &mut WorkBatch| {
            if !proposal.mutations.is_empty() {
                round.transaction.proposed.push((round.setting.ballot, outcome.clone()));
            }
            this.propose(round, proposal, Some(outcome), turn);
        };
        if write.entries.is_empty() {
            return propose(self, round, turn);
        }
        let then: AfterWrite = Box::new(|this, written, turn| match written {
            Ok(()) => propose(&this.proposer, round, turn),
            Err(error) => this.proposer.give_up_round(*round, error, turn),
        });
        self.dispatcher.write_entries(write, turn, then);
    }

    /// Proposes again what an earlier round has left. That round may not have known a view.
    pub(super) fn propose_again(&self, round: Box<Round>, proposal: Proposal, turn: &mut WorkBatch) {
        let entries = match round
            .setting
            .cluster
            .late_entries(&self.context, proposal.mutations.iter().map(|mutation| &mutation.0))
        {
            Ok(entries) if entries.is_empty() => return self.propose(round, proposal, None, turn),
            Ok(entries) => entries,
            Err(error) => return self.give_up_round(*round, error, turn),
        };
        let write = EntryWrite {
            entries,
            level: EntryLevel::Available,
            deadline_ms: round.transaction.deadline_ms,
            trace: round.trace(),
        };
        let then: AfterWrite = Box::new(|this, written, turn| match written {
            Ok(()) => this.proposer.propose(round, proposal, None, turn),
            Err(_) => {
                let timeout = round.transaction.timeout();
                this.proposer.give_up_round(*round, timeout, turn);
            }
        });
        self.dispatcher.write_entries(write, turn, then);
    }

    fn give_up_round(&self, round: Round, error: CqlError, turn: &mut WorkBatch) {
        self.release(&round, false, turn);
        self.fail(round.transaction, error, turn);
    }
}
