//! Scans this node's Paxos state for proposals that were accepted and never committed, and finishes them.
//!
//! Such a proposal may be decided, so it cannot expire. Until it is finished, it holds back the repair watermark of its table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_catalog::schema::{Companion, Table};
use starling_cluster::LogPosition;
use starling_coordinate::paxos::acceptor;
use starling_message::Accepted;
use starling_planted::{Limit, limit};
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

/// Sweeps the tables that have Paxos state.
#[derive(Default)]
pub(crate) struct Sweeper(Mutex<BTreeMap<TableRef, State>>);

enum State {
    /// Until this monotonic time, in microseconds.
    Pausing(u64),
    Running(Sweep),
}

struct Sweep {
    /// The last change of the table's replicas when the sweep began.
    replicas_since: LogPosition,
    /// The earliest origin that an unfinished proposal may have, in seconds since 1970.
    oldest_s: i64,
    walk: TableWalk,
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
            let state = states.entry(table.table).or_insert(State::Pausing(0));
            if matches!(state, State::Pausing(until_us) if began_us >= *until_us) {
                let Some(sweep) = Sweep::begin(coordinator, cluster, table) else { return step };
                *state = State::Running(sweep);
            }
            let State::Running(sweep) = state else { continue };
            step = Step::WORKED;
            match sweep.next_page(coordinator, cluster, table) {
                Some(()) if !sweep.walk.is_done() => continue,
                Some(()) => context.watermark.set_swept(table.table.id, sweep.replicas_since, sweep.oldest_s),
                None if context.store.check_table(table.table).is_err() => {}
                None => {
                    let error = format!("the Paxos state of {} cannot be read", cluster.table_name(table.table.id));
                    context.platform.on_job_error(NodeJob::PaxosSweep, error);
                }
            }
            *state = State::Pausing(began_us + PAUSE_US);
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
    fn begin(coordinator: &Coordinator, cluster: &ClusterState, table: &Table) -> Option<Sweep> {
        // No older proposal is accepted from now on, but one may be on its way to the disk.
        let now_s = coordinator.context.raise_floor()?;
        let issued_s = |origin| coordinator.context.clock.stamp_time.issued_s(origin);
        let oldest_s = coordinator.locks.oldest_origin(table.table.id).map_or(now_s, issued_s).min(now_s);
        let replicas_since = cluster.table_ranges(table.table.id)?.history.last_change();
        Some(Sweep { replicas_since, oldest_s, walk: TableWalk::whole(None), finished: 0 })
    }

    /// `None` if the state cannot be read.
    fn next_page(&mut self, coordinator: &Coordinator, cluster: &ClusterState, table: &Arc<Table>) -> Option<()> {
        let all = ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX };
        let command = ReadCommand::of_stored(table.companion(Companion::Paxos)?, false, all);
        let command = ReadCommand { size_limit_bytes: limit(Limit::SweepBytes, PAGE_BYTES), ..command };
        let page =
            self.walk.next_page(|resume| coordinator.context.store.read(&ReadCommand { resume, ..command })).ok()?;
        let timeout_ms = coordinator.context.config.settings.write_request_timeout.ms;
        let abandoned_before_us = (coordinator.context.wall_ms().saturating_sub(timeout_ms) * 1_000).cast_signed();
        let stamp_time = &coordinator.context.clock.stamp_time;
        let unfinished = |partition: &Partition| {
            acceptor::is_unfinished(partition) && cluster.is_owner(table.table.id, partition.token)
        };
        for partition in page.into_iter().filter(unfinished) {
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
        let deadline_ms = self.dispatcher.now_ms() + self.context.config.settings.write_request_timeout.ms;
        let mut transaction =
            Transaction::new(table.clone(), partition.token, partition.key, Purpose::Finish, deadline_ms);
        transaction.datacenter = datacenter.filter(has_replicas);
        self.context.metrics.transactions.abandoned.fetch_add(1, Ordering::Relaxed);
        self.enqueue(transaction, turn);
    }
}
