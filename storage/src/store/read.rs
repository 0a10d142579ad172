//! Reads of the engine: point lookups, slices and token ranges.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_model::format::Stored;
use starling_model::header::Header;
use starling_model::index::{Narrowing, RowKeys};
use starling_model::key;
use starling_model::model::{ReadCommand, ReadTarget, Slice};
use starling_model::packed::{PackedRead, StoredRow};
use starling_model::stub::HashForm;
use starling_planted::{Bug, is_planted};
use starling_ring::Token;

use super::collect::{Collector, Flow, regions};
use crate::engine::{Direction, EngineError, Snapshot, Space};
use crate::shared::cursor::PositionedCursor;
use crate::shared::dead_runs::{DeadRuns, RunsAhead, TakenRuns};
use crate::shared::{Shared, StoreError};

/// With more single-row slices than this, a cursor is used instead of lookups.
const POINT_LOOKUPS_MAX: usize = 128;
/// After so many bytes of rows that are not plainly alive, the engine is asked to skip shadowed rows. Asking costs about one seek.
const BYTES_PER_SKIP: usize = 64 << 10;

/// A read of the engine.
pub(crate) struct EngineRead<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) command: &'a ReadCommand,
    /// Maximum number of rows; the read is aborted beyond it.
    pub(crate) rows_max: Option<u32>,
    /// Whether the read fails instead of reading a file.
    pub(crate) is_cached_only: bool,
    /// Number of fragments from which on a key is folded.
    pub(crate) fold_threshold: u8,
    /// Keys to fold.
    pub(crate) fold_hints: Vec<(Space, Bytes)>,
    /// The dead runs of the partition's shard; `None`: each row is read.
    pub(super) dead_runs: Option<&'a Mutex<DeadRuns>>,
    /// Those of the partition, if there are any.
    pub(super) taken_runs: Option<TakenRuns>,
}

impl<'a> EngineRead<'a> {
    /// Executes the read. Returns the result, and whether it is complete or the read was aborted.
    pub(crate) fn run(&mut self) -> Result<(PackedRead, bool), StoreError> {
        let mut collector = Collector::new(self.command).within(self.rows_max).omitting(&self.shared.settling);
        self.collect(&mut collector)?;
        let is_whole = !collector.is_aborted();
        Ok((collector.finish().0, is_whole))
    }

    /// As [`EngineRead::run`], but lists only rows with something alive. `run_rows_min`: number of neighbouring dead rows that
    /// are worth to be skipped by the next read.
    pub(super) fn run_live(&mut self, run_rows_min: u32, form: HashForm) -> Result<(PackedRead, bool), StoreError> {
        let (command, settling) = (self.command, &self.shared.settling);
        let mut collector =
            Collector::new(command).within(self.rows_max).omitting(settling).summing_dead_rows(run_rows_min, form);
        self.collect(&mut collector)?;
        let is_whole = !collector.is_aborted();
        let (read, found) = collector.finish();
        if let (ReadTarget::Partition { token, key }, Some(dead_runs)) = (&command.target, self.dead_runs)
            && !found.is_empty()
        {
            let prefix = key::partition_prefix(command.table, *token, key);
            dead_runs.lock().keep(&prefix, self.taken_runs.take(), found);
        }
        Ok((read, is_whole))
    }

    fn get_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let engine = &self.shared.engine;
        if self.is_cached_only { engine.get_cached(Space::Rows, key) } else { engine.get(Space::Rows, key) }
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot + 'a>, EngineError> {
        if self.is_cached_only { self.shared.engine.snapshot_cached() } else { self.shared.engine.snapshot() }
    }

    fn collect(&mut self, collector: &mut Collector<'_>) -> Result<(), StoreError> {
        match &self.command.target {
            ReadTarget::Partition { token, key } => self.partition(collector, *token, key),
            ReadTarget::TokenRange { start, end } => match self.command.narrowing.as_deref() {
                Some(Narrowing::Listed(listed)) => self.listed(collector, listed, *start, *end),
                Some(Narrowing::Candidates { .. } | Narrowing::Search(_)) | None => {
                    self.token_range(collector, *start, *end)
                }
            },
        }
    }

    /// Looks up the listed partitions with `start < token <= end`.
    fn listed(
        &mut self,
        collector: &mut Collector<'_>,
        listed: &[RowKeys],
        start: Token,
        end: Token,
    ) -> Result<(), StoreError> {
        for rows in listed.iter().filter(|rows| (start < rows.token || start == Token::MIN) && rows.token <= end) {
            self.partition(collector, rows.token, &rows.key)?;
            if collector.is_stopped() {
                break;
            }
        }
        Ok(())
    }

    fn partition(&mut self, collector: &mut Collector<'_>, token: Token, key: &Bytes) -> Result<(), StoreError> {
        let command = self.command;
        // Most reads are of a partition's only row, and need no list for that.
        let is_only_row = !command.has_clustering && command.slices.is_empty() && command.resume.is_none();
        let regions = if is_only_row { Vec::new() } else { regions(command, token, key) };
        if regions.is_empty() && !is_only_row {
            return Ok(());
        }
        let prefix = key::partition_prefix(command.table, token, key);
        if !command.has_clustering {
            if let Some(value) = undamaged(self.get_row(&prefix))? {
                collector.begin(token, key.clone(), Header::default());
                self.looked_up(collector, &prefix, &Bytes::new(), value)?;
                collector.end();
            }
            return Ok(());
        }
        let single_rows = regions.len() <= POINT_LOOKUPS_MAX && regions.iter().all(|r| r.single_row().is_some());
        if single_rows && regions.len() == 1 && !self.shared.filter.may_contain(&prefix) {
            let row_key = [prefix.as_slice(), &regions[0].start].concat();
            let value = self.get_row(&row_key)?;
            // Checked again: a deletion that was committed before this row is in the filter by now.
            if !self.shared.filter.may_contain(&prefix) {
                collector.begin(token, key.clone(), Header::default());
                if let Some(value) = value
                    && self.looked_up(collector, &row_key, &regions[0].start, value)? != Flow::Continue
                {
                    return Ok(());
                }
                collector.end();
                return Ok(());
            }
        }
        let snapshot = match self.dead_runs.filter(|_| !single_rows) {
            Some(dead_runs) => {
                let taken = dead_runs.lock().take(&prefix);
                let snapshot = self.snapshot()?;
                self.taken_runs = taken.map(|taken| dead_runs.lock().confirm(&prefix, taken));
                snapshot
            }
            None => self.snapshot()?,
        };
        // After the snapshot, as the filter then has all headers in it.
        let header = match self.shared.filter.may_contain(&prefix) {
            true => snapshot.get(Space::Headers, &prefix)?,
            false => None,
        };
        let header = match header {
            Some(value) => self.decode(Space::Headers, &prefix, value)?,
            None => Header::default(),
        };
        collector.begin(token, key.clone(), header);
        if single_rows {
            self.point_rows(collector, &prefix, &regions, |key| Ok(snapshot.get(Space::Rows, key)?))?;
            return Ok(());
        }
        let mut rows = self.cursor(&*snapshot, &prefix, &regions)?;
        if self.rows(collector, &mut rows, &prefix, &regions)? == Flow::Continue {
            collector.end();
        }
        Ok(())
    }

    fn point_rows(
        &mut self,
        collector: &mut Collector<'_>,
        prefix: &[u8],
        regions: &[Slice],
        get: impl Fn(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<(), StoreError> {
        let count = regions.len();
        for at in 0..count {
            let region = &regions[if self.command.reversed { count - 1 - at } else { at }];
            let row_key = [prefix, &region.start].concat();
            if let Some(value) = get(&row_key)?
                && self.looked_up(collector, &row_key, &region.start, value)? != Flow::Continue
            {
                return Ok(());
            }
        }
        collector.end();
        Ok(())
    }

    /// Passes on a row that a lookup has found under the engine key `key`.
    fn looked_up(
        &mut self,
        collector: &mut Collector<'_>,
        key: &[u8],
        clustering: &Bytes,
        value: Bytes,
    ) -> Result<Flow, StoreError> {
        let row = StoredRow::owned(&value);
        if let Some(flow) = collector.stored_row(clustering, row) {
            self.fold_if_needed(key, row);
            return Ok(flow);
        }
        Ok(collector.row(clustering.clone(), self.decode(Space::Rows, key, value)?))
    }

    fn cursor<'s>(
        &self,
        snapshot: &'s dyn Snapshot,
        prefix: &[u8],
        regions: &[Slice],
    ) -> Result<PositionedCursor<'s>, StoreError> {
        let direction = if self.command.reversed { Direction::Reverse } else { Direction::Forward };
        let bound = |slice: Option<&Slice>, pick: fn(&Slice) -> &Bytes| match slice {
            Some(slice) => [prefix, pick(slice)].concat(),
            None => prefix.to_vec(),
        };
        let (start, end) = (bound(regions.first(), |r| &r.start), bound(regions.last(), |r| &r.end));
        PositionedCursor::new(snapshot.cursor(Space::Rows, &start, &end, direction)?)
    }

    /// Reads the slices of a partition. The cursor is at or before its beginning.
    fn rows(
        &mut self,
        collector: &mut Collector<'_>,
        walk: &mut PositionedCursor<'_>,
        prefix: &[u8],
        regions: &[Slice],
    ) -> Result<Flow, StoreError> {
        let reversed = self.command.reversed;
        let runs = self.taken_runs.as_ref().map(|taken| Arc::clone(&taken.runs));
        let (count, mut decoded_bytes) = (regions.len(), 0);
        for at in 0..count {
            let region = &regions[if reversed { count - 1 - at } else { at }];
            let mut runs = runs.as_deref().map(|runs| RunsAhead::new(runs, region, reversed));
            collector.begin_walk();
            let start = [prefix, &region.start].concat();
            let end = [prefix, &region.end].concat();
            if reversed {
                walk.skip_before(&end)?;
            } else {
                walk.skip_to(&start)?;
            }
            while walk.valid {
                let key = walk.cursor.key();
                // The cursor only moves away from the other bound.
                if if reversed { key < start.as_slice() } else { key >= end.as_slice() } {
                    break;
                }
                let clustering = key.get(prefix.len()..).unwrap_or_default();
                if let Some(edge) = runs.as_mut().and_then(|runs| runs.skip(clustering, |run| collector.skip(run))) {
                    let edge = [prefix, edge].concat();
                    if reversed {
                        walk.skip_before(&edge)?
                    } else {
                        walk.skip_to(&edge)?
                    }
                    continue;
                }
                let value = walk.cursor.value();
                let row = StoredRow::borrowed(value);
                let flow = match collector.stored_row(clustering, row) {
                    Some(flow) => {
                        self.fold_if_needed(key, row);
                        flow
                    }
                    None => {
                        decoded_bytes += key.len() + value.len();
                        let row = self.decode(Space::Rows, key, walk.arena.copy(value))?;
                        collector.row(walk.arena.copy(clustering), row)
                    }
                };
                if flow != Flow::Continue {
                    return Ok(flow);
                }
                if decoded_bytes >= BYTES_PER_SKIP {
                    decoded_bytes = 0;
                    self.skip_shadowed(collector, walk, prefix, region);
                }
                walk.advance()?;
            }
            collector.end_walk();
        }
        Ok(Flow::Continue)
    }

    /// Lets the cursor's next step skip the rows of a region that a deletion shadows.
    #[cold]
    fn skip_shadowed(&self, collector: &Collector<'_>, walk: &mut PositionedCursor<'_>, prefix: &[u8], region: &Slice) {
        if let Some((deleted, timestamp_us)) = collector.deletion_around(&walk.cursor.key()[prefix.len()..]) {
            let bound = match self.command.reversed {
                true => (&deleted.start).max(&region.start),
                false => (&deleted.end).min(&region.end),
            };
            walk.cursor.skip_shadowed(&[prefix, bound].concat(), timestamp_us);
        }
    }

    fn token_range(&mut self, collector: &mut Collector<'_>, start: Token, end: Token) -> Result<(), StoreError> {
        let command = self.command;
        let (mut first, last) = key::token_range(command.table, start, end);
        if let Some(resume) = &command.resume {
            let prefix = key::partition_prefix(command.table, resume.token, &resume.key);
            let from = if resume.clustering.is_some() { prefix } else { key::partition_end(&prefix) };
            first = first.max(from);
        }
        if first >= last {
            return Ok(());
        }
        let snapshot = self.snapshot()?;
        let mut rows = PositionedCursor::new(snapshot.cursor(Space::Rows, &first, &last, Direction::Forward)?)?;
        let is_inside_partition = command.resume.as_ref().is_some_and(|resume| resume.clustering.is_some());
        if !command.has_clustering && command.slices.is_empty() && !is_inside_partition {
            return self.partitions_of_one_row(collector, &mut rows);
        }
        let mut headers = match command.has_clustering {
            true => Some(PositionedCursor::new(snapshot.cursor(Space::Headers, &first, &last, Direction::Forward)?)?),
            false => None,
        };
        loop {
            let header_key = headers.as_ref().filter(|walk| walk.valid).map(|walk| walk.cursor.key());
            let row_key = rows.valid.then(|| rows.cursor.key());
            let Some(next) = header_key.into_iter().chain(row_key).min() else {
                return Ok(());
            };
            let parsed = key::parse_engine_key(next)?;
            let prefix = next.get(..parsed.prefix_length).unwrap_or_default().to_vec();
            let mut header = Header::default();
            if let Some(walk) = headers.as_mut().filter(|walk| walk.valid && walk.cursor.key() == prefix) {
                header = self.decode(Space::Headers, &prefix, Bytes::copy_from_slice(walk.cursor.value()))?;
                walk.advance()?;
            }
            let regions = regions(command, parsed.token, &parsed.key);
            if !regions.is_empty() {
                collector.begin(parsed.token, parsed.key, header);
                let flow = if command.reversed {
                    let mut walk = self.cursor(&*snapshot, &prefix, &regions)?;
                    self.rows(collector, &mut walk, &prefix, &regions)?
                } else {
                    self.rows(collector, &mut rows, &prefix, &regions)?
                };
                let flow = if flow == Flow::Continue { collector.end() } else { flow };
                if flow == Flow::Stop {
                    return Ok(());
                }
            }
            rows.skip_to(&key::partition_end(&prefix))?;
        }
    }

    /// Reads the rows of a table without clustering columns, whose partitions have nothing else.
    fn partitions_of_one_row(
        &mut self,
        collector: &mut Collector<'_>,
        rows: &mut PositionedCursor<'_>,
    ) -> Result<(), StoreError> {
        let mut unescaped = Vec::new();
        while rows.valid {
            let (key, value) = (rows.cursor.key(), rows.cursor.value());
            let token = key::parse_partition(key, &mut unescaped)?;
            let (partition, row) = (rows.arena.copy(&unescaped), StoredRow::borrowed(value));
            let flow = match collector.only_row(token, &partition, row) {
                Some(flow) => {
                    self.fold_if_needed(key, row);
                    flow
                }
                None => {
                    collector.begin(token, partition, Header::default());
                    let flow = self.looked_up(collector, key, &Bytes::new(), Bytes::copy_from_slice(value))?;
                    if flow == Flow::Continue { collector.end() } else { flow }
                }
            };
            if flow != Flow::Continue {
                return Ok(());
            }
            rows.advance()?;
        }
        Ok(())
    }

    fn decode<T: Stored>(&mut self, space: Space, key: &[u8], value: Bytes) -> Result<T, StoreError> {
        let (value, fragments) = T::from_stored(&value)?;
        if fragments >= self.fold_threshold {
            self.fold_hints.push((space, Bytes::copy_from_slice(key)));
        }
        Ok(value)
    }

    fn fold_if_needed(&mut self, key: &[u8], row: StoredRow<'_>) {
        if row.needs_folding(self.fold_threshold) {
            self.fold_hints.push((Space::Rows, Bytes::copy_from_slice(key)));
        }
    }
}

/// Passes on the result of a lookup.
fn undamaged(found: Result<Option<Bytes>, EngineError>) -> Result<Option<Bytes>, EngineError> {
    match found {
        Err(EngineError::Corrupt(_)) if is_planted(Bug::DamagedIsAbsent) => Ok(None),
        found => found,
    }
}
