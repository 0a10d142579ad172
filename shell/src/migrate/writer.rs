//! Writes the rows of one table to the target. Writing a row again changes nothing.

use std::time::Instant;

use starling_driver::{Batch, BatchKind, DriverError, PreparedStatement, QueryOptions, Session, Value};

use super::layout::{Layout, SelectedRow, Slot, Storage};
use super::wire::{bound, bytes_of};
use super::{Clusters, cells, counters, lists};
use crate::constraints::Constraints;

/// Maximum number of statements in one batch.
const BATCH_STATEMENTS_MAX: usize = 100;
/// A batch of several statements has at most this many bytes of values. A partition's part of a batch must fit into one mutation.
const BATCH_BYTES_MAX: usize = 256 << 10;
const USING: &str = "USING TIMESTAMP ? AND TTL ?";

type Statement<'a> = (&'a PreparedStatement, Vec<Value>);

/// The statements for the static columns, or for the regular columns.
struct Level {
    key_length: usize,
    /// Indexes into the layout's slots.
    slots: Vec<usize>,
    /// Sets any of the slots except lists; `None` if there are only lists.
    update: Option<PreparedStatement>,
    /// For each list: its slot, and the statements that delete it and that prepend to it.
    lists: Vec<(usize, PreparedStatement, PreparedStatement)>,
    read_source: PreparedStatement,
    read_target: PreparedStatement,
}

pub(super) struct Writer {
    clusters: Clusters,
    pub layout: Layout,
    statics: Level,
    regular: Level,
    /// Sets the regular columns that have one cell, and makes the row exist; `None` for counters.
    insert: Option<PreparedStatement>,
    /// Whether the target has a NOT NULL column. An INSERT of some of a row's cells would lack it, so all cells are updated.
    has_required: bool,
}

async fn prepare(session: &Session, cql: &str) -> Result<PreparedStatement, DriverError> {
    Ok(session.prepare(cql).await?.binding_bytes())
}

/// The first statements that fit into one batch; at least one.
fn first_batch<'s, 'a>(statements: &'s [Statement<'a>]) -> &'s [Statement<'a>] {
    let mut bytes = 0;
    let fitting = statements.iter().take(BATCH_STATEMENTS_MAX).take_while(|(_, values)| {
        bytes += values.iter().map(|value| bytes_of(value).len()).sum::<usize>();
        bytes <= BATCH_BYTES_MAX
    });
    &statements[..fitting.count().max(1)]
}

impl Level {
    async fn prepare(clusters: &Clusters, layout: &Layout, is_static: bool) -> Result<Level, DriverError> {
        let key_length = if is_static { layout.partition_key_length } else { layout.key.len() };
        let (target, table, key) = (&clusters.target, layout.name.cql(), layout.restriction(key_length));
        let (mut slots, mut assignments, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        for (index, Slot { selector, storage, .. }) in
            layout.slots.iter().enumerate().filter(|(_, slot)| slot.is_static == is_static)
        {
            if *storage == Storage::List {
                let delete =
                    prepare(target, &format!("DELETE {selector} FROM {table} USING TIMESTAMP ? WHERE {key}")).await?;
                let prepend =
                    prepare(target, &format!("UPDATE {table} {USING} SET {selector} = ? + {selector} WHERE {key}"))
                        .await?;
                lists.push((index, delete, prepend));
                continue;
            }
            let is_added = matches!(storage, Storage::Elements | Storage::Counter);
            assignments.push(if is_added { format!("{selector} = {selector} + ?") } else { format!("{selector} = ?") });
            slots.push(index);
        }
        let using = if layout.has_counters() { "" } else { USING };
        let update = format!("UPDATE {table} {using} SET {} WHERE {key}", assignments.join(", "));
        let update = if slots.is_empty() { None } else { Some(prepare(target, &update).await?) };
        let select = layout.select_row(key_length);
        let (read_source, read_target) = (prepare(&clusters.source, &select).await?, prepare(target, &select).await?);
        Ok(Level { key_length, slots, update, lists, read_source, read_target })
    }
}

impl Writer {
    pub async fn prepare(clusters: &Clusters, layout: &Layout) -> Result<Writer, DriverError> {
        let is_inserted = |slot: &&Slot| slot.storage == Storage::Cell && !slot.is_static;
        let selectors = layout.slots.iter().filter(is_inserted).map(|slot| &slot.selector);
        let columns: Vec<&str> = layout.key.iter().chain(selectors).map(String::as_str).collect();
        let markers = vec!["?"; columns.len()].join(", ");
        let insert = format!("INSERT INTO {} ({}) VALUES ({markers}) {USING}", layout.name.cql(), columns.join(", "));
        Ok(Writer {
            has_required: Constraints::read(&clusters.target, &layout.name.cql()).await?.has_required,
            insert: if layout.has_counters() { None } else { Some(prepare(&clusters.target, &insert).await?) },
            statics: Level::prepare(clusters, layout, true).await?,
            regular: Level::prepare(clusters, layout, false).await?,
            clusters: clusters.clone(),
            layout: layout.clone(),
        })
    }

    /// Writes rows of one partition. The static columns are written only if `with_statics`.
    pub async fn write(&self, rows: &[SelectedRow], with_statics: bool) -> Result<(), DriverError> {
        let statics = rows.first().filter(|_| with_statics).map(|row| (&self.statics, row));
        // A partition that has only static columns is returned as a row without a clustering key.
        let is_row = |row: &&SelectedRow| row.key.get(self.layout.partition_key_length) != Some(&Value::Null);
        let parts: Vec<_> =
            statics.into_iter().chain(rows.iter().filter(is_row).map(|row| (&self.regular, row))).collect();
        let mut statements = Vec::new();
        for (level, row) in parts {
            if self.layout.has_counters() {
                self.write_counters(level, row).await?;
            } else {
                self.add_statements(level, row, &mut statements)?;
                self.write_lists(level, row).await?;
            }
        }
        let options = QueryOptions::default().idempotent();
        let mut unsent = &statements[..];
        while !unsent.is_empty() {
            let chunk = first_batch(unsent);
            unsent = &unsent[chunk.len()..];
            if let [(statement, values)] = chunk {
                self.clusters.target.execute(statement, values, &options).await?;
                continue;
            }
            let mut batch = Batch::new(BatchKind::Unlogged);
            for (statement, values) in chunk {
                batch.push_prepared(statement, values);
            }
            self.clusters.target.batch(&batch, &options).await?;
        }
        Ok(())
    }

    /// CQL cannot tell whether a row was made by INSERT. Most are, so the oldest cells that do not expire are inserted, and the
    /// other cells are updated.
    fn add_statements<'a>(
        &'a self,
        level: &'a Level,
        row: &SelectedRow,
        out: &mut Vec<Statement<'a>>,
    ) -> Result<(), DriverError> {
        let (key, age) = (&row.key[..level.key_length], row.read_at.elapsed());
        let mut groups =
            cells::groups(level.slots.iter().map(|index| (&self.layout.slots[*index], &row.slots[*index])))?;
        let has_cells =
            !groups.is_empty() || level.lists.iter().any(|(slot, ..)| row.slots[*slot].value != Value::Null);
        let is_inserted = std::ptr::eq(level, &self.regular) && !(self.has_required && has_cells);
        if let Some(insert) = self.insert.as_ref().filter(|_| is_inserted) {
            let places =
                (0..level.slots.len()).filter(|place| self.layout.slots[level.slots[*place]].storage == Storage::Cell);
            let mut values = key.to_vec();
            if let Some((times, oldest)) = groups.iter_mut().min_by_key(|(times, _)| times.ttl_s != 0) {
                values.extend(
                    places.map(|place| std::mem::replace(&mut oldest[place], Value::Unset)).chain(times.bound(age)),
                );
                out.push((insert, bound(values)?));
            } else {
                let mut of_lists = Vec::new();
                for stored in level.lists.iter().map(|(slot, ..)| &row.slots[*slot]) {
                    let length = if let Value::List(elements) = &stored.value { elements.len() } else { 0 };
                    of_lists.extend(cells::element_times(stored, length)?);
                }
                let times = of_lists.into_iter().min_by_key(|times| (times.ttl_s != 0, times.written_us));
                let using =
                    times.map_or([Value::BigInt(cells::UNKNOWN_WRITTEN_US), Value::Unset], |times| times.bound(age));
                values.extend(places.map(|_| Value::Unset).chain(using));
                out.push((insert, bound(values)?));
            }
        }
        for (times, values) in
            groups.into_iter().filter(|(_, values)| values.iter().any(|value| *value != Value::Unset))
        {
            let values = bound(times.bound(age).into_iter().chain(values).chain(key.iter().cloned()))?;
            out.extend(level.update.as_ref().map(|update| (update, values)));
        }
        Ok(())
    }

    async fn read(
        &self,
        session: &Session,
        select: &PreparedStatement,
        key: &[Value],
    ) -> Result<Option<SelectedRow>, DriverError> {
        let result = session.execute(select, key, &QueryOptions::default()).await?;
        result.wire_rows().first().map(|row| self.layout.decode(row, Instant::now())).transpose()
    }

    /// These writes are not idempotent. After a failure, the caller starts again, and so reads the target again.
    async fn write_lists(&self, level: &Level, row: &SelectedRow) -> Result<(), DriverError> {
        if level.lists.iter().all(|(slot, ..)| row.slots[*slot].value == Value::Null) {
            return Ok(());
        }
        let (target, key, options) = (&self.clusters.target, &row.key[..level.key_length], QueryOptions::default());
        let (present, age) = (self.read(target, &level.read_target, key).await?, row.read_at.elapsed());
        for (slot, delete, prepend) in &level.lists {
            let changes = lists::changes(&row.slots[*slot], present.as_ref().map(|present| &present.slots[*slot]))?;
            if let Some(at_us) = changes.deleted_at_us {
                target.execute(delete, &bound([&[Value::BigInt(at_us)], key].concat())?, &options).await?;
            }
            for (times, elements) in changes.prepended {
                target
                    .execute(
                        prepend,
                        &bound([&times.bound(age)[..], &[Value::List(elements)], key].concat())?,
                        &options,
                    )
                    .await?;
            }
        }
        Ok(())
    }

    /// The row from the scan may be old, so both clusters are read again, at the same time.
    async fn write_counters(&self, level: &Level, row: &SelectedRow) -> Result<(), DriverError> {
        let (Clusters { source, target }, key) = (&self.clusters, &row.key[..level.key_length]);
        let Some(update) = &level.update else { return Ok(()) };
        let (wanted, present) =
            tokio::try_join!(self.read(source, &level.read_source, key), self.read(target, &level.read_target, key))?;
        let Some(wanted) = wanted else { return Ok(()) };
        let pairs = level
            .slots
            .iter()
            .map(|slot| (&wanted.slots[*slot], present.as_ref().map(|present| &present.slots[*slot])));
        if let Some(amounts) = counters::differences(pairs) {
            target.execute(update, &bound([&amounts[..], key].concat())?, &QueryOptions::default()).await?;
        }
        Ok(())
    }
}
