//! Builds the response to a read from fragments in reading order, and applies the limits. Reads of the engine, of
//! partitions in memory and of merged responses all use it. Rows from the engine stay [packed](crate::packed).

use bytes::Bytes;
use starling_model::canonical::{PurgeTimes, RowTimes, partition_is_empty, reduce_row, row_is_empty};
use starling_model::expiry::{Settled, expiring};
use starling_model::header::Header;
use starling_model::index::{Narrowing, RowKeys};
use starling_model::live::{is_live, live_static_row};
use starling_model::model::{
    CellContent, Partition, PartitionCut, Position, ReadCommand, ReadResult, ReadTarget, Row, Slice,
};
use starling_model::packed::{self, PackedRead, Packer, RowSummary, StoredRow};
use starling_model::stub::HashForm;
use starling_model::{key, ranges};
use starling_planted::{Bug, is_planted};
use starling_ring::Token;

use super::dead_tally::DeadTally;
use crate::shared::dead_runs::{DeadRun, everything};
use crate::shared::settling::Settling;

/// Number of purgeable or shadowed fragments after which a read stops and returns its position.
const DEAD_FRAGMENTS_MAX: u32 = 20_000;
/// Approximate size of a partition in the response besides its key and rows, in bytes.
const PARTITION_BYTES: usize = 32;
/// Approximate size of a row in the response besides its key and cells, in bytes.
const ROW_BYTES: usize = 16;

/// How to continue after a fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// With the next row.
    Continue,
    /// The partition has reached its limit: with the next partition.
    NextPartition,
    /// A limit of the whole read is reached.
    Stop,
}

pub(crate) struct Collector<'a> {
    command: &'a ReadCommand,
    times: PurgeTimes,
    /// Whether the table's settled cells are left out once they have expired. It is looked up at the first expired cell.
    omits_settled: bool,
    settling: Option<&'a Settling>,
    /// The response without its packed rows.
    result: ReadResult,
    rows: Packer,
    /// Whether rows that arrive decoded stay decoded.
    keeps_decoded_rows: bool,
    open: Option<OpenPartition>,
    live_rows: u32,
    size_bytes: usize,
    dead_fragments: u32,
    /// Rows that may still be read before the read is aborted.
    rows_left: Option<u32>,
    is_aborted: bool,
    /// Rows of which nothing is alive, if they are not listed.
    dead_rows: Option<DeadTally>,
    /// Whether each row is the neighbour of the last one.
    is_walking: bool,
}

/// The partition that is being read.
struct OpenPartition {
    token: Token,
    key: Bytes,
    /// Reduced, but with all its deletions.
    header: Header,
    /// The rows that stay decoded, in reading order.
    rows: Vec<(Bytes, Row)>,
    live_rows: u32,
    /// Size of its header in the response, in bytes, until it is counted.
    size_bytes: usize,
}

/// The slices of a partition after the resume position, ascending.
pub(crate) fn regions(command: &ReadCommand, token: Token, key: &[u8]) -> Vec<Slice> {
    let mut slices = if command.slices.is_empty() { vec![everything()] } else { command.slices.clone() };
    if let Some(Narrowing::Listed(listed)) = command.narrowing.as_deref() {
        slices = listed_slices(listed, token, key, slices);
    }
    if let Some(resume) = &command.resume {
        match (resume.token, resume.key.as_ref()).cmp(&(token, key)) {
            std::cmp::Ordering::Less => {}
            std::cmp::Ordering::Greater => slices.clear(),
            std::cmp::Ordering::Equal => match &resume.clustering {
                None => slices.clear(),
                Some(last) if command.reversed => limit_end(&mut slices, last),
                Some(last) => limit_start(&mut slices, &key::successor(last)),
            },
        }
    }
    slices.retain(|slice| slice.start < slice.end);
    slices
}

/// The parts of ascending and disjoint slices of a partition that are listed.
fn listed_slices(listed: &[RowKeys], token: Token, key: &[u8], slices: Vec<Slice>) -> Vec<Slice> {
    let Ok(at) = listed.binary_search_by(|rows| (rows.token, rows.key.as_ref()).cmp(&(token, key))) else {
        return Vec::new();
    };
    if listed[at].slices.is_empty() {
        return slices;
    }
    let mut common = Vec::with_capacity(listed[at].slices.len());
    for rows in &listed[at].slices {
        let later = &slices[slices.partition_point(|slice| slice.end <= rows.start)..];
        common.extend(later.iter().take_while(|slice| slice.start < rows.end).map(|slice| Slice {
            start: (&slice.start).max(&rows.start).clone(),
            end: (&slice.end).min(&rows.end).clone(),
        }));
    }
    common
}

fn limit_start(slices: &mut [Slice], start: &Bytes) {
    for slice in slices.iter_mut().filter(|slice| slice.start < *start) {
        slice.start = start.clone();
    }
}

fn limit_end(slices: &mut [Slice], end: &Bytes) {
    for slice in slices.iter_mut().filter(|slice| slice.end > *end) {
        slice.end = end.clone();
    }
}

/// Approximate size of a row in the response, in bytes. It depends on the canonical form alone, so that equal replicas
/// stop at the same row.
fn row_size_bytes(key: &[u8], row: &Row) -> usize {
    let content = |content: &CellContent| match content {
        CellContent::Live { value, .. } => value.len(),
        CellContent::Counter { shards } => shards.len(),
        CellContent::Tombstone { .. } => packed::TOMBSTONE_BYTES,
    };
    let cells = row.columns.iter().flat_map(|column| &column.cells);
    let cells =
        cells.map(|cell| packed::CELL_BYTES + cell.path.as_ref().map_or(0, Bytes::len) + content(&cell.content));
    ROW_BYTES + key.len() + cells.sum::<usize>()
}

impl<'a> Collector<'a> {
    pub(crate) fn new(command: &'a ReadCommand) -> Self {
        let grace_s = if is_planted(Bug::AnswerWithoutDeletions) { 0 } else { command.gc_grace_s };
        Collector {
            command,
            times: PurgeTimes::new(command.now_s, grace_s),
            omits_settled: false,
            settling: None,
            result: ReadResult::default(),
            rows: Packer::new(command.row_limit),
            keeps_decoded_rows: false,
            open: None,
            live_rows: 0,
            size_bytes: 0,
            dead_fragments: 0,
            rows_left: None,
            is_aborted: false,
            dead_rows: None,
            is_walking: false,
        }
    }

    /// Lists only rows with something alive, and adds up the others. `run_rows_min`: number of neighbouring dead rows that
    /// are worth to be skipped by later reads.
    pub(crate) fn summing_dead_rows(self, run_rows_min: u32, form: HashForm) -> Self {
        let tally = DeadTally::new(self.times, form, self.command.reversed, run_rows_min);
        Collector { dead_rows: Some(tally), ..self }
    }

    /// Packs no rows. All rows then have to arrive decoded.
    pub(crate) fn keeping_decoded_rows(self) -> Self {
        Collector { keeps_decoded_rows: true, ..self }
    }

    /// Aborts the read after this many rows.
    pub(crate) fn within(self, rows_max: Option<u32>) -> Self {
        Collector { rows_left: rows_max, ..self }
    }

    /// Leaves out the expired cells that another replica may have purged.
    pub(crate) fn omitting(self, settling: &'a Settling) -> Self {
        Collector { settling: Some(settling), ..self }
    }

    /// Whether the read was aborted, and the response is incomplete.
    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// Whether a limit has ended the read.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_aborted || self.result.truncated_at.is_some()
    }

    /// Begins a partition, with its header.
    pub(crate) fn begin(&mut self, token: Token, key: Bytes, mut header: Header) {
        if is_planted(Bug::ShadowedEntry) && self.command.narrowing.is_some() {
            header = Header { static_row: header.static_row, ..Header::default() };
        }
        header.reduce(&self.times);
        let static_row = header.static_row.as_ref();
        let size_bytes = PARTITION_BYTES + key.len() + static_row.map_or(0, |row| row_size_bytes(&[], row));
        self.open = Some(OpenPartition { token, key, header, rows: Vec::new(), live_rows: 0, size_bytes });
    }

    /// Begins a slice, each row of which will come.
    pub(crate) fn begin_walk(&mut self) {
        self.is_walking = true;
    }

    /// The slice has ended: there may be rows before the next one that comes.
    pub(crate) fn end_walk(&mut self) {
        self.is_walking = false;
        self.dead_rows.iter_mut().for_each(DeadTally::end_run);
    }

    /// Skips a run that comes next. `false`: its rows have to be read.
    pub(crate) fn skip(&mut self, run: &DeadRun) -> bool {
        self.dead_rows.as_mut().is_some_and(|tally| tally.skip(run))
    }

    /// The next row of the partition, in reading order, as it is stored. `None`: the row is dead or has parts that are shadowed or
    /// purgeable, and has to be decoded and passed to [`Collector::row`].
    pub(crate) fn stored_row(&mut self, clustering: &[u8], row: StoredRow<'_>) -> Option<Flow> {
        let open = self.open.as_mut()?;
        let summary = RowSummary::if_canonical_and_alive(&row, open.header.covering(clustering), &self.times)?;
        if self.rows_left == Some(0) {
            return Some(self.abort());
        }
        self.rows_left = self.rows_left.map(|left| left - 1);
        self.size_bytes += std::mem::take(&mut open.size_bytes) + ROW_BYTES + clustering.len() + summary.cell_bytes;
        self.live_rows += 1;
        open.live_rows += 1;
        self.rows.add_stored(self.result.partitions.len(), clustering, row, &summary);
        self.dead_rows.iter_mut().for_each(DeadTally::end_run);
        Some(self.after_row(clustering, self.limit_is_met(false)))
    }

    /// The next row of the partition, in reading order.
    pub(crate) fn row(&mut self, clustering: Bytes, mut row: Row) -> Flow {
        let Some(open) = &mut self.open else {
            return Flow::Stop;
        };
        if self.rows_left == Some(0) {
            return self.abort();
        }
        self.rows_left = self.rows_left.map(|left| left - 1);
        let mut row_times = self.dead_rows.as_ref().map(|_| RowTimes::of(&row));
        reduce_row(&mut row, open.header.covering(&clustering), &self.times);
        let settled = Settled {
            written_before_s: self.times.purge_before_s,
            expired_before_s: self.times.now_s.saturating_add(1),
        };
        let has_expired =
            |_: &mut &Settling| expiring(&row).any(|(_, expiry, _)| expiry.expires_at_s <= self.times.now_s);
        self.omits_settled |=
            self.settling.take_if(has_expired).is_some_and(|settling| settling.of(self.command.table).is_some());
        if self.omits_settled && settled.remove_from(&mut row) {
            row_times.iter_mut().for_each(|times| times.purge_from_s = i64::MIN);
        }
        let is_dead = row_is_empty(&row);
        let is_alive = !is_dead && is_live(&row, self.command.now_s);
        let summed = self.dead_rows.as_mut().filter(|_| !is_alive).zip(row_times);
        let is_listed = !is_dead && summed.is_none();
        // Dead fragments have a limit of their own, so that replicas that have purged them stop at the same row.
        self.dead_fragments += u32::from(is_dead);
        let mut has_too_many_dead = false;
        if let Some((tally, row_times)) = summed {
            tally.add(&clustering, &row, (row_times, self.omits_settled), self.is_walking);
            has_too_many_dead = tally.is_full();
        } else if is_listed {
            self.size_bytes += std::mem::take(&mut open.size_bytes) + row_size_bytes(&clustering, &row);
            self.live_rows += u32::from(is_alive);
            open.live_rows += u32::from(is_alive);
            match self.keeps_decoded_rows {
                true => open.rows.push((clustering.clone(), row)),
                false => self.rows.add(self.result.partitions.len(), &clustering, &row),
            }
            self.dead_rows.iter_mut().for_each(DeadTally::end_run);
        }
        self.after_row(&clustering, has_too_many_dead || self.limit_is_met(!is_listed))
    }

    /// The slice around a row that one deletion covers, and that deletion's timestamp.
    pub(crate) fn deletion_around(&self, clustering: &[u8]) -> Option<(Slice, i64)> {
        let Header { deletion, range_tombstones, .. } = &self.open.as_ref()?.header;
        let range = range_tombstones.get(range_tombstones.partition_point(|range| range.end <= clustering));
        range
            .filter(|range| range.start <= clustering)
            .map(|range| (Slice { start: range.start.clone(), end: range.end.clone() }, range.deletion.timestamp_us))
            .or_else(|| deletion.map(|deletion| (everything(), deletion.timestamp_us)))
    }

    fn abort(&mut self) -> Flow {
        self.is_aborted = true;
        Flow::Stop
    }

    /// Ends the partition at this row if a limit of the whole read `is_met`, or the limit per partition.
    #[inline]
    fn after_row(&mut self, clustering: &[u8], is_met: bool) -> Flow {
        let live_rows = self.open.as_ref().map_or(0, |open| open.live_rows);
        // If it is the partition's only row, [`Collector::end`] checks the limits.
        if !self.command.has_clustering || !(is_met || live_rows >= self.command.per_partition_limit.max(1)) {
            return Flow::Continue;
        }
        self.close(Some(Bytes::copy_from_slice(clustering)), is_met);
        if is_met { Flow::Stop } else { Flow::NextPartition }
    }

    /// A whole partition of a table without clustering columns, in a scan: [`Collector::begin`], [`Collector::stored_row`] and
    /// [`Collector::end`] in one step. `None`: the three steps are needed.
    pub(crate) fn only_row(&mut self, token: Token, key: &Bytes, row: StoredRow<'_>) -> Option<Flow> {
        if self.rows_left.is_some() {
            return None;
        }
        let summary = RowSummary::if_canonical_and_alive(&row, None, &self.times)?;
        self.size_bytes += PARTITION_BYTES + key.len() + ROW_BYTES + summary.cell_bytes;
        self.live_rows += 1;
        self.rows.add_stored(self.result.partitions.len(), &[], row, &summary);
        self.result.partitions.push(Partition::empty(token, key.clone()));
        if !self.limit_is_met(false) {
            return Some(Flow::Continue);
        }
        self.result.truncated_at = Some(Position { token, key: key.clone(), clustering: None });
        Some(Flow::Stop)
    }

    /// The partition was read to its end.
    pub(crate) fn end(&mut self) -> Flow {
        let Some(open) = &self.open else {
            return Flow::Stop;
        };
        let (token, found, live_rows) = (open.token, self.result.partitions.len(), open.live_rows);
        let resumed = self.command.resume.as_ref().is_some_and(|r| r.token == token && r.key == open.key);
        // The answer has the key, unless nothing is left of the partition.
        let is_last_dead = self.dead_fragments + 1 >= DEAD_FRAGMENTS_MAX;
        let key_if_dead = if is_last_dead { open.key.clone() } else { Bytes::new() };
        self.close(None, false);
        match self.result.partitions.get(found) {
            None => self.dead_fragments += 1,
            // A live static row without live rows counts as one row.
            Some(partition) if live_rows == 0 && self.command.slices.is_empty() => {
                if !resumed && live_static_row(partition, self.command.now_s).is_some() {
                    self.live_rows += 1;
                }
            }
            Some(_) => {}
        }
        let is_dead = self.result.partitions.len() == found;
        if self.limit_is_met(is_dead) && matches!(self.command.target, ReadTarget::TokenRange { .. }) {
            let key = self.result.partitions.get(found).map_or(key_if_dead, |partition| partition.key.clone());
            self.result.truncated_at = Some(Position { token, key, clustering: None });
            return Flow::Stop;
        }
        Flow::Continue
    }

    /// The answer, and the runs of dead rows that are worth to be skipped by later reads.
    pub(crate) fn finish(self) -> (PackedRead, Vec<DeadRun>) {
        let (dead_rows, runs) = self.dead_rows.map(DeadTally::finish).unwrap_or_default();
        (self.rows.finish(self.result, dead_rows), runs)
    }

    fn limit_is_met(&self, is_dead: bool) -> bool {
        if is_dead {
            return self.dead_fragments >= DEAD_FRAGMENTS_MAX;
        }
        self.live_rows >= self.command.row_limit.max(1) || self.size_bytes >= self.command.size_limit_bytes as usize
    }

    /// Adds the current partition to the response. `last`: the last clustering key that was read, unless the partition
    /// was read to its end.
    fn close(&mut self, last: Option<Bytes>, stops: bool) {
        let Some(OpenPartition { token, key, mut header, mut rows, size_bytes, .. }) = self.open.take() else {
            return;
        };
        let command = self.command;
        if command.reversed {
            rows.reverse();
        }
        let has_packed_rows = self.rows.end_partition(self.result.partitions.len(), command.reversed);
        if !header.range_tombstones.is_empty() {
            let mut regions = regions(command, token, &key);
            match &last {
                Some(last) if command.reversed => limit_start(&mut regions, last),
                Some(last) => limit_end(&mut regions, &key::successor(last)),
                None => {}
            }
            regions.retain(|region| region.start < region.end);
            header.drop_purgeable(&self.times);
            header.range_tombstones = ranges::within(&header.range_tombstones, &regions);
        } else {
            header.drop_purgeable(&self.times);
        }
        let Header { deletion, range_tombstones, static_row } = header;
        let partition = Partition { token, key, deletion, range_tombstones, static_row, rows };
        let is_empty = !has_packed_rows && partition_is_empty(&partition);
        if let Some(clustering) = last {
            if stops {
                let key = partition.key.clone();
                self.result.truncated_at = Some(Position { token, key, clustering: Some(clustering) });
            } else if !is_empty {
                let index = u32::try_from(self.result.partitions.len()).unwrap_or(u32::MAX);
                self.result.cuts.push(PartitionCut { partition: index, clustering });
            }
        }
        if !is_empty {
            self.size_bytes += size_bytes;
            self.result.partitions.push(partition);
        }
    }
}
