//! The background work of a text index. Its tasks take turns, one step each:
//!
//! - The *build* makes a segment of the next unindexed rows.
//! - A *drain* makes segments of the marked rows. It is due after a few writes, because each search analyses all marked rows.
//! - A *merge* keeps the segments few. A merge of small segments may begin while one of large segments goes on.
//! - A *sweep* samples each segment, and rewrites those with many stale documents. A full sweep rewrites all segments.
//! - The pages of merged segments are deleted.

use std::sync::atomic::Ordering;

use starling_model::index::IndexDefinition;
use starling_model::key;
use starling_ring::Token;

use super::builder::SegmentBuilder;
use super::merge::{Merge, Reads, choose, choose_when_quiet};
use super::pages::Pages;
use super::segment::{Root, Segment, SegmentWriter};
use crate::engine::{Batch, Durability, Snapshot, Space};
use crate::indexes::area::Area;
use crate::indexes::build::STEP_BYTES_MAX;
use crate::indexes::expiries::Expiries;
use crate::indexes::maintain::{IndexRules, IndexStep, Schedule};
use crate::indexes::scan::{TableScan, Walker, Way};
use crate::indexes::state::{IndexState, Progress};
use crate::indexes::values::{Place, Values, key_after};
use crate::indexes::{Indexer, keys};
use crate::shared::StoreError;

/// Maximum number of merges in flight for one index.
const MERGES_MAX: usize = 3;
/// An index is quiet if no drain has begun for so many seconds.
const QUIET_S: u64 = 10;
/// A drain is due after this fraction of the changes that make a sweep due.
const DRAIN_CHANGES_DIVISOR: u64 = 4;
/// A page of words has this fraction of the size of a vector index's block: 4 KiB.
const PAGE_DIVISOR: usize = 8;
/// Size of the rows that one step analyses, in bytes.
const ANALYSED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
enum Task {
    Build,
    Drain,
    NewestMerge,
    OldestMerge,
    Sweep,
    Delete,
}

const TASKS: [Task; 6] = [Task::Drain, Task::Build, Task::NewestMerge, Task::OldestMerge, Task::Sweep, Task::Delete];

/// The work in flight. It is dropped after an error, and begins again from the stored root.
#[derive(Debug, Default)]
pub(in crate::indexes) struct TextWork {
    root: Root,
    /// The number of the task that is tried next.
    turn: usize,
    /// The position at which the drain in flight goes on.
    drain: Option<Vec<u8>>,
    /// When the last drain began, in seconds since 1970.
    drained_s: Option<i64>,
    merges: Vec<Merge>,
    sweep: Option<TextSweep>,
    /// The segment whose pages are being deleted, and the key at which that goes on.
    deleting: Option<(u64, Vec<u8>)>,
    /// Whether pages were deleted since the index's size in files was last checked.
    has_deleted: bool,
}

#[derive(Debug)]
struct TextSweep {
    is_full: bool,
    seed: u64,
    /// The segments that are still to be judged.
    waiting: Vec<u64>,
}

/// One step of an index's work.
struct Step<'a> {
    indexer: &'a Indexer,
    definition: &'a IndexDefinition,
    state: &'a IndexState,
    rules: &'a IndexRules,
    work: &'a mut TextWork,
    expiries: &'a mut Expiries,
}

impl Indexer {
    /// Does the next step for a text index. The caller must hold `Indexer::work`.
    pub(in crate::indexes) fn maintain_text(
        &self,
        (definition, state): (&IndexDefinition, &IndexState),
        schedule: &mut Schedule,
        rules: &IndexRules,
    ) -> Result<IndexStep, StoreError> {
        let mut work = match schedule.text.take() {
            Some(work) => work,
            None => Box::new(TextWork {
                root: Root::read(&*self.shared.engine.snapshot()?, state.index)?,
                ..TextWork::default()
            }),
        };
        let settings = &self.shared.settings.indexes;
        let drain_changes = (settings.sweep_changes_min / DRAIN_CHANGES_DIVISOR).max(1);
        let changes = state.changes.load(Ordering::Relaxed);
        if work.drain.is_none() && (changes >= drain_changes || changes > 0 && work.drained_s != Some(rules.now_s)) {
            state.changes.store(0, Ordering::Relaxed);
            self.begin_packing(state)?;
            (work.drain, work.drained_s) = (Some(Vec::new()), Some(rules.now_s));
        }
        if work.sweep.is_none() && work.merges.is_empty() {
            let changes = (&state.unmarked_changes, self.has_many_changes(definition, state, &state.unmarked_changes));
            work.sweep = schedule.begin_sweep(settings, (definition, state), changes, rules).map(|(is_full, seed)| {
                TextSweep { is_full, seed, waiting: work.root.segments.iter().map(|segment| segment.id).collect() }
            });
        }
        let expiries = &mut schedule.expiries;
        let step = Step { indexer: self, definition, state, rules, work: &mut work, expiries }.run()?;
        // A drain that takes more than one step has a backlog, which slows every search down.
        let is_late = work.drain.as_ref().is_some_and(|next| !next.is_empty())
            || state.changes.load(Ordering::Relaxed) >= rules.rows_per_step.max(2) as u64;
        let is_built = state.progress.lock().unindexed.is_empty();
        if step.is_none() && std::mem::take(&mut work.has_deleted) {
            self.compact_if_wasteful(
                state,
                work.root.segments.iter().map(|segment| segment.size_bytes).sum(),
                schedule,
            );
        }
        schedule.text = Some(work);
        Ok(match step {
            None => IndexStep::Idle,
            Some(Task::Build) => IndexStep::Built,
            Some(_) if !is_built && !is_late => IndexStep::Built,
            Some(_) => IndexStep::Swept { is_late },
        })
    }
}

impl<'a> Step<'a> {
    /// Returns the task that has had work.
    fn run(mut self) -> Result<Option<Task>, StoreError> {
        if self.work.merges.len() < MERGES_MAX {
            let is_free = |segment: &&Segment| {
                self.work.merges.iter().flat_map(Merge::inputs).all(|input| input.id != segment.id)
            };
            let free = self.work.root.segments.iter().filter(is_free).collect();
            if let Some(segments) = choose(free, self.page_bytes() as u64) {
                return self.begin_merge(segments).map(|()| Some(Task::NewestMerge));
            }
        }
        for _ in TASKS {
            let task = TASKS[self.work.turn];
            self.work.turn = (self.work.turn + 1) % TASKS.len();
            let has_worked = match task {
                Task::Build => self.build()?,
                Task::Drain => self.drain()?,
                Task::NewestMerge => self.merge(self.work.merges.len().saturating_sub(1))?,
                Task::OldestMerge => self.merge(0)?,
                Task::Sweep => self.sweep()?,
                Task::Delete => self.delete_pages()?,
            };
            if has_worked {
                return Ok(Some(task));
            }
        }
        let is_quiet = self.work.drained_s.is_some_and(|drained_s| drained_s.abs_diff(self.rules.now_s) >= QUIET_S);
        match is_quiet.then(|| choose_when_quiet(self.work.root.segments.iter().collect())).flatten() {
            Some(segments) => self.begin_merge(segments).map(|()| Some(Task::NewestMerge)),
            None => Ok(None),
        }
    }

    fn page_bytes(&self) -> usize {
        self.indexer.shared.settings.indexes.vector_block_bytes / PAGE_DIVISOR
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + 'a>, StoreError> {
        Ok(self.indexer.shared.engine.snapshot()?)
    }

    fn values<'s>(&self, snapshot: &'s dyn Snapshot) -> Values<'s>
    where
        'a: 's,
    {
        Values::new(snapshot, &self.indexer.shared.filter, self.definition)
    }

    fn reads<'s>(&self, snapshot: &'s dyn Snapshot) -> Result<Reads<'s>, StoreError>
    where
        'a: 's,
    {
        let pages = Pages::new(snapshot, self.state.index, Way::Background)?;
        Ok(Reads { pages, values: self.values(snapshot), state: self.state, rules: self.rules })
    }

    fn writer(&mut self, documents_max: u64) -> SegmentWriter {
        SegmentWriter::new(self.state.index, self.work.root.take_id(), documents_max, self.page_bytes())
    }

    fn is_step_full(&self, rows: usize, values: &Values<'_>) -> bool {
        rows >= self.rules.rows_per_step.max(1) || values.read_bytes >= ANALYSED_BYTES_MAX
    }

    /// Writes a batch together with the root, and with the progress after a change.
    fn commit(&self, mut batch: Batch, change: impl FnOnce(&mut Progress)) -> Result<(), StoreError> {
        let mut progress = self.state.progress.lock().clone();
        (progress.entries, progress.live_entries) = (self.work.root.documents(), self.work.root.documents());
        change(&mut progress);
        self.work.root.write(self.state.index, &mut batch);
        batch.put(Space::Indexes, self.state.index.state_key(), progress.encode());
        self.indexer.shared.engine.write(batch, Durability::NoSync)?;
        *self.state.progress.lock() = progress;
        Ok(())
    }

    /// Adds a new segment to a batch and to the root. Any of its texts may have replaced an older text, so they count towards a sweep.
    fn add_segment(&mut self, builder: SegmentBuilder, batch: &mut Batch) {
        self.state.unmarked_changes.fetch_add(builder.documents(), Ordering::Relaxed);
        let writer = self.writer(builder.documents());
        self.work.root.segments.extend(builder.finish(writer, batch));
    }

    fn build(&mut self) -> Result<bool, StoreError> {
        let (table, source) = (self.state.index.table, self.definition.source);
        let (range, expired_s) = {
            let progress = self.state.progress.lock();
            (progress.unindexed.first().cloned(), progress.expired_s)
        };
        let Some((start, mut end)) = range else { return Ok(false) };
        if (start.clone(), end.clone()) == key::token_range(table, Token::MIN, Token::MAX) {
            // The whole table is indexed again, so all segments would be duplicates.
            let TextWork { root, merges, sweep, .. } = &mut *self.work;
            root.unlisted.extend(root.segments.drain(..).map(|segment| segment.id));
            merges.clear();
            sweep.iter_mut().for_each(|sweep| sweep.waiting.clear());
        }
        let snapshot = self.snapshot()?;
        let area = Area::of_keys(table, [(start.clone(), end.clone())]);
        let mut scan = TableScan::new(&*snapshot, source, area, Way::Background)?;
        let (mut values, mut builder, mut rows) = (self.values(&*snapshot), SegmentBuilder::new(expired_s), 0);
        while let Some((place, _)) = scan.next_place()? {
            builder.add(&mut values, place)?;
            rows += 1;
            if self.is_step_full(rows, &values) {
                end = end.min(key_after(source, place.key));
                break;
            }
        }
        let (mut batch, documents) = (Batch::new(), builder.documents());
        self.add_segment(builder, &mut batch);
        self.commit(batch, |progress| progress.remove_unindexed(&(start, end)))?;
        self.indexer.shared.stats.index_entries_built.fetch_add(documents, Ordering::Relaxed);
        Ok(true)
    }

    fn drain(&mut self) -> Result<bool, StoreError> {
        let Some(start) = self.work.drain.take() else { return Ok(false) };
        let (index, snapshot) = (self.state.index, self.snapshot()?);
        let progress = self.state.progress.lock().clone();
        let (old, new) = progress.generations.clone().into_inner();
        let keys = (index.mark(old, &[&start]), index.mark(old + 1, &[]));
        let mut marks = Walker::new(&*snapshot, Space::Indexes, keys, Way::Background)?;
        let (mut values, mut builder) = (self.values(&*snapshot), SegmentBuilder::new(progress.expired_s));
        let (mut batch, mut rows) = (Batch::new(), 0);
        while let Some(mark) = marks.key() {
            let position = keys::split(mark)?.1;
            if self.is_step_full(rows, &values) {
                self.work.drain = Some(position.to_vec());
                break;
            }
            // An unindexed row is left to the build. Otherwise it would get two documents.
            let key = index.engine_key_at(position);
            let is_indexed = progress.covers(&key, &key::successor(&key), i64::MAX);
            match if is_indexed { builder.add(&mut values, Place::at(&key)) } else { Ok(()) } {
                // The row may become readable again.
                Err(error) if error.is_damage() => batch.put(Space::Indexes, index.mark(new, &[position]), Vec::new()),
                added => added?,
            }
            batch.delete(Space::Indexes, mark.to_vec());
            rows += 1;
            marks.advance()?;
        }
        // A marked row without a text was deleted.
        self.state.unmarked_changes.fetch_add(rows as u64 - builder.documents(), Ordering::Relaxed);
        self.add_segment(builder, &mut batch);
        let first = if self.work.drain.is_none() { new } else { old };
        self.commit(batch, |progress| progress.generations = first..=new).map(|()| true)
    }

    /// Begins to merge segments. A single segment is rewritten only if it has to lose stale documents.
    fn begin_merge(&mut self, segments: Vec<Segment>) -> Result<(), StoreError> {
        let (mut checks_rows, mut seed) = (false, self.work.root.next_id);
        if let Some(sweep) = &mut self.work.sweep {
            let before = sweep.waiting.len();
            sweep.waiting.retain(|id| segments.iter().all(|segment| segment.id != *id));
            (checks_rows, seed) = (sweep.is_full && sweep.waiting.len() < before, seed ^ sweep.seed << 32);
        }
        let snapshot = self.snapshot()?;
        let mut reads = self.reads(&*snapshot)?;
        for segment in &segments {
            checks_rows |= reads.is_stale(segment, seed, self.expiries)?;
        }
        if segments.len() == 1 && !checks_rows {
            return Ok(());
        }
        let writer = self.writer(segments.iter().map(|segment| u64::from(segment.documents)).sum());
        self.work.root.unlisted.push(writer.segment.id);
        self.work.merges.push(Merge::new(self.state.index, segments, writer, checks_rows));
        self.commit(Batch::new(), |_| {})
    }

    fn merge(&mut self, number: usize) -> Result<bool, StoreError> {
        if number >= self.work.merges.len() {
            return Ok(false);
        }
        let (snapshot, mut batch) = (self.snapshot()?, Batch::new());
        let mut reads = self.reads(&*snapshot)?;
        if !self.work.merges[number].step(&mut reads, &mut batch)? {
            if !batch.is_empty() {
                self.indexer.shared.engine.write(batch, Durability::NoSync)?;
            }
            return Ok(true);
        }
        let (merge, root) = (self.work.merges.remove(number), &mut self.work.root);
        let before = root.documents();
        root.segments.retain(|segment| merge.inputs().all(|input| input.id != segment.id));
        root.unlisted.retain(|id| *id != merge.writer.segment.id);
        root.unlisted.extend(merge.inputs().map(|input| input.id));
        root.segments.extend(merge.writer.finish(&mut batch));
        let removed = before - root.documents();
        self.commit(batch, |_| {})?;
        self.indexer.shared.stats.index_entries_swept.fetch_add(removed, Ordering::Relaxed);
        Ok(true)
    }

    /// Judges the next segment. It waits for the merges, so that at most one large segment is rewritten at a time.
    fn sweep(&mut self) -> Result<bool, StoreError> {
        let Some(sweep) = self.work.sweep.as_ref().filter(|_| self.work.merges.is_empty()) else { return Ok(false) };
        let (is_full, now_s) = (sweep.is_full, self.rules.now_s);
        match self.work.root.segments.iter().find(|segment| sweep.waiting.contains(&segment.id)) {
            Some(segment) => self.begin_merge(vec![segment.clone()])?,
            None => {
                self.work.sweep = None;
                self.commit(Batch::new(), |progress| {
                    progress.fully_swept_s = progress.fully_swept_s.filter(|_| !is_full).or(Some(now_s));
                })?;
            }
        }
        Ok(true)
    }

    /// Deletes pages one by one, because every read of an index would pay for each range deletion.
    fn delete_pages(&mut self) -> Result<bool, StoreError> {
        let is_unused = |id: &u64| self.work.merges.iter().all(|merge| merge.writer.segment.id != *id);
        let unused: Vec<u64> = self.work.root.unlisted.iter().copied().filter(is_unused).collect();
        if unused.is_empty() {
            return Ok(false);
        }
        self.work.has_deleted = true;
        let (snapshot, mut batch, mut read_bytes) = (self.snapshot()?, Batch::new(), 0);
        for id in unused {
            let (start, end) = self.state.index.segment_keys(id);
            let start = self.work.deleting.take_if(|(begun, _)| *begun == id).map_or(start, |(_, next)| next);
            let mut pages = Walker::new(&*snapshot, Space::Indexes, (start, end), Way::Background)?;
            while let Some(key) = pages.key() {
                if read_bytes >= STEP_BYTES_MAX {
                    self.work.deleting = Some((id, key.to_vec()));
                    return self.commit(batch, |_| {}).map(|()| true);
                }
                read_bytes += key.len() + pages.value().len();
                batch.delete(Space::Indexes, key.to_vec());
                pages.advance()?;
            }
            self.work.root.unlisted.retain(|other| *other != id);
        }
        self.commit(batch, |_| {}).map(|()| true)
    }
}
