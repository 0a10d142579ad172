//! The checks and sweeps that other parts request of the job that maintains the materialized views.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use starling_query::plan::StoredEntry;
use starling_storage::model::TableId;

use super::background::NodeJob;
use super::depths::Depth;
use super::platform::Platform;

/// Maximum number of stale entries that wait. Further reports are dropped: the sweep finds those entries too.
const STALE_MAX: usize = 4_096;
/// Entries with longer keys are left to the sweep, in bytes.
const STALE_KEY_BYTES_MAX: usize = 1_024;

/// The work that waits for the job.
pub(crate) struct ViewRequests {
    platform: Arc<dyn Platform>,
    checks: Mutex<RequestedChecks>,
    /// The stale entries that reads have found, by view.
    stale: Mutex<BTreeMap<TableId, BTreeSet<StoredEntry>>>,
    /// The views that operators want checked, each with the number of its requests.
    verifying: Mutex<BTreeMap<TableId, u64>>,
    pub(crate) checks_failed: AtomicU64,
}

/// The requested checks, which the job takes at each step.
#[derive(Default)]
pub(crate) struct RequestedChecks {
    /// Whether all views are to be checked over the whole ring.
    pub checks_all: bool,
    /// The views of which this node is to check its share.
    pub shares: BTreeSet<TableId>,
}

impl ViewRequests {
    pub fn new(platform: Arc<dyn Platform>) -> Self {
        let (checks, stale, verifying, checks_failed) = Default::default();
        ViewRequests { platform, checks, stale, verifying, checks_failed }
    }

    /// Asks for a check of all views, because this node may have lost entries.
    pub fn check_all(&self) {
        self.checks.lock().checks_all = true;
    }

    /// Asks for a check of this node's share of a view.
    pub fn check_share(&self, view: TableId) {
        self.checks.lock().shares.insert(view);
    }

    /// Asks for a check of these views in all of this node's ranges, for an operator.
    pub fn verify(&self, views: impl Iterator<Item = TableId>) {
        let mut verifying = self.verifying.lock();
        views.for_each(|view| *verifying.entry(view).or_default() += 1);
        self.platform.wake_job(NodeJob::Views);
    }

    /// The number of views whose requested check has not ended.
    pub fn verifying(&self) -> usize {
        self.verifying.lock().len()
    }

    /// The number of the latest request to check a view, if one is open.
    pub(crate) fn verification(&self, view: TableId) -> Option<u64> {
        self.verifying.lock().get(&view).copied()
    }

    /// Ends a request. A later request stays open.
    pub(crate) fn end_verification(&self, view: TableId, request: u64) {
        self.verifying.lock().retain(|own, latest| (*own, *latest) != (view, request));
    }

    /// Takes note of entries whose rows did not match in a read.
    pub fn report_stale(&self, view: TableId, entries: Vec<StoredEntry>) {
        let mut stale = self.stale.lock();
        let room = STALE_MAX.saturating_sub(stale.values().map(BTreeSet::len).sum());
        let is_small = |entry: &StoredEntry| {
            entry.position.key.len() + entry.position.clustering.as_ref().map_or(0, |key| key.len())
                <= STALE_KEY_BYTES_MAX
        };
        stale
            .entry(view)
            .or_default()
            .extend(entries.iter().filter(|entry| is_small(entry)).take(room).map(StoredEntry::detached));
    }

    /// Takes up to `count` of a view's stale entries.
    pub(crate) fn take_stale(&self, view: TableId, count: usize) -> Vec<StoredEntry> {
        let mut stale = self.stale.lock();
        stale
            .get_mut(&view)
            .map(|entries| std::iter::from_fn(|| entries.pop_first()).take(count).collect())
            .unwrap_or_default()
    }

    pub(crate) fn stale_depth(&self) -> Depth {
        Depth::new(self.stale.lock().values().map(BTreeSet::len).sum(), STALE_MAX)
    }

    /// Takes the requested checks, and forgets the work for the views that are gone.
    pub(crate) fn take(&self, exists: impl Fn(TableId) -> bool) -> RequestedChecks {
        self.stale.lock().retain(|view, _| exists(*view));
        self.verifying.lock().retain(|view, _| exists(*view));
        std::mem::take(&mut self.checks.lock())
    }
}
