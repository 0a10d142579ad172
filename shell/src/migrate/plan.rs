//! What a migration copies of the source's schema, and what it cannot copy.

use starling_driver::{DriverError, Session};

use super::layout::{Layout, TableName};
use super::{MigrateCommand, counted, masks, persevere, printable};
use crate::language::quoted;

/// The classes of custom indexes that Starling has, by the last part of their name in lower case.
const INDEX_CLASSES: [&str; 3] = ["sai", "storageattachedindex", "sasiindex"];
/// The beginnings of the statements that DESCRIBE returns, after which IF NOT EXISTS can follow.
const CREATIONS: [&str; 5] =
    ["CREATE KEYSPACE ", "CREATE TYPE ", "CREATE TABLE ", "CREATE INDEX ", "CREATE CUSTOM INDEX "];

#[derive(Default)]
pub(super) struct Plan {
    pub keyspaces: Vec<String>,
    pub tables: Vec<Layout>,
    /// In the order in which they can be created.
    objects: Vec<Object>,
    /// One line for each thing that is not copied, with the reason.
    pub left_out: Vec<String>,
    /// The tables among those things.
    refused_tables: Vec<String>,
}

/// A keyspace, type, table or index.
struct Object {
    kind: String,
    name: String,
    statement: String,
}

/// `system` and the keyspaces that start with `system_` belong to the cluster itself.
fn is_system(keyspace: &str) -> bool {
    const OWN: [&str; 6] = ["auth", "distributed", "schema", "traces", "views", "virtual_schema"];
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
        let mut described =
            source.query_pages(&format!("DESCRIBE KEYSPACE {}", quoted(keyspace)), &[], &Default::default());
        while let Some(row) = described.next_row().await? {
            let (kind, name): (String, String) = (row.get("type")?, row.get("name")?);
            let name = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(&name).to_owned();
            let full_name = if kind == "keyspace" { name.clone() } else { format!("{keyspace}.{name}") };
            let mut statement = if_not_exists(&row.get::<String>("create_statement")?);
            let is_copied = |table: &str| self.tables.iter().any(|copied| copied.name.is(keyspace, table));
            let refusal = match kind.as_str() {
                "keyspace" => {
                    statement = command.replication_factor.map_or(statement, |factor| replicated(keyspace, factor));
                    None
                }
                "type" => None,
                "table" if !is_whole && !command.names.contains(&full_name) => continue,
                "table" => {
                    let table = TableName { keyspace: keyspace.to_owned(), table: name };
                    Layout::read(source, table).await?.map(|layout| self.tables.push(layout)).err()
                }
                "index" if !indexes.iter().any(|(index, table)| *index == name && is_copied(table)) => continue,
                "index" => {
                    foreign_index_class(&statement).map(|class| format!("Starling has no index of the class {class}"))
                }
                "materialized_view" => {
                    Some("Starling has no materialized views; use an index or a second table".to_owned())
                }
                _ => Some("Starling has no user-defined functions".to_owned()),
            };
            self.refused_tables.extend((refusal.is_some() && kind == "table").then(|| full_name.clone()));
            match refusal {
                Some(reason) => self.left_out.push(format!("{} {full_name}: {reason}", kind.replace('_', " "))),
                None => self.objects.push(Object { kind, name: full_name, statement }),
            }
        }
        let query = "SELECT table_name, trigger_name FROM system_schema.triggers WHERE keyspace_name = ?";
        for (table, trigger) in source.cql(query, (keyspace,)).all::<(String, String)>().await? {
            self.left_out.push(format!("trigger {trigger} on {keyspace}.{table}: Starling has no triggers"));
        }
        Ok(())
    }

    fn masked_tables(&self) -> Vec<&TableName> {
        let is_masked = |object: &&Object| object.kind == "table" && object.statement.contains(" MASKED WITH ");
        let masked: Vec<&Object> = self.objects.iter().filter(is_masked).collect();
        let names = self.tables.iter().map(|table| &table.name);
        names.filter(|name| masked.iter().any(|object| object.name == name.to_string())).collect()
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

    pub fn print(&self, roles: u64) {
        let count = |kind: &str| self.objects.iter().filter(|object| object.kind == kind).count() as u64;
        let [keyspaces, tables, types] = ["keyspace", "table", "type"].map(|kind| counted(count(kind), kind));
        let indexes = if count("index") == 1 { "1 index".to_owned() } else { format!("{} indexes", count("index")) };
        say!("To copy: {keyspaces}, {tables}, {types}, {indexes} and {}.", counted(roles, "role"));
        say!("Cannot be copied:");
        self.left_out.iter().for_each(|line| say!("- {}", printable(line)));
        say!("- deletions: a row that the target has, but the source no longer has, stays; --verify finds it");
        say!("- the TTL of a row that has only its primary key: such a row gets the table's default TTL");
        say!("- a primary key that outlives its values: a row whose values all have a TTL vanishes with them");
        for table in self.tables.iter().filter(|table| table.has_counters()) {
            say!("- increments to {} that arrive while the counter is being copied; --verify finds them", table.name);
        }
    }

    /// Creates what the target does not have yet.
    pub async fn create_schema(&self, target: &Session) -> Result<(), String> {
        let existing: Vec<(String,)> =
            (target.cql("SELECT keyspace_name FROM system_schema.keyspaces", ()).all().await)
                .map_err(|error| format!("cannot read the target's schema: {error}"))?;
        for Object { kind, name, statement } in &self.objects {
            let is_keyspace = kind == "keyspace";
            if is_keyspace && existing.iter().any(|(existing,)| existing == name) {
                continue;
            }
            let advice = if is_keyspace { " Use --replication-factor, or create the keyspace yourself." } else { "" };
            persevere(|| target.cql(statement.as_str(), ()).run())
                .await
                .map_err(|error| format!("the target refuses the {kind} {name}: {error}.{advice}\n{statement}"))?;
        }
        Ok(())
    }
}

fn replicated(keyspace: &str, factor: u8) -> String {
    let replication = format!("{{'class': 'NetworkTopologyStrategy', 'replication_factor': {factor}}}");
    format!("CREATE KEYSPACE IF NOT EXISTS {} WITH replication = {replication}", quoted(keyspace))
}

/// Cassandra describes a compact table inside a comment, which is removed here.
fn if_not_exists(described: &str) -> String {
    let commented =
        described.strip_prefix("/*").and_then(|text| text.get(text.find("CREATE TABLE")?..text.rfind("*/")?));
    let statement = commented.unwrap_or(described);
    let changed = |start: &&str| Some(format!("{start}IF NOT EXISTS {}", statement.strip_prefix(start)?));
    CREATIONS.iter().find_map(changed).unwrap_or_else(|| statement.to_owned())
}

/// The class of a custom index, if Starling does not have it.
fn foreign_index_class(statement: &str) -> Option<&str> {
    let class = statement.split_once(") USING '")?.1.split('\'').next()?;
    let name = class.rsplit('.').next()?.to_lowercase();
    (!INDEX_CLASSES.contains(&name.as_str()) && name != "legacy_local_table").then_some(class)
}

#[test]
fn described_statements_can_run_again() {
    assert_eq!(if_not_exists("CREATE CUSTOM INDEX i ON t (v);"), "CREATE CUSTOM INDEX IF NOT EXISTS i ON t (v);");
    let compact = "/*\nWarning: ...\n\nCREATE TABLE k.t (p int PRIMARY KEY) WITH COMPACT STORAGE;\n*/";
    assert_eq!(if_not_exists(compact), "CREATE TABLE IF NOT EXISTS k.t (p int PRIMARY KEY) WITH COMPACT STORAGE;\n");
    assert_eq!(foreign_index_class("CREATE CUSTOM INDEX i ON t (v) USING 'SAI';"), None);
    assert_eq!(foreign_index_class("CREATE CUSTOM INDEX i ON t (v) USING 'com.x.Lucene';"), Some("com.x.Lucene"));
}
