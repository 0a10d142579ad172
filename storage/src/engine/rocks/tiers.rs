//! Runs the compactions of a large store's rows as [tiers](starling_tiers), and hands them back to RocksDB if the disk gets tight.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread::Scope;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rocksdb::properties;
use starling_tiers::{Compaction, Error, Family, Outcome, Plan, Planner};

use super::errors::shim_error;
use super::row_blocks::is_sliced;
use super::{RocksEngine, tier_marker};
use crate::engine::{EngineError, Space};

/// Tiers begin when the last level is this many times as large as a merge of level 0. They end at half of that size.
const BASE_ARRIVALS_MIN: u64 = 2;
/// Tiers begin only if the disk has this much space for them, as a share of the last level. They end below the second share.
const SPACE_SHARE_TO_BEGIN: f64 = 1.0;
const SPACE_SHARE_TO_STAY: f64 = 0.7;
/// After a lack of space, levels stay for so long. Each return to levels rewrites the store, and daily snapshots must not cause that daily.
const LEVELS_FOR: Duration = Duration::from_secs(7 * 86_400);
/// Pause between two looks at the files while a compaction runs.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// A quiet store is planned again after this time, because some rules depend on the age of files.
const PLAN_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a store's tiers.
#[derive(Default)]
pub(super) struct Tiers {
    /// Locked for as long as compactions run.
    state: Mutex<State>,
    /// `None` while RocksDB chooses the compactions.
    backlog: Mutex<Option<TierBacklog>>,
    /// The part of RocksDB's backlog that a restart or the end of the tiers has left. It only shrinks, and slows no writer down.
    inherited_bytes: AtomicU64,
    /// The number of running compactions.
    pub(super) running: AtomicU64,
    /// Disk space that RocksDB still reserves for moved files, in bytes.
    reserved_bytes: AtomicU64,
}

impl Tiers {
    /// With `is_resumed`, the store was opened without RocksDB's compactions of rows.
    pub(super) fn new(is_resumed: bool) -> Self {
        let state = Mutex::new(State { is_resumed, ..State::default() });
        Tiers { state, inherited_bytes: u64::MAX.into(), ..Tiers::default() }
    }
}

/// The figures of the last [`Plan`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TierBacklog {
    pub excess_bytes: u64,
    pub streamed_bytes: u64,
    pub debt: f64,
}

/// What compactions still have to rewrite. Sizes are estimates in bytes.
pub(super) struct Pending {
    /// In the spaces that have levels.
    pub level_bytes: u64,
    /// The part of that which has arisen since the start, and since the tiers ended.
    pub new_level_bytes: u64,
    pub tiers: TierBacklog,
}

#[derive(Default)]
struct State {
    /// `None` while RocksDB chooses the compactions.
    planner: Option<Planner>,
    is_resumed: bool,
    /// The version of the files at the last plan, and its time.
    planned: Option<(u64, Instant)>,
    /// The present `max_compaction_bytes`. RocksDB rewrites a file instead of moving it if the next level has more than that below it.
    compaction_bytes: u64,
}

/// The compactions that are running, with whether each is short.
struct Running<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    ended: Sender<(Compaction, Result<Outcome, Error>)>,
    compactions: Vec<(Compaction, bool)>,
}

impl RocksEngine {
    /// See [`Engine::compact_tiers`](crate::engine::Engine::compact_tiers).
    pub(super) fn run_tiers(
        &self,
        is_enabled: &dyn Fn() -> bool,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<bool, EngineError> {
        let (mut state, Some(family)) = (self.tiers.state.lock(), Family::of(&self.db, Space::Rows.name())) else {
            return Ok(false);
        };
        self.release_reservation(family, 0);
        if !is_enabled() {
            tier_marker::forget_levels(&self.path);
        }
        let is_wanted =
            |state: &State| is_enabled() && self.is_large_for_tiers(state) && self.has_space_for_tiers(state);
        if state.is_resumed || state.planner.is_none() && is_wanted(&state) {
            self.begin_tiers(&mut state, family)?;
        }
        if state.planner.is_none() {
            return Ok(false);
        }
        let outcome = std::thread::scope(|scope| self.run_plans(scope, &mut state, family, &is_wanted, must_stop));
        if outcome != Ok(true) {
            tier_marker::note_levels(&self.path);
            if !is_enabled() || !self.is_large_for_tiers(&state) {
                tier_marker::forget_levels(&self.path);
            }
            self.end_tiers(&mut state, family)?;
        }
        outcome
    }

    fn is_large_for_tiers(&self, state: &State) -> bool {
        let base_bytes_min = BASE_ARRIVALS_MIN * self.background.disk.shape.flushed_bytes(&self.settings);
        let base_bytes = self.file_sizes().spaces[Space::Rows.index()].level_bytes.last().copied();
        base_bytes > Some(base_bytes_min >> u8::from(state.planner.is_some()))
    }

    fn has_space_for_tiers(&self, state: &State) -> bool {
        let (disk, sizes) = (&self.background.disk, self.file_sizes());
        let Some((base_bytes, upper)) = sizes.spaces[Space::Rows.index()].level_bytes.split_last() else {
            return false;
        };
        let share = if state.planner.is_some() { SPACE_SHARE_TO_STAY } else { SPACE_SHARE_TO_BEGIN };
        disk.room_bytes().saturating_add(upper.iter().sum()) as f64 >= share * *base_bytes as f64
            && disk.spare_bytes() > 0
            && (state.planner.is_some() || tier_marker::levels_age(&self.path).is_none_or(|age| age >= LEVELS_FOR))
    }

    /// Compactions that may run beside the short one.
    fn long_compactions_max(&self) -> usize {
        (self.settings.background_jobs / 2).max(1) as usize
    }

    fn begin_tiers(&self, state: &mut State, family: Family<'_>) -> Result<(), EngineError> {
        let shape = self.background.disk.shape;
        // RocksDB counts these compactions as its own, and the other spaces still need a turn.
        family.set_background_jobs(self.settings.background_jobs.max(2) + 2).map_err(|error| shim_error(&error))?;
        let flushed_files = shape.flushed_files(Space::Rows, &self.settings) as usize;
        state.planner = Some(Planner::new(flushed_files, shape.flushed_bytes(&self.settings), shape.file_bytes()));
        (state.planned, state.compaction_bytes, state.is_resumed) = (None, shape.compaction_bytes(), false);
        tracing::info!("rows are compacted in tiers from now on");
        tier_marker::note_tiers(&self.path);
        // With this multiplier, a compaction of a range merges level 0 into level 1, and not into a large tier.
        self.set_row_options(&[("disable_auto_compactions", "true"), ("max_bytes_for_level_multiplier", "1")])
    }

    fn end_tiers(&self, state: &mut State, family: Family<'_>) -> Result<(), EngineError> {
        self.table_rules.set_boundaries(Vec::new());
        self.resume_levels()?;
        state.planner = None;
        let mut backlog = self.tiers.backlog.lock();
        *backlog = None;
        self.tiers.inherited_bytes.store(u64::MAX, Ordering::Relaxed);
        drop(backlog);
        tracing::info!("rows are compacted in levels from now on, which needs less disk space");
        family.set_background_jobs(self.settings.background_jobs.max(2)).map_err(|error| shim_error(&error))
    }

    fn resume_levels(&self) -> Result<(), EngineError> {
        self.set_row_options(&[
            ("disable_auto_compactions", "false"),
            ("max_bytes_for_level_multiplier", "10"),
            ("max_compaction_bytes", &self.background.disk.shape.compaction_bytes().to_string()),
        ])
    }

    /// RocksDB applies an option even if it cannot write its OPTIONS file, which no store reads.
    fn set_row_options(&self, options: &[(&str, &str)]) -> Result<(), EngineError> {
        match self.db.set_options_cf(self.family(Space::Rows)?, options) {
            Err(error) if error.kind() != rocksdb::ErrorKind::IOError => Err(super::engine_error(&error)),
            _ => Ok(()),
        }
    }

    /// Runs compactions until none is due. Returns false if the tiers have to end.
    fn run_plans<'scope, 'env>(
        &'env self,
        scope: &'scope Scope<'scope, 'env>,
        state: &mut State,
        family: Family<'env>,
        is_wanted: &dyn Fn(&State) -> bool,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<bool, EngineError> {
        let ((ended, outcomes), mut verdict) = (mpsc::channel(), Ok(true));
        let mut running = Running { scope, ended, compactions: Vec::new() };
        let mut has_levels = false;
        loop {
            verdict = verdict.and_then(|may_stay| self.check().map(|()| may_stay && is_wanted(state)));
            if must_stop() && !running.compactions.is_empty() {
                // The files of an aborted compaction stay as they are.
                family.abort_compactions(|| outcomes.iter().take(running.compactions.len()).for_each(drop));
                state.planned = None;
                return verdict;
            } else if verdict == Ok(true) && !must_stop() {
                verdict = self.start_due(state, family, &mut running).map(|()| true);
            }
            if running.compactions.is_empty() {
                return verdict;
            } else if verdict != Ok(true) && !has_levels {
                // Level 0 must not wait for a long compaction.
                has_levels = self.resume_levels().is_ok();
            }
            let Ok((compaction, outcome)) = outcomes.recv_timeout(LOOK_INTERVAL) else { continue };
            running.compactions.retain(|(other, _)| *other != compaction);
            state.planned = None;
            match outcome {
                Ok(Outcome::NotRun) => std::thread::sleep(LOOK_INTERVAL),
                Ok(Outcome::NoRoom) => verdict = verdict.map(|_| false),
                Ok(_) => state.planner.iter_mut().for_each(|planner| planner.note_done(&compaction)),
                Err(error) => verdict = Err(shim_error(&error)),
            }
        }
    }

    /// Plans again if the files have changed, and starts what can start.
    fn start_due<'env>(
        &'env self,
        state: &mut State,
        family: Family<'env>,
        running: &mut Running<'_, 'env>,
    ) -> Result<(), EngineError> {
        let version =
            self.db.property_int_value_cf(self.family(Space::Rows)?, properties::CURRENT_SUPER_VERSION_NUMBER);
        let version = version.ok().flatten().unwrap_or(0);
        if state.planned.is_some_and(|(planned, at)| planned == version && at.elapsed() < PLAN_INTERVAL) {
            return Ok(());
        }
        let (mut files, now_s) = (family.files(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        files.iter_mut().for_each(|file| file.is_sliced = is_sliced(&file.first) || is_sliced(&file.last));
        loop {
            let Some(planner) = &mut state.planner else { return Ok(()) };
            // RocksDB does not know yet of a compaction whose thread has just started.
            let is_taken = |number: u64| running.compactions.iter().any(|(other, _)| other.files.contains(&number));
            files.iter_mut().for_each(|file| file.is_busy |= is_taken(file.number));
            let mut plan = planner.plan(&files, now_s);
            let count = |is_short: bool| running.compactions.iter().filter(|(_, other)| *other == is_short).count();
            let short = plan.short.take().filter(|_| count(true) == 0).map(|short| (short, true));
            let long =
                plan.long.take().filter(|_| count(false) < self.long_compactions_max()).map(|long| (long, false));
            let file_bytes = planner.file_bytes(plan.slice_bytes);
            self.follow_plan(state, plan)?;
            let Some((compaction, is_short)) = short.or(long) else {
                // A compaction of an operator may end without a change of the files.
                state.planned =
                    files.iter().all(|file| !file.is_busy || is_taken(file.number)).then(|| (version, Instant::now()));
                return Ok(());
            };
            let (ended, own) = (running.ended.clone(), compaction.clone());
            let run = move || {
                self.tiers.running.fetch_add(1, Ordering::Relaxed);
                let outcome = family.compact(&own.files, own.level, file_bytes);
                self.tiers.running.fetch_sub(1, Ordering::Relaxed);
                if outcome.as_ref().is_ok_and(|outcome| *outcome == Outcome::Moved) {
                    self.release_reservation(family, own.input_bytes);
                }
                _ = ended.send((own, outcome));
            };
            let thread = std::thread::Builder::new().name("rocksdb:tiers".into()).spawn_scoped(running.scope, run);
            thread.map_err(|error| EngineError::Io(format!("cannot start the thread of a compaction: {error}")))?;
            running.compactions.push((compaction, is_short));
        }
    }

    fn follow_plan(&self, state: &mut State, plan: Plan) -> Result<(), EngineError> {
        self.table_rules.set_boundaries(plan.boundaries);
        let Plan { excess_bytes, streamed_bytes, debt, .. } = plan;
        *self.tiers.backlog.lock() = Some(TierBacklog { excess_bytes, streamed_bytes, debt });
        if state.compaction_bytes < 3 * plan.slice_bytes {
            state.compaction_bytes = 5 * plan.slice_bytes;
            self.set_row_options(&[("max_compaction_bytes", &state.compaction_bytes.to_string())])?;
        }
        Ok(())
    }

    fn release_reservation(&self, family: Family<'_>, moved_bytes: u64) {
        let bytes = self.tiers.reserved_bytes.swap(0, Ordering::Relaxed) + moved_bytes;
        if bytes > 0 && !family.release_reservation(bytes) {
            self.tiers.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn pending_compactions(&self) -> Pending {
        // Locked throughout, so that an estimate without the rows cannot use up what the end of the tiers leaves.
        let tiers = self.tiers.backlog.lock();
        let estimates = self.values_of(properties::ESTIMATE_PENDING_COMPACTION_BYTES).enumerate();
        // RocksDB would want to move all tiers into the last level.
        let of_levels = estimates.filter(|(space, _)| tiers.is_none() || *space != Space::Rows.index());
        let level_bytes: u64 = of_levels.map(|(_, bytes)| bytes).sum();
        let inherited_bytes = self.tiers.inherited_bytes.fetch_min(level_bytes, Ordering::Relaxed);
        Pending {
            level_bytes,
            new_level_bytes: level_bytes.saturating_sub(inherited_bytes),
            tiers: tiers.unwrap_or_default(),
        }
    }
}
