//! The columns of a table, and how its rows are selected with the write time and TTL of each cell.

use std::fmt;
use std::time::Instant;

use starling_driver::{CqlError, CqlType, DriverError, Session, Value, WireRow};

use super::cells::{Times, UNKNOWN_WRITTEN_US};
use super::wire;
use crate::encodings::has_several_encodings;
use crate::language::quoted;

#[derive(Clone, Debug, Default, PartialEq)]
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
    /// When the row was requested. Its TTLs count from then.
    pub read_at: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    pub name: TableName,
    /// The selectors of the partition key, and then of the clustering key.
    pub key: Vec<String>,
    pub partition_key_length: usize,
    pub slots: Vec<Slot>,
    /// The type of each column that [`Layout::select`] returns.
    pub types: Vec<CqlType>,
    /// Whether each column of the primary key is in descending order.
    pub descending: Vec<bool>,
    /// The columns with a user-defined type that is not frozen, or is a vector's element.
    pub user_type_columns: Vec<String>,
    /// The times that all fields and elements get, if the source does not show theirs.
    pub assumed_times: Option<Times>,
}

impl Layout {
    /// The inner error says why the table cannot be copied.
    pub async fn read(
        source: &Session,
        name: TableName,
        may_assume_times: bool,
    ) -> Result<Result<Layout, String>, DriverError> {
        let mut layout = match Layout::read_columns(source, name).await? {
            Ok(layout) => layout,
            refused => return Ok(refused),
        };
        let mut refusal = layout.read_types(source).await?.err();
        if refusal.is_some() && layout.slots.iter().any(|slot| slot.storage != Storage::Cell) {
            let query =
                "SELECT default_time_to_live FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?";
            let (ttl_s,): (i32,) = source.cql(query, (&layout.name.keyspace, &layout.name.table)).one().await?;
            layout.assumed_times = Some(Times { written_us: UNKNOWN_WRITTEN_US, ttl_s });
            let advice = "Cassandra 4 does not show the write times and TTLs in collections and user-defined types that are not frozen. \
                          --allow-collections-without-times copies the values without them";
            refusal = layout.read_types(source).await?.err().or((!may_assume_times).then(|| advice.to_owned()));
        }
        Ok(refusal.map_or(Ok(layout), Err))
    }

    /// Returns a layout without its `types`.
    async fn read_columns(source: &Session, name: TableName) -> Result<Result<Layout, String>, DriverError> {
        let query = "SELECT column_name, kind, position, type, clustering_order FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";
        let mut columns: Vec<(String, String, i32, String, String)> =
            source.cql(query, (&name.keyspace, &name.table)).all().await?;
        columns.sort_by_key(|(name, kind, position, ..)| (kind != "partition_key", *position, name.clone()));
        // A compact table lists hidden columns too, which SELECT leaves out.
        let visible = source.prepare(&format!("SELECT * FROM {}", name.cql())).await?.columns();
        // If its clustering column is hidden, a compact table lists its regular columns as static.
        let has_rows = columns
            .iter()
            .any(|(name, kind, ..)| kind == "clustering" && visible.iter().any(|column| column.name == *name));
        let mut layout = Layout { name, ..Layout::default() };
        for (name, kind, _, type_name, order) in columns {
            let Some(column) = visible.iter().find(|column| column.name == name) else { continue };
            if type_name.starts_with('\'') {
                return Ok(Err(format!("the column {name} has the custom type {type_name}")));
            }
            let is_user_type = |cql_type: &CqlType| matches!(cql_type.unfrozen(), CqlType::Udt { .. });
            if is_user_type(&column.cql_type) && !type_name.starts_with("frozen<")
                || has_vector_of(&column.cql_type, is_user_type)
            {
                layout.user_type_columns.push(name.clone());
            }
            if ["partition_key", "clustering"].contains(&kind.as_str()) {
                layout.partition_key_length += usize::from(kind == "partition_key");
                layout.key.push(quoted(&name));
                layout.descending.push(order == "desc");
            } else {
                layout.add_slots(
                    quoted(&name),
                    &column.cql_type,
                    type_name.starts_with("frozen<"),
                    kind == "static" && has_rows,
                );
            }
        }
        Ok(Ok(layout))
    }

    /// The inner error is the server's reason to refuse the SELECT.
    async fn read_types(&mut self, session: &Session) -> Result<Result<(), String>, DriverError> {
        match session.prepare(&self.select()).await {
            Ok(select) => self.types = select.columns().iter().map(|column| column.cql_type.clone()).collect(),
            Err(DriverError::Server(CqlError::Invalid(message) | CqlError::Syntax(message))) => {
                return Ok(Err(format!("its write times cannot be read: {message}")));
            }
            Err(error) => return Err(error),
        }
        Ok(Ok(()))
    }

    fn add_slots(&mut self, column: String, cql_type: &CqlType, is_frozen: bool, is_static: bool) {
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
        self.slots.push(Slot { selector: column, storage, is_static, cql_type: cql_type.clone() });
    }

    pub fn has_counters(&self) -> bool {
        self.slots.iter().any(|slot| slot.storage == Storage::Counter)
    }

    /// Whether the target may store a clustering key, an element or a frozen set in other bytes than it gets.
    pub fn may_be_respelled(&self) -> bool {
        let has_keys = |slot: &Slot| slot.cql_type.has_sorted_parts();
        self.key_types()[self.partition_key_length..].iter().any(has_several_encodings)
            || self.slots.iter().any(has_keys)
    }

    /// Whether the SELECT statements return the slot's write time and TTL.
    pub fn shows_times(&self, slot: &Slot) -> bool {
        slot.storage == Storage::Cell || slot.storage != Storage::Counter && self.assumed_times.is_none()
    }

    fn token(&self) -> String {
        format!("token({})", self.key[..self.partition_key_length].join(", "))
    }

    fn select(&self) -> String {
        let with_times = |slot: &Slot| match self.shows_times(slot) {
            true => format!("{0}, writetime({0}), ttl({0})", slot.selector),
            false => slot.selector.clone(),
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
    pub fn decode(&self, row: &WireRow, read_at: Instant) -> Result<SelectedRow, DriverError> {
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
            let value = next(Some(&kept_as))?;
            Ok(match self.assumed_times.filter(|_| !self.shows_times(slot)) {
                Some(times) => times.for_each_cell_of(value),
                None => Stored { value, write_time: next(None)?, ttl: next(None)? },
            })
        };
        Ok(SelectedRow { token, key, slots: self.slots.iter().map(stored).collect::<Result<_, _>>()?, read_at })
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

    /// Fails unless the target has the table with the same key and column types. Returns the target's layout.
    pub async fn check_target(&self, target: &Session) -> Result<Layout, String> {
        let found = Layout::read(target, self.name.clone(), self.assumed_times.is_some())
            .await
            .map_err(|error| error.to_string());
        let found =
            found.flatten().map_err(|reason| format!("cannot use the target's table {}: {reason}", self.name))?;
        let is_same_type = |(ours, theirs): (&CqlType, &CqlType)| ours.is_same_unfrozen(theirs);
        let is_same_slot = |(ours, theirs): (&Slot, &Slot)| {
            (&ours.selector, ours.storage, ours.is_static) == (&theirs.selector, theirs.storage, theirs.is_static)
                && ours.cql_type.is_same_unfrozen(&theirs.cql_type)
        };
        let shape = |layout: &Layout| (layout.key.clone(), layout.partition_key_length, layout.slots.len());
        let is_same = shape(self) == shape(&found)
            && self.key_types().iter().zip(found.key_types()).all(is_same_type)
            && self.slots.iter().zip(&found.slots).all(is_same_slot);
        is_same
            .then_some(found)
            .ok_or_else(|| format!("the table {} has other columns on the target than on the source", self.name))
    }
}

/// Whether the type is or contains a vector of such elements.
fn has_vector_of(cql_type: &CqlType, is_element: fn(&CqlType) -> bool) -> bool {
    matches!(cql_type, CqlType::Vector(element, _) if is_element(element))
        || !is_element(cql_type) && cql_type.inner_types().into_iter().any(|inner| has_vector_of(inner, is_element))
}
