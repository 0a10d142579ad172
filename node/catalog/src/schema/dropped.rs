//! The record of a table's dropped columns, which `system_schema.dropped_columns` shows. Reads and writes do not depend on it.
//!
//! It is kept among the table's [text options](super::TableOptions::texts), under names that no option can have. Every format version
//! stores these, and a release that does not know the names carries them along.

use starling_cql_lite::types::CqlType;

use super::{Column, Table};

/// What precedes a column's name in the name of its entry. The value has the time, the kind and the type, with spaces between them.
const PREFIX: &str = "dropped column ";

/// A column that was dropped. If a name was dropped several times, this is about the last time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DroppedColumn<'a> {
    /// Name as stored.
    pub name: &'a str,
    /// When it was dropped, in microseconds since 1970.
    pub dropped_us: i64,
    /// `regular` or `static`.
    pub kind: &'a str,
    /// Its type in CQL. User-defined types are written as tuples, because they may be dropped or changed later.
    pub type_name: &'a str,
}

impl Table {
    /// The dropped columns in order of name, including those whose name was added again.
    pub fn dropped_columns(&self) -> impl Iterator<Item = DroppedColumn<'_>> {
        self.options.texts.iter().filter_map(|(name, value)| {
            let name = name.strip_prefix(PREFIX)?;
            let (time, rest) = value.split_once(' ')?;
            let (kind, type_name) = rest.split_once(' ')?;
            Some(DroppedColumn { name, dropped_us: time.parse().ok()?, kind, type_name })
        })
    }

    pub(super) fn note_dropped(&mut self, column: &Column, dropped_us: i64) {
        let value = format!("{dropped_us} {} {}", column.kind.name(), with_tuples(&column.cql_type));
        self.options.texts.insert(format!("{PREFIX}{}", column.name), value);
    }

    /// Takes back the drop of a column. A later column with the same name goes.
    pub fn restore_column(&mut self, column: Column) {
        self.options.texts.remove(&format!("{PREFIX}{}", column.name));
        self.columns.retain(|other| other.name != column.name);
        self.columns.push(column);
        self.sort_columns();
    }

    pub(super) fn forget_dropped(&mut self) {
        self.options.texts.retain(|name, _| !name.starts_with(PREFIX));
    }
}

/// The type with a tuple in place of each user-defined type.
fn with_tuples(cql_type: &CqlType) -> CqlType {
    let inner = |inner: &CqlType| Box::new(with_tuples(inner));
    match cql_type {
        CqlType::Frozen(of) => with_tuples(of).freeze(),
        CqlType::List(element) => CqlType::List(inner(element)),
        CqlType::Set(element) => CqlType::Set(inner(element)),
        CqlType::Map(key, value) => CqlType::Map(inner(key), inner(value)),
        CqlType::Vector(element, dimension) => CqlType::Vector(inner(element), *dimension),
        CqlType::Tuple(_) | CqlType::Udt { .. } => {
            CqlType::Tuple(cql_type.inner_types().into_iter().map(with_tuples).collect()).freeze()
        }
        other => other.clone(),
    }
}
