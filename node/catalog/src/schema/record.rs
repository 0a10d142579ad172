//! Serialisation of the schema, as part of the cluster metadata. Types are stored as CQL text. Deserialisation checks
//! the schema's consistency.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use starling_cql_lite::types::CqlType;
use starling_format::{FormatVersion, Since};
use starling_model::model::{ColumnId, TableId, TableRef};
use starling_ring::placement::ReplicationStrategy;
use uuid::Uuid;

use super::index::record::IndexRecord;
use super::materialized_view::record::ViewRecord;
use super::user_types::{Definition, TableBudget, definition};
use super::{
    ChangeStream, Column, ColumnKind, ColumnMask, Companion, Constraint, Keyspace, Schema, Table, TableOptions,
    UserTypes,
};

#[derive(Serialize, Deserialize)]
struct SchemaRecord {
    keyspaces: Vec<KeyspaceRecord>,
    next_table_id: u32,
}

#[derive(Serialize, Deserialize)]
struct KeyspaceRecord {
    name: String,
    replication: ReplicationStrategy,
    durable_writes: bool,
    tables: Vec<TableRecord>,
    /// Each type comes after the types that it contains.
    #[serde(with = "Since::<6>")]
    types: Vec<Definition>,
}

#[derive(Serialize, Deserialize)]
struct TableRecord {
    name: String,
    uuid: [u8; 16],
    id: u32,
    incarnation: u32,
    next_column_id: u32,
    columns: Vec<ColumnRecord>,
    comment: String,
    gc_grace_s: u32,
    default_ttl_s: u32,
    texts: BTreeMap<String, String>,
    #[serde(with = "Since::<6>")]
    is_compact: bool,
    #[serde(with = "Since::<6>")]
    first_companion: Option<u32>,
    #[serde(with = "Since::<6>")]
    dropped_counters: BTreeSet<String>,
    #[serde(with = "Since::<6>")]
    indexes: Vec<IndexRecord>,
    #[serde(with = "Since::<7>")]
    stream: Option<ChangeStream>,
    #[serde(with = "Since::<7>")]
    cursors_id: Option<u32>,
    #[serde(with = "Since::<7>")]
    views: Vec<ViewRecord>,
}

#[derive(Serialize, Deserialize)]
struct ColumnRecord {
    id: u32,
    name: String,
    cql_type: String,
    kind: KindRecord,
    #[serde(with = "Since::<4>")]
    mask: Option<ColumnMask>,
    #[serde(with = "Since::<6>")]
    constraints: Vec<Constraint>,
}

#[derive(Serialize, Deserialize)]
enum KindRecord {
    PartitionKey(u32),
    Clustering { position: u32, reversed: bool },
    Static,
    Regular,
}

impl Schema {
    /// A feature of this schema that cannot be stored in a format version; `None` if there is none.
    pub fn feature_newer_than(&self, version: FormatVersion) -> Option<&'static str> {
        let is_limited = |options: &TableOptions| options.texts.contains_key(super::rate_limit::OPTION);
        let of_indexes = |table: &Table| table.indexes.iter().find_map(|index| index.feature_of_version_9(table));
        if version.number() >= 9 {
            None
        } else if version.number() == 8 {
            self.tables().find_map(|table| of_indexes(table))
        } else if self
            .tables()
            .any(|table| is_limited(&table.options) || table.views.iter().any(|view| is_limited(&view.options)))
        {
            Some("The option per_partition_rate_limit")
        } else if self.tables().flat_map(|table| &table.indexes).any(|index| index.word_analyzer().is_some()) {
            Some("Indexes of words")
        } else if let Some(feature) = self.tables().find_map(|table| of_indexes(table)) {
            Some(feature)
        } else if self.tables().any(|table| table.is_transactional()) {
            Some("The option transactional_mode")
        } else if version.number() == 7 {
            None
        } else if self.tables().any(|table| table.stream.is_some()) {
            Some("Change streams")
        } else if self.tables().any(|table| !table.views.is_empty()) {
            Some("Materialized views")
        } else if version.number() == 6 {
            let mut indexes = self.tables().flat_map(|table| &table.indexes);
            indexes.any(|index| index.needs_version_7()).then_some("The option search of vector indexes")
        } else if self.keyspaces.values().any(|keyspace| !keyspace.types.is_empty()) {
            Some("User-defined types")
        } else if self.tables().flat_map(|table| &table.columns).any(|column| column.cql_type == CqlType::Counter) {
            Some("Counters")
        } else if self.tables().any(|table| !table.indexes.is_empty()) {
            Some("Indexes")
        } else if self.tables().flat_map(|table| &table.columns).any(|column| !column.constraints.is_empty()) {
            Some("Constraints")
        } else {
            self.tables().any(|table| table.is_compact).then_some("COMPACT STORAGE")
        }
    }
}

impl Serialize for Schema {
    /// Serialises the user keyspaces. Virtual keyspaces are the same on all nodes and left out.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let keyspaces = self.keyspaces.values().filter(|keyspace| !keyspace.is_virtual);
        let record = SchemaRecord {
            keyspaces: keyspaces.map(|keyspace| keyspace_record(keyspace)).collect(),
            next_table_id: self.next_table_id,
        };
        record.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Schema {
    /// Deserialises and checks a schema.
    ///
    /// Fails on unknown types, and on duplicate ids or names.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let record = SchemaRecord::deserialize(deserializer)?;
        let mut schema = Schema { keyspaces: BTreeMap::new(), next_table_id: record.next_table_id };
        let mut ids = BTreeSet::new();
        for keyspace in record.keyspaces {
            let keyspace = keyspace_of(keyspace, record.next_table_id, &mut ids).map_err(D::Error::custom)?;
            if let Some(twice) = schema.keyspaces.insert(keyspace.name.clone(), Arc::new(keyspace)) {
                return Err(D::Error::custom(format!("keyspace {} occurs twice", twice.name)));
            }
        }
        Ok(schema)
    }
}

fn keyspace_record(keyspace: &Keyspace) -> KeyspaceRecord {
    KeyspaceRecord {
        name: keyspace.name.clone(),
        replication: keyspace.replication.clone(),
        durable_writes: keyspace.durable_writes,
        tables: keyspace.tables.values().map(|table| table_record(table)).collect(),
        types: keyspace.types.in_creation_order().into_iter().map(|(name, ty)| definition(name, ty)).collect(),
    }
}

fn table_record(table: &Table) -> TableRecord {
    TableRecord {
        name: table.name.clone(),
        uuid: *table.uuid.as_bytes(),
        id: table.table.id.0,
        incarnation: table.table.incarnation,
        next_column_id: table.next_column_id,
        columns: table.columns.iter().map(column_record).collect(),
        comment: table.options.comment.clone(),
        gc_grace_s: table.options.gc_grace_s,
        default_ttl_s: table.options.default_ttl_s,
        texts: table.options.texts.clone(),
        is_compact: table.is_compact,
        first_companion: table.first_companion.map(|id| id.0),
        dropped_counters: table.dropped_counters.clone(),
        indexes: table.indexes.iter().map(|index| IndexRecord::of(index)).collect(),
        stream: table.stream.clone(),
        cursors_id: table.cursors_id.map(|id| id.0),
        views: table.views.iter().map(|view| ViewRecord::of(view)).collect(),
    }
}

fn column_record(column: &Column) -> ColumnRecord {
    ColumnRecord {
        id: column.id.0,
        name: column.name.clone(),
        cql_type: column.cql_type.to_string(),
        kind: match column.kind {
            ColumnKind::PartitionKey(position) => KindRecord::PartitionKey(position as u32),
            ColumnKind::Clustering { position, reversed } => {
                KindRecord::Clustering { position: position as u32, reversed }
            }
            ColumnKind::Static => KindRecord::Static,
            ColumnKind::Regular => KindRecord::Regular,
        },
        mask: column.mask.clone(),
        constraints: column.constraints.clone(),
    }
}

fn keyspace_of(record: KeyspaceRecord, next_table_id: u32, ids: &mut BTreeSet<u32>) -> Result<Keyspace, String> {
    let (mut types, mut tables) = (UserTypes::default(), BTreeMap::new());
    for definition in record.types {
        if types.get(&definition.0).is_some() {
            return Err(format!("type {}.{} occurs twice", record.name, definition.0));
        }
        types.define(&record.name, definition)?;
    }
    let mut index_names = BTreeSet::new();
    for table in record.tables {
        if let Some(twice) = table.indexes.iter().find(|index| !index_names.insert(index.name.clone())) {
            return Err(format!("index {}.{} occurs twice", record.name, twice.name));
        }
        let companions = table.first_companion.map(|first| first..first.saturating_add(Companion::ALL.len() as u32));
        let stream = table.stream.iter().map(|stream| stream.first_id).chain(table.cursors_id);
        if std::iter::once(table.id)
            .chain(stream.flat_map(|first| first..first.saturating_add(ChangeStream::IDS)))
            .chain(companions.unwrap_or_default())
            .chain(table.indexes.iter().map(|index| index.id))
            .chain(table.views.iter().map(|view| view.id))
            .any(|id| id >= next_table_id || !ids.insert(id))
        {
            return Err(format!("table {}.{} has an id that is taken or not handed out", record.name, table.name));
        }
        let table = table_of(&record.name, &types, table)?;
        if let Some(twice) = tables.insert(table.name.clone(), Arc::new(table)) {
            return Err(format!("table {}.{} occurs twice", record.name, twice.name));
        }
    }
    Ok(Keyspace {
        name: record.name,
        replication: record.replication,
        durable_writes: record.durable_writes,
        is_virtual: false,
        tables,
        types,
    })
}

fn table_of(keyspace: &str, types: &UserTypes, record: TableRecord) -> Result<Table, String> {
    let at = |what: &str| format!("table {keyspace}.{}: {what}", record.name);
    let mut ids = BTreeSet::new();
    let mut names = BTreeSet::new();
    let mut columns = Vec::with_capacity(record.columns.len());
    let mut budget = TableBudget::default();
    for column in record.columns {
        if column.id >= record.next_column_id || !ids.insert(column.id) {
            return Err(at("a column id is taken or not handed out"));
        }
        if !names.insert(column.name.clone()) {
            return Err(at("a column occurs twice"));
        }
        let cql_type = budget.parse(types, &record.name, &column.cql_type).map_err(|error| at(&error))?;
        columns.push(column_of(column, cql_type));
    }
    let mut table = Table {
        keyspace: keyspace.to_owned(),
        name: record.name.clone(),
        uuid: Uuid::from_bytes(record.uuid),
        table: TableRef { id: TableId(record.id), incarnation: record.incarnation },
        next_column_id: record.next_column_id,
        columns,
        options: TableOptions {
            comment: record.comment.clone(),
            gc_grace_s: record.gc_grace_s,
            default_ttl_s: record.default_ttl_s,
            texts: record.texts.clone(),
        },
        is_compact: record.is_compact,
        first_companion: record.first_companion.map(TableId),
        dropped_counters: record.dropped_counters.clone(),
        indexes: Vec::new(),
        stream: record.stream.clone(),
        cursors_id: record.cursors_id.map(TableId),
        stream_part: None,
        views: Vec::new(),
        base: None,
    };
    table.sort_columns();
    let key_positions = table.partition_key().iter().enumerate().all(|(at, c)| c.kind == ColumnKind::PartitionKey(at));
    let clustering_positions = table
        .clustering()
        .iter()
        .enumerate()
        .all(|(at, c)| matches!(c.kind, ColumnKind::Clustering { position, .. } if position == at));
    if table.partition_key().is_empty() || !key_positions || !clustering_positions {
        return Err(at("the primary key has gaps"));
    }
    for index in record.indexes {
        let index = index.into_index(&table).map_err(|error| at(&error))?;
        table.indexes.push(Arc::new(index));
    }
    for view in record.views {
        let view = view.into_view(&table).map_err(|error| at(&error))?;
        table.views.push(Arc::new(view));
    }
    Ok(table)
}

fn column_of(record: ColumnRecord, cql_type: CqlType) -> Column {
    Column {
        id: ColumnId(record.id),
        name: record.name,
        cql_type,
        kind: match record.kind {
            KindRecord::PartitionKey(position) => ColumnKind::PartitionKey(position as usize),
            KindRecord::Clustering { position, reversed } => {
                ColumnKind::Clustering { position: position as usize, reversed }
            }
            KindRecord::Static => ColumnKind::Static,
            KindRecord::Regular => ColumnKind::Regular,
        },
        mask: record.mask,
        constraints: record.constraints,
    }
}
