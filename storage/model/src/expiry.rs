//! When an expired cell may go (docs/TIME-SERIES.md).
//!
//! An expiring cell shadows older versions from its write on, like a tombstone. So it is *settled* once the purge horizon has passed its
//! write: all replicas have it then. A settled cell may go as soon as it has expired, even while a replica is down.

use starling_planted::Flaw;

use crate::format::row::{ContentView, cell_view, column_head, row_head};
use crate::format::wire::Reader;
use crate::format::{STORED_HEAD_BYTES, is_readable};
use crate::model::{CellContent, Deletion, Expiry, Partition, Row};

/// The cells that may go. Times are in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The purge horizon.
    pub written_before_s: i64,
    pub expired_before_s: i64,
}

fn written_s(expiry: Expiry) -> i64 {
    expiry.expires_at_s.saturating_sub(expiry.ttl_s.into())
}

/// The time that the purge horizon has to pass. A cell with a later timestamp also shadows the writes up to that timestamp.
pub fn settles_s(timestamp_us: i64, expiry: Expiry) -> i64 {
    written_s(expiry).max(timestamp_us / 1_000_000)
}

/// The expiring marker and cells of a row: the timestamp, the expiry, and the length of the value.
#[inline]
pub fn expiring(row: &Row) -> impl Iterator<Item = (i64, Expiry, usize)> {
    let cells = row.columns.iter().flat_map(|column| &column.cells).filter_map(|cell| match &cell.content {
        CellContent::Live { value, expiry } => Some((cell.timestamp_us, (*expiry)?, value.len())),
        CellContent::Tombstone { .. } | CellContent::Counter { .. } => None,
    });
    cells.chain(row.marker.and_then(|marker| Some((marker.timestamp_us, marker.expiry?, 0))))
}

impl Settled {
    fn includes(self, timestamp_us: i64, expiry: Expiry) -> bool {
        expiry.expires_at_s < self.expired_before_s
            && (settles_s(timestamp_us, expiry) < self.written_before_s || Flaw::ExpiryIgnoresHorizon.is_planted())
    }

    /// Whether a row has only such cells, and tombstones that may be purged.
    pub fn includes_row(self, row: &Lifetime) -> bool {
        (i64::MIN + 1..self.expired_before_s).contains(&row.expires_s) && row.settles_s < self.written_before_s
    }

    /// Removes these cells from a merged row. Returns whether it had any.
    pub fn remove_from(self, row: &mut Row) -> bool {
        if !expiring(row).any(|(timestamp_us, expiry, _)| self.includes(timestamp_us, expiry)) {
            return false;
        }
        row.marker.take_if(|marker| marker.expiry.is_some_and(|expiry| self.includes(marker.timestamp_us, expiry)));
        row.columns.retain_mut(|column| {
            column.cells.retain(|cell| !matches!(cell.content, CellContent::Live { expiry: Some(expiry), .. } if self.includes(cell.timestamp_us, expiry)));
            column.deletion.is_some() || !column.cells.is_empty()
        });
        true
    }
}

/// Makes a write's deletions and expiring cells count as written at `least_s` or later, for the purge. No read can tell.
#[inline]
pub fn date_no_earlier_than(partition: &mut Partition, least_s: i64) {
    let raise = |deletion: &mut Deletion| deletion.local_deletion_time_s = deletion.local_deletion_time_s.max(least_s);
    let shorten = |expiry: &mut Expiry| {
        expiry.ttl_s = expiry.expires_at_s.saturating_sub(least_s).max(1).min(expiry.ttl_s.into()) as u32
    };
    partition
        .deletion
        .iter_mut()
        .chain(partition.range_tombstones.iter_mut().map(|range| &mut range.deletion))
        .for_each(raise);
    for row in partition.rows.iter_mut().map(|(_, row)| row).chain(&mut partition.static_row) {
        row.deletion.iter_mut().for_each(raise);
        row.marker.iter_mut().flat_map(|marker| &mut marker.expiry).for_each(shorten);
        for column in &mut row.columns {
            column.deletion.iter_mut().for_each(raise);
            for cell in &mut column.cells {
                match &mut cell.content {
                    CellContent::Tombstone { local_deletion_time_s: at_s, .. } => *at_s = least_s.max(*at_s),
                    CellContent::Live { expiry, .. } => expiry.iter_mut().for_each(shorten),
                    CellContent::Counter { .. } => {}
                }
            }
        }
    }
}

/// The newest write timestamp in a stored row, without decoding it. `None` for a damaged row.
#[doc(hidden)]
pub fn newest_timestamp_us(stored: &[u8]) -> Option<i64> {
    let mut reader = Reader::borrowing(stored.get(STORED_HEAD_BYTES..).filter(|_| is_readable(stored))?);
    let (head, deleted_us) = (row_head(&mut reader).ok()?, |deletion: Deletion| deletion.timestamp_us);
    let mut newest_us = head.deletion.map(deleted_us).max(head.marker.map(|marker| marker.timestamp_us));
    for _ in 0..head.columns {
        let column = column_head(&mut reader).ok()?;
        newest_us = newest_us.max(column.deletion.map(deleted_us));
        for _ in 0..column.cells {
            newest_us = newest_us.max(Some(cell_view(&mut reader, head.base_us).ok()?.timestamp_us));
        }
    }
    Some(newest_us.unwrap_or(i64::MIN))
}

/// When all of a row may go. Times are in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// The latest write.
    pub written_s: i64,
    /// The time that the purge horizon has to pass.
    pub settles_s: i64,
    /// The last expiry: `i64::MAX` if a value has no TTL, and `i64::MIN` if the row has only deletions.
    pub expires_s: i64,
    /// The first deletion, or `i64::MAX`.
    pub deleted_s: i64,
    pub longest_value_bytes: usize,
}

impl Lifetime {
    const EMPTY: Lifetime = Lifetime {
        written_s: i64::MIN,
        settles_s: i64::MIN,
        expires_s: i64::MIN,
        deleted_s: i64::MAX,
        longest_value_bytes: 0,
    };

    pub fn of(row: &Row) -> Lifetime {
        let mut lifetime = Self::EMPTY;
        lifetime.add_deletion(row.deletion);
        row.marker.iter().for_each(|marker| lifetime.add_value(marker.timestamp_us, marker.expiry, 0));
        for column in &row.columns {
            lifetime.add_deletion(column.deletion);
            for cell in &column.cells {
                match &cell.content {
                    CellContent::Live { value, expiry } => lifetime.add_value(cell.timestamp_us, *expiry, value.len()),
                    CellContent::Tombstone { local_deletion_time_s, .. } => {
                        lifetime.add_tombstone(cell.timestamp_us, *local_deletion_time_s)
                    }
                    CellContent::Counter { .. } => lifetime.add_value(cell.timestamp_us, None, 0),
                }
            }
        }
        lifetime
    }

    /// The same for a stored row, without decoding it. A damaged row never expires.
    pub fn of_stored(stored: &[u8]) -> Lifetime {
        Self::read(stored).unwrap_or(Lifetime { expires_s: i64::MAX, ..Self::EMPTY })
    }

    fn read(stored: &[u8]) -> Option<Lifetime> {
        let mut reader = Reader::borrowing(stored.get(STORED_HEAD_BYTES..).filter(|_| is_readable(stored))?);
        let (head, mut lifetime) = (row_head(&mut reader).ok()?, Self::EMPTY);
        lifetime.add_deletion(head.deletion);
        head.marker.iter().for_each(|marker| lifetime.add_value(marker.timestamp_us, marker.expiry, 0));
        for _ in 0..head.columns {
            let column = column_head(&mut reader).ok()?;
            lifetime.add_deletion(column.deletion);
            for _ in 0..column.cells {
                let cell = cell_view(&mut reader, head.base_us).ok()?;
                match cell.content {
                    ContentView::Live { value, expiry } => lifetime.add_value(cell.timestamp_us, expiry, value.len()),
                    ContentView::Tombstone { local_deletion_time_s, .. } => {
                        lifetime.add_tombstone(cell.timestamp_us, local_deletion_time_s)
                    }
                    ContentView::Counter { .. } => lifetime.add_value(cell.timestamp_us, None, 0),
                }
            }
        }
        Some(lifetime)
    }

    fn add_write(&mut self, timestamp_us: i64, written_s: i64) {
        self.written_s = self.written_s.max(written_s);
        self.settles_s = self.settles_s.max(written_s).max(timestamp_us / 1_000_000);
    }

    fn add_value(&mut self, timestamp_us: i64, expiry: Option<Expiry>, value_bytes: usize) {
        self.add_write(timestamp_us, expiry.map_or(timestamp_us / 1_000_000, written_s));
        self.expires_s = self.expires_s.max(expiry.map_or(i64::MAX, |expiry| expiry.expires_at_s));
        self.longest_value_bytes = self.longest_value_bytes.max(value_bytes);
    }

    fn add_tombstone(&mut self, timestamp_us: i64, deleted_s: i64) {
        self.add_write(timestamp_us, deleted_s);
        self.deleted_s = self.deleted_s.min(deleted_s);
    }

    fn add_deletion(&mut self, deletion: Option<Deletion>) {
        deletion.iter().for_each(|deletion| self.add_tombstone(deletion.timestamp_us, deletion.local_deletion_time_s));
    }
}
