//! Which tables a restore creates.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_catalog::schema::{Keyspace, Schema, Table};
use starling_cluster::Metadata;
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::{Placement, ReplicationStrategy, Token, Topology};
use starling_storage::model::{TableId, TableRef};
use uuid::Uuid;

use super::RestoreRequest;

/// Keyspaces of a snapshot with the tables that are wanted, under the names that they are to have.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// Each with its new name.
    keyspaces: Vec<(Arc<Keyspace>, String)>,
}

impl Wanted {
    /// What a request names.
    pub fn of(schema: &Schema, request: &RestoreRequest) -> Result<Wanted, String> {
        let users = schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual);
        let named = users.filter(|keyspace| request.keyspace.as_ref().is_none_or(|name| *name == keyspace.name));
        let mut keyspaces: Vec<Arc<Keyspace>> = named.cloned().collect();
        if let Some(name) = &request.table {
            for keyspace in &mut keyspaces {
                Arc::make_mut(keyspace).tables.retain(|table, _| table == name);
            }
        }
        keyspaces.retain(|keyspace| !keyspace.tables.is_empty());
        if keyspaces.is_empty() {
            let names = schema.tables().map(|table| format!("{}.{}", table.keyspace, table.name));
            return Err(format!("the snapshot has no such table; it has {}", names.collect::<Vec<_>>().join(", ")));
        }
        if request.into.is_some() && keyspaces.len() > 1 {
            return Err("name the keyspace that is to be restored under another name".into());
        }
        let name = |keyspace: &Keyspace| request.into.clone().unwrap_or_else(|| keyspace.name.clone());
        Ok(Wanted { keyspaces: keyspaces.into_iter().map(|keyspace| (keyspace.clone(), name(&keyspace))).collect() })
    }

    /// The keyspaces as they were.
    pub fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        self.keyspaces.iter().map(|(keyspace, _)| &**keyspace)
    }

    /// Describes it for people who read the log.
    pub fn summary(&self) -> String {
        self.keyspaces.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// A schema with these tables. They keep the numbers of their columns, by which data is stored.
    pub fn add_to(&self, metadata: &Metadata, uuid: Uuid) -> Result<Schema, CqlError> {
        let topology = metadata.topology().map_err(|error| CqlError::Invalid(error.to_string()))?;
        let datacenters = metadata.members.iter().map(|member| member.datacenter.clone()).collect();
        let mut next = metadata.schema.clone();
        for (keyspace, name) in &self.keyspaces {
            let held = match next.keyspaces.get(name) {
                Some(held) => held.clone(),
                None => Arc::new(new_keyspace(keyspace, name, &datacenters)?),
            };
            let mut held = Keyspace::clone(&held);
            check_quorum(&held, &topology)?;
            for table in keyspace.tables.values() {
                if held.tables.contains_key(&table.name) {
                    return Err(CqlError::Invalid(format!(
                        "{name}.{} is there already: drop it first, or restore into another keyspace (--into NAME)",
                        table.name
                    )));
                }
                let id = TableRef { id: TableId(next.next_table_id), incarnation: 0 };
                let uuid = Uuid::from_u128(uuid.as_u128() ^ u128::from(next.next_table_id));
                next.next_table_id += 1;
                let table = Table { keyspace: name.clone(), table: id, uuid, ..Table::clone(table) };
                held.tables.insert(table.name.clone(), Arc::new(table));
            }
            next.keyspaces.insert(name.clone(), Arc::new(held));
        }
        Ok(next)
    }

    /// Each table as it was, with the new one.
    pub fn tables(&self, schema: &Schema) -> Vec<(Arc<Table>, Arc<Table>)> {
        let all = self.keyspaces.iter().flat_map(|(keyspace, name)| {
            let new = schema.keyspaces.get(name);
            let both = |table: &Arc<Table>| Some((table.clone(), new?.tables.get(&table.name)?.clone()));
            keyspace.tables.values().filter_map(both).collect::<Vec<_>>()
        });
        all.collect()
    }
}

/// Refuses a keyspace of whose replicas too few can be there: nothing could be written to it.
fn check_quorum(keyspace: &Keyspace, topology: &Topology) -> Result<(), CqlError> {
    let wanted = keyspace.replication.replication_factor();
    let there = Placement::new(topology, &keyspace.replication).replicas(Token::MIN).len();
    if there > wanted as usize / 2 {
        return Ok(());
    }
    Err(CqlError::Invalid(format!(
        "keyspace {} wants {wanted} replicas, and here it has {there}: add members, or create the keyspace with fewer replicas \
         first",
        keyspace.name
    )))
}

fn new_keyspace(before: &Keyspace, name: &str, datacenters: &BTreeSet<String>) -> Result<Keyspace, CqlError> {
    if let ReplicationStrategy::NetworkTopology { datacenters: wanted } = &before.replication
        && let Some(unknown) = wanted.keys().find(|datacenter| !datacenters.contains(*datacenter))
    {
        return Err(CqlError::Invalid(format!(
            "keyspace {} had replicas in datacentre {unknown}, which is not here: create the keyspace {name} first, with the \
             replication that it shall have",
            before.name
        )));
    }
    Ok(Keyspace { name: name.to_owned(), tables: Default::default(), ..before.clone() })
}
