//! Clients that change the schema: their CQL statements, and the requests under way.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::schema::change::{ChangeContext, SchemaEffect, SchemaOutcome};
use starling_catalog::schema::{Schema, Table};
use starling_cluster::{ChangeRequest, Metadata};
use starling_cql_lite::ast::Statement;
use starling_cql_lite::parser::parse_statement;
use uuid::Uuid;

use crate::random::Random;

/// A schema change that a client requests. The node computes its result, and the oracle computes it again. In the
/// summaries of log entries and in violations it is called `wish`.
#[derive(Clone, Debug)]
pub struct SchemaRequest {
    /// Unique number.
    pub number: u64,
    pub text: String,
    statement: Arc<Statement>,
    new_uuid: Uuid,
    datacenters: Arc<BTreeMap<String, usize>>,
}

impl SchemaRequest {
    /// Parses a statement; `None` if it is none.
    pub fn new(number: u64, text: String, new_uuid: Uuid, datacenters: BTreeMap<String, usize>) -> Option<Self> {
        let statement = Arc::new(parse_statement(&text).ok()?.statement);
        Some(SchemaRequest { number, text, statement, new_uuid, datacenters: Arc::new(datacenters) })
    }

    /// The result of the statement on a schema; `None` if it does not apply.
    pub fn apply(&self, schema: &Schema) -> Option<SchemaOutcome> {
        let context = ChangeContext { new_uuid: self.new_uuid, datacenters: &self.datacenters };
        starling_query::ddl::apply(schema, None, &self.statement, &context).ok()
    }

    /// The summary of the log entry that it becomes, by which the oracle finds it.
    pub fn summary(&self) -> String {
        format!("wish {}", self.number)
    }

    /// The request as the server passes it to the cluster. `slot` receives the effect each time it is computed.
    pub fn change_request(&self, slot: Arc<Mutex<SchemaEffect>>) -> ChangeRequest {
        let request = self.clone();
        ChangeRequest::schema(&self.summary(), move |metadata: &Metadata| {
            let context = ChangeContext { new_uuid: request.new_uuid, datacenters: &request.datacenters };
            let outcome = starling_query::ddl::apply(&metadata.schema, None, &request.statement, &context)?;
            let changed = outcome.effect != SchemaEffect::Nothing;
            *slot.lock() = outcome.effect;
            Ok(changed.then_some(outcome.schema))
        })
    }
}

/// The number of the schema request that an entry's summary names.
pub fn schema_request_number(summary: &str) -> Option<u64> {
    summary.strip_prefix("wish ")?.parse().ok()
}

/// A request under way.
pub struct PendingRequest {
    pub request: u64,
    pub node: usize,
    pub life: u32,
    /// Deadline for the response, in simulated microseconds.
    pub until_us: u64,
    pub effect: Arc<Mutex<SchemaEffect>>,
}

/// With more keyspaces or tables than this, the next statement drops one.
const KEPT_MAX: usize = 12;

/// Draws a statement. `schema`: the one that the client's node has.
pub fn draw(random: &mut Random, number: u64, schema: &Schema, contended: u64, with_tables: bool) -> String {
    if schema.keyspaces.len() > KEPT_MAX {
        let names: Vec<&String> = schema.keyspaces.keys().collect();
        return format!("DROP KEYSPACE {}", names[random.below(names.len() as u64) as usize]);
    }
    let is_contended = random.per_mille(contended);
    let keyspace = if is_contended { format!("s{}", random.below(2)) } else { format!("k{number}") };
    if !with_tables || schema.keyspaces.is_empty() || random.one_in(4) {
        return keyspace_statement(random, &keyspace, schema);
    }
    let keyspaces: Vec<&String> = schema.keyspaces.keys().collect();
    let keyspace = keyspaces[random.below(keyspaces.len() as u64) as usize];
    let tables: Vec<&Arc<Table>> = schema.keyspaces.values().flat_map(|k| k.tables.values()).collect();
    if tables.is_empty() || random.one_in(3) {
        let name = if is_contended { format!("t{}", random.below(3)) } else { format!("t{number}") };
        let spared = if random.one_in(4) { "IF NOT EXISTS " } else { "" };
        return format!("CREATE TABLE {spared}{keyspace}.{name} (k int PRIMARY KEY, c0 int, c1 text)");
    }
    let table = tables[random.below(tables.len() as u64) as usize];
    let name = format!("{}.{}", table.keyspace, table.name);
    if tables.len() > KEPT_MAX {
        return format!("DROP TABLE {name}");
    }
    let column = if is_contended { format!("c{}", random.below(4)) } else { format!("c{number}") };
    match random.below(12) {
        0..=3 => {
            let kind = ["int", "text", "bigint"][random.below(3) as usize];
            format!("ALTER TABLE {name} ADD {column} {kind}")
        }
        4..=6 => format!("ALTER TABLE {name} DROP {}", some_column(random, table)),
        7 => format!("ALTER TABLE {name} WITH comment = 'wish {number}'"),
        8 | 9 => format!("TRUNCATE {name}"),
        _ => format!("DROP TABLE {}{name}", if random.one_in(2) { "IF EXISTS " } else { "" }),
    }
}

fn keyspace_statement(random: &mut Random, keyspace: &str, schema: &Schema) -> String {
    let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {}}}", random.between(1, 3));
    let exists = schema.keyspaces.contains_key(keyspace);
    match random.below(8) {
        0..=4 if exists => format!("ALTER KEYSPACE {keyspace} WITH replication = {replication}"),
        5 => format!("DROP KEYSPACE {}{keyspace}", if random.one_in(2) { "IF EXISTS " } else { "" }),
        6 => format!("CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {replication}"),
        _ => format!("CREATE KEYSPACE {keyspace} WITH replication = {replication}"),
    }
}

fn some_column(random: &mut Random, table: &Table) -> String {
    let names: Vec<&String> = table.columns.iter().map(|column| &column.name).collect();
    names[random.below(names.len() as u64) as usize].clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawn_statements_parse_and_mostly_apply() {
        let mut random = Random::new(1);
        let mut schema = Schema::default();
        let mut fitting = 0;
        for number in 1..=400 {
            let text = draw(&mut random, number, &schema, 500, true);
            let datacenters = BTreeMap::from([("dc1".to_owned(), 3)]);
            let request = SchemaRequest::new(number, text.clone(), Uuid::from_u128(u128::from(number)), datacenters);
            let request = request.unwrap_or_else(|| panic!("{text}"));
            assert_eq!(schema_request_number(&request.summary()), Some(number));
            if let Some(outcome) = request.apply(&schema) {
                schema = outcome.schema;
                fitting += 1;
            }
        }
        assert!(fitting > 200, "{fitting} of 400 fit");
    }
}
