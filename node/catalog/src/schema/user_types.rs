//! The user-defined types of a keyspace.
//!
//! A [`CqlType`] contains a whole copy of each user-defined type that it mentions. The schema stores types as text with only
//! the names, so a type or table is brought up to date by resolving its text again.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_cql_lite::types::{CqlType, MAX_TYPE_DEPTH};

use super::Table;

/// Maximum memory of one type with all the user-defined types in it, in bytes. That is about 9,000 fields. Without a limit,
/// each type could be twice as large as the one before.
const TYPE_BYTES_MAX: usize = 1 << 20;
/// Maximum memory of the user-defined types in all columns of a table, in bytes.
const TABLE_BYTES_MAX: usize = 3 << 20;

/// The name of a type, and the name and the type of each field as CQL.
pub(super) type Definition = (String, Vec<(String, String)>);

/// The user-defined types of a keyspace, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserTypes(Arc<BTreeMap<String, Arc<CqlType>>>);

impl UserTypes {
    /// The type with this name, not frozen.
    pub fn get(&self, name: &str) -> Option<&CqlType> {
        self.0.get(name).map(|found| &**found)
    }

    /// Whether there are no types.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All types with their names, in order of name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &CqlType)> {
        self.0.iter().map(|(name, found)| (name.as_str(), &**found))
    }

    /// All types with their names, in an order in which they can be created.
    pub fn in_creation_order(&self) -> Vec<(&str, &CqlType)> {
        /// The length of the longest chain of user-defined types that contain each other.
        fn level(of: &CqlType) -> usize {
            usize::from(matches!(of, CqlType::Udt { .. })) + of.inner_types().into_iter().map(level).max().unwrap_or(0)
        }
        let mut types: Vec<(&str, &CqlType)> = self.iter().collect();
        types.sort_by_cached_key(|(_, found)| level(found));
        types
    }

    /// Resolves a type that is given as CQL.
    ///
    /// # Errors
    /// If the text is not a type, or the type is too large.
    pub fn parse(&self, text: &str) -> Result<CqlType, String> {
        self.parse_within(text, &mut { TYPE_BYTES_MAX })?
            .ok_or_else(|| too_large(&format!("Type {text}"), TYPE_BYTES_MAX))
    }

    /// `None` if the user-defined types in the text take more than `room_bytes`, from which their memory is subtracted.
    fn parse_within(&self, text: &str, room_bytes: &mut usize) -> Result<Option<CqlType>, String> {
        let mut fits = true;
        let parsed = CqlType::parse_with(text, &mut |name| {
            let found = self.get(name)?;
            let left = room_bytes.checked_sub(found.memory_bytes());
            (fits, *room_bytes) = (left.is_some(), left.unwrap_or(0));
            fits.then(|| found.clone())
        });
        match parsed {
            _ if !fits => Ok(None),
            Ok(found) if found.depth() > MAX_TYPE_DEPTH => Err(too_deep(text)),
            parsed => parsed.map(Some).map_err(|error| error.to_string()),
        }
    }

    /// Adds or replaces a type. The types of its fields must exist.
    pub(super) fn define(&mut self, keyspace: &str, (name, fields): Definition) -> Result<(), String> {
        let (mut room_bytes, mut resolved) = (TYPE_BYTES_MAX, Vec::new());
        let large = || too_large(&format!("Type {name}"), TYPE_BYTES_MAX);
        for (field, text) in fields {
            resolved.push((field, self.parse_within(&text, &mut room_bytes)?.ok_or_else(large)?));
        }
        let new = CqlType::Udt { keyspace: keyspace.to_owned(), name: name.clone(), fields: resolved };
        if new.memory_bytes() > TYPE_BYTES_MAX {
            return Err(large());
        }
        // There must be room for `frozen<>` around it.
        if new.depth() >= MAX_TYPE_DEPTH {
            return Err(too_deep(&name));
        }
        Arc::make_mut(&mut self.0).insert(name, Arc::new(new));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) {
        Arc::make_mut(&mut self.0).remove(name);
    }

    /// A table whose columns have the present definitions of their types.
    ///
    /// # Errors
    /// If a type does not exist, or the types are too large.
    pub fn resolve_columns(&self, table: &Table) -> Result<Table, String> {
        let (mut table, mut budget) = (table.clone(), TableBudget::default());
        for column in &mut table.columns {
            column.cql_type = budget.parse(self, &table.name, &column.cql_type.to_string())?;
        }
        Ok(table)
    }

    /// Adds a type of another keyspace, unless there is a type with its name. The types of its fields must exist.
    ///
    /// # Errors
    /// If the type is too large.
    pub fn adopt(&mut self, keyspace: &str, name: &str, foreign: &CqlType) -> Result<(), String> {
        if self.get(name).is_some() { Ok(()) } else { self.define(keyspace, definition(name, foreign)) }
    }
}

/// Limits the memory of a table's column types while they are resolved one after another.
pub(super) struct TableBudget(usize);

impl Default for TableBudget {
    fn default() -> Self {
        TableBudget(TABLE_BYTES_MAX)
    }
}

impl TableBudget {
    pub fn parse(&mut self, types: &UserTypes, table: &str, text: &str) -> Result<CqlType, String> {
        types.parse_within(text, &mut self.0)?.ok_or_else(|| too_large(&format!("Table {table}"), TABLE_BYTES_MAX))
    }

    /// The budget that remains for new columns of a table.
    pub fn left_in(table: &Table) -> Self {
        fn used_bytes(of: &CqlType) -> usize {
            match of {
                CqlType::Udt { .. } => of.memory_bytes(),
                _ => of.inner_types().into_iter().map(used_bytes).sum(),
            }
        }
        TableBudget(
            TABLE_BYTES_MAX.saturating_sub(table.columns.iter().map(|column| used_bytes(&column.cql_type)).sum()),
        )
    }
}

/// The definition from which a user-defined type can be made again.
pub(super) fn definition(name: &str, of: &CqlType) -> Definition {
    let fields = of.fields().unwrap_or_default().iter().map(|(field, ty)| (field.clone(), ty.to_string()));
    (name.to_owned(), fields.collect())
}

fn too_large(what: &str, max_bytes: usize) -> String {
    format!("{what} is too large: with all user-defined types written out, it would take more than {max_bytes} bytes")
}

fn too_deep(name: &str) -> String {
    format!("Type {name} is nested more than {MAX_TYPE_DEPTH} levels deep")
}
