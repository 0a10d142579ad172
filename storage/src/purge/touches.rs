//! Tells a change stream about rows that vanish without a write of their own: under a range or partition deletion, by a TTL, or with a
//! dropped column. The purge visits those rows anyway, and adds a touch for each to the table's outbox.
//!
//! # Format
//!
//! Section `05` of the purge index has entries like the other sections, by the second of an expiry. Section `06` has the log's table id
//! and the last second whose expiries have touches; after wrong clocks, the last second that was touched too early, and the offset of
//! the stamps of second touches (each i64, big-endian).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use starling_model::changes::EntryKind;
use starling_model::model::{CellContent, ColumnId, Deletion, Row};

use super::PurgeRules;
use super::index::Section;
use crate::engine::{Batch, Durability, Space};
use crate::outbox::Outbox;
use crate::purge::Purger;
use crate::shared::StoreError;
use crate::trees::Interval;

/// A row that has arrived by streaming is touched even if it expired this many seconds before the last pass. Its former replica
/// may have deleted the range before it touched the row.
const STREAMED_SLACK_S: i64 = 600;

/// A damaged partition of a captured table is tried again after so many seconds. Its deletions may still lack touches.
const RETRY_S: i64 = 10;

/// The kind of a touch, and the stamp of its cause.
pub(super) type Touch = (EntryKind, u64);

/// The touches of one pass over a captured table.
#[derive(Clone, Debug)]
pub(super) struct Touches {
    pub outbox: Arc<Outbox>,
    /// The pass touches the values that have expired after the first of these seconds, up to the second.
    after_s: i64,
    pub until_s: i64,
    early: EarlyTouches,
    is_unindexed: bool,
    pub has_touched: Arc<AtomicBool>,
}

/// The touches that were made too early, because the clocks were ahead. Their values are alive again, and expire a second time.
#[derive(Clone, Copy, Debug, Default)]
struct EarlyTouches {
    /// The latest expiry that has such a touch, in seconds since 1970.
    until_s: i64,
    /// This is added to the stamps of the second touches. Otherwise the publisher would drop them as repeats. It is below a second.
    offset_us: i64,
}

impl Touches {
    /// The same for rows that the index knows nothing about.
    pub fn for_unindexed_rows(&self) -> Touches {
        Touches { after_s: self.after_s.saturating_sub(STREAMED_SLACK_S), is_unindexed: true, ..self.clone() }
    }

    /// The stamp of a touch whose cause is in this second.
    fn stamp(&self, at_s: i64) -> u64 {
        let offset_us = if at_s <= self.early.until_s { self.early.offset_us } else { 0 };
        at_s.saturating_mul(1_000_000).saturating_add(offset_us).unsigned_abs()
    }

    /// The touch of a stored row, if it needs one. `covering` is the range or partition deletion above the row.
    pub fn of_row(&self, row: &Row, covering: Option<Deletion>, dropped: &[ColumnId]) -> Option<Touch> {
        let is_shadowed = |deletion: &Deletion| {
            let cells = row.columns.iter().flat_map(|column| &column.cells);
            let live = cells.filter(|cell| matches!(cell.content, CellContent::Live { .. }));
            let mut timestamps = live.map(|cell| cell.timestamp_us).chain(row.marker.map(|marker| marker.timestamp_us));
            timestamps.any(|timestamp_us| timestamp_us <= deletion.timestamp_us)
        };
        let expired_s = expiries(row).filter(|at_s| self.after_s < *at_s && *at_s <= self.until_s).max();
        let deleted = covering.filter(is_shadowed).map(|deletion| (EntryKind::Deleted, deletion.issue_stamp));
        let expired = expired_s.map(|at_s| (EntryKind::Expired, self.stamp(at_s)));
        let is_emptied =
            || row.columns.iter().any(|column| dropped.contains(&column.column)) && !outlives(row, dropped);
        let is_revived =
            || self.is_unindexed && expiries(row).any(|at_s| self.until_s < at_s && at_s <= self.early.until_s);
        deleted
            .or(expired)
            .or_else(|| is_emptied().then(|| (EntryKind::Deleted, self.stamp(self.until_s))))
            .or_else(|| is_revived().then(|| (EntryKind::Repaired, self.stamp(self.until_s))))
    }

    /// The next visit of a partition that could not be read.
    pub fn retry_section(&self) -> Section {
        Section::Touch(self.until_s.saturating_add(RETRY_S))
    }

    /// The visit at which the row's next value has expired.
    pub fn next_visit(&self, row: &Row) -> Option<Section> {
        expiries(row).filter(|at_s| *at_s > self.until_s).min().map(Section::Touch)
    }

    /// Adds the record that all values up to the end of this pass's interval have their touches.
    pub fn record(&self, rules: &PurgeRules, batch: &mut Batch) {
        let numbers = [self.until_s, self.early.until_s, self.early.offset_us].map(i64::to_be_bytes);
        let value = [&self.outbox.stream().0.to_be_bytes()[..], numbers.as_flattened()].concat();
        batch.put(Space::Trees, Section::LastTouch.key(rules.table, &[]), value);
    }
}

/// Whether a row certainly exists without the dropped columns.
fn outlives(row: &Row, dropped: &[ColumnId]) -> bool {
    let mut cells =
        row.columns.iter().filter(|column| !dropped.contains(&column.column)).flat_map(|column| &column.cells);
    row.marker.is_some_and(|marker| marker.expiry.is_none())
        || cells.any(|cell| matches!(cell.content, CellContent::Live { expiry: None, .. }))
}

/// When the values of a row expire, in seconds since 1970.
fn expiries(row: &Row) -> impl Iterator<Item = i64> {
    let cells = row.columns.iter().flat_map(|column| &column.cells).filter_map(|cell| match cell.content {
        CellContent::Live { expiry, .. } => expiry,
        CellContent::Tombstone { .. } | CellContent::Counter { .. } => None,
    });
    cells.chain(row.marker.and_then(|marker| marker.expiry)).map(|expiry| expiry.expires_at_s)
}

impl Purger {
    /// The touches for a purge that begins now; `None` if the table is not captured. The first purge of a stream queues the whole
    /// table, because the index has no visits for the values that were written before. So does the first purge after the clocks
    /// have gone back.
    pub(super) fn touches(&self, rules: &PurgeRules) -> Result<Option<Touches>, StoreError> {
        let Some(outbox) = self.outboxes.of(rules.table.id) else { return Ok(None) };
        let stored = self.shared.engine.get(Space::Trees, &Section::LastTouch.key(rules.table, &[]))?;
        let own = stored.as_deref().and_then(|stored| stored.strip_prefix(&outbox.stream().0.to_be_bytes()));
        let number = |index: usize| own?.as_chunks().0.get(index).copied().map(i64::from_be_bytes);
        let (last_s, expired_s) = (number(0), outbox.expired_s());
        let until_s = expired_s.or(last_s).unwrap_or(rules.now_s.saturating_sub(STREAMED_SLACK_S));
        let mut early = EarlyTouches { until_s: number(1).unwrap_or(0), offset_us: number(2).unwrap_or(0) };
        // The last pass is in the future if the clocks were ahead.
        if let Some(last_s) = last_s.filter(|last_s| *last_s > until_s) {
            early = EarlyTouches { until_s: early.until_s.max(last_s), offset_us: 1 + until_s.rem_euclid(999_999) };
        }
        let touches = Touches {
            outbox,
            after_s: last_s.unwrap_or(until_s).min(until_s),
            until_s,
            early,
            is_unindexed: false,
            has_touched: Arc::default(),
        };
        if last_s.is_none_or(|last_s| last_s > until_s) {
            let mut batch = Batch::new();
            touches.record(rules, &mut batch);
            Section::Inbox(!self.inboxes.uses_second(rules.table)).add_interval(
                &mut batch,
                rules.table,
                &Interval::ALL,
            );
            self.shared.engine.write(batch, Durability::NoSync)?;
        }
        Ok(Some(touches))
    }
}
