//! Fingerprint of a schema: a hash that is equal on all nodes with the same schema.

use std::sync::Arc;

use uuid::Uuid;
use xxhash_rust::xxh3::Xxh3;

use super::user_types::definition;
use super::{ColumnKind, Keyspace, Schema, Table, TableOptions};

impl Schema {
    /// A hash of everything that clients see of the user keyspaces. System keyspaces and the incarnations that TRUNCATE
    /// raises are not part of it.
    pub fn fingerprint(&self) -> Uuid {
        let mut hasher = Fingerprint(Xxh3::new());
        for keyspace in self.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
            hasher.keyspace(keyspace, |_| true);
        }
        uuid::Builder::from_custom_bytes(hasher.0.digest128().to_be_bytes()).into_uuid()
    }

    /// Whether two schemas have the same [fingerprint](Schema::fingerprint). It hashes only the tables that they do not share.
    #[doc(hidden)]
    pub fn has_fingerprint_of(&self, other: &Schema) -> bool {
        let [own, others] = [self, other]
            .map(|schema| Vec::from_iter(schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual)));
        let unshared = |keyspace: &Keyspace, other: &Keyspace| {
            let mut hasher = Fingerprint(Xxh3::new());
            hasher
                .keyspace(keyspace, |table| other.tables.get(&table.name).is_none_or(|same| !Arc::ptr_eq(same, table)));
            hasher.0.digest128()
        };
        let is_same = |(one, other): (&Arc<Keyspace>, &Arc<Keyspace>)| {
            Arc::ptr_eq(one, other)
                || one.tables.len() == other.tables.len() && unshared(one, other) == unshared(other, one)
        };
        own.len() == others.len() && own.into_iter().zip(others).all(is_same)
    }
}

/// Hashes texts and numbers unambiguously: each text is preceded by its length.
struct Fingerprint(Xxh3);

impl Fingerprint {
    fn number(&mut self, number: u64) {
        self.0.update(&number.to_be_bytes());
    }

    fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.0.update(text.as_bytes());
    }

    fn keyspace(&mut self, keyspace: &Keyspace, is_hashed: impl Fn(&Arc<Table>) -> bool) {
        self.text(&keyspace.name);
        let replication = keyspace.replication.options();
        self.number(replication.len() as u64);
        for (name, value) in &replication {
            self.text(name);
            self.text(value);
        }
        self.number(u64::from(keyspace.durable_writes));
        self.number(keyspace.tables.len() as u64);
        for table in keyspace.tables.values().filter(|table| is_hashed(table)) {
            self.table(table);
        }
        // The types have no count before them, so that a schema without types keeps its fingerprint.
        for (name, fields) in keyspace.types.iter().map(|(name, ty)| definition(name, ty)) {
            self.text(&name);
            self.number(fields.len() as u64);
            for (field, text) in &fields {
                self.text(field);
                self.text(text);
            }
        }
    }

    fn table(&mut self, table: &Table) {
        self.text(&table.name);
        self.0.update(table.uuid.as_bytes());
        self.number(u64::from(table.table.id.0));
        self.number(table.columns.len() as u64);
        for column in &table.columns {
            self.number(u64::from(column.id.0));
            self.text(&column.name);
            self.text(&column.cql_type.to_string());
            let (kind, position) = match column.kind {
                ColumnKind::PartitionKey(position) => (0, position),
                ColumnKind::Clustering { position, reversed: false } => (1, position),
                ColumnKind::Clustering { position, reversed: true } => (2, position),
                ColumnKind::Static => (3, 0),
                ColumnKind::Regular => (4, 0),
            };
            self.number(kind);
            self.number(position as u64);
            column.constraints.iter().for_each(|constraint| self.text(&constraint.to_cql(&column.name)));
        }
        if table.is_compact {
            self.text("COMPACT STORAGE");
        }
        table.dropped_counters.iter().for_each(|name| self.text(name));
        // An index never changes, so its id stands for its definition.
        for index in &table.indexes {
            self.text(&index.name);
            self.number(u64::from(index.id.0));
        }
        self.options(&table.options);
        // Only a view's options can change by themselves. Its other parts follow from its id and the table's columns.
        for view in &table.views {
            self.text(&view.name);
            self.number(u64::from(view.id.0));
            self.options(&view.options);
        }
    }

    fn options(&mut self, options: &TableOptions) {
        self.text(&options.comment);
        self.number(u64::from(options.gc_grace_s));
        self.number(u64::from(options.default_ttl_s));
        self.number(options.texts.len() as u64);
        for (name, value) in &options.texts {
            self.text(name);
            self.text(value);
        }
    }
}
