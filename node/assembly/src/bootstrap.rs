//! New replicas: reports to the epoch log which ranges this node holds all data of, so that reads can ask it.
//!
//! A range is complete once this node has the data of all that it needs it of ([`RangeMovement::sources`]), as of a time after
//! these had learnt of the movement: by a [copy](super::anti_entropy), or because it was found equal to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_catalog::schema::Table;
use starling_cluster::movements::{MovedRanges, RANGES_PER_ENTRY_MAX, RangeMovement};
use starling_cluster::{ChangeRequest, LogPosition};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::View;
use super::anti_entropy::{AntiEntropy, StreamedRange};
use super::context::Context;
use super::log::EpochLog;

/// How long the first complete ranges wait for the others, so that one log entry names them all, in microseconds. A longer
/// time makes fewer entries, after each of which replicas are compared again; a shorter one gives ranges to a new replica
/// sooner while some source is away.
const GATHER_US: u64 = 5_000_000;
/// Pause after a report, until its entry is expected to be here, in microseconds.
const REPORT_AGAIN_US: u64 = 2_000_000;

/// How long after a change of replicas this node asks the others to compare their data with it, in microseconds, and how
/// often it asks again. They do so by themselves first; after a restart of either side they may not know that it is due.
const ASK_US: u64 = 5_000_000;

/// Whether this node keeps a range and is complete in it only once it has been compared with others.
fn needs_comparing(view: &View, movement: &RangeMovement) -> bool {
    movement.incomplete.contains(&view.local) && !movement.is_new_at(view.local)
}

/// The comparisons that this node waits for.
#[derive(Debug, Default)]
struct Waiting {
    /// The last change of any range's replicas.
    since: LogPosition,
    ask_at_us: u64,
    /// When they were asked for first; what is compared since is not compared again.
    asked_us: Option<u64>,
}

/// Follows the ranges that this node is to become a replica of.
pub(super) struct Bootstrap {
    context: Arc<Context>,
    log: Arc<EpochLog>,
    anti_entropy: Arc<AntiEntropy>,
    /// Monotonic time at which complete ranges are reported although others are not, in microseconds; 0: there are none.
    report_at_us: AtomicU64,
    waiting: Mutex<Waiting>,
}

impl Bootstrap {
    pub fn new(context: Arc<Context>, log: Arc<EpochLog>, anti_entropy: Arc<AntiEntropy>) -> Self {
        Bootstrap { context, log, anti_entropy, report_at_us: AtomicU64::new(0), waiting: Mutex::default() }
    }

    /// Reports the ranges that have become complete.
    pub fn tick(&self) {
        let Some(view) = self.context.view().filter(|view| !view.metadata.movements.is_empty()) else { return };
        let local = view.local;
        let awaited = view.metadata.all_movements().filter(|(_, movement)| movement.incomplete.contains(&local));
        let (mut filled, mut count, mut waiting, mut is_compared) = (MovedRanges::new(), 0, 0, false);
        let mut level = BTreeMap::new();
        for (keyspace, movement) in awaited {
            if count < RANGES_PER_ENTRY_MAX && self.is_filled(&view, keyspace, movement, &mut level) {
                filled.entry(keyspace.to_owned()).or_default().push(movement.range());
                count += 1;
            } else {
                waiting += 1;
                is_compared |= needs_comparing(&view, movement);
            }
        }
        if is_compared {
            self.ask_for_comparisons(&view);
        }
        if count == 0 {
            return self.report_at_us.store(0, Ordering::Relaxed);
        }
        let now_us = self.context.now().us;
        let report_at_us = match self.report_at_us.load(Ordering::Relaxed) {
            0 => now_us + if waiting == 0 { 0 } else { GATHER_US },
            at_us => at_us,
        };
        let is_due = now_us >= report_at_us;
        self.report_at_us.store(if is_due { now_us + REPORT_AGAIN_US } else { report_at_us }, Ordering::Relaxed);
        if is_due {
            tracing::info!(ranges = count, waiting, "this node holds all data of ranges that it is a new replica of");
            self.log.change(ChangeRequest::fill_ranges(local, filled), Box::new(|_| ()));
        }
    }

    /// Asks the other replicas to compare their data with this node's, if that takes long.
    fn ask_for_comparisons(&self, view: &View) {
        let now_us = self.context.now().us;
        let mut waiting = self.waiting.lock();
        let since = view.ranges_changed_at();
        if waiting.since != since {
            *waiting = Waiting { since, ask_at_us: now_us + ASK_US, asked_us: None };
        }
        if now_us < waiting.ask_at_us {
            return;
        }
        waiting.ask_at_us = now_us + ASK_US;
        let is_compared = |table: TableRef| {
            let movements = view.table_ranges(table.id).map_or(&[][..], |ranges| ranges.movements());
            movements.iter().any(|movement| needs_comparing(view, movement))
        };
        waiting.asked_us = Some(self.anti_entropy.repair_now(waiting.asked_us, is_compared));
    }

    /// Whether this node holds all data of a range that it needs. `level` keeps which replicas of which keyspace it was
    /// found equal to.
    fn is_filled<'v>(
        &self,
        view: &'v View,
        name: &'v str,
        movement: &RangeMovement,
        level: &mut BTreeMap<(&'v str, HostId), bool>,
    ) -> bool {
        if is_planted(Bug::ReadFromPending) {
            return true;
        }
        let Some(keyspace) = view.metadata.schema.keyspaces.get(name) else { return false };
        // What this node had may be lost with the end of its commit log.
        let has_kept =
            |table: &Arc<Table>| self.anti_entropy.has_caught_up(view, table.table, movement.start, movement.end);
        if !keyspace.tables.values().all(has_kept) {
            return false;
        }
        let sources = movement.sources(view.local, |host| view.metadata.is_gone(host));
        if movement.is_new_at(view.local) {
            let is_copied = |table: &Arc<Table>| self.anti_entropy.is_copied(&StreamedRange::of(table.table, movement));
            return sources.is_empty() || keyspace.tables.values().all(is_copied);
        }
        let is_level = |peer| keyspace.tables.values().all(|t| self.anti_entropy.is_level(view, t.table, peer));
        sources.into_iter().all(|peer| *level.entry((name, peer)).or_insert_with(|| is_level(peer)))
    }
}
