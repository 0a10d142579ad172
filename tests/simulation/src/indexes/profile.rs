//! The configuration that a seed of this scenario draws, on top of the cluster's [`Shape`].

use starling_planted::Limit;
use starling_storage::store::IndexSettings;

use super::table::Table;
use crate::focus::Focus;
use crate::limits::draw_search_limits;
use crate::random::Random;
use crate::shape::Shape;
use crate::world::RunOptions;

/// Faults and the operator's pauses take a third of their usual time, because a run is short.
const PACE: u64 = 3;
/// `gc_grace_seconds` of clusters that purge during a run.
const SHORT_GC_GRACE_S: u32 = 5;
const DEFAULT_GC_GRACE_S: u32 = 864_000;

/// The table, the load and the settings.
#[derive(Clone, Debug)]
pub struct Profile {
    pub(super) table: Table,
    /// The number of clients.
    pub clients: usize,
    /// A bit for each of the table's indexes: whether it exists before the load begins.
    first_indexes: u64,
    /// How many writes in 1,000 miss a replica, in addition to the network's faults.
    pub(super) missed: u64,
    /// Per mille of the messages of reads and writes that are delayed.
    pub(super) straggling: u64,
    /// Whether clients truncate the table.
    pub(super) truncates: bool,
    /// Whether each row is written once, without collections, and queries have one predicate. Planted bugs must do no harm
    /// under such a load.
    pub(super) is_plain: bool,
    gc_grace_s: u32,
    /// The timeout of reads and writes, in milliseconds. Scans may take twice as long.
    pub timeout_ms: u64,
    /// The number of rows or entries that a node builds or sweeps in one step.
    pub rows_per_step: usize,
    /// Low limits, so that a small table has sweeps, and lookups that are cut off or turn to a scan.
    pub settings: IndexSettings,
    /// Low limits, so that a small table has several lists of vectors, and searches that probe, plan and pause.
    pub limits: Vec<(Limit, u16)>,
}

impl Profile {
    /// Whether tombstones are purged within seconds.
    pub fn purges(&self) -> bool {
        self.gc_grace_s == SHORT_GC_GRACE_S
    }

    fn drawn(random: &mut Random, options: &RunOptions) -> Self {
        let (is_calm, is_plain) = (options.is_calm, options.is_calm && options.plant.is_some());
        let table = Table::drawn(random);
        let has_body = table.has_body && options.plant.is_none() && options.focus.is_none();
        Profile {
            table: Table { inserts_collections: !is_plain, has_body, ..table },
            clients: if is_plain { 1 } else { random.between(3, 5) as usize },
            first_indexes: random.bits() | random.bits(),
            missed: if is_calm { 0 } else { random.pick(&[100, 500, 900]) },
            straggling: if is_calm { 0 } else { random.pick(&[0, 10, 40]) },
            truncates: !is_calm && random.one_in(4),
            is_plain,
            gc_grace_s: if random.one_in(5) { SHORT_GC_GRACE_S } else { DEFAULT_GC_GRACE_S },
            timeout_ms: if is_calm { 2_000 } else { random.pick(&[400, 400, 1_000]) },
            limits: draw_search_limits(random),
            rows_per_step: random.pick(&[1, 2, 5, 64]),
            settings: IndexSettings {
                rows_per_lookup: random.pick(&[4, 20, 100_000, 100_000]),
                entries_before_scan: random.pick(&[2, 1_024, 1_024]),
                sweep_changes_min: random.pick(&[2, 16]),
                sweep_interval_min_s: 2,
                vector_block_bytes: random.pick(&[1, 150, 32 << 10]),
            },
        }
    }

    /// The profile in the scenario `mixed`. It has fewer clients, because other workloads run too.
    pub fn mixed(random: &mut Random, shape: &Shape) -> Self {
        let drawn = Profile::drawn(random, &RunOptions::default());
        // Clocks that are ahead end short TTLs and a short grace too early, by design.
        let has_short_ttls = shape.clock_lead_s() == 0;
        let purges = has_short_ttls && shape.mix.as_ref().is_some_and(|mix| mix.purges);
        Profile {
            table: Table {
                has_short_ttls,
                search: drawn.table.search.filter(|_| !shape.is_upgraded),
                has_body: drawn.table.has_body && !shape.is_upgraded,
                ..drawn.table
            },
            clients: random.between(1, 3) as usize,
            missed: if shape.replicas < 3 { drawn.missed / 20 } else { drawn.missed },
            gc_grace_s: if purges { SHORT_GC_GRACE_S } else { DEFAULT_GC_GRACE_S },
            ..drawn
        }
    }

    /// No planted bug needs the text index, so the searches for them leave it out.
    pub(crate) fn remove_text_index(&mut self) {
        self.table.has_body = false;
    }

    /// The statements that create the table and its first indexes.
    pub fn setup(&self) -> Vec<String> {
        let is_first =
            |number: usize| number < self.table.permanent_indexes() || (self.first_indexes >> number) & 1 == 1;
        let indexes = self.table.indexes().into_iter().enumerate().filter(|(number, _)| is_first(*number));
        [self.table.create(self.gc_grace_s)].into_iter().chain(indexes.map(|(_, index)| index.create)).collect()
    }
}

/// Draws the cluster of a seed.
pub(super) fn draw_shape(random: &mut Random, options: &RunOptions) -> (Shape, Profile) {
    let mut shape = Shape::drawn(random, options.is_calm);
    let mut profile = Profile::drawn(random, options);
    if let Some(focus) = options.focus {
        shape = focus.narrow(shape);
        profile.first_indexes = u64::MAX;
        if focus == Focus::SplitRows {
            (profile.missed, profile.table.has_split_rows) = (900, true);
        } else {
            (profile.rows_per_step, profile.settings.sweep_changes_min) = (1, 2);
        }
    }
    // With fewer than three replicas, a replica that misses a write makes it fail.
    if shape.replicas < 3 && !random.one_in(4) {
        shape.replicas = 3;
    }
    shape.replicas = options.replicas.unwrap_or(shape.replicas);
    let profile = Profile { missed: if shape.replicas < 3 { profile.missed / 20 } else { profile.missed }, ..profile };
    // The repair watermark advances only as fast as the replicas are repaired.
    if profile.purges() {
        shape.compare_interval_ms = 6_000;
    }
    // Hashing and streaming row by row would take longer than the load lasts.
    shape.hashed_rows *= 4;
    shape.fault_pause_us = (200_000, random.between(1_000_000, 6_000_000));
    // The previous release has no indexes.
    (Shape { pace: PACE, is_upgraded: false, indexes: Some(profile.clone()), ..shape }, profile)
}
