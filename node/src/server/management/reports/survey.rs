//! Measures each table by reading all its rows on this node, at the pace at which the table changes: rows, tombstones, bytes and the largest
//! partitions. The tables take turns, so that a large table does not delay a small one.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_assembly::background::Step;
use starling_assembly::{ClusterState, Node};
use starling_catalog::schema::Table;
use starling_ring::Token;
use starling_storage::expiry::expiring;
use starling_storage::live::{is_live, live_static_row};
use starling_storage::model::{CellContent, Expiry, Partition, ReadCommand, ReadTarget, Row, TableRef};
use starling_storage::store::{Store, StoreError};
use starling_storage::walk::TableWalk;

use super::estimates::share_up_to;
use crate::server::machine::disk::calls;
use crate::server::machine::process::clock;

/// The limits of one step.
const STEP_ROWS: u32 = 2_048;
const STEP_BYTES: u32 = 256 << 10;
/// A table is measured again after this time, as far as its [`Allowance`] goes.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
/// Interval between two looks for tables that are due.
const PLAN_INTERVAL: Duration = Duration::from_secs(5);
/// How long a refresh reads at full speed.
const REFRESH_TIME: Duration = Duration::from_secs(2);
/// Tables up to this size are measured again whenever the web page shows them.
const SMALL_BYTES: u64 = 16 << 20;
/// That stops after this time, and then rests for so many times as long as it has taken.
const SMALL_TIME: Duration = Duration::from_millis(250);
const SMALL_REST_FACTOR: u32 = 15;
/// Number of the largest partitions that are kept for each table. Only these can cause a warning.
const LARGEST_KEPT: usize = 10;

/// How much the survey may read of a table, in bytes. It is negative after a step that was too large.
#[derive(Clone, Copy, Debug)]
struct Allowance(i64);

impl Allowance {
    /// Enough for an estimate of any table after a start.
    const FIRST: Allowance = Allowance(16 << 20);
    /// For a pass that an operator has asked for.
    const UNLIMITED: Allowance = Allowance(i64::MAX);
    /// The rows that the survey reads are assumed to be so many times as large as their files.
    const EXPANSION: u64 = 4;
    /// An unchanged table is read once in so many intervals, which is about as often as the scrub reads it.
    const INTERVALS_PER_PASS: u64 = 30 * 24 * 60;
    const BYTES_PER_INTERVAL: u64 = 1 << 20;

    /// Keeps enough for about two more passes, because this pass may have missed the changes that have earned the allowance.
    fn end_pass(&mut self, read_bytes: u64) {
        self.0 = self.0.min(Self::FIRST.0.saturating_add_unsigned(2 * read_bytes));
    }

    /// Adds the allowance for one [`INTERVAL_MIN`], in which the table's files have gone from one size to another.
    fn earn(&mut self, before_bytes: u64, disk_bytes: u64) {
        let earned = Self::BYTES_PER_INTERVAL
            + Self::EXPANSION * before_bytes.abs_diff(disk_bytes)
            + disk_bytes / Self::INTERVALS_PER_PASS;
        self.0 = self.0.saturating_add_unsigned(earned);
    }
}

/// The amount of data in a table or a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Keys and values, without compression.
    pub bytes: u64,
    /// Partitions with live data.
    pub partitions: u64,
    pub rows: u64,
    /// Deleted or expired rows, and deletions of ranges and partitions. Reads count tombstones in the same way.
    pub tombstones: u64,
    /// Cells of live rows that were deleted or set to null.
    pub deleted_cells: u64,
    /// The part of `bytes` that has expired.
    pub expired_bytes: u64,
    /// The first expiry of that part, in seconds since 1970.
    pub expired_since_s: Option<i64>,
    /// The first write of that part, likewise.
    pub expired_written_s: Option<i64>,
}

#[derive(Clone, Debug)]
pub struct PartitionSize {
    pub token: Token,
    pub key: Bytes,
    pub amount: Amount,
}

/// What a pass over a table has found.
#[derive(Clone, Debug, Default)]
pub struct Measurement {
    pub total: Amount,
    /// The largest first.
    pub largest: Vec<PartitionSize>,
    /// When it was measured, in milliseconds since 1970; `None` before the first step.
    pub at_ms: Option<i64>,
    /// Whether `total` is extrapolated from a first pass that has not ended.
    pub is_estimate: bool,
    /// Size of the table's files, including its indexes.
    pub disk_bytes: u64,
}

/// A pass in progress.
struct Pass {
    table: TableRef,
    began: Instant,
    walk: TableWalk,
    total: Amount,
    largest: Vec<PartitionSize>,
    /// The partition that the next step may continue.
    open: Option<PartitionSize>,
}

#[derive(Default)]
struct Schedule {
    passes: VecDeque<Pass>,
    /// When each table's next pass is due.
    due: BTreeMap<TableRef, Instant>,
    allowances: BTreeMap<TableRef, Allowance>,
    planned: Option<Instant>,
    files_measured: Option<Instant>,
    /// When the small tables may be refreshed again.
    small_due: Option<Instant>,
}

#[derive(Default)]
pub struct Survey {
    schedule: Mutex<Schedule>,
    results: Mutex<BTreeMap<TableRef, Measurement>>,
}

impl Survey {
    /// The latest measurement of a table.
    pub fn of(&self, table: &Table) -> Measurement {
        self.results.lock().get(&table.table).cloned().unwrap_or_default()
    }

    /// Does one step, if a table is due.
    pub(super) fn tick(&self, node: &Node, store: &Store) -> Step {
        let Some(cluster) = node.cluster_state() else { return Step::Idle(PLAN_INTERVAL) };
        let mut schedule = self.schedule.lock();
        if schedule.planned.is_none_or(|planned| planned.elapsed() >= PLAN_INTERVAL) {
            self.plan(&mut schedule, &cluster, store);
            self.publish_large_partitions(node);
        }
        match self.step(&mut schedule, &cluster, store, None) {
            Some(bytes) => Step::Worked { bytes, is_urgent: false },
            None => Step::Idle(PLAN_INTERVAL),
        }
    }

    /// Measures all tables now, for a short time at full speed. The passes over large tables then go on in the background.
    pub fn refresh(&self, node: &Node, store: &Store) {
        let (Some(cluster), deadline) = (node.cluster_state(), Instant::now() + REFRESH_TIME) else { return };
        let mut schedule = self.schedule.lock();
        // A pass that began a moment ago would miss the latest writes, and has little to lose.
        schedule.passes.retain(|pass| pass.began.elapsed() > INTERVAL_MIN);
        (schedule.due, schedule.files_measured) = Default::default();
        self.plan(&mut schedule, &cluster, store);
        schedule.allowances.values_mut().for_each(|allowance| *allowance = Allowance::UNLIMITED);
        while Instant::now() < deadline && self.step(&mut schedule, &cluster, store, None).is_some() {}
        self.publish_large_partitions(node);
    }

    /// Measures the small tables now, those with the oldest measurement first. Otherwise each node would measure at another moment,
    /// and replicas with the same rows would seem to differ.
    pub fn refresh_small(&self, node: &Node, store: &Store) {
        let Some(cluster) = node.cluster_state().filter(|_| calls::hanging().is_none()) else { return };
        let Some(mut schedule) = self.schedule.try_lock_for(SMALL_TIME) else { return };
        let began = Instant::now();
        if schedule.small_due.is_some_and(|due| began < due) {
            return;
        }
        self.plan(&mut schedule, &cluster, store);
        let is_small = |found: &Measurement| found.total.bytes.max(found.disk_bytes) <= SMALL_BYTES;
        let mut small = Vec::from_iter(
            self.results.lock().iter().filter(|(_, found)| is_small(found)).map(|(table, found)| (found.at_ms, *table)),
        );
        small.sort();
        let has_time = || began.elapsed() < SMALL_TIME;
        for (_, table) in small.into_iter().take_while(|_| has_time()) {
            if schedule.passes.iter().all(|pass| pass.table != table) {
                schedule.passes.push_back(Pass::new(table));
            }
            schedule.allowances.entry(table).and_modify(|allowance| allowance.0 = allowance.0.max(Allowance::FIRST.0));
            while has_time() && self.step(&mut schedule, &cluster, store, Some(table)).is_some() {}
        }
        schedule.small_due = Some(Instant::now() + began.elapsed().min(SMALL_TIME) * SMALL_REST_FACTOR);
    }

    /// Forgets dropped tables, begins the passes that are due, and updates the sizes of the files.
    fn plan(&self, schedule: &mut Schedule, cluster: &ClusterState, store: &Store) {
        let now = Instant::now();
        let exists = |table: &TableRef| cluster.table(table.id).is_some_and(|known| known.table == *table);
        schedule.passes.retain(|pass| exists(&pass.table));
        schedule.due.retain(|table, _| exists(table));
        schedule.allowances.retain(|table, _| exists(table));
        self.results.lock().retain(|table, _| exists(table));
        let running: Vec<TableRef> = schedule.passes.iter().map(|pass| pass.table).collect();
        let are_files_due = schedule.files_measured.is_none_or(|measured| measured.elapsed() >= INTERVAL_MIN);
        for table in cluster.tables_and_views().map(|table| table.table) {
            if schedule.due.get(&table).is_none_or(|due| *due <= now) && !running.contains(&table) {
                schedule.passes.push_back(Pass::new(table));
            }
            if are_files_due || !schedule.allowances.contains_key(&table) {
                let disk_bytes = store.reclaimer().table_file_bytes(table);
                let before_bytes =
                    std::mem::replace(&mut self.results.lock().entry(table).or_default().disk_bytes, disk_bytes);
                schedule
                    .allowances
                    .entry(table)
                    .and_modify(|allowance| allowance.earn(before_bytes, disk_bytes))
                    .or_insert(Allowance::FIRST);
            }
        }
        schedule.planned = Some(now);
        schedule.files_measured = if are_files_due { Some(now) } else { schedule.files_measured };
    }

    /// Continues the pass whose turn it is, or that of the `only` table. Returns the bytes read; `None` if no pass may go on.
    fn step(
        &self,
        schedule: &mut Schedule,
        cluster: &ClusterState,
        store: &Store,
        only: Option<TableRef>,
    ) -> Option<u64> {
        let may_read = |pass: &Pass| schedule.allowances.get(&pass.table).is_some_and(|allowance| allowance.0 > 0);
        let place =
            schedule.passes.iter().position(|pass| only.is_none_or(|only| only == pass.table) && may_read(pass))?;
        let mut pass = schedule.passes.remove(place)?;
        let Some(table) = cluster.table(pass.table.id) else { return Some(0) };
        let stepped = pass.step(table, store, clock::wall_us() / 1_000_000);
        match &stepped {
            Ok(_) => self.note(&pass, table, cluster),
            // Reads and scrubs report a damaged table. The last measurement stays, with its time.
            Err(error) => tracing::debug!("{}.{} cannot be measured: {error}", table.keyspace, table.name),
        }
        let allowance = schedule.allowances.entry(pass.table).or_insert(Allowance::FIRST);
        allowance.0 -= stepped.as_ref().map_or(0, |bytes| bytes.cast_signed());
        if stepped.is_ok() && !pass.walk.is_done() {
            schedule.passes.push_back(pass);
        } else {
            allowance.end_pass(pass.total.bytes);
            schedule.due.insert(pass.table, Instant::now() + INTERVAL_MIN);
        }
        Some(stepped.unwrap_or(0))
    }

    /// Publishes what a pass has found. Until a pass has ended, an exact result is replaced only if the table has grown past it.
    fn note(&self, pass: &Pass, table: &Table, cluster: &ClusterState) {
        let mut results = self.results.lock();
        let known = results.entry(pass.table).or_default();
        if !pass.walk.is_done() && known.at_ms.is_some() && !known.is_estimate && known.total.bytes >= pass.total.bytes
        {
            return;
        }
        let share = |end| share_up_to(cluster, &table.keyspace, end);
        let read = pass.walk.position().map(|next| share(next.token)).filter(|read| *read > 0.0);
        let scaled = |count: u64| read.map_or(count, |read| (count as f64 * share(Token::MAX) / read) as u64);
        let mut total = pass.total;
        pass.open.iter().for_each(|open| total.add(open.amount));
        let Amount { bytes, partitions, rows, tombstones, deleted_cells, expired_bytes, .. } = total;
        known.total = Amount {
            bytes: scaled(bytes),
            partitions: scaled(partitions),
            rows: scaled(rows),
            tombstones: scaled(tombstones),
            deleted_cells: scaled(deleted_cells),
            expired_bytes: scaled(expired_bytes),
            ..total
        };
        known.largest = pass.largest.clone();
        pass.open.iter().for_each(|open| rank(&mut known.largest, open));
        (known.at_ms, known.is_estimate) = (Some(clock::wall_us() / 1_000), !pass.walk.is_done());
    }

    fn publish_large_partitions(&self, node: &Node) {
        let (threshold, results) =
            (node.running_settings().partition_size_warn_threshold.get().bytes, self.results.lock());
        let all = results
            .iter()
            .flat_map(|(table, found)| found.largest.iter().map(|one| ((*table, one.token), one.amount.bytes)));
        node.statistics().set_large_partitions(all.filter(|(_, bytes)| *bytes > threshold).collect());
    }
}

impl Pass {
    fn new(table: TableRef) -> Pass {
        let (total, largest) = Default::default();
        Pass { table, began: Instant::now(), walk: TableWalk::whole(None), total, largest, open: None }
    }

    /// Reads the next rows, and returns their size.
    fn step(&mut self, table: &Table, store: &Store, now_s: i64) -> Result<u64, StoreError> {
        let target = ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX };
        let whole = ReadCommand::of_stored(self.table, !table.clustering().is_empty(), target);
        let command = ReadCommand { row_limit: STEP_ROWS, size_limit_bytes: STEP_BYTES, ..whole };
        let page = self.walk.next_page(|resume| store.read(&ReadCommand { resume, ..command }))?;
        let mut bytes = 0;
        for partition in &page {
            let amount = Amount::of(partition, now_s);
            bytes += amount.bytes;
            match &mut self.open {
                Some(open) if open.key == partition.key => {
                    open.amount
                        .add(Amount { partitions: amount.partitions.saturating_sub(open.amount.partitions), ..amount });
                }
                _ => {
                    self.close_partition();
                    self.open = Some(PartitionSize { token: partition.token, key: partition.key.clone(), amount });
                }
            }
        }
        if self.walk.is_done() {
            self.close_partition();
        }
        Ok(bytes)
    }

    fn close_partition(&mut self) {
        if let Some(closed) = self.open.take() {
            self.total.add(closed.amount);
            rank(&mut self.largest, &closed);
        }
    }
}

/// Adds a partition to the largest ones, if it is among them.
fn rank(largest: &mut Vec<PartitionSize>, partition: &PartitionSize) {
    let place = largest.partition_point(|other| other.amount.bytes >= partition.amount.bytes);
    if place < LARGEST_KEPT {
        // A copy, because the key shares its memory with the rows of a step.
        largest.insert(place, PartitionSize { key: Bytes::copy_from_slice(&partition.key), ..*partition });
        largest.truncate(LARGEST_KEPT);
    }
}

impl Amount {
    fn of(partition: &Partition, now_s: i64) -> Amount {
        let deletions = partition.range_tombstones.len() + usize::from(partition.deletion.is_some());
        let mut amount =
            Amount { bytes: partition.key.len() as u64, tombstones: deletions as u64, ..Amount::default() };
        for (clustering, row) in &partition.rows {
            let deleted_cells = amount.add_cells(row);
            amount.bytes += clustering.len() as u64;
            let is_alive = is_live(row, now_s);
            amount.add_expired(row, if is_alive { 0 } else { clustering.len() }, now_s);
            amount.rows += u64::from(is_alive);
            amount.tombstones += u64::from(!is_alive);
            amount.deleted_cells += if is_alive { deleted_cells } else { 0 };
        }
        amount.deleted_cells += partition.static_row.as_ref().map_or(0, |row| amount.add_cells(row));
        partition.static_row.iter().for_each(|row| amount.add_expired(row, 0, now_s));
        amount.partitions = u64::from(amount.rows > 0 || live_static_row(partition, now_s).is_some());
        if amount.partitions == 0 && amount.expired_since_s.is_some() {
            amount.expired_bytes += partition.key.len() as u64;
        }
        amount
    }

    /// Adds the size of a row's cells. Returns the number of its deleted cells.
    fn add_cells(&mut self, row: &Row) -> u64 {
        let mut deleted = 0;
        for cell in row.columns.iter().flat_map(|column| &column.cells) {
            self.bytes += cell.path.as_ref().map_or(0, Bytes::len) as u64;
            match &cell.content {
                CellContent::Live { value, .. } | CellContent::Counter { shards: value } => {
                    self.bytes += value.len() as u64
                }
                CellContent::Tombstone { .. } => deleted += 1,
            }
        }
        deleted
    }

    /// Adds a row's expired values, and `key_bytes` if it has any.
    fn add_expired(&mut self, row: &Row, mut key_bytes: usize, now_s: i64) {
        for (_, Expiry { ttl_s, expires_at_s }, bytes) in
            expiring(row).filter(|(_, expiry, _)| expiry.expires_at_s <= now_s)
        {
            self.add(Amount {
                expired_bytes: (bytes + std::mem::take(&mut key_bytes)) as u64,
                expired_since_s: Some(expires_at_s),
                expired_written_s: Some(expires_at_s.saturating_sub(ttl_s.into())),
                ..Amount::default()
            });
        }
    }

    fn add(&mut self, other: Amount) {
        self.expired_bytes += other.expired_bytes;
        self.expired_since_s = self.expired_since_s.into_iter().chain(other.expired_since_s).min();
        self.expired_written_s = self.expired_written_s.into_iter().chain(other.expired_written_s).min();
        self.bytes += other.bytes;
        self.partitions += other.partitions;
        self.rows += other.rows;
        self.tombstones += other.tombstones;
        self.deleted_cells += other.deleted_cells;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_again_when_it_has_grown_and_otherwise_about_once_a_month() {
        const GIB: u64 = 1 << 30;
        let (mut idle, mut grown) = (Allowance::FIRST, Allowance::FIRST);
        (0..24 * 60).for_each(|_| idle.earn(1_000 * GIB, 1_000 * GIB));
        assert_eq!(idle.0 >> 30, 34, "GiB in a day");
        grown.earn(GIB, 2 * GIB);
        grown.end_pass(GIB);
        assert_eq!(grown.0 >> 30, 2);
    }
}
