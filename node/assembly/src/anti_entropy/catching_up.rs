//! Catching up, after this node may have lost the end of its commit log: it answers reads of a range again once it has been
//! compared with all other replicas of it, as what it has lost may be left on one of them only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::{ReplicaAnswer, ReplicaFailure};
use starling_ring::{HostId, Token};
use starling_storage::model::{ReadCommand, ReadTarget, TableRef};

use super::super::View;
use super::{AntiEntropy, State};

/// How long it is remembered which ranges have caught up, in microseconds. A longer time holds back reads for longer.
const KNOWN_US: u64 = 100_000;

/// The ranges that have caught up.
#[derive(Debug, Default)]
pub(super) struct CaughtUp {
    /// As of this entry of the log, until then in monotonic microseconds.
    position: LogPosition,
    until_us: u64,
    /// By table, in token order, none next to another.
    ranges: BTreeMap<TableRef, Vec<(Token, Token)>>,
    /// The comparisons that are still to come.
    awaited: BTreeMap<TableRef, Vec<HostId>>,
}

impl AntiEntropy {
    /// Checks whether this node may answer a read as a replica. Who `is_resync` catches up itself, and takes what there is.
    pub(crate) fn check_read(&self, is_resync: bool, command: &ReadCommand) -> Result<(), ReplicaAnswer> {
        if is_resync || self.resync.is_complete() {
            return Ok(());
        }
        let view = self.context.view();
        let (start, end) = match &command.target {
            ReadTarget::Partition { token, .. } => (*token, *token),
            ReadTarget::TokenRange { start, end } => (*start, *end),
        };
        if view.is_some_and(|view| self.has_caught_up(&view, command.table, start, end)) {
            return Ok(());
        }
        Err(ReplicaFailure::CatchingUp.into())
    }

    /// Whether this node has all again that it had acknowledged of a range.
    pub(crate) fn has_caught_up(&self, view: &View, table: TableRef, start: Token, end: Token) -> bool {
        if self.resync.is_complete() {
            return true;
        }
        let mut known = self.caught_up.lock();
        self.look_up(view, &mut known);
        let Some(ranges) = known.ranges.get(&table) else { return false };
        let range = ranges.get(ranges.partition_point(|(_, last)| *last < end));
        range.is_some_and(|(first, _)| *first <= start && (*first < end || *first == Token::MIN))
    }

    /// Whether this node or another member has to catch up: comparisons do not wait for anything else then.
    pub(super) fn is_somebody_catching_up(&self) -> bool {
        self.is_needed.load(Ordering::Relaxed) || !self.resync.is_complete()
    }

    /// Has this node compared with others, if it has to catch up, and ends that once it has everywhere.
    pub(super) fn catch_up(&self, view: &View, state: &mut State) {
        if self.resync.is_complete() || !self.context.clock.is_open() {
            return;
        }
        let mut known = self.caught_up.lock();
        self.look_up(view, &mut known);
        if known.awaited.is_empty() {
            drop(known);
            // This write syncs the commit log, so that what was regained survives the next power failure too.
            return match self.resync.accept_loss() {
                Ok(()) => tracing::info!("this replica has caught up, and answers all reads again"),
                Err(reason) => tracing::error!("that this replica has caught up cannot be stored: {reason}"),
            };
        }
        for (table, peers) in &known.awaited {
            self.want_level(view, state, *table, peers);
        }
    }

    fn look_up(&self, view: &View, known: &mut CaughtUp) {
        let now_us = self.context.now().us;
        if known.position == view.metadata.position && now_us < known.until_us {
            return;
        }
        (known.position, known.until_us) = (view.metadata.position, now_us + KNOWN_US);
        (known.ranges, known.awaited) = (BTreeMap::new(), BTreeMap::new());
        for keyspace in view.metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            let own = own_ranges(view, &keyspace.name);
            let others: BTreeSet<HostId> = own.iter().flat_map(|(.., others)| others.iter().copied()).collect();
            for table in keyspace.tables.values().map(|table| table.table) {
                let (level, awaited): (Vec<HostId>, Vec<HostId>) =
                    others.iter().partition(|peer| self.is_level(view, table, **peer));
                if !awaited.is_empty() {
                    known.awaited.insert(table, awaited);
                }
                let ranges = known.ranges.entry(table).or_default();
                for (start, end, others) in &own {
                    if !others.iter().all(|peer| level.contains(peer)) {
                        continue;
                    }
                    match ranges.last_mut() {
                        Some(last) if last.1 == *start => last.1 = *end,
                        _ => ranges.push((*start, *end)),
                    }
                }
            }
        }
    }
}

/// The ranges that this node has, each with the other replicas that may have what it has lost. Nobody waits for members that
/// are gone for good, nor for new replicas: what those need, old ones have.
fn own_ranges(view: &View, keyspace: &str) -> Vec<(Token, Token, Vec<HostId>)> {
    let Some(ranges) = view.ranges(keyspace) else { return Vec::new() };
    let own = ranges.written().ranges().filter(|(.., replicas)| replicas.contains(&view.local_index));
    own.map(|(start, end, replicas)| {
        let movement = ranges.movement(end);
        let hosts = replicas.iter().filter_map(|index| Some(view.topology().member(*index)?.host_id));
        let others = hosts.filter(|host| {
            let is_new = movement.is_some_and(|movement| movement.is_new_at(*host));
            *host != view.local && !is_new && !view.metadata.is_gone(*host)
        });
        (start, end, others.collect())
    })
    .collect()
}
