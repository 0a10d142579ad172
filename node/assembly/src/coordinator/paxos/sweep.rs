//! Scans this node's Paxos state for proposals that were accepted and never committed, and finishes them. It does the same for
//! the locks that transactions have left behind.
//!
//! Such a proposal may be decided, so it cannot expire. Until it is finished, it holds back the repair watermark of its table.
//! Of a state that is larger than a page, a sweep reads only the tokens that were written since the last sweep, or were unfinished then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_catalog::schema::{Companion, Table};
use starling_cluster::LogPosition;
use starling_coordinate::paxos::{acceptor, note};
use starling_message::Accepted;
use starling_message::attempt::LaterLock;
use starling_planted::{Flaw, Limit, limit};
use starling_ring::Token;
use starling_storage::model::{Partition, ReadCommand, ReadTarget, TableRef};
use starling_storage::walk::TableWalk;

use super::purpose::Purpose;
use super::{Proposer, Transaction};
use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::write::legs::written_replicas;
use crate::shared::background::{NodeJob, POLL_INTERVAL, Step};
use crate::shared::cluster_state::ClusterState;

/// The pause between two sweeps of a table, in microseconds.
const PAUSE_US: u64 = 3_000_000;
const PAGE_BYTES: u32 = 256 << 10;
/// Maximum number of proposals that one sweep begins to finish. The next sweep takes the others.
const FINISHED_MAX: usize = 1_024;
/// Number of single tokens that a step reads.
const STEP_TOKENS: usize = 256;
/// After a sweep that has found more unfinished proposals, the next sweep reads the whole state.
const UNFINISHED_MAX: usize = 65_536;

/// Sweeps the tables that have Paxos state.
#[derive(Default)]
pub(crate) struct Sweeper(Mutex<BTreeMap<TableRef, State>>);

enum State {
    /// Until this monotonic time, in microseconds. A large state has the tokens that the last sweep has found unfinished.
    Pausing(u64, Option<BTreeSet<Token>>),
    Running(Sweep),
}

struct Sweep {
    /// The last change of the table's replicas when the sweep began.
    replicas_since: LogPosition,
    /// The earliest origin that an unfinished proposal may have, in seconds since 1970.
    oldest_s: i64,
    walk: TableWalk,
    /// The tokens that are read after the walk.
    tokens: BTreeSet<Token>,
    unfinished: BTreeSet<Token>,
    is_large: bool,
    finished: usize,
}

impl Sweeper {
    /// Reads the next page of each table whose sweep is due.
    pub fn step(&self, coordinator: &Coordinator, cluster: &ClusterState) -> Step {
        let context = &coordinator.context;
        let mut states = self.0.lock();
        states.retain(|table, _| context.store.check_table(*table).is_ok());
        let (began_us, mut step) = (context.now().us, Step::Idle(POLL_INTERVAL));
        for table in cluster.primary_tables().filter(|table| table.first_companion.is_some()) {
            let state = states.entry(table.table).or_insert(State::Pausing(0, None));
            if let State::Pausing(until_us, unfinished) = state
                && began_us >= *until_us
            {
                let Some(sweep) = Sweep::begin(coordinator, cluster, table, unfinished.take()) else { return step };
                coordinator.proposer.follow_migration(table);
                *state = State::Running(sweep);
            }
            let State::Running(sweep) = state else { continue };
            step = Step::WORKED;
            let outcome = sweep.step(coordinator, cluster, table);
            match outcome {
                Some(()) if !sweep.walk.is_done() => continue,
                Some(()) => context.watermark.set_swept(table.table.id, sweep.replicas_since, sweep.oldest_s),
                None if context.store.check_table(table.table).is_err() => {}
                None => {
                    let error = format!("the Paxos state of {} cannot be read", cluster.table_name(table.table.id));
                    context.platform.on_job_error(NodeJob::PaxosSweep, error);
                }
            }
            let knows_unfinished = outcome.is_some() && sweep.is_large && sweep.unfinished.len() < UNFINISHED_MAX;
            *state =
                State::Pausing(began_us + PAUSE_US, knows_unfinished.then(|| std::mem::take(&mut sweep.unfinished)));
        }
        step
    }

    /// Number of tables whose sweep is in progress.
    pub fn tables_left(&self) -> usize {
        self.0.lock().values().filter(|state| matches!(state, State::Running(_))).count()
    }
}

impl Sweep {
    /// `None` while this node's clock is wrong.
    fn begin(
        coordinator: &Coordinator,
        cluster: &ClusterState,
        table: &Table,
        unfinished: Option<BTreeSet<Token>>,
    ) -> Option<Sweep> {
        // No older proposal is accepted from now on, but one may be on its way to the disk.
        let now_s = coordinator.context.raise_floor()?;
        let issued_s = |origin| coordinator.context.clock.stamp_time.issued_s(origin);
        let oldest_s = coordinator.locks.oldest_origin(table.table.id).map_or(now_s, issued_s).min(now_s);
        let replicas_since = cluster.table_ranges(table.table.id)?.history.last_change();
        // Take the tokens after reading the locks. A proposal whose write ends in between would otherwise be missed.
        let tokens = unfinished.and_then(|unfinished| {
            let written = coordinator.context.store.take_written_tokens(table.companion(Companion::Paxos)?)?;
            Some(if Flaw::SweepForgetsUnfinished.is_planted() { written } else { &written | &unfinished })
        });
        let (mut walk, is_large) = (TableWalk::whole(None), tokens.is_some());
        if is_large {
            walk.advance(None);
        }
        Some(Sweep {
            replicas_since,
            oldest_s,
            walk,
            tokens: tokens.unwrap_or_default(),
            unfinished: BTreeSet::new(),
            is_large,
            finished: 0,
        })
    }

    /// Reads a page of the whole state, or some of the tokens. `None` if the state cannot be read.
    fn step(&mut self, coordinator: &Coordinator, cluster: &ClusterState, table: &Arc<Table>) -> Option<()> {
        for _ in 0..STEP_TOKENS {
            self.next_page(coordinator, cluster, table)?;
            if !self.walk.is_done() {
                self.is_large = true;
                break;
            }
            let Some(token) = self.tokens.pop_first() else { break };
            self.walk = TableWalk::new((Token(token.0.saturating_sub(1)), token));
        }
        Some(())
    }

    /// `None` if the state cannot be read.
    fn next_page(&mut self, coordinator: &Coordinator, cluster: &ClusterState, table: &Arc<Table>) -> Option<()> {
        let (start, end) = self.walk.rest();
        let command =
            ReadCommand::of_stored(table.companion(Companion::Paxos)?, false, ReadTarget::TokenRange { start, end });
        let command = ReadCommand { size_limit_bytes: limit(Limit::SweepBytes, PAGE_BYTES), ..command };
        let page =
            self.walk.next_page(|resume| coordinator.context.store.read(&ReadCommand { resume, ..command })).ok()?;
        let timeout_ms = coordinator.context.settings.write_request_timeout.get().ms;
        let abandoned_before_us = (coordinator.context.wall_ms().saturating_sub(timeout_ms) * 1_000).cast_signed();
        let stamp_time = &coordinator.context.clock.stamp_time;
        for partition in page {
            let (lock, is_unfinished) = (note::lock_of(&partition).ok()?, acceptor::is_unfinished(&partition));
            if lock.is_none() && !is_unfinished {
                continue;
            }
            if self.unfinished.len() < UNFINISHED_MAX {
                self.unfinished.insert(partition.token);
            }
            if !cluster.is_owner(table.table.id, partition.token) {
                continue;
            }
            lock.into_iter().for_each(|lock| self.on_lock(coordinator, table, &partition, lock));
            if !is_unfinished {
                continue;
            }
            let Accepted { ballot, proposal, .. } = acceptor::decode(&partition).ok()?.accepted?;
            let proposal = proposal?;
            // The age of a ballot from the future is unknown.
            let is_dated = coordinator.context.clock.is_plausible(ballot);
            self.oldest_s = self.oldest_s.min(if is_dated { stamp_time.issued_s(proposal.origin) } else { 0 });
            if (!is_dated || stamp_time.issued_us(ballot) < abandoned_before_us)
                && self.finished < limit(Limit::SweepProposals, FINISHED_MAX)
            {
                self.finished += 1;
                let proposer = &coordinator.proposer;
                coordinator
                    .in_turn(|turn| proposer.finish_proposal(cluster, table, partition, proposal.datacenter, turn));
            }
        }
        Some(())
    }

    /// A transaction's writes have a later stamp than the ballot of its lock, and its decision lasts beyond the lock's deadline.
    fn on_lock(
        &mut self,
        coordinator: &Coordinator,
        table: &Arc<Table>,
        partition: &Partition,
        (ballot, lock): (u64, LaterLock),
    ) {
        let (clock, proposer) = (&coordinator.context.clock, &coordinator.proposer);
        let is_dated = clock.is_plausible(ballot) && clock.is_plausible(lock.began);
        self.oldest_s =
            self.oldest_s.min(if is_dated { clock.stamp_time.issued_s(ballot.min(lock.deadline)) } else { 0 });
        if proposer.is_abandoned(&lock) && self.finished < limit(Limit::SweepProposals, FINISHED_MAX) {
            self.finished += 1;
            coordinator.in_turn(|turn| proposer.recover(table, (partition.token, &partition.key), lock, turn));
        }
    }
}

impl Proposer {
    /// Runs a round among the voters of the proposal. If its datacenter has no replicas any more, all replicas vote.
    fn finish_proposal(
        &self,
        cluster: &ClusterState,
        table: &Arc<Table>,
        partition: Partition,
        datacenter: Option<String>,
        turn: &mut WorkBatch,
    ) {
        let Some(ranges) = cluster.table_ranges(table.table.id) else { return };
        let replicas = written_replicas(cluster, ranges, partition.token);
        let has_replicas = |name: &String| {
            replicas.iter().any(|replica| cluster.topology().datacenter_index(name) == Some(replica.datacenter))
        };
        let deadline_ms = self.dispatcher.now_ms() + self.context.settings.write_request_timeout.get().ms;
        let mut transaction =
            Transaction::new(table.clone(), partition.token, partition.key, Purpose::Finish, deadline_ms);
        transaction.datacenter = datacenter.filter(has_replicas);
        self.context.metrics.transactions.abandoned.fetch_add(1, Ordering::Relaxed);
        self.enqueue(transaction, turn);
    }
}
