//! Finds the things other than refused statements that would stop a migration, or make it incomplete.

use std::collections::{BTreeMap, HashMap};

use starling_driver::{CqlError, DriverError, QueryOptions, Session, Value};

use super::layout::{Layout, Storage};
use super::objects::{Kind, Object};
use super::{Clusters, persevere};
use crate::table_rules::TableRules;

/// Checks that the table can be read on the source and, if it `exists` on the target, that it can be written there.
pub(super) async fn of_table(
    Clusters { source, target }: &Clusters,
    table: &Layout,
    exists: bool,
) -> Result<(), String> {
    let (select, options) = (table.select_range(), QueryOptions::default());
    let no_rows = [Value::BigInt(0), Value::BigInt(0)];
    let unreadable =
        |side: &str, error: DriverError| format!("the table {} cannot be read on the {side}: {error}", table.name);
    persevere(|| source.query(&select, &no_rows, &options)).await.map_err(|error| unreadable("source", error))?;
    if !exists {
        return Ok(());
    }
    table.check_target(target).await?;
    if TableRules::read(target, &table.name.cql()).await.is_ok_and(|rules| rules.is_transactional) {
        return Err(format!(
            "the table {} has transactional_mode on the target, so write times cannot be kept. Create it without that option, and \
             set the option after the last copy",
            table.name
        ));
    }
    if table.slots.iter().any(|slot| matches!(slot.storage, Storage::List | Storage::Counter)) {
        persevere(|| target.query(&select, &no_rows, &options)).await.map_err(|error| unreadable("target", error))?;
    }
    // The target checks the permission first, and then finds that the values are missing.
    let write =
        format!("EXPLAIN DELETE FROM {} WHERE {}", table.name.cql(), table.restriction(table.partition_key_length));
    match target.query(&write, &[], &options).await {
        Err(DriverError::Server(CqlError::Unauthorized(reason))) => {
            Err(format!("the table {} cannot be written: {reason}", table.name))
        }
        _ => Ok(()),
    }
}

/// One line for each index whose name another index has on the target.
pub(super) async fn of_indexes(clusters: &Clusters, objects: &[Object]) -> Result<Vec<String>, DriverError> {
    let (ours, theirs) = (indexed_columns(&clusters.source).await?, indexed_columns(&clusters.target).await?);
    let names = objects.iter().filter(|object| object.id.0 == Kind::Index).map(|object| &object.id.1);
    let line = |name: &String| {
        let (table, column) = theirs.get(name).filter(|found| ours.get(name) != Some(found))?;
        Some(format!(
            "index {name}: on the target, an index on {table} ({column}) has this name. Drop that index, and create it again under another name"
        ))
    };
    Ok(names.filter_map(line).collect())
}

/// The table and the column of each index.
async fn indexed_columns(session: &Session) -> Result<HashMap<String, (String, String)>, DriverError> {
    let query = "SELECT keyspace_name, index_name, table_name, options FROM system_schema.indexes";
    let all: Vec<(String, String, String, BTreeMap<String, String>)> = session.cql(query, ()).all().await?;
    let column = |options: &BTreeMap<String, String>| {
        options.get("target").map(|target| target.replace('"', "")).unwrap_or_default()
    };
    Ok(all
        .into_iter()
        .map(|(keyspace, name, table, options)| (format!("{keyspace}.{name}"), (table, column(&options))))
        .collect())
}
