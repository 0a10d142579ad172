//! The columns of a table, and how its rows are selected with the write time and TTL of each cell.

use std::fmt;

use starling_driver::{CqlError, CqlType, DriverError, Session, Value, WireRow};

use super::wire;
use crate::language::quoted;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableName {
    pub keyspace: String,
    pub table: String,
}

impl TableName {
    pub fn is(&self, keyspace: &str, table: &str) -> bool {
        self.keyspace == keyspace && self.table == table
    }

    /// The name in a statement.
    pub fn cql(&self) -> String {
        format!("{}.{}", quoted(&self.keyspace), quoted(&self.table))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.keyspace, self.table)
    }
}

/// How a slot is stored, which decides how it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// One cell.
    Cell,
    /// One field of a user-defined type that is not frozen. INSERT cannot set it.
    Field,
    /// A set or map with a cell for each element.
    Elements,
    /// A list with a cell for each element.
    List,
    Counter,
}

/// A column outside the primary key, or one field of such a column.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub selector: String,
    pub storage: Storage,
    pub is_static: bool,
    pub cql_type: CqlType,
}

/// A slot's value in one row: a blob, a list or map of blobs, or a counter. The write time and the TTL are lists if the slot has a cell for each element.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stored {
    pub value: Value,
    pub write_time: Value,
    pub ttl: Value,
}

#[derive(Clone, Debug)]
pub(super) struct SelectedRow {
    pub token: i64,
    /// The bytes of the partition key, and then of the clustering key.
    pub key: Vec<Value>,
    pub slots: Vec<Stored>,
}

#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub name: TableName,
    /// The selectors of the partition key, and then of the clustering key.
    pub key: Vec<String>,
    pub partition_key_length: usize,
    pub slots: Vec<Slot>,
    /// The type of each column that [`Layout::select`] returns.
    pub types: Vec<CqlType>,
}

impl Layout {
    /// The inner error says why the table cannot be copied.
    pub async fn read(source: &Session, name: TableName) -> Result<Result<Layout, String>, DriverError> {
        let query = "SELECT column_name, kind, position, type FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";
        let mut columns: Vec<(String, String, i32, String)> =
            source.cql(query, (&name.keyspace, &name.table)).all().await?;
        columns.sort_by_key(|(name, kind, position, _)| (kind != "partition_key", *position, name.clone()));
        // A compact table lists hidden columns too, which SELECT leaves out.
        let visible = source.prepare(&format!("SELECT * FROM {}", name.cql())).await?.columns();
        // If its clustering column is hidden, a compact table lists its regular columns as static.
        let has_rows = columns
            .iter()
            .any(|(name, kind, ..)| kind == "clustering" && visible.iter().any(|column| column.name == *name));
        let mut layout =
            Layout { name, key: Vec::new(), partition_key_length: 0, slots: Vec::new(), types: Vec::new() };
        for (name, kind, _, type_name) in columns {
            let Some(column) = visible.iter().find(|column| column.name == name) else { continue };
            if type_name.starts_with('\'') {
                return Ok(Err(format!("the column {name} has the custom type {type_name}")));
            }
            if ["partition_key", "clustering"].contains(&kind.as_str()) {
                layout.partition_key_length += usize::from(kind == "partition_key");
                layout.key.push(quoted(&name));
            } else {
                layout.add_slots(
                    &quoted(&name),
                    &column.cql_type,
                    type_name.starts_with("frozen<"),
                    kind == "static" && has_rows,
                );
            }
        }
        Ok(match source.prepare(&layout.select()).await {
            Ok(select) => {
                Ok(Layout { types: select.columns().iter().map(|column| column.cql_type.clone()).collect(), ..layout })
            }
            Err(DriverError::Server(CqlError::Invalid(message) | CqlError::Syntax(message))) => Err(format!(
                "the source cannot tell its write times, which for collections needs Cassandra 5.0: {message}"
            )),
            Err(error) => return Err(error),
        })
    }

    fn add_slots(&mut self, column: &str, cql_type: &CqlType, is_frozen: bool, is_static: bool) {
        let storage = match cql_type {
            _ if is_frozen => Storage::Cell,
            CqlType::Udt { fields, .. } => {
                return self.slots.extend(fields.iter().map(|(field, cql_type)| Slot {
                    selector: format!("{column}.{}", quoted(field)),
                    storage: Storage::Field,
                    is_static,
                    cql_type: cql_type.clone(),
                }));
            }
            CqlType::Set(_) | CqlType::Map(..) => Storage::Elements,
            CqlType::List(_) => Storage::List,
            CqlType::Counter => Storage::Counter,
            _ => Storage::Cell,
        };
        self.slots.push(Slot { selector: column.to_owned(), storage, is_static, cql_type: cql_type.clone() });
    }

    pub fn has_counters(&self) -> bool {
        self.slots.iter().any(|slot| slot.storage == Storage::Counter)
    }

    fn token(&self) -> String {
        format!("token({})", self.key[..self.partition_key_length].join(", "))
    }

    fn select(&self) -> String {
        let with_times = |Slot { selector, storage, .. }: &Slot| match storage {
            Storage::Counter => selector.clone(),
            _ => format!("{selector}, writetime({selector}), ttl({selector})"),
        };
        let selectors: Vec<String> = self.key.iter().cloned().chain(self.slots.iter().map(with_times)).collect();
        format!("SELECT {}, {} FROM {}", self.token(), selectors.join(", "), self.name.cql())
    }

    /// Selects the rows whose tokens are between two values, both included.
    pub fn select_range(&self) -> String {
        format!("{} WHERE {1} >= ? AND {1} <= ?", self.select(), self.token())
    }

    /// Selects the first row that has the given beginning of a primary key.
    pub fn select_row(&self, key_length: usize) -> String {
        format!("{} WHERE {} LIMIT 1", self.select(), self.restriction(key_length))
    }

    /// `=` on the first columns of the primary key.
    pub fn restriction(&self, key_length: usize) -> String {
        self.key[..key_length].iter().map(|column| format!("{column} = ?")).collect::<Vec<_>>().join(" AND ")
    }

    /// The types of the primary key's columns.
    pub fn key_types(&self) -> &[CqlType] {
        &self.types[1..=self.key.len()]
    }

    /// Splits a row of one of the SELECT statements. Keys, cells and elements keep their bytes.
    pub fn decode(&self, row: &WireRow) -> Result<SelectedRow, DriverError> {
        let mut cells = self.types.iter().zip(row);
        let mut next = |kept_as: Option<&CqlType>| -> Result<Value, DriverError> {
            let (cql_type, cell) =
                cells.next().ok_or_else(|| DriverError::Protocol("a row lacks a column".to_owned()))?;
            Ok(match kept_as {
                Some(CqlType::Blob) => cell.clone().map_or(Value::Null, Value::Blob),
                // Only a list of TTLs may contain nulls.
                _ => Value::decode_shown(kept_as.unwrap_or(cql_type), cell.as_deref())?,
            })
        };
        let token = next(None)?.as_i64().ok_or_else(|| DriverError::Protocol("a token is no bigint".to_owned()))?;
        let key = self.key.iter().map(|_| next(Some(&CqlType::Blob))).collect::<Result<_, _>>()?;
        let stored = |slot: &Slot| -> Result<Stored, DriverError> {
            let kept_as = match slot.storage {
                Storage::Counter => {
                    return Ok(Stored { value: next(None)?, write_time: Value::Null, ttl: Value::Null });
                }
                Storage::Cell | Storage::Field => CqlType::Blob,
                Storage::Elements | Storage::List => wire::elements_type(&slot.cql_type),
            };
            Ok(Stored { value: next(Some(&kept_as))?, write_time: next(None)?, ttl: next(None)? })
        };
        Ok(SelectedRow { token, key, slots: self.slots.iter().map(stored).collect::<Result<_, _>>()? })
    }

    /// The beginning of a primary key as a WHERE clause. A value that is not valid for its type is shown as a blob.
    pub fn key_text(&self, key: &[Value]) -> String {
        let part = |((column, cql_type), value): ((&String, &CqlType), &Value)| {
            let decoded = Value::decode(cql_type, Some(wire::bytes_of(value)));
            format!("{column} = {}", decoded.as_ref().unwrap_or(value).to_literal())
        };
        let present = key.iter().take_while(|value| **value != Value::Null);
        self.key.iter().zip(self.key_types()).zip(present).map(part).collect::<Vec<_>>().join(" AND ")
    }

    /// Fails unless the target has the table with the same key and column types.
    pub async fn check_target(&self, target: &Session) -> Result<(), String> {
        let found = Layout::read(target, self.name.clone()).await.map_err(|error| error.to_string());
        let found =
            found.flatten().map_err(|reason| format!("cannot use the target's table {}: {reason}", self.name))?;
        let is_same_type = |(ours, theirs): (&CqlType, &CqlType)| ours.is_same_unfrozen(theirs);
        let is_same = found.select() == self.select() && self.types.iter().zip(&found.types).all(is_same_type);
        is_same
            .then_some(())
            .ok_or_else(|| format!("the table {} has other columns on the target than on the source", self.name))
    }
}
