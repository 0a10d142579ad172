//! Turns the values of a row into writes.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use starling_driver::{DriverError, PreparedStatement, Session, Value};
use starling_ring::Token;

use super::forms::{Form, Forms, is_absent};
use super::statics::Statics;
use crate::copy::Job;
use crate::copy::table::{Field, Role};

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
    /// The index of the timestamp among the values. Counters and transactional tables have none.
    pub timestamp_index: usize,
    /// The index of its record in the chunk.
    pub record: usize,
    /// About its size.
    pub bytes: usize,
    pub token: Option<Token>,
}

pub(super) struct Writes {
    session: Session,
    fields: Vec<Field>,
    forms: Forms,
    has_counters: bool,
    is_transactional: bool,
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

/// The numbers in the value of `writetime` or `ttl`, which is a list for a collection.
fn numbers(value: &Value) -> Vec<Option<i64>> {
    if let Value::List(items) = value { items.iter().map(Value::as_i64).collect() } else { vec![value.as_i64()] }
}

impl Writes {
    pub async fn prepare(job: &Job) -> Result<Writes, DriverError> {
        let Job { session, table, options, .. } = job;
        let repetition = match table.fields.iter().any(|field| field.is_open_list) {
            // Each attempt gets a later timestamp from the cluster.
            _ if table.rules.is_transactional => Repetition::Safe,
            has_list if table.has_counters() || has_list && options.keeps_times => Repetition::Never,
            true => Repetition::WithNewTimestamp,
            false => Repetition::Safe,
        };
        let skips_nulls = options.skips_nulls || options.keeps_times || table.has_counters();
        let is_constrained = |field: &Field| table.rules.constrained.contains(&field.name);
        Ok(Writes {
            session: session.clone(),
            fields: table.fields.clone(),
            forms: Forms::prepare(job).await?,
            has_counters: table.has_counters(),
            is_transactional: table.rules.is_transactional,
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
        let is_in_row = |(field, value): (&Field, &Value)| {
            matches!(field.role, Role::Clustering | Role::Regular) && !is_absent(value)
        };
        let only_statics = self.forms.only_statics.as_ref().filter(|_| !self.fields.iter().zip(&values).any(is_in_row));
        let form = match only_statics {
            Some(form) => form.checked(&self.fields, &values)?,
            None => self.forms.for_row(&self.fields, &values)?,
        };
        if self.has_counters {
            self.statics.subtract_earlier(&self.fields, &mut values)?;
        }
        for index in &self.without_nulls {
            if values[*index] == Value::Null {
                values[*index] = Value::Unset;
            }
        }
        let mut push = |form: &Form, values: Vec<Value>, (timestamp_us, ttl): (i64, Value)| {
            let mut values = match form.fields.iter().copied().eq(0..values.len()) {
                true => values,
                false => form.fields.iter().map(|index| values[*index].clone()).collect(),
            };
            let timestamp_index = if form.is_update { 0 } else { values.len() };
            if !self.has_counters {
                let length = values.len();
                values.extend((!self.is_transactional).then(|| timestamp_us.into()).into_iter().chain([ttl]));
                let added = values.len() - length;
                values.rotate_right(if form.is_update { added } else { 0 });
            }
            let token = form.statement.token(&values);
            writes.push(Write { statement: form.statement.clone(), values, timestamp_index, record, bytes, token });
        };
        if !self.keeps_times {
            push(form, values, (self.timestamp_us, self.ttl.clone()));
            return Ok(());
        }
        let groups = self.by_times(&values)?;
        if let Some((marker, times)) =
            only_statics.is_none().then(|| self.marker(form, &values, &groups)).transpose()?.flatten()
        {
            let is_kept = |index: usize| self.fields[index].role.is_key() || self.forms.marker.is_some();
            push(marker, chosen(&values, is_kept), times);
        }
        for ((is_row, timestamp_us, ttl), mut members) in groups {
            for index in members.clone() {
                if self.statics.is_repeated_list(&self.fields, &values, index, timestamp_us)? {
                    members.retain(|member| *member != index);
                }
            }
            let form = self.forms.only_statics.as_ref().filter(|_| !is_row).unwrap_or(form);
            let is_written = |index: usize| self.fields[index].role.is_key() || members.contains(&index);
            push(form, chosen(&values, is_written), (timestamp_us, ttl.map_or(Value::Unset, Value::BigInt)));
        }
        Ok(())
    }

    /// The form and the times of the INSERT that makes a row exist, unless the writes of its `groups` do that.
    fn marker<'f>(&'f self, row: &'f Form, values: &[Value], groups: &Groups) -> Result<Option<Marker<'f>>, String> {
        let longest_ttl = groups
            .keys()
            .filter(|(is_row, ..)| *is_row)
            .map(|(.., ttl)| *ttl)
            .max_by_key(|ttl| ttl.filter(|ttl| *ttl > 0).unwrap_or(i64::MAX));
        let Some(marker) = &self.forms.marker else {
            return Ok(longest_ttl.is_none().then(|| (row, (self.timestamp_us, self.ttl.clone()))));
        };
        if let Some(index) = marker.fields.iter().find(|index| is_absent(&values[**index])) {
            // An UPDATE has made this row.
            return longest_ttl
                .map(|_| None)
                .ok_or_else(|| format!("{} has no value, but it is NOT NULL", self.fields[*index].name));
        }
        // The values of this INSERT must lose against those with the real times.
        let oldest_us = groups.keys().map(|(_, timestamp_us, _)| *timestamp_us).min().unwrap_or(self.timestamp_us);
        Ok(Some((marker, (oldest_us.saturating_sub(1), longest_ttl.flatten().map_or(self.ttl.clone(), Value::BigInt)))))
    }

    /// Groups the fields that have values by whether they are regular columns, their write time, and their TTL. Each group is one
    /// INSERT, so the row itself expires with one of its values, and never outlives them all.
    fn by_times(&self, values: &[Value]) -> Result<Groups, String> {
        let mut groups: Groups = BTreeMap::new();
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

/// The indices of fields, by whether they are regular columns, their write time, and their TTL.
type Groups = BTreeMap<(bool, i64, Option<i64>), Vec<usize>>;
/// A form with a write time and a TTL.
type Marker<'f> = (&'f Form, (i64, Value));

/// Copies the values that are kept, and makes the other values unset.
fn chosen(values: &[Value], is_kept: impl Fn(usize) -> bool) -> Vec<Value> {
    (0..values.len()).map(|index| if is_kept(index) { values[index].clone() } else { Value::Unset }).collect()
}
