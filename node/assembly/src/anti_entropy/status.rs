//! How equal replicas are, for whoever runs the node, and what of it outlives a restart.

use std::collections::{BTreeMap, BTreeSet};

use starling_cluster::LogPosition;
use starling_format::{FormatVersion, record};
use starling_message::SyncAsk;
use starling_query::system::RangeInSync;
use starling_repair::schedule::Pair;
use starling_ring::HostId;
use starling_storage::engine::Durability;
use starling_storage::model::TableRef;
use starling_storage::store::Store;
use starling_storage::trees::Interval;

use super::super::View;
use super::known::{PairStatus, RangeMetrics};
use super::{AntiEntropy, is_alive, partners, shared_since};

/// Keys that say when a table was last equal on both replicas: this, then table, incarnation and the other replica.
const LEVEL_KEY: &[u8] = b"sync/level/";
/// Number of those keys that are read at a time.
const LEVELS_EACH: usize = 1_000;

/// How far comparisons are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AntiEntropyStatus {
    /// Each table with each other replica of it.
    pub pairs: Vec<(Pair, PairStatus)>,
    /// Pairs that this node leads.
    pub led: usize,
    /// Those of them that are due, or under way, and whose other replica is there.
    pub due: usize,
    /// Tables that were asked to be verified and are not done.
    pub verifying: usize,
}

impl AntiEntropy {
    /// Notes that both replicas held the same so long ago, when the owners were those of this entry.
    pub(super) fn note_level(&self, pair: Pair, age_ms: u64, owners: LogPosition) {
        let at_ms = self.context.wall_ms().saturating_sub(age_ms);
        // A comparison that began with what this node had before its start says nothing of what it has lost since.
        let level_us = self.context.now().us.checked_sub(age_ms.saturating_mul(1_000));
        let level_us = level_us.filter(|level_us| *level_us >= self.started_us);
        let status = PairStatus { owners, level_at_ms: Some(at_ms), level_us, failure: None };
        match self.known.lock().pairs.get_mut(&pair) {
            Some(known) if known.owners == owners => *known = status,
            _ => return,
        }
        // Without it the pair is compared sooner than need be after a restart.
        let kept = record::encode(FormatVersion::OLDEST, &(at_ms, owners)).map_err(|error| error.to_string()).and_then(
            |value| {
                let kept = self.context.store.put_meta_all(&[(&level_key(pair), Some(&value))], Durability::NoSync);
                kept.map_err(|error| error.to_string())
            },
        );
        if let Err(error) = kept {
            tracing::debug!("that replicas are level is not stored: {error}");
        }
    }

    /// How far comparisons of this node with others are.
    pub fn status(&self) -> AntiEntropyStatus {
        let (now_us, view) = (self.context.now().us, self.context.view());
        let known = self.known.lock();
        let pairs = known.pairs.iter().map(|(pair, status)| (*pair, status.clone())).collect();
        let is_there = |pair: &Pair| view.as_ref().is_some_and(|view| is_alive(view, pair.peer));
        let (led, due) = known.rounds.count(now_us, is_there);
        AntiEntropyStatus { pairs, led, due, verifying: known.to_verify.len() }
    }

    /// Whether this node and another replica of a table have held the same at some time since the table's replicas changed
    /// last, and since this node started.
    pub(crate) fn is_level(&self, view: &View, table: TableRef, peer: HostId) -> bool {
        let Some(ranges) = view.table_ranges(table.id) else { return false };
        let known = self.known.lock();
        let status = known.pairs.get(&Pair { table, peer }).filter(|status| status.level_us.is_some());
        status.is_some_and(|status| status.owners == shared_since(view, ranges, peer))
    }

    /// How equal the replicas of each range of each table are.
    pub fn ranges(&self) -> Vec<RangeInSync> {
        let Some(view) = self.context.view() else { return Vec::new() };
        let known = self.known.lock();
        let mut ranges = Vec::new();
        for table in view.user_tables() {
            let Some(placement) = view.written_placement(&table.keyspace) else { continue };
            for (start, end, replicas) in placement.scan_ranges() {
                if !replicas.contains(&view.local_index) {
                    continue;
                }
                let others = replicas.iter().filter(|index| **index != view.local_index);
                let others: Vec<HostId> =
                    others.filter_map(|index| Some(view.topology().member(*index)?.host_id)).collect();
                let level_at_ms = |peer: &HostId| {
                    let pair = Pair { table: table.table, peer: *peer };
                    known.pairs.get(&pair).and_then(|status| status.level_at_ms)
                };
                let level_at_ms = others.iter().map(level_at_ms).min().flatten();
                let key = (table.table, Interval::of_tokens(start, end).start);
                let RangeMetrics { moved, effort } = known.ranges.get(&key).copied().unwrap_or_default();
                ranges.push(RangeInSync {
                    keyspace: table.keyspace.clone(),
                    table: table.name.clone(),
                    start,
                    end,
                    others,
                    level_at_ms: level_at_ms.map(|at_ms| i64::try_from(at_ms).unwrap_or(i64::MAX)),
                    rows_sent: moved.rows_sent,
                    rows_received: moved.rows_received,
                    row_bytes: moved.row_bytes,
                    busy_us: effort.busy_us,
                    cpu_us: effort.cpu_us,
                });
            }
        }
        ranges
    }

    /// Begins this node's comparisons of these tables with all their replicas. Answers what [`AntiEntropy::awaited`] wants.
    pub fn compare_now(&self, which: impl Fn(TableRef) -> bool) -> u64 {
        let now_us = self.context.now().us;
        self.known.lock().rounds.request(now_us, now_us, |pair| which(pair.table));
        now_us
    }

    /// Has all replicas of these tables compared now, by this node and all other members: `nodetool repair`. Who asks again,
    /// as a message may be lost, says what the first time answered: what has been compared since is not compared again.
    pub fn repair_now(&self, asked_us: Option<u64>, which: impl Fn(TableRef) -> bool) -> u64 {
        let now_us = self.context.now().us;
        let as_of_us = asked_us.map_or(now_us, |asked_us| asked_us.min(now_us));
        let Some(view) = self.context.view() else { return as_of_us };
        let awaited: BTreeSet<TableRef> = {
            let mut known = self.known.lock();
            known.rounds.request(now_us, as_of_us, |pair| which(pair.table));
            let others = known.pairs.iter().filter(|(pair, _)| is_alive(&view, pair.peer));
            let awaited = others.filter(|(_, status)| status.level_us < Some(as_of_us));
            awaited.map(|(pair, _)| pair.table).collect()
        };
        let tables = view.user_tables().map(|table| table.table).filter(|table| which(*table));
        let age_ms = (now_us - as_of_us) / 1_000;
        for table in tables.filter(|table| asked_us.is_none() || awaited.contains(table)) {
            self.tell_others(&view, table, &SyncAsk::Hurry { age_ms });
        }
        as_of_us
    }

    /// Of all comparisons of these tables with live replicas: how many have found both equal since a call of
    /// [`AntiEntropy::repair_now`], and how many there are.
    pub fn repair_progress(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> (usize, usize) {
        let Some(view) = self.context.view() else { return (0, 0) };
        let known = self.known.lock();
        let (mut done, mut all) = (0, 0);
        for keyspace in view.metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            let Some(placement) = view.written_placement(&keyspace.name) else { continue };
            let others = partners(&view, placement).into_iter().filter(|host| is_alive(&view, *host));
            let others: Vec<HostId> = others.collect();
            let tables = keyspace.tables.values().map(|table| table.table).filter(|table| which(*table));
            for pair in tables.flat_map(|table| others.iter().map(move |peer| Pair { table, peer: *peer })) {
                let level_us = known.pairs.get(&pair).and_then(|status| status.level_us);
                done += usize::from(level_us >= Some(asked_us));
                all += 1;
            }
        }
        (done, all)
    }

    /// How many comparisons of these tables that this node leads have not ended since a call of [`AntiEntropy::compare_now`].
    /// Those with a replica that is away are not among them.
    pub fn awaited(&self, asked_us: u64, which: impl Fn(TableRef) -> bool) -> usize {
        let Some(view) = self.context.view() else { return 0 };
        let known = self.known.lock();
        known.rounds.count(asked_us, |pair| is_alive(&view, pair.peer) && which(pair.table)).1
    }
}

/// What was known of a pair before this start, or before its owners changed last.
pub(super) fn stored_status(store: &Store, pair: Pair, owners: LogPosition) -> PairStatus {
    let stored = store.get_meta(&level_key(pair)).ok().flatten();
    let stored = stored.and_then(|stored| record::decode::<(u64, LogPosition)>(&stored).ok());
    let level_at_ms = stored.filter(|(_, since)| *since == owners).map(|(at_ms, _)| at_ms);
    PairStatus { owners, level_at_ms, level_us: None, failure: None }
}

/// Forgets what is stored of all pairs but these.
pub(super) fn forget_pairs(store: &Store, pairs: &BTreeMap<Pair, PairStatus>) {
    let kept: BTreeSet<Vec<u8>> = pairs.keys().map(|pair| level_key(*pair)).collect();
    let mut after = None;
    while let Ok(stored) = store.scan_meta(LEVEL_KEY, after.as_deref(), LEVELS_EACH) {
        let gone: Vec<_> =
            stored.iter().map(|(key, _)| (&key[..], None)).filter(|(key, _)| !kept.contains(*key)).collect();
        // What stays is looked at again after the next start.
        let _ = store.put_meta_all(&gone, Durability::NoSync);
        match stored.last() {
            Some((last, _)) => after = Some(last.clone()),
            None => return,
        }
    }
}

fn level_key(pair: Pair) -> Vec<u8> {
    let table = [pair.table.id.0.to_be_bytes(), pair.table.incarnation.to_be_bytes()].concat();
    [LEVEL_KEY, &table, pair.peer.0.as_bytes()].concat()
}
