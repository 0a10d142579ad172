//! Catching up after this node may have lost the tail of its commit log.
//!
//! A lost write may survive on only one other replica. So the node answers reads of a range again only after repair has
//! brought it in sync with all other replicas of that range.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use starling_cluster::LogPosition;
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;

use super::repair::{RepairTriggers, SharedRepairState};
use super::tick::Tick;
use crate::replica::resync::Resync;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// How long the list of caught-up ranges is cached, in microseconds. A longer time refuses reads for longer.
const CACHE_US: u64 = 100_000;

/// Tracks which of this node's ranges have caught up, and whether any member is catching up.
pub(crate) struct CatchUp {
    context: Arc<Context>,
    resync: Arc<Resync>,
    cache: Mutex<Coverage>,
    /// Whether gossip says that a member is catching up. That member needs this node even if repair is disabled here.
    is_gossiped: AtomicBool,
}

/// Which ranges have caught up, as computed from the repair state.
#[derive(Debug, Default)]
struct Coverage {
    /// The log entry that this was computed for.
    position: LogPosition,
    /// Monotonic time at which it expires, in microseconds.
    expires_us: u64,
    /// The ranges of each table that have caught up, in token order. Adjacent ranges are merged.
    ranges: BTreeMap<TableRef, Vec<(Token, Token)>>,
    /// The peers that each table still has to be repaired with.
    pending: BTreeMap<TableRef, Vec<HostId>>,
}

impl CatchUp {
    pub fn new(context: Arc<Context>, resync: Arc<Resync>) -> Self {
        CatchUp { context, resync, cache: Mutex::default(), is_gossiped: AtomicBool::new(false) }
    }

    /// Whether this node has all writes to a range that it has acknowledged: it lost none, or has got them back.
    pub fn covers(
        &self,
        cluster: &ClusterState,
        repairs: &SharedRepairState,
        table: TableRef,
        start: Token,
        end: Token,
    ) -> bool {
        if self.resync.is_complete() {
            return true;
        }
        let coverage = self.coverage(cluster, repairs);
        let Some(ranges) = coverage.ranges.get(&table) else { return false };
        let range = ranges.get(ranges.partition_point(|(_, last)| *last < end));
        range.is_some_and(|(first, _)| *first <= start && (*first < end || *first == Token::MIN))
    }

    /// Whether this node or another member is catching up. Repair then does not wait for hints or streaming.
    pub fn is_any_member_catching_up(&self) -> bool {
        self.is_gossiped.load(Ordering::Relaxed) || !self.resync.is_complete()
    }

    pub fn set_gossiped_catching_up(&self, is_catching_up: bool) {
        self.is_gossiped.store(is_catching_up, Ordering::Relaxed);
    }

    /// While this node is catching up: requests the missing repair sessions, or finishes if none is missing.
    pub fn step(&self, tick: &Tick, triggers: &mut RepairTriggers) {
        // A joining node opens only after its join, which may wait for a range that this node must stream to another one.
        let is_joining = || tick.cluster.metadata.joiner(tick.cluster.local).is_some();
        if self.resync.is_complete() || !(self.context.clock.is_open() || is_joining()) {
            return;
        }
        // A copy, so that reads do not wait for the lock while this thread sends messages or syncs the disk.
        let pending = self.coverage(tick.cluster, &tick.shared.repairs).pending.clone();
        if pending.is_empty() && self.context.clock.is_open() {
            // This write syncs the commit log, so the recovered data survives the next power failure too.
            return match self.resync.accept_loss() {
                Ok(()) => tracing::info!("this replica has caught up, and answers all reads again"),
                Err(reason) => tracing::error!("cannot record that this replica has caught up: {reason}"),
            };
        }
        for (table, peers) in &pending {
            triggers.require_in_sync(tick, *table, peers);
        }
    }

    /// Locks the cache, and computes it again if it is outdated. That takes the repair state's lock.
    fn coverage(&self, cluster: &ClusterState, repairs: &SharedRepairState) -> MutexGuard<'_, Coverage> {
        let mut coverage = self.cache.lock();
        let (position, now_us) = (cluster.metadata.position, self.context.now().us);
        if coverage.position == position && now_us < coverage.expires_us {
            return coverage;
        }
        *coverage = Coverage { position, expires_us: now_us + CACHE_US, ..Coverage::default() };
        for keyspace in cluster.metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            let own = own_ranges(cluster, &keyspace.name);
            let peers: BTreeSet<HostId> = own.iter().flat_map(|(.., peers)| peers.iter().copied()).collect();
            for table in keyspace.stored_tables() {
                let (in_sync, pending): (Vec<HostId>, Vec<HostId>) =
                    peers.iter().partition(|peer| repairs.is_in_sync(cluster, table, **peer));
                if !pending.is_empty() {
                    coverage.pending.insert(table, pending);
                }
                let ranges = coverage.ranges.entry(table).or_default();
                for (start, end, peers) in &own {
                    if !peers.iter().all(|peer| in_sync.contains(peer)) {
                        continue;
                    }
                    match ranges.last_mut() {
                        Some(last) if last.1 == *start => last.1 = *end,
                        _ => ranges.push((*start, *end)),
                    }
                }
            }
        }
        coverage
    }
}

/// This node's ranges, each with the peers that may have the lost writes. Members that are gone for good are left out.
/// So are new replicas, because the old replicas have all the data that the new ones need.
fn own_ranges(cluster: &ClusterState, keyspace: &str) -> Vec<(Token, Token, Vec<HostId>)> {
    let Some(ranges) = cluster.ranges(keyspace) else { return Vec::new() };
    let own = ranges.written().ranges().filter(|(.., replicas)| replicas.contains(&cluster.local_index));
    own.map(|(start, end, replicas)| {
        let movement = ranges.movement(end);
        let hosts = replicas.iter().filter_map(|index| Some(cluster.topology().member(*index)?.host_id));
        let peers = hosts.filter(|host| {
            let is_new = movement.is_some_and(|movement| movement.is_new_at(*host));
            *host != cluster.local && !is_new && !cluster.metadata.is_gone(*host)
        });
        (start, end, peers.collect())
    })
    .collect()
}
