//! Looks for rows that lack their entries, and writes those entries. Only a lost disk or a lost commit log can cause that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{NewEntries, RowFetch, ViewPlan};
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::engine::Durability;
use starling_storage::model::{Position, TableId};
use starling_storage::walk::TableWalk;

use super::batches::{RING, batch_command, own_share};
use super::work::{Upkeep, Work};
use crate::coordinator::write::entries::EntryLevel;
use crate::shared::background::NodeJob;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;
use crate::shared::view_requests::RequestedChecks;

/// Time between two batches of a check that no operator waits for, in milliseconds.
const INTERVAL_MS: u64 = 100;
/// An operator's check ends after so many failures in a row.
const FAILURES_MAX: u32 = 5;

/// Key of the checks that are owed. Each view has seven big-endian numbers of 8 bytes: its id, the epoch of its build, the last noticed
/// change of replicas, and the first and last tokens of the check in flight and of the next check.
const OWED_KEY: &[u8] = b"views/checks";
const NUMBERS: usize = 7;

/// The checks of one view.
#[derive(Default)]
pub(super) struct Checks {
    /// The ranges that are left of the check in flight, the next one last.
    walks: Vec<TableWalk>,
    /// The number of the operator's request that it serves.
    request: Option<u64>,
    failures: u32,
    /// The range that is to be checked next.
    wanted: Option<(Token, Token)>,
    /// The epoch of the last change of the keyspace's replicas that has been noticed; at first that of the view's build.
    replicas_epoch: u64,
    /// The monotonic time of the next batch, in milliseconds.
    due_ms: u64,
}

impl Checks {
    /// The checks that a view was owed when the node stopped. `saved` is from [`load`].
    pub fn new(plan: &ViewPlan, saved: &[i64]) -> Self {
        let since_epoch = plan.definition.build.since_epoch;
        let own = [plan.table.table.id.0.into(), since_epoch.cast_signed()];
        let Some(&[_, _, epoch, reached, end, next_start, next_end]) =
            saved.as_chunks::<NUMBERS>().0.iter().find(|view| view.starts_with(&own))
        else {
            return Checks { replicas_epoch: since_epoch, ..Checks::default() };
        };
        let range = |start: i64, end: i64| (start < end).then_some((Token(start), Token(end)));
        let (walks, wanted) = (Vec::from_iter(range(reached, end).map(TableWalk::new)), range(next_start, next_end));
        Checks { walks, wanted, replicas_epoch: epoch.cast_unsigned(), ..Checks::default() }
    }

    pub fn is_pending(&self) -> bool {
        !self.walks.is_empty() || self.wanted.is_some()
    }

    /// Takes note of the reasons for a check. A change of replicas is one, because a member may have lost its disk.
    pub fn note_requests(&mut self, cluster: &ClusterState, plan: &ViewPlan, requested: &RequestedChecks) {
        let id = plan.table.table.id;
        let changed_at =
            cluster.table_ranges(id).filter(|ranges| !ranges.is_moving()).map(|ranges| ranges.history.last_change());
        let has_new_replicas = changed_at.is_some_and(|at| at.epoch > self.replicas_epoch);
        self.replicas_epoch = changed_at.map_or(0, |at| at.epoch).max(self.replicas_epoch);
        if requested.checks_all {
            self.wanted = Some(RING);
        } else if self.wanted != Some(RING) && (has_new_replicas || requested.shares.contains(&id)) {
            self.wanted = own_share(cluster, &plan.base.keyspace);
        }
    }
}

/// The stored form of the checks that are owed.
pub(super) fn load(context: &Context) -> Vec<i64> {
    let stored = context.store.meta().get(OWED_KEY).ok().flatten().unwrap_or_default();
    stored.as_chunks().0.iter().copied().map(i64::from_be_bytes).collect()
}

/// Stores the checks that are owed, if they differ from `saved`. An operator's check ends with the node.
pub(super) fn save(context: &Context, views: &BTreeMap<TableId, Upkeep>, saved: &mut Vec<i64>) {
    let mut numbers = Vec::with_capacity(saved.len());
    for (id, Upkeep { since_epoch, check, .. }) in views {
        let in_flight = check.walks.last().filter(|_| check.request.is_none()).map(TableWalk::rest);
        numbers.extend([id.0.into(), since_epoch.cast_signed(), check.replicas_epoch.cast_signed()]);
        numbers.extend(
            [in_flight, check.wanted]
                .into_iter()
                .flat_map(|range| range.map_or([0; 2], |(start, end)| [start.0, end.0])),
        );
    }
    let encoded = || numbers.iter().copied().flat_map(i64::to_be_bytes).collect::<Vec<u8>>();
    // No sync is needed: each reason for a check is stored too, and stays until a later write.
    if numbers != *saved && context.store.meta().put_all(&[(OWED_KEY, Some(&encoded()))], Durability::NoSync).is_ok() {
        *saved = numbers;
    }
}

/// Ends an operator's request to check a view that is not built.
pub(super) fn refuse_verification(work: &mut Work<'_>) {
    if let Some(request) = work.context().view_requests.verification(work.plan.table.table.id) {
        give_up(work, request, "it is not built yet");
    }
}

pub(super) fn note_failure(work: &mut Work<'_>, error: &CqlError) {
    let check = &mut work.upkeep.check;
    check.failures += 1;
    if let Some(request) = check.request.take_if(|_| check.failures >= FAILURES_MAX) {
        check.walks.clear();
        give_up(work, request, &error.to_string());
    }
}

fn give_up(work: &Work<'_>, request: u64, reason: &str) {
    let context = work.context();
    context.platform.on_job_error(NodeJob::Views, format!("the view {} cannot be checked: {reason}", work.name()));
    context.view_requests.checks_failed.fetch_add(1, Ordering::Relaxed);
    context.view_requests.end_verification(work.plan.table.table.id, request);
}

pub(super) fn begin_batch(work: &mut Work<'_>, now_s: i64) {
    let (id, now_ms, requests) = (work.plan.table.table.id, work.now_ms(), &work.job.context.view_requests);
    let check = &mut work.upkeep.check;
    if let Some(request) = requests.verification(id).filter(|_| check.request.is_none()) {
        // The operator does not wait for a slow check. That check begins again afterwards.
        check.wanted = check.walks.first().map(|_| RING).or(check.wanted);
        (check.walks, check.request, check.failures) = (own_ranges(work.cluster, work.plan), Some(request), 0);
    }
    if check.walks.is_empty() {
        check.request.take().into_iter().for_each(|request| requests.end_verification(id, request));
        check.walks.extend(check.wanted.take().map(TableWalk::new));
    }
    let Some(walk) = check.walks.last().filter(|_| check.request.is_some() || now_ms >= check.due_ms) else { return };
    let command = batch_command(walk, &work.plan.base, now_s);
    check.due_ms = now_ms + INTERVAL_MS;
    work.read(command, ConsistencyLevel::EachQuorum, move |work, found| {
        let entries = work.entries_of(found.partitions, now_s);
        let stored = RowFetch::new(&work.plan.table, entries.rows.iter().map(|(position, _)| position.clone()), now_s);
        compare(work, entries, stored, found.truncated_at);
    });
}

/// The ranges of which this node is a replica, with neighbours joined.
fn own_ranges(cluster: &ClusterState, plan: &ViewPlan) -> Vec<TableWalk> {
    let ranges = cluster.placement(&plan.base.keyspace).map(|placement| placement.scan_ranges()).unwrap_or_default();
    let own = ranges.into_iter().filter(|(.., replicas)| replicas.contains(&cluster.local_index));
    let mut own: Vec<(Token, Token)> = own.map(|(start, end, _)| (start, end)).collect();
    own.dedup_by(|next, joined| {
        let touches = next.0 == joined.1;
        if touches {
            joined.1 = next.1;
        }
        touches
    });
    own.into_iter().map(TableWalk::new).collect()
}

/// Reads the stored entries of a batch of rows, and writes the missing entries.
fn compare(work: &mut Work<'_>, mut wanted: NewEntries, mut stored: RowFetch, truncated_at: Option<Position>) {
    if let Some(command) = stored.next_command() {
        return work.read(command, ConsistencyLevel::EachQuorum, |work, found| {
            stored.feed(found, None);
            compare(work, wanted, stored, truncated_at);
        });
    }
    wanted.keep_missing(&stored);
    let now_s = stored.now_s();
    let Some(walk) = work.upkeep.check.walks.last().filter(|_| !wanted.rows.is_empty()) else {
        return write_missing(work, wanted, 0, truncated_at);
    };
    // A row may have moved since it was read, and the sweep may have removed its old entry. Such an entry was not lost.
    work.read(batch_command(walk, &work.plan.base, now_s), ConsistencyLevel::EachQuorum, move |work, found| {
        let needed = BTreeSet::from_iter(work.entries_of(found.partitions, now_s).rows.into_iter().map(|(at, _)| at));
        let missing = wanted.rows.iter().filter(|(position, _)| needed.contains(position)).count();
        write_missing(work, wanted, missing as u64, truncated_at);
    });
}

/// Ends a batch. `missing` is the number of the entries that their rows still need.
fn write_missing(work: &mut Work<'_>, wanted: NewEntries, missing: u64, truncated_at: Option<Position>) {
    work.write(wanted.rows, EntryLevel::Client(ConsistencyLevel::EachQuorum), move |work| {
        if missing > 0 {
            tracing::error!(view = work.name(), entries = missing, "a view lacked entries, which are written now");
            work.count(|counts| counts.entries_missing += missing);
        }
        work.upkeep.check.failures = 0;
        work.upkeep.check.walks.pop_if(|walk| walk.advance(truncated_at));
    });
}
