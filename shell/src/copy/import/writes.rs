//! Turns the values of a row into writes.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use starling_driver::{DriverError, PreparedStatement, Session, Value};
use starling_ring::Token;

use super::statics::Statics;
use crate::copy::Job;
use crate::copy::table::{Field, Role};

const USING: &str = "USING TIMESTAMP ? AND TTL ?";

/// Whether a write of unknown outcome may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repetition {
    Safe,
    /// The elements of a list would be doubled by a second write with the same timestamp.
    WithNewTimestamp,
    /// Counters, and lists whose write time is kept.
    Never,
}

pub(super) struct Write {
    pub statement: PreparedStatement,
    pub values: Vec<Value>,
    /// The index of the timestamp among the values. Counters have none.
    pub timestamp_index: usize,
    /// The index of its record in the chunk.
    pub record: usize,
    /// About its size.
    pub bytes: usize,
    pub token: Option<Token>,
}

/// A statement, with the index of the field for each marker other than the timestamp and the TTL.
struct Form {
    statement: PreparedStatement,
    fields: Vec<usize>,
    is_update: bool,
}

pub(super) struct Writes {
    session: Session,
    fields: Vec<Field>,
    whole_row: Form,
    /// For a partition that has static values, but no row.
    only_statics: Option<Form>,
    has_counters: bool,
    statics: Statics,
    keeps_times: bool,
    /// The fields whose nulls are not written.
    without_nulls: Vec<usize>,
    ttl: Value,
    /// Each row gets a later timestamp than the one before, so that the last of several rows with one key wins.
    timestamp_us: i64,
    pub repetition: Repetition,
}

/// The cluster's time, in microseconds since 1970. Only Starling tells it; otherwise this machine's clock has to do.
pub(super) fn now_us(session: &Session) -> i64 {
    let local = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
    Some(session.last_stamp()).filter(|stamp| *stamp > 0).unwrap_or_else(local).cast_signed()
}

async fn form(Job { session, table, options, .. }: &Job, is_used: impl Fn(Role) -> bool) -> Result<Form, DriverError> {
    let mut fields: Vec<usize> = (0..table.fields.len()).filter(|index| is_used(table.fields[*index].role)).collect();
    let listed = |fields: &[usize], separator: &str, part: fn(&str) -> String| {
        fields.iter().map(|index| part(&table.fields[*index].selector)).collect::<Vec<_>>().join(separator)
    };
    // An INSERT of only the static values, or of one of the parts that KEEPTIMES makes, would lack the NOT NULL columns.
    let is_part =
        !is_used(Role::Regular) || options.keeps_times && table.fields.iter().any(|field| field.role == Role::Regular);
    let is_update = table.has_counters() || table.constraints.has_required && is_part;
    let cql = if is_update {
        fields.sort_by_key(|index| table.fields[*index].role.is_key());
        let (values, key) = fields.split_at(fields.partition_point(|index| !table.fields[*index].role.is_key()));
        let changes = match table.has_counters() {
            true => format!("SET {}", listed(values, ", ", |name| format!("{name} = {name} + ?"))),
            false => format!("{USING} SET {}", listed(values, ", ", |name| format!("{name} = ?"))),
        };
        format!("UPDATE {} {changes} WHERE {}", table.name, listed(key, " AND ", |name| format!("{name} = ?")))
    } else {
        let (names, markers) = (listed(&fields, ", ", str::to_owned), listed(&fields, ", ", |_| "?".to_owned()));
        format!("INSERT INTO {} ({names}) VALUES ({markers}) {USING}", table.name)
    };
    Ok(Form { statement: session.prepare(&cql).await?, fields, is_update })
}

fn is_absent(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Unset)
}

/// The numbers in the value of `writetime` or `ttl`, which is a list for a collection.
fn numbers(value: &Value) -> Vec<Option<i64>> {
    if let Value::List(items) = value { items.iter().map(Value::as_i64).collect() } else { vec![value.as_i64()] }
}

impl Writes {
    pub async fn prepare(job: &Job) -> Result<Writes, DriverError> {
        let Job { session, table, options, .. } = job;
        let has = |role| table.fields.iter().any(|field| field.role == role);
        let only_statics = match has(Role::Static) {
            true => Some(form(job, |role| matches!(role, Role::PartitionKey | Role::Static)).await?),
            false => None,
        };
        let repetition = match table.fields.iter().any(|field| field.is_open_list) {
            has_list if table.has_counters() || has_list && options.keeps_times => Repetition::Never,
            true => Repetition::WithNewTimestamp,
            false => Repetition::Safe,
        };
        let skips_nulls = options.skips_nulls || options.keeps_times || table.has_counters();
        let is_constrained = |field: &Field| table.constraints.columns.contains(&field.name);
        Ok(Writes {
            session: session.clone(),
            fields: table.fields.clone(),
            whole_row: form(job, |role| role.is_key() || role.is_value()).await?,
            only_statics,
            has_counters: table.has_counters(),
            statics: Statics::default(),
            keeps_times: options.keeps_times,
            without_nulls: (0..table.fields.len())
                .filter(|index| skips_nulls || is_constrained(&table.fields[*index]))
                .collect(),
            ttl: options.ttl.map_or(Value::Unset, Value::Int),
            timestamp_us: 0,
            repetition,
        })
    }

    pub fn follow_clock(&mut self) {
        self.timestamp_us = self.timestamp_us.max(now_us(&self.session));
    }

    /// Appends the writes for one record. The error is the reason for rejecting it.
    pub fn plan(
        &mut self,
        mut values: Vec<Value>,
        record: usize,
        bytes: usize,
        writes: &mut Vec<Write>,
    ) -> Result<(), String> {
        self.timestamp_us += 1;
        let with_role = |is_wanted: fn(Role) -> bool| {
            self.fields.iter().zip(&values).filter(move |(field, _)| is_wanted(field.role))
        };
        let has_row = self.only_statics.is_none()
            || with_role(|role| matches!(role, Role::Clustering | Role::Regular)).any(|(_, value)| !is_absent(value));
        let is_needed = if has_row { Role::is_key } else { |role| role == Role::PartitionKey };
        if let Some((field, _)) = with_role(is_needed).find(|(_, value)| is_absent(value)) {
            return Err(format!("{} has no value, but it is in the primary key", field.name));
        }
        if self.has_counters {
            self.statics.subtract_earlier(&self.fields, &mut values)?;
        }
        for index in &self.without_nulls {
            if values[*index] == Value::Null {
                values[*index] = Value::Unset;
            }
        }
        let groups = self.keeps_times.then(|| self.groups(&values, has_row)).transpose()?;
        let mut push = |is_row: bool, values: Vec<Value>, (timestamp_us, ttl): (i64, Value)| {
            let form = self.only_statics.as_ref().filter(|_| !is_row).unwrap_or(&self.whole_row);
            let mut values = match form.fields.iter().copied().eq(0..values.len()) {
                true => values,
                false => form.fields.iter().map(|index| values[*index].clone()).collect(),
            };
            let timestamp_index = if form.is_update { 0 } else { values.len() };
            if !self.has_counters {
                values.extend([timestamp_us.into(), ttl]);
                values.rotate_right(if form.is_update { 2 } else { 0 });
            }
            let token = form.statement.token(&values);
            writes.push(Write { statement: form.statement.clone(), values, timestamp_index, record, bytes, token });
        };
        let Some(groups) = groups else {
            push(has_row, values, (self.timestamp_us, self.ttl.clone()));
            return Ok(());
        };
        for ((is_row, timestamp_us, ttl), members) in groups {
            let is_written = |index: usize| self.fields[index].role.is_key() || members.contains(&index);
            let values =
                (0..values.len()).map(|index| if is_written(index) { values[index].clone() } else { Value::Unset });
            push(is_row, values.collect(), (timestamp_us, ttl.map_or(Value::Unset, Value::BigInt)));
        }
        Ok(())
    }

    /// The writes of a record with KEEPTIMES, each with its fields.
    fn groups(&mut self, values: &[Value], has_row: bool) -> Result<BTreeMap<Times, Vec<usize>>, String> {
        let mut groups: BTreeMap<Times, Vec<usize>> = BTreeMap::new();
        let by_times = self.by_times(values)?;
        if has_row && by_times.keys().all(|(is_row, ..)| !is_row) {
            if self.whole_row.is_update {
                return Err("the row has only its primary key, but the table has a NOT NULL column".to_owned());
            }
            groups.insert((true, self.timestamp_us, self.ttl.as_i64()), Vec::new());
        }
        for (times, members) in by_times {
            for index in members {
                if !self.statics.is_repeated_list(&self.fields, values, index, times.1)? {
                    groups.entry(times).or_default().push(index);
                }
            }
        }
        Ok(groups)
    }

    /// Groups the fields that have values by whether they are regular columns, their write time, and their TTL. Each group is one
    /// INSERT, so the row itself expires with one of its values, and never outlives them all.
    fn by_times(&self, values: &[Value]) -> Result<BTreeMap<Times, Vec<usize>>, String> {
        let mut groups: BTreeMap<Times, Vec<usize>> = BTreeMap::new();
        for (index, field) in
            self.fields.iter().enumerate().filter(|(index, field)| field.role.is_value() && !is_absent(&values[*index]))
        {
            let of = |role| {
                self.fields
                    .iter()
                    .position(|field| field.role == role)
                    .map(|at| numbers(&values[at]))
                    .unwrap_or_default()
            };
            let (times, ttls) = (of(Role::WriteTime(index)), of(Role::Ttl(index)));
            // A field of a user-defined type that is null has neither a write time nor a TTL.
            let mut ttls = ttls.iter().zip(&times).filter(|(_, time)| time.is_some()).map(|(ttl, _)| *ttl);
            let (first, newest) = (ttls.next().flatten(), times.iter().flatten().max());
            if ttls.any(|ttl| ttl != first) {
                return Err(format!("the elements of {} have different TTLs, which COPY cannot keep", field.name));
            }
            let newest = *newest.ok_or_else(|| format!("{0} has a value, but writetime({0}) has none", field.name))?;
            // A TTL of 0 would mean "never".
            let ttl = self.ttl.as_i64().unwrap_or(first.map_or(0, |ttl| ttl.max(1)));
            groups.entry((field.role == Role::Regular, newest, Some(ttl))).or_default().push(index);
        }
        Ok(groups)
    }
}

type Times = (bool, i64, Option<i64>);
