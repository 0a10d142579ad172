//! What a migration copies of the source's schema, and what it cannot copy.

use std::collections::{BTreeSet, HashSet};

use starling_driver::{DriverError, Session};

use super::described::{self, RATE_LIMIT, TRANSACTIONAL_MODE, UserTypes};
use super::layout::{Layout, TableName};
use super::objects::{self, Id, Kind, Object};
use super::{Clusters, MigrateCommand, copy, counted, masks, obstacles, printable};
use crate::language::quoted;
use crate::table_rules::{TableRules, uncommented};

/// The classes of custom indexes that Starling has, by the last part of their name in lower case.
const INDEX_CLASSES: [&str; 3] = ["sai", "storageattachedindex", "sasiindex"];

#[derive(Default)]
pub(super) struct Plan {
    pub keyspaces: Vec<String>,
    pub tables: Vec<Layout>,
    /// In the order in which they can be created.
    pub objects: Vec<Object>,
    /// One line for each thing that is not copied, with the reason.
    pub left_out: Vec<String>,
    /// The tables among those things.
    refused_tables: Vec<String>,
    /// The options that were taken out of the statements.
    foreign_options: BTreeSet<&'static str>,
    /// One line for each other thing that would stop the migration.
    obstacles: Vec<String>,
    /// The objects that the target has already.
    existing: HashSet<Id>,
}

/// `system` and the keyspaces that start with `system_` belong to the cluster itself.
fn is_system(keyspace: &str) -> bool {
    const OWN: [&str; 8] =
        ["accord", "auth", "cluster_metadata", "distributed", "schema", "traces", "views", "virtual_schema"];
    keyspace == "system" || keyspace.strip_prefix("system_").is_some_and(|rest| OWN.contains(&rest))
}

impl Plan {
    pub async fn read(source: &Session, command: &MigrateCommand) -> Result<Plan, String> {
        let failed = |error: DriverError| format!("cannot read the source's schema: {error}");
        let keyspaces: Vec<(String,)> =
            source.cql("SELECT keyspace_name FROM system_schema.keyspaces", ()).all().await.map_err(failed)?;
        let mut keyspaces: Vec<String> =
            keyspaces.into_iter().map(|(name,)| name).filter(|name| !is_system(name)).collect();
        keyspaces.sort();
        let tables: Vec<(String, String)> =
            source.cql("SELECT keyspace_name, table_name FROM system_schema.tables", ()).all().await.map_err(failed)?;
        let is_known = |name: &&String| {
            keyspaces.contains(name)
                || tables
                    .iter()
                    .any(|(keyspace, table)| !is_system(keyspace) && **name == format!("{keyspace}.{table}"))
        };
        if let Some(unknown) = command.names.iter().find(|name| !is_known(name)) {
            return Err(format!(
                "the source has no keyspace or table {unknown}; its keyspaces are: {}",
                keyspaces.join(", ")
            ));
        }
        let is_named = |keyspace: &String| command.names.iter().any(|name| name.split('.').next() == Some(keyspace));
        keyspaces.retain(|keyspace| command.names.is_empty() || is_named(keyspace));
        let mut plan = Plan::default();
        for keyspace in &keyspaces {
            plan.add_keyspace(source, keyspace, command).await.map_err(failed)?;
        }
        masks::check(source, command, &plan.masked_tables()).await?;
        Ok(Plan { keyspaces, ..plan })
    }

    async fn add_keyspace(
        &mut self,
        source: &Session,
        keyspace: &str,
        command: &MigrateCommand,
    ) -> Result<(), DriverError> {
        let is_whole = command.names.is_empty() || command.names.iter().any(|name| name == keyspace);
        let query = "SELECT index_name, table_name FROM system_schema.indexes WHERE keyspace_name = ?";
        let indexes: Vec<(String, String)> = source.cql(query, (keyspace,)).all().await?;
        let query = "SELECT view_name, base_table_name FROM system_schema.views WHERE keyspace_name = ?";
        let views: Vec<(String, String)> = source.cql(query, (keyspace,)).all().await?;
        let query = "SELECT type_name FROM system_schema.types WHERE keyspace_name = ?";
        let types: Vec<String> = source.cql(query, (keyspace,)).all().await?.into_iter().map(|(name,)| name).collect();
        let mut described =
            source.query_pages(&format!("DESCRIBE KEYSPACE {}", quoted(keyspace)), &[], &Default::default());
        // The keyspace, and its types so far.
        let mut needs: Vec<Id> = Vec::new();
        while let Some(row) = described.next_row().await? {
            let (kind, name): (String, String) = (row.get("type")?, described::unquoted(&row.get::<String>("name")?));
            let (full_name, text) = (format!("{keyspace}.{name}"), row.get::<String>("create_statement")?);
            let is_transactional = TableRules::of(&text).is_transactional;
            let (text, foreign) = described::without_foreign_options(uncommented(&text));
            let object = |kind: Kind, needs: &[Id]| {
                let statement = described::runnable(&text, UserTypes { names: &types, columns: &[] });
                Object { id: (kind, full_name.clone()), statement, needs: needs.to_vec() }
            };
            let found = match kind.as_str() {
                "keyspace" => {
                    let statement = command.replication_factor.map(|factor| objects::replicated(keyspace, factor));
                    let statement = statement.unwrap_or_else(|| described::runnable(&text, UserTypes::default()));
                    Ok(Object { id: (Kind::Keyspace, name), statement, needs: Vec::new() })
                }
                "type" => Ok(object(Kind::Type, &needs)),
                "table" if !is_whole && !command.names.contains(&full_name) => continue,
                "table" => {
                    let table = TableName { keyspace: keyspace.to_owned(), table: name };
                    let read = Layout::read(source, table, command.allow_collections_without_times).await?;
                    self.refused_tables.extend(read.is_err().then(|| full_name.clone()));
                    self.tables.extend(read.iter().cloned());
                    read.map(|layout| table_object(&layout, &text, &types, &needs))
                }
                "index" | "materialized_view" => {
                    let (kind, owners) = if kind == "index" { (Kind::Index, &indexes) } else { (Kind::View, &views) };
                    let is_copied = |table: &str| self.tables.iter().any(|copied| copied.name.is(keyspace, table));
                    let Some((_, table)) = owners.iter().find(|(own, table)| *own == name && is_copied(table)) else {
                        continue;
                    };
                    match foreign_index_class(&text).filter(|_| kind == Kind::Index) {
                        Some(class) => Err(format!("Starling has no index of the class {class}")),
                        None => Ok(object(kind, &[(Kind::Table, format!("{keyspace}.{table}"))])),
                    }
                }
                _ => Err("Starling has no user-defined functions".to_owned()),
            };
            match found {
                Ok(object) => {
                    if foreign.contains(&RATE_LIMIT) {
                        self.left_out.push(format!("the {RATE_LIMIT} of {full_name}, which would slow down the copy"));
                    }
                    self.leave_out_mode(is_transactional.then_some(&full_name));
                    let is_unknown = |name: &&str| ![RATE_LIMIT, TRANSACTIONAL_MODE].contains(name);
                    self.foreign_options.extend(foreign.into_iter().filter(is_unknown));
                    needs.extend(matches!(object.id.0, Kind::Keyspace | Kind::Type).then(|| object.id.clone()));
                    self.objects.push(object);
                }
                Err(reason) => self.left_out.push(format!("{} {full_name}: {reason}", kind.replace('_', " "))),
            }
        }
        self.add_triggers(source, keyspace).await
    }

    fn leave_out_mode(&mut self, table: Option<&String>) {
        self.left_out.extend(table.map(|table| {
            format!("the {TRANSACTIONAL_MODE} of {table}, with which write times cannot be kept: set it with ALTER TABLE after the last copy")
        }));
    }

    async fn add_triggers(&mut self, source: &Session, keyspace: &str) -> Result<(), DriverError> {
        let query = "SELECT table_name, trigger_name FROM system_schema.triggers WHERE keyspace_name = ?";
        for (table, trigger) in source.cql(query, (keyspace,)).all::<(String, String)>().await? {
            self.left_out.push(format!("trigger {trigger} on {keyspace}.{table}: Starling has no triggers"));
        }
        Ok(())
    }

    fn masked_tables(&self) -> Vec<&TableName> {
        let is_masked = |object: &&Object| object.id.0 == Kind::Table && object.statement.contains(" MASKED WITH ");
        let masked: Vec<&Object> = self.objects.iter().filter(is_masked).collect();
        let names = self.tables.iter().map(|table| &table.name);
        names.filter(|name| masked.iter().any(|object| object.id.1 == name.to_string())).collect()
    }

    /// Success must mean that all data was copied or compared, so the user has to leave such tables out by name.
    pub fn require_all_tables(&self, verb: &str) -> Result<(), String> {
        match self.refused_tables.join(", ") {
            none if none.is_empty() => Ok(()),
            tables => Err(format!(
                "these tables cannot be {verb}: {tables}. --dry-run says why. Name the other tables as arguments"
            )),
        }
    }

    /// Finds out what would stop the migration. An index that the target does not support is left out.
    pub async fn check(&mut self, clusters: &Clusters, command: &MigrateCommand) -> Result<(), DriverError> {
        let target = &clusters.target;
        self.existing = objects::existing(target).await?;
        self.obstacles = obstacles::of_indexes(clusters, &self.objects).await?;
        if !command.schema_only {
            for table in &self.tables {
                let exists = self.existing.contains(&(Kind::Table, table.name.to_string()));
                self.obstacles.extend(obstacles::of_table(clusters, table, exists).await.err());
            }
            self.obstacles.extend(copy::check_state_file(clusters, &self.tables, &command.state_file).await.err());
        }
        let Some(refusals) = objects::check(target, &self.missing()).await? else {
            say!("The target cannot check statements in advance, so the migration may stop at one of them.");
            return Ok(());
        };
        for refusal in refusals {
            if matches!(refusal.id.0, Kind::Index | Kind::View) && refusal.is_unsupported {
                let noun = if refusal.id.0 == Kind::Index { "index" } else { "materialized view" };
                self.objects.retain(|object| object.id != refusal.id);
                self.left_out.push(format!("{noun} {}: {}", refusal.id.1, refusal.message));
            } else {
                self.obstacles.push(refusal.line());
            }
        }
        Ok(())
    }

    /// The objects that the target lacks, and all grants.
    pub fn missing(&self) -> Vec<&Object> {
        self.objects.iter().filter(|object| !self.existing.contains(&object.id)).collect()
    }

    /// Prints the plan. Returns whether it has no obstacles. Tables that cannot be copied do not count, because scripts for release 3
    /// expect the exit code 0 from such a dry run, and then leave those tables out.
    pub fn print(&self) -> bool {
        let count = |kind: Kind| self.objects.iter().filter(|object| object.id.0 == kind).count() as u64;
        let nouns = [(Kind::Keyspace, "keyspace"), (Kind::Table, "table"), (Kind::Type, "type"), (Kind::Role, "role")];
        let [keyspaces, tables, types, roles] = nouns.map(|(kind, noun)| counted(count(kind), noun));
        let indexes =
            if count(Kind::Index) == 1 { "1 index".to_owned() } else { format!("{} indexes", count(Kind::Index)) };
        let views =
            if count(Kind::View) == 0 { String::new() } else { format!(", {}", counted(count(Kind::View), "view")) };
        say!("To copy: {keyspaces}, {tables}{views}, {types}, {indexes} and {roles}.");
        say!("Cannot be copied:");
        self.left_out.iter().for_each(|line| say!("- {}", printable(line)));
        if !self.foreign_options.is_empty() {
            say!("- options that Starling does not have: {}", Vec::from_iter(self.foreign_options.clone()).join(", "));
        }
        say!("- deletions: a row that the target has, but the source no longer has, stays; --verify finds it");
        say!("- the TTL of a row that has only its primary key: such a row gets the table's default TTL");
        say!("- a primary key that outlives its values: a row whose values all have a TTL vanishes with them");
        if self.tables.iter().any(Layout::may_be_respelled) {
            say!(
                "- the spelling of numbers in clustering keys, sets and the keys of maps (12.50 may become 12.5), and unsorted frozen sets"
            );
        }
        for object in self.objects.iter().filter(|object| !TableRules::of(&object.statement).constrained.is_empty()) {
            say!(
                "- rows of {} that violate its constraints, or have neither a NOT NULL value nor another value: each such row is named",
                object.id.1
            );
        }
        for table in &self.tables {
            if table.has_counters() {
                say!(
                    "- increments to {} that arrive while the counter is being copied; --verify finds them",
                    table.name
                );
            }
            if table.assumed_times.is_some() {
                say!(
                    "- the write times and TTLs in the collections and user-defined types of {} that are not frozen: their elements \
                     get the write time 1 and the table's default TTL",
                    table.name
                );
            }
        }
        let refused = self
            .refused_tables
            .iter()
            .map(|table| format!("table {table}: see above, or name the other tables as arguments"));
        let stops: Vec<String> = refused.chain(self.obstacles.clone()).collect();
        if !stops.is_empty() {
            say!("The migration cannot run:");
            stops.iter().for_each(|line| say!("- {}", printable(line)));
        }
        self.obstacles.is_empty()
    }
}

fn table_object(layout: &Layout, described: &str, types: &[String], needs: &[Id]) -> Object {
    let statement = described::runnable(described, UserTypes { names: types, columns: &layout.user_type_columns });
    let has_clustering = layout.key.len() > layout.partition_key_length;
    let statement = if has_clustering { statement } else { described::without_clustering_order(&statement) };
    Object { id: (Kind::Table, layout.name.to_string()), statement, needs: needs.to_vec() }
}

/// The class of a custom index, if Starling does not have it.
fn foreign_index_class(statement: &str) -> Option<&str> {
    let class = statement.split_once(") USING '")?.1.split('\'').next()?;
    let name = class.rsplit('.').next()?.to_lowercase();
    (!INDEX_CLASSES.contains(&name.as_str()) && name != "legacy_local_table").then_some(class)
}

#[test]
fn only_unknown_index_classes_are_foreign() {
    assert_eq!(foreign_index_class("CREATE CUSTOM INDEX i ON t (v) USING 'SAI';"), None);
    assert_eq!(foreign_index_class("CREATE CUSTOM INDEX i ON t (v) USING 'com.x.Lucene';"), Some("com.x.Lucene"));
}
