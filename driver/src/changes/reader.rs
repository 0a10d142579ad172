//! Turns the next changes of one shard into events with whole rows.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::cursor::{Head, Position, tokens};
use super::tables::{Key, Tables, quorum};
use super::{Cause, Change, ChangeError, ChangeEvent};
use crate::{FromRow, QueryOptions, QueryResult, Value, WireRow};

/// Number of rows of one shard that are read at a time.
const READS_MAX: usize = 32;
/// Maximum number of partitions in [`ShardReader::with_rows`]. Forgetting them costs only needless events.
const WITH_ROWS_MAX: usize = 8_192;

/// A change that names a row or a partition.
#[derive(Clone, Debug)]
struct Touch {
    key: Key,
    sequence: Option<u64>,
    issued_at_ms: Option<i64>,
    cause: Cause,
}

/// The state of a shard that this consumer owns. A read works on a copy, so a read that fails or is cancelled changes nothing.
#[derive(Clone, Debug)]
pub(super) struct ShardReader {
    shard: usize,
    pub fencing_token: i64,
    /// The position after the events that were delivered.
    pub position: Position,
    /// The head that the reader is catching up with.
    head: Option<Head>,
    /// The partitions whose static columns have changed, so that all their rows are delivered. The position after them follows.
    partitions: Option<(VecDeque<Touch>, Position)>,
    /// Where the initial scan, or the first of those partitions, continues.
    paging_state: Option<Bytes>,
    /// The partitions for which the last event has said that they have no row of only static values.
    with_rows: HashSet<Key>,
}

/// The events of one read.
pub(super) struct Events<'a, T> {
    tables: &'a Tables,
    pub events: Vec<ChangeEvent<T>>,
    pub size_bytes: usize,
}

fn number(cell: &Option<Bytes>) -> Option<i64> {
    cell.as_deref()?.try_into().ok().map(i64::from_be_bytes)
}

impl ShardReader {
    pub fn new(shard: usize, fencing_token: i64, position: Position) -> Self {
        ShardReader {
            shard,
            fencing_token,
            position,
            head: None,
            partitions: None,
            paging_state: None,
            with_rows: HashSet::new(),
        }
    }

    /// Whether the shard has something to deliver, as far as its last head tells.
    pub fn has_work(&self) -> bool {
        let is_behind = self.head.is_some_and(|head| self.position.sequence < head.last_sequence);
        self.partitions.is_some()
            || self.head.is_some() && self.position.scan_from.is_some()
            || is_behind && !self.position.is_waiting
    }

    pub fn on_head(&mut self, tables: &Tables, head: Head) -> Result<(), ChangeError> {
        self.position.check(&head, &tables.name)?;
        self.head = Some(head);
        self.note_progress();
        Ok(())
    }

    fn note_progress(&mut self) {
        let reached =
            self.head.filter(|head| head.last_sequence <= self.position.sequence && self.position.scan_from.is_none());
        self.position.complete_until = reached.and_then(|head| head.complete_until).or(self.position.complete_until);
    }

    /// Moves past the truncation that the shard waits for.
    pub fn pass_truncation(&mut self) {
        self.position.pass_truncation();
        self.note_progress();
    }

    /// An event of this shard.
    pub fn event<T>(&self, change: Change<T>, sequence: Option<u64>, issued_at_ms: Option<i64>) -> ChangeEvent<T> {
        ChangeEvent {
            change,
            shard: self.shard as u16,
            sequence,
            issued_at_ms,
            fencing_token: self.fencing_token.unsigned_abs(),
        }
    }

    /// Reads the events of about so many rows.
    pub async fn read<T: FromRow>(mut self, tables: &Tables, rows: u32) -> Result<(Self, Events<'_, T>), ChangeError> {
        let mut events = Events { tables, events: Vec::new(), size_bytes: 0 };
        if let Some(from) = self.position.scan_from {
            self.scan(&mut events, from, rows).await?;
        } else if self.partitions.is_none() {
            self.read_changes(&mut events, rows).await?;
        }
        while events.events.len() < rows as usize && self.read_partition(&mut events, rows).await? {}
        self.note_progress();
        Ok((self, events))
    }

    fn page(&self, rows: u32) -> QueryOptions {
        QueryOptions { paging_state: self.paging_state.clone(), ..quorum().page_size(rows) }
    }

    async fn scan<T: FromRow>(&mut self, events: &mut Events<'_, T>, from: i64, rows: u32) -> Result<(), ChangeError> {
        let (tables, last) = (events.tables, tokens(self.shard, self.head.map_or(1, |head| head.shards)).1);
        let page = tables.rows(&tables.scan, &[Value::BigInt(from), Value::BigInt(last)], self.page(rows)).await?;
        self.add_rows(
            events,
            &page,
            &Touch { key: Key::new(), sequence: None, issued_at_ms: None, cause: Cause::Scan },
        )?;
        self.paging_state = page.paging_state().cloned();
        // A successor repeats the partition in which the page has ended.
        let token = page.wire_rows().last().and_then(|row| tables.token(&tables.key_in(row)));
        self.position.scan_from = self.paging_state.as_ref().map(|_| token.unwrap_or(from));
        Ok(())
    }

    async fn read_changes<T: FromRow>(&mut self, events: &mut Events<'_, T>, rows: u32) -> Result<(), ChangeError> {
        let (tables, mut after) = (events.tables, self.position);
        let (shard, limit, options) =
            (Value::Int(self.shard as i32), Value::Int(rows as i32), quorum().page_size(rows));
        let mut page = QueryResult::default();
        if after.sequence < 0 {
            page = tables.rows(&tables.oldest_changes, &[shard.clone(), limit.clone()], options.clone()).await?;
            let first = page.wire_rows().first().and_then(|row| number(&row[0]));
            after.sequence = first.map_or(-after.sequence, |first| (first - 1).min(-after.sequence));
        }
        if page.wire_rows().first().and_then(|row| number(&row[0])) != Some(after.sequence + 1) {
            page = tables.rows(&tables.changes_after, &[shard, Value::BigInt(after.sequence), limit], options).await?;
        }
        let (rows, partitions): (Vec<Touch>, Vec<Touch>) = touches(tables, page.wire_rows(), &mut after)
            .into_iter()
            .partition(|touch| touch.key.len() == tables.key_len());
        let reads: Vec<_> = rows.iter().map(|touch| self.read_row(tables, touch)).collect();
        let found: Vec<(QueryResult, Option<QueryResult>)> =
            stream::iter(reads).buffered(READS_MAX).try_collect().await?;
        for (touch, (row, first_row)) in rows.iter().zip(found) {
            self.add_rows(events, &row, touch)?;
            if row.wire_rows().is_empty() {
                events.events.push(self.event(
                    Change::Deleted { key: tables.key_row(&touch.key) },
                    touch.sequence,
                    touch.issued_at_ms,
                ));
            }
            // The static values of a partition get a row of their own when its last row goes, and lose it with its first row.
            match first_row.filter(|found| {
                found.wire_rows().first().is_some_and(|row| tables.key_in(row).len() < tables.key_len())
            }) {
                Some(static_row) => {
                    self.add_rows(events, &static_row, &Touch { cause: Cause::Update, ..touch.clone() })?
                }
                None if tables.has_statics => self.delete_static_row(events, touch),
                None => {}
            }
        }
        self.partitions = Some((partitions.into(), after));
        self.end_partitions();
        Ok(())
    }

    /// Reads a row. If it is gone and the table has static columns, it also reads the first row of its partition.
    async fn read_row(
        &self,
        tables: &Tables,
        touch: &Touch,
    ) -> Result<(QueryResult, Option<QueryResult>), ChangeError> {
        let row = tables.row(&touch.key).await?;
        if !tables.has_statics || !row.wire_rows().is_empty() {
            return Ok((row, None));
        }
        Ok((row, Some(tables.partition(&touch.key, quorum().page_size(1)).await?)))
    }

    /// Delivers a page of the first partition whose static columns have changed. Returns whether there was such a partition.
    async fn read_partition<T: FromRow>(&mut self, events: &mut Events<'_, T>, rows: u32) -> Result<bool, ChangeError> {
        let Some(touch) = self.partitions.as_ref().and_then(|(touches, _)| touches.front().cloned()) else {
            return Ok(false);
        };
        let (tables, is_first_page) = (events.tables, self.paging_state.is_none());
        let page = tables.partition(&touch.key, self.page(rows)).await?;
        self.add_rows(events, &page, &touch)?;
        if is_first_page && page.wire_rows().first().is_none_or(|row| tables.key_in(row).len() == tables.key_len()) {
            self.delete_static_row(events, &touch);
        }
        self.paging_state = page.paging_state().cloned();
        if let (None, Some((touches, _))) = (&self.paging_state, &mut self.partitions) {
            touches.pop_front();
        }
        self.end_partitions();
        Ok(true)
    }

    fn end_partitions(&mut self) {
        if let Some((_, after)) = self.partitions.take_if(|(touches, _)| touches.is_empty()) {
            self.position = after;
        }
    }

    fn add_rows<T: FromRow>(
        &mut self,
        events: &mut Events<'_, T>,
        page: &QueryResult,
        touch: &Touch,
    ) -> Result<(), ChangeError> {
        for (cells, row) in page.wire_rows().iter().zip(page.rows_as::<T>()?) {
            let key = events.tables.key_in(cells);
            self.with_rows.remove(&key);
            let change = Change::Upserted { key: events.tables.key_row(&key), row: row?, cause: touch.cause };
            events.size_bytes += cells.iter().flatten().map(Bytes::len).sum::<usize>();
            events.events.push(self.event(change, touch.sequence, touch.issued_at_ms));
        }
        Ok(())
    }

    /// Says that a partition has no row of only static values, unless its last event has said so.
    fn delete_static_row<T>(&mut self, events: &mut Events<'_, T>, touch: &Touch) {
        if self.with_rows.len() >= WITH_ROWS_MAX {
            self.with_rows.clear();
        }
        // A copy, so that the set does not keep whole responses alive.
        let key: Key =
            touch.key.iter().take(events.tables.partition_key_len).map(|value| Bytes::copy_from_slice(value)).collect();
        let change = Change::Deleted { key: events.tables.key_row(&key) };
        events
            .events
            .extend(self.with_rows.insert(key).then(|| self.event(change, touch.sequence, touch.issued_at_ms)));
    }
}

/// The rows and partitions that some changes name, each with its last change. Advances the position up to a truncation.
fn touches(tables: &Tables, changes: &[WireRow], position: &mut Position) -> Vec<Touch> {
    let mut touches = Vec::new();
    for change in changes {
        let (operation, key) = (change[1].as_deref().unwrap_or_default(), tables.key_in(&change[3..]));
        position.is_waiting = operation == b"truncate";
        if position.is_waiting {
            break;
        }
        position.sequence = number(&change[0]).unwrap_or(position.sequence);
        // The rows under a range or partition deletion follow as changes of their own.
        let is_skipped = matches!(operation, b"alter" | b"obsolete" | b"delete_range")
            || key.len() < tables.key_len() && !tables.has_statics;
        if !is_skipped {
            let cause = if operation == b"insert" { Cause::Insert } else { Cause::Update };
            touches.push(Touch {
                key,
                sequence: Some(position.sequence.unsigned_abs()),
                issued_at_ms: number(&change[2]),
                cause,
            });
        }
    }
    let mut seen = HashSet::new();
    touches.reverse();
    touches.retain(|touch: &Touch| seen.insert(touch.key.clone()));
    touches.reverse();
    touches
}
