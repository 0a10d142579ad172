//! The names in a cluster's schema.

use std::collections::BTreeMap;

/// The names in one keyspace.
#[derive(Debug, Default)]
pub struct Keyspace {
    /// The tables with their columns.
    pub tables: BTreeMap<String, Vec<String>>,
    /// The user-defined types.
    pub types: Vec<String>,
    /// The secondary indexes.
    pub indexes: Vec<String>,
}

/// The names in all keyspaces.
#[derive(Debug, Default)]
pub struct Schema {
    /// The keyspaces by their names.
    pub keyspaces: BTreeMap<String, Keyspace>,
}

impl Schema {
    /// The keyspace with this name, which is added if it is new.
    pub fn keyspace(&mut self, name: String) -> &mut Keyspace {
        self.keyspaces.entry(name).or_default()
    }

    /// The columns of a table; `None` if there is no such table.
    pub fn columns(&self, keyspace: Option<&str>, table: &str) -> Option<&[String]> {
        Some(self.keyspaces.get(keyspace?)?.tables.get(table)?)
    }
}
