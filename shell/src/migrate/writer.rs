//! Writes the rows of one table to the target. Writing a row again changes nothing.

use std::time::Instant;

use starling_driver::{Batch, BatchKind, CqlError, DriverError, PreparedStatement, QueryOptions, Session, Value};

use super::cells::Groups;
use super::layout::{Layout, SelectedRow, Slot, Storage};
use super::wire::{bound, bytes_of};
use super::{Clusters, cells, counters, lists};
use crate::language::quoted;
use crate::table_rules::TableRules;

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
    /// The layout of the rows that are read from the target. It has the real write times, also if the source shows none.
    target_layout: Layout,
    /// Make a row exist, and set the slots in `inserted`. The first has the whole key. In a compact table, each further one lacks one
    /// more clustering column. Counters have none.
    inserts: Vec<PreparedStatement>,
    /// The regular columns that have one cell; or the target's NOT NULL columns, if it `has_required` columns.
    inserted: Vec<usize>,
    has_required: bool,
}

async fn prepare(session: &Session, cql: &str) -> Result<PreparedStatement, DriverError> {
    Ok(session.prepare(cql).await?.binding_bytes())
}

async fn read(
    session: &Session,
    select: &PreparedStatement,
    layout: &Layout,
    key: &[Value],
) -> Result<Option<SelectedRow>, DriverError> {
    let result = session.execute(select, key, &QueryOptions::default()).await?;
    result.wire_rows().first().map(|row| layout.decode(row, Instant::now())).transpose()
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
    async fn prepare(
        clusters: &Clusters,
        layout: &Layout,
        target_layout: &Layout,
        is_static: bool,
    ) -> Result<Level, DriverError> {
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
        let read_source = prepare(&clusters.source, &layout.select_row(key_length)).await?;
        let read_target = prepare(target, &target_layout.select_row(key_length)).await?;
        Ok(Level { key_length, slots, update, lists, read_source, read_target })
    }
}

impl Writer {
    pub async fn prepare(clusters: &Clusters, layout: &Layout, target_layout: Layout) -> Result<Writer, DriverError> {
        let (table, rules) = (layout.name.cql(), TableRules::read(&clusters.target, &layout.name.cql()).await?);
        let has_required = !rules.required.is_empty();
        let is_inserted = |slot: &Slot| match has_required {
            true => rules.required.iter().any(|name| quoted(name) == slot.selector),
            false => slot.storage == Storage::Cell && !slot.is_static,
        };
        let inserted: Vec<usize> = (0..layout.slots.len()).filter(|index| is_inserted(&layout.slots[*index])).collect();
        let shortest =
            if rules.is_compact { layout.key.len().min(layout.partition_key_length + 1) } else { layout.key.len() };
        let mut inserts = Vec::new();
        for length in (shortest..=layout.key.len()).rev().filter(|_| !layout.has_counters()) {
            let selectors = inserted.iter().map(|index| &layout.slots[*index].selector);
            let columns: Vec<&str> = layout.key[..length].iter().chain(selectors).map(String::as_str).collect();
            let (columns, markers) = (columns.join(", "), vec!["?"; columns.len()].join(", "));
            inserts.push(
                prepare(&clusters.target, &format!("INSERT INTO {table} ({columns}) VALUES ({markers}) {USING}"))
                    .await?,
            );
        }
        Ok(Writer {
            statics: Level::prepare(clusters, layout, &target_layout, true).await?,
            regular: Level::prepare(clusters, layout, &target_layout, false).await?,
            clusters: clusters.clone(),
            layout: layout.clone(),
            target_layout,
            inserts,
            inserted,
            has_required,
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

    fn add_statements<'a>(
        &'a self,
        level: &'a Level,
        row: &SelectedRow,
        out: &mut Vec<Statement<'a>>,
    ) -> Result<(), DriverError> {
        let (key, age) = (&row.key[..level.key_length], row.read_at.elapsed());
        let mut groups =
            cells::groups(level.slots.iter().map(|index| (&self.layout.slots[*index], &row.slots[*index])))?;
        if std::ptr::eq(level, &self.regular) {
            out.extend(self.insertion(row, &mut groups)?);
        }
        for (times, values) in
            groups.into_iter().filter(|(_, values)| values.iter().any(|value| *value != Value::Unset))
        {
            let values = bound(times.bound(age).into_iter().chain(values).chain(key.iter().cloned()))?;
            out.extend(level.update.as_ref().map(|update| (update, values)));
        }
        Ok(())
    }

    /// CQL cannot tell whether a row was made by INSERT. Most are, so the oldest cells that do not expire are inserted. They are taken
    /// out of `groups`, whose other cells are updated.
    fn insertion(&self, row: &SelectedRow, groups: &mut Groups) -> Result<Option<Statement<'_>>, DriverError> {
        let lacking = row.key.iter().rev().take_while(|value| **value == Value::Null).count();
        let insert = self
            .inserts
            .get(lacking)
            .ok_or_else(|| DriverError::Server(CqlError::invalid("it lacks a part of its key")))?;
        let mut values = row.key[..row.key.len() - lacking].to_vec();
        let mut times = groups.keys().min_by_key(|times| times.ttl_s != 0).copied();
        if times.is_none() {
            for stored in self.regular.lists.iter().map(|(slot, ..)| &row.slots[*slot]) {
                let length = if let Value::List(elements) = &stored.value { elements.len() } else { 0 };
                let of_list = cells::element_times(stored, length)?.into_iter();
                times = of_list.chain(times).min_by_key(|times| (times.ttl_s != 0, times.written_us));
            }
        }
        let mut written_us = times.map_or(cells::UNKNOWN_WRITTEN_US, |times| times.written_us);
        if self.has_required {
            let required = self.inserted.iter().map(|index| &row.slots[*index]);
            // Only an UPDATE can have made such a row. If it has no cells at all, the target refuses the INSERT.
            if times.is_some() && required.clone().any(|stored| stored.value == Value::Null) {
                return Ok(None);
            }
            // These cells have their own times, so they are also updated, and the values of this INSERT must lose.
            written_us = required
                .clone()
                .filter_map(|stored| stored.write_time.as_i64())
                .fold(written_us, i64::min)
                .saturating_sub(1);
            values.extend(required.map(|stored| stored.value.clone()));
        } else if let Some(oldest) = times.and_then(|times| groups.get_mut(&times)) {
            let cells = self
                .regular
                .slots
                .iter()
                .zip(oldest)
                .filter(|(index, _)| self.layout.slots[**index].storage == Storage::Cell);
            values.extend(cells.map(|(_, value)| std::mem::replace(value, Value::Unset)));
        } else {
            values.extend(self.inserted.iter().map(|_| Value::Unset));
        }
        let [_, ttl] = times.map_or([Value::Unset, Value::Unset], |times| times.bound(row.read_at.elapsed()));
        values.extend([Value::BigInt(written_us), ttl]);
        Ok(Some((insert, bound(values)?)))
    }

    async fn read_target(&self, level: &Level, key: &[Value]) -> Result<Option<SelectedRow>, DriverError> {
        read(&self.clusters.target, &level.read_target, &self.target_layout, key).await
    }

    /// These writes are not idempotent. After a failure, the caller starts again, and so reads the target again.
    async fn write_lists(&self, level: &Level, row: &SelectedRow) -> Result<(), DriverError> {
        if level.lists.iter().all(|(slot, ..)| row.slots[*slot].value == Value::Null) {
            return Ok(());
        }
        let (target, key, options) = (&self.clusters.target, &row.key[..level.key_length], QueryOptions::default());
        let (present, age) = (self.read_target(level, key).await?, row.read_at.elapsed());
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
            tokio::try_join!(read(source, &level.read_source, &self.layout, key), self.read_target(level, key))?;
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
