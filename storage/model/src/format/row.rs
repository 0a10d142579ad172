//! Rows, columns, cells and deletions. A row is decoded in steps that allocate nothing: its head, then the head and the cells of
//! each column. [`row`] builds a whole row from these steps.
//!
//! # Format
//!
//! A deletion: `signed` timestamp in microseconds, `signed` local deletion time in seconds since 1970, `varint` issue stamp.
//!
//! A row:
//!
//! | part | content |
//! | --- | --- |
//! | 1 byte | flags: `01` row marker, `02` the marker expires, `04` row deletion, `08` base timestamp |
//! | if `08` | `signed` base timestamp: the marker's, or else the first cell's |
//! | if `02` | expiry: `varint` TTL in seconds (at least 1), `signed` second of expiry |
//! | if `04` | deletion |
//! | | `varint` count of columns, then the columns, ascending by id |
//!
//! A column: `varint` column id; `varint` of twice the count of cells, plus 1 if a deletion of the whole collection follows; that
//! deletion; the cells, ascending by path, one without a path first.
//!
//! A cell:
//!
//! | part | content |
//! | --- | --- |
//! | 1 byte | flags: lowest two bits 0 live, 1 expiring, 2 tombstone, 3 counter; `04` path; `08` own timestamp |
//! | if `08` | `signed` timestamp less the row's base timestamp |
//! | if `04` | `bytes` path: key or position within a collection |
//! | live | `bytes` value |
//! | expiring | `varint` TTL in seconds, `signed` second of expiry, `bytes` value |
//! | tombstone | `signed` local deletion time in seconds, `varint` issue stamp |
//! | counter | `bytes` shards (reserved) |
//!
//! Values are CQL's wire bytes. Since version 6, an expiring cell with a TTL of 0 is a stub. Its value is the XXH3, 64 bits,
//! big-endian, of the former value, with the former TTL as the seed.

use super::FormatError;
use super::wire::{Reader, check_ascending, put_bytes, put_signed, put_varint};
use crate::model::{Cell, CellContent, ColumnData, ColumnId, Deletion, Expiry, Marker, Row};
use crate::stub;

const ROW_MARKER: u8 = 0x01;
const ROW_MARKER_EXPIRES: u8 = 0x02;
const ROW_DELETION: u8 = 0x04;
const ROW_BASE: u8 = 0x08;

const CELL_KIND: u8 = 0x03;
const CELL_LIVE: u8 = 0;
const CELL_EXPIRING: u8 = 1;
const CELL_TOMBSTONE: u8 = 2;
const CELL_COUNTER: u8 = 3;
const CELL_PATH: u8 = 0x04;
const CELL_OWN_TIMESTAMP: u8 = 0x08;

/// Memory for up to this many cells is reserved before they are decoded. A vector that grows needs half as much again while it moves.
const CELLS_RESERVED_MAX: usize = 1 << 19;

pub(crate) fn put_deletion(out: &mut Vec<u8>, deletion: &Deletion) {
    put_signed(out, deletion.timestamp_us);
    put_signed(out, deletion.local_deletion_time_s);
    put_varint(out, deletion.issue_stamp);
}

pub(crate) fn deletion(reader: &mut Reader<'_>) -> Result<Deletion, FormatError> {
    Ok(Deletion {
        timestamp_us: reader.signed()?,
        local_deletion_time_s: reader.signed()?,
        issue_stamp: reader.varint()?,
    })
}

fn put_expiry(out: &mut Vec<u8>, expiry: &Expiry) {
    put_varint(out, u64::from(expiry.ttl_s));
    put_signed(out, expiry.expires_at_s);
}

#[inline]
fn expiry(reader: &mut Reader<'_>) -> Result<Expiry, FormatError> {
    Ok(Expiry { ttl_s: reader.varint_u32()?, expires_at_s: reader.signed()? })
}

/// Timestamps are encoded relative to this one: the marker's, or else the first cell's.
fn base_timestamp(row: &Row) -> Option<i64> {
    let first_cell = || row.columns.iter().find_map(|column| column.cells.first());
    row.marker.map(|marker| marker.timestamp_us).or_else(|| first_cell().map(|cell| cell.timestamp_us))
}

/// About as many bytes as [`put_row`] appends, so that buffers need not grow.
pub(crate) fn row_bytes(row: &Row) -> usize {
    let content = |cell: &Cell| match &cell.content {
        CellContent::Live { value, .. } => value.len(),
        CellContent::Counter { shards } => shards.len(),
        CellContent::Tombstone { .. } => 16,
    };
    let cell = |cell: &Cell| 24 + cell.path.as_ref().map_or(0, |path| path.len()) + content(cell);
    48 + row.columns.iter().map(|column| 8 + column.cells.iter().map(cell).sum::<usize>()).sum::<usize>()
}

/// Appends a row.
pub fn put_row(out: &mut Vec<u8>, row: &Row) {
    let base = base_timestamp(row);
    let mut flags = 0;
    if let Some(marker) = &row.marker {
        flags |= ROW_MARKER;
        if marker.expiry.is_some() {
            flags |= ROW_MARKER_EXPIRES;
        }
    }
    if row.deletion.is_some() {
        flags |= ROW_DELETION;
    }
    if base.is_some() {
        flags |= ROW_BASE;
    }
    out.push(flags);
    if let Some(base) = base {
        put_signed(out, base);
    }
    if let Some(expiry) = row.marker.as_ref().and_then(|marker| marker.expiry.as_ref()) {
        put_expiry(out, expiry);
    }
    if let Some(deletion) = &row.deletion {
        put_deletion(out, deletion);
    }
    put_varint(out, row.columns.len() as u64);
    for column in &row.columns {
        put_column(out, column, base.unwrap_or_default());
    }
}

/// The part of a row before its columns.
pub struct RowHead {
    pub marker: Option<Marker>,
    pub deletion: Option<Deletion>,
    /// The timestamp that those of the cells are relative to.
    pub base_us: i64,
    /// Number of columns.
    pub columns: usize,
}

/// The part of a column before its cells.
pub struct ColumnHead {
    pub column: ColumnId,
    pub deletion: Option<Deletion>,
    /// Number of cells.
    pub cells: usize,
}

/// A [`Cell`] that borrows its path and its value.
pub struct CellView<'a> {
    pub path: Option<&'a [u8]>,
    pub timestamp_us: i64,
    pub content: ContentView<'a>,
}

/// A borrowed [`CellContent`].
pub enum ContentView<'a> {
    Live { value: &'a [u8], expiry: Option<Expiry> },
    Tombstone { local_deletion_time_s: i64, issue_stamp: u64 },
    Counter { shards: &'a [u8] },
}

#[inline(always)]
pub fn row_head(reader: &mut Reader<'_>) -> Result<RowHead, FormatError> {
    let flags = reader.flags(ROW_MARKER | ROW_MARKER_EXPIRES | ROW_DELETION | ROW_BASE)?;
    let has = |flag: u8| flags & flag != 0;
    if (has(ROW_MARKER_EXPIRES) && !has(ROW_MARKER)) || (has(ROW_MARKER) && !has(ROW_BASE)) {
        return Err(FormatError::Malformed("row flags"));
    }
    let base_us = if has(ROW_BASE) { reader.signed()? } else { 0 };
    let marker_expiry = if has(ROW_MARKER_EXPIRES) { Some(expiry(reader)?) } else { None };
    if marker_expiry.as_ref().is_some_and(stub::is_stub) {
        return Err(FormatError::Malformed("expiry without a TTL"));
    }
    let marker = has(ROW_MARKER).then_some(Marker { timestamp_us: base_us, expiry: marker_expiry });
    let deletion = if has(ROW_DELETION) { Some(deletion(reader)?) } else { None };
    Ok(RowHead { marker, deletion, base_us, columns: reader.count(2)? })
}

/// Reads a row.
pub(crate) fn row(reader: &mut Reader<'_>) -> Result<Row, FormatError> {
    let RowHead { marker, deletion, base_us, columns: count } = row_head(reader)?;
    let mut columns: Vec<ColumnData> = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        let next = column(reader, base_us)?;
        check_ascending(columns.last().map(|c| &c.column), &next.column)?;
        columns.push(next);
    }
    Ok(Row { marker, deletion, columns })
}

fn put_column(out: &mut Vec<u8>, column: &ColumnData, base: i64) {
    put_varint(out, u64::from(column.column.0));
    put_varint(out, (column.cells.len() as u64) << 1 | u64::from(column.deletion.is_some()));
    if let Some(deletion) = &column.deletion {
        put_deletion(out, deletion);
    }
    for cell in &column.cells {
        put_cell(out, cell, base);
    }
}

#[inline(always)]
pub fn column_head(reader: &mut Reader<'_>) -> Result<ColumnHead, FormatError> {
    let column = ColumnId(reader.varint_u32()?);
    let head = reader.varint()?;
    let deletion = if head & 1 != 0 { Some(deletion(reader)?) } else { None };
    let cells = usize::try_from(head >> 1).map_err(|_| FormatError::Truncated)?;
    if cells > reader.remaining() / 2 {
        return Err(FormatError::Truncated);
    }
    Ok(ColumnHead { column, deletion, cells })
}

fn column(reader: &mut Reader<'_>, base: i64) -> Result<ColumnData, FormatError> {
    let ColumnHead { column, deletion, cells: count } = column_head(reader)?;
    let mut cells: Vec<Cell> = Vec::with_capacity(count.min(CELLS_RESERVED_MAX));
    for _ in 0..count {
        let next = cell(reader, base)?;
        check_ascending(cells.last().map(|c| &c.path), &next.path)?;
        cells.push(next);
    }
    Ok(ColumnData { column, deletion, cells })
}

fn put_cell(out: &mut Vec<u8>, cell: &Cell, base: i64) {
    let mut flags = match &cell.content {
        CellContent::Live { expiry: None, .. } => CELL_LIVE,
        CellContent::Live { expiry: Some(_), .. } => CELL_EXPIRING,
        CellContent::Tombstone { .. } => CELL_TOMBSTONE,
        CellContent::Counter { .. } => CELL_COUNTER,
    };
    if cell.path.is_some() {
        flags |= CELL_PATH;
    }
    if cell.timestamp_us != base {
        flags |= CELL_OWN_TIMESTAMP;
    }
    out.push(flags);
    if cell.timestamp_us != base {
        put_signed(out, cell.timestamp_us.wrapping_sub(base));
    }
    if let Some(path) = &cell.path {
        put_bytes(out, path);
    }
    match &cell.content {
        CellContent::Live { value, expiry } => {
            if let Some(expiry) = expiry {
                put_expiry(out, expiry);
            }
            put_bytes(out, value);
        }
        CellContent::Tombstone { local_deletion_time_s, issue_stamp } => {
            put_signed(out, *local_deletion_time_s);
            put_varint(out, *issue_stamp);
        }
        CellContent::Counter { shards } => put_bytes(out, shards),
    }
}

#[inline(always)]
pub fn cell_view<'a>(reader: &mut Reader<'a>, base: i64) -> Result<CellView<'a>, FormatError> {
    let flags = reader.flags(CELL_KIND | CELL_PATH | CELL_OWN_TIMESTAMP)?;
    let delta = if flags & CELL_OWN_TIMESTAMP != 0 { reader.signed()? } else { 0 };
    let path = if flags & CELL_PATH != 0 { Some(reader.slice()?) } else { None };
    let content = match flags & CELL_KIND {
        CELL_LIVE => ContentView::Live { value: reader.slice()?, expiry: None },
        CELL_EXPIRING => {
            let (expiry, value) = (expiry(reader)?, reader.slice()?);
            if stub::is_stub(&expiry) && value.len() != stub::VALUE_BYTES {
                return Err(FormatError::Malformed("expiry without a TTL"));
            }
            ContentView::Live { value, expiry: Some(expiry) }
        }
        CELL_TOMBSTONE => {
            ContentView::Tombstone { local_deletion_time_s: reader.signed()?, issue_stamp: reader.varint()? }
        }
        _ => ContentView::Counter { shards: reader.slice()? },
    };
    Ok(CellView { path, timestamp_us: base.wrapping_add(delta), content })
}

fn cell(reader: &mut Reader<'_>, base: i64) -> Result<Cell, FormatError> {
    let CellView { path, timestamp_us, content } = cell_view(reader, base)?;
    let content = match content {
        ContentView::Live { value, expiry } => CellContent::Live { value: reader.share(value), expiry },
        ContentView::Tombstone { local_deletion_time_s, issue_stamp } => {
            CellContent::Tombstone { local_deletion_time_s, issue_stamp }
        }
        ContentView::Counter { shards } => CellContent::Counter { shards: reader.share(shards) },
    };
    Ok(Cell { path: path.map(|path| reader.share(path)), timestamp_us, content })
}
