//! Turns a consumer's events into records with a key and a value in JSON.

use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value as Json, json};
use starling_driver::changes::{Cause, Change, ChangeEvent};
use starling_driver::{Column, CqlType, Row};

use super::StreamCommand;
use super::arguments::Format;
use super::json::{schema, struct_schema, write_struct};

/// An event as JSON.
pub(super) struct Record {
    pub key: String,
    /// `None` for a deletion or a truncation in the flat format.
    pub value: Option<String>,
    /// Debezium's letter for the operation.
    pub op: char,
    pub shard: u16,
    pub fencing_token: u64,
}

pub(super) struct Encoder {
    format: Format,
    has_schemas: bool,
    /// The start of the names of schemas.
    prefix: String,
    /// The members of `source` that all events have.
    source: String,
    group: Option<String>,
    /// The columns of the last key and of the last row, each with the schema that was made from them.
    key_schema: (Vec<Column>, String),
    value_schema: (Vec<Column>, String),
}

pub(super) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

fn row_json(row: &Row) -> Result<String, String> {
    if let Some((column, error)) =
        row.columns().iter().enumerate().find_map(|(index, column)| Some((column, row.error(index)?)))
    {
        return Err(format!("a value of the column {} cannot be decoded: {error}", column.name));
    }
    let mut out = String::new();
    write_struct(
        row.columns().iter().zip(row.values()).map(|(column, value)| (&column.name, &column.cql_type, value)),
        &mut out,
    );
    Ok(out)
}

fn row_schema(name: String, columns: &[Column]) -> Json {
    struct_schema(Some(name), columns.iter().map(|column| (&column.name, schema(&column.cql_type))))
}

impl Encoder {
    pub fn new(command: &StreamCommand, keyspace: String, table: String) -> Self {
        let source = format!(r#""connector":"starling","keyspace":{},"table":{}"#, json!(keyspace), json!(table));
        let (format, has_schemas, group) = (command.format, command.schemas, command.group.clone());
        let (key_schema, value_schema) = Default::default();
        Encoder {
            format,
            has_schemas,
            prefix: format!("starling.{keyspace}.{table}"),
            source,
            group,
            key_schema,
            value_schema,
        }
    }

    pub fn records(&mut self, events: &[ChangeEvent]) -> Result<Vec<Record>, String> {
        let now_ms = now_ms();
        events.iter().map(|event| self.record(event, now_ms)).collect()
    }

    fn record(&mut self, event: &ChangeEvent, now_ms: i64) -> Result<Record, String> {
        let (op, key, row) = match &event.change {
            Change::Upserted { key, row, cause: Cause::Scan } => ('r', Some(key), Some(row)),
            Change::Upserted { key, row, cause: Cause::Insert } => ('c', Some(key), Some(row)),
            Change::Upserted { key, row, .. } => ('u', Some(key), Some(row)),
            Change::Deleted { key } => ('d', Some(key), None),
            Change::Truncated => ('t', None, None),
        };
        let (mut key_json, after) =
            (key.map(row_json).transpose()?.unwrap_or_else(|| "null".into()), row.map(row_json).transpose()?);
        let mut value =
            if self.format == Format::Flat { after } else { Some(self.envelope(event, op, after.as_deref(), now_ms)) };
        if self.has_schemas {
            self.update_schemas(key, row);
            key_json = format!(
                r#"{{"schema":{},"payload":{key_json}}}"#,
                if key.is_some() { &self.key_schema.1 } else { "null" }
            );
            value = value.map(|value| format!(r#"{{"schema":{},"payload":{value}}}"#, self.value_schema.1));
        }
        Ok(Record { key: key_json, value, op, shard: event.shard, fencing_token: event.fencing_token })
    }

    fn envelope(&self, event: &ChangeEvent, op: char, after: Option<&str>, now_ms: i64) -> String {
        let ChangeEvent { shard, sequence, fencing_token, issued_at_ms, .. } = event;
        let mut out =
            format!(r#"{{"op":"{op}","before":null,"after":{},"source":{{{},"#, after.unwrap_or("null"), self.source);
        let (at_ms, sequence) = (issued_at_ms.unwrap_or(now_ms), json!(sequence));
        let _ = write!(
            out,
            r#""ts_ms":{at_ms},"shard":{shard},"sequence":{sequence},"fencing_token":{fencing_token}}},"ts_ms":{now_ms}}}"#
        );
        out
    }

    /// Makes the schemas again if the columns have changed. Until a row has come, deletions use the columns of the key.
    fn update_schemas(&mut self, key: Option<&Row>, row: Option<&Row>) {
        if let Some(columns) = key.map(Row::columns).filter(|columns| *columns != self.key_schema.0) {
            self.key_schema = (columns.to_vec(), row_schema(format!("{}.Key", self.prefix), columns).to_string());
        }
        let columns =
            row.or(key.filter(|_| self.value_schema.0.is_empty())).map_or(&self.value_schema.0[..], Row::columns);
        if columns != self.value_schema.0 || self.value_schema.1.is_empty() {
            let row = row_schema(format!("{}.Value", self.prefix), columns);
            let whole = if self.format == Format::Flat { row } else { self.envelope_schema(row) };
            self.value_schema = (columns.to_vec(), whole.to_string());
        }
    }

    fn envelope_schema(&self, row: Json) -> Json {
        let (text, number) = (schema(&CqlType::Text), schema(&CqlType::BigInt));
        let names = ["connector", "keyspace", "table"].map(|name| (name, text.clone()));
        let numbers = ["ts_ms", "shard", "sequence", "fencing_token"].map(|name| (name, number.clone()));
        let source = struct_schema(Some("starling.Source".into()), names.into_iter().chain(numbers));
        // Debezium's transformations recognise an event by the end of this name.
        let fields = [("op", text), ("before", row.clone()), ("after", row), ("source", source), ("ts_ms", number)];
        struct_schema(Some(format!("{}.Envelope", self.prefix)), fields)
    }

    /// The key and the value of the record which says that all writes before a time are delivered.
    pub fn mark(&self, complete_until_ms: i64) -> (String, String) {
        let (key, value) = (json!({"group": self.group}), json!({"complete_until": complete_until_ms}));
        let wrapped = |payload: Json, field: &str, cql_type: CqlType| match self.has_schemas {
            true => {
                json!({"schema": struct_schema(None, [(field, schema(&cql_type))]), "payload": payload}).to_string()
            }
            false => payload.to_string(),
        };
        (wrapped(key, "group", CqlType::Text), wrapped(value, "complete_until", CqlType::Timestamp))
    }
}
