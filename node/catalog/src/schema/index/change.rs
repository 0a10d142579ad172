//! CREATE INDEX and DROP INDEX, and the copies of indexes that a new table gets.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_cql_lite::ast::{CreateIndex, DropObject};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::IndexId;

use super::settings::Settings;
use super::words::ANALYZER_VERSION;
use super::{Index, IndexClass, target};
use crate::schema::change::{ChangeType, SchemaOutcome, named_keyspace, target_keyspace, with_table};
use crate::schema::error::{config, invalid, syntax};
use crate::schema::given_property::properties;
use crate::schema::name::is_valid_name;
use crate::schema::{Column, Keyspace, Schema, Table};
use crate::system::is_system_keyspace;

/// Maximum number of indexes of one table. Each index adds work to every write of its column.
const INDEXES_MAX: usize = 64;
/// Maximum length of an index name, in characters.
const NAME_LENGTH_MAX: usize = 222;
/// Maximum number of characters that a default name takes from the column's name.
const COLUMN_PART_MAX: usize = 150;
/// The name after USING that selects Cassandra's default index.
const LEGACY_CLASS: &str = "legacy_local_table";

pub(in crate::schema) fn create(
    schema: &Schema,
    current_keyspace: Option<&str>,
    create: &CreateIndex,
) -> Result<SchemaOutcome, CqlError> {
    let (keyspace, table_name) = (target_keyspace(current_keyspace, &create.table)?, &create.table.name.name);
    let class_name = match create.using.as_deref() {
        None if create.custom => Some(LEGACY_CLASS),
        using => using.filter(|name| create.custom || !name.eq_ignore_ascii_case(LEGACY_CLASS)),
    };
    let options = options(create, class_name.is_some())?;
    let owner = schema.keyspace(keyspace).ok_or_else(|| invalid(format!("Keyspace '{keyspace}' doesn't exist")))?;
    if owner.view(table_name).is_some() {
        return Err(invalid("Secondary indexes on materialized views aren't supported"));
    }
    let table = owner.tables.get(table_name).ok_or_else(|| invalid(format!("Table '{table_name}' doesn't exist")))?;
    let existing = |message: String| match create.if_not_exists {
        true => Ok(SchemaOutcome::nothing(schema)),
        false => Err(invalid(message)),
    };
    if let Some(name) = create.name.as_ref().filter(|name| owner.index(&name.name).is_some()) {
        return existing(format!("Index '{}' already exists", name.name));
    }
    let mut next_id = schema.next_table_id;
    let index = build(owner, table, create, (class_name, options), take_id(&mut next_id)?)?;
    let is_same_part = |other: &&Arc<Index>| other.column == index.column && other.target == index.target;
    let mut siblings = table.indexes.iter().filter(is_same_part);
    if let Some(twin) = siblings.find(|other| other.class_name == index.class_name && other.options == index.options) {
        return existing(format!("Index {} is a duplicate of existing index {}", index.name, twin.name));
    }
    if index.sai_siblings(table).any(|other| !index.complements(other)) {
        let column = index.column_name(table);
        return Err(invalid(format!(
            "Cannot create more than one storage-attached index on the same column: {column}"
        )));
    }
    if table.indexes.len() >= INDEXES_MAX {
        return Err(invalid(format!("Table '{keyspace}.{table_name}' cannot have more than {INDEXES_MAX} indexes")));
    }
    let (mut changed, warning) = (Table::clone(table), index.equals_warning(table));
    changed.add_index(index);
    let next = Schema { next_table_id: next_id, ..with_table(schema, changed) };
    Ok(SchemaOutcome::table(next, ChangeType::Updated, keyspace, table_name).with_warnings(Vec::from_iter(warning)))
}

/// The entries of WITH OPTIONS.
fn options(create: &CreateIndex, is_custom: bool) -> Result<BTreeMap<String, String>, CqlError> {
    let mut properties = properties(&create.properties)?;
    let given = properties.remove("options");
    if let Some(name) = properties.keys().next() {
        return Err(syntax(format!("Unknown property '{name}'")));
    }
    let Some(given) = given else { return Ok(BTreeMap::new()) };
    if !is_custom {
        return Err(invalid("Cannot specify options for a non-CUSTOM index"));
    }
    let options = given.as_map("options")?;
    match ["class_name", "target"].into_iter().find(|reserved| options.contains_key(*reserved)) {
        Some(reserved) => Err(invalid(format!("Cannot specify {reserved} as a CUSTOM option"))),
        None => Ok(options.clone()),
    }
}

/// Builds the index that a statement defines, without comparing it with the table's other indexes.
fn build(
    keyspace: &Keyspace,
    table: &Table,
    create: &CreateIndex,
    (class_name, options): (Option<&str>, BTreeMap<String, String>),
    id: IndexId,
) -> Result<Index, CqlError> {
    if table.is_counter() {
        return Err(invalid("Secondary indexes on counter tables aren't supported"));
    }
    let targets = create.targets.iter().map(|given| target::resolve(table, given)).collect::<Result<Vec<_>, _>>()?;
    let class = IndexClass::named(class_name)?;
    let [(column, target)] = targets[..] else {
        return Err(invalid(match (class, targets.is_empty()) {
            (IndexClass::Legacy, true) => "Only CUSTOM indexes can be created without specifying a target column",
            (IndexClass::Legacy, false) => "Only CUSTOM indexes support multiple columns",
            (_, true) => "An index needs a target column",
            (_, false) => "An index cannot be created over multiple columns",
        }));
    };
    let name = match &create.name {
        Some(name) if is_valid_name(&name.name, NAME_LENGTH_MAX) => name.name.clone(),
        Some(name) => return Err(config(format!("Illegal index name {}", name.name))),
        None => free_name(&default_name(&table.name, column), |name| keyspace.index(name).is_some()),
    };
    let settings = Settings::of(class, column, target, &options, ANALYZER_VERSION)?;
    let class_name = class_name.map(str::to_owned);
    Ok(Index { id, name, column: column.id, target, class, class_name, options, settings })
}

pub(in crate::schema) fn drop(
    schema: &Schema,
    current_keyspace: Option<&str>,
    drop: &DropObject,
) -> Result<SchemaOutcome, CqlError> {
    let (keyspace, name) = (named_keyspace(current_keyspace, &drop.name)?, drop.name.name.name.as_str());
    if is_system_keyspace(keyspace) {
        return Err(invalid(format!("System keyspace '{keyspace}' is not user-modifiable")));
    }
    let Some((table, _)) = schema.keyspace(keyspace).and_then(|owner| owner.index(name)) else {
        if drop.if_exists {
            return Ok(SchemaOutcome::nothing(schema));
        }
        return Err(invalid(format!("Index '{keyspace}.{name}' doesn't exist")));
    };
    let mut changed = table.clone();
    changed.indexes.retain(|index| index.name != name);
    Ok(SchemaOutcome::table(with_table(schema, changed), ChangeType::Updated, keyspace, &table.name))
}

impl Table {
    fn add_index(&mut self, index: Index) {
        let position = self.indexes.partition_point(|other| other.name < index.name);
        self.indexes.insert(position, Arc::new(index));
    }

    /// Prepares the indexes of a table that was copied from the table `source_name`, and is about to be added to `keyspace`. They
    /// get new ids from `next_id`. Default names follow the table's name, and a name that is taken gets a number at its end.
    ///
    /// # Errors
    /// `Invalid` if the ids have run out.
    pub fn renew_indexes(&mut self, keyspace: &Keyspace, source_name: &str, next_id: &mut u32) -> Result<(), CqlError> {
        for index in std::mem::take(&mut self.indexes) {
            let column = self.column_by_id(index.column);
            let renamed = column
                .filter(|column| source_name != self.name && index.name.starts_with(&default_name(source_name, column)))
                .map(|column| default_name(&self.name, column));
            let is_taken = |name: &str| keyspace.index(name).is_some() || self.index(name).is_some();
            let name = free_name(renamed.as_ref().unwrap_or(&index.name), is_taken);
            self.add_index(Index { id: take_id(next_id)?, name, ..Index::clone(&index) });
        }
        Ok(())
    }
}

fn take_id(next_id: &mut u32) -> Result<IndexId, CqlError> {
    let id = IndexId(*next_id);
    *next_id = id.0.checked_add(1).ok_or_else(|| invalid("Cannot create any more indexes: all ids have been used"))?;
    Ok(id)
}

fn default_name(table: &str, column: &Column) -> String {
    let allowed = column.name.chars().filter(|character| character.is_ascii_alphanumeric() || *character == '_');
    format!("{table}_{}_idx", allowed.take(COLUMN_PART_MAX).collect::<String>())
}

/// The first free name among `wanted`, `wanted_1`, `wanted_2` and so on.
fn free_name(wanted: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 0_u64);
    while is_taken(&name) {
        number += 1;
        let suffix = format!("_{number}");
        name = wanted.chars().take(NAME_LENGTH_MAX - suffix.len()).chain(suffix.chars()).collect();
    }
    name
}
