//! The permissions that statements need.

use starling_cql_lite::ast::{Permission as P, QualifiedName, Statement};
use starling_cql_lite::protocol::error::CqlError;

use super::resource::keyspace_of;
use super::{Grants, Resource};

/// Checks whether a role may run a statement that changes the schema. `keyspace`: the one set by USE.
///
/// # Errors
/// `Unauthorized`, worded as Cassandra does; `Invalid` if the statement lacks a keyspace.
pub fn check_schema_change(grants: &Grants, statement: &Statement, keyspace: Option<&str>) -> Result<(), CqlError> {
    if grants.is_superuser {
        return Ok(());
    }
    let table = |name: &QualifiedName| Ok(Resource::table(keyspace_of(name, keyspace)?, &name.name.name));
    let tables = |name: &QualifiedName| Ok(Resource::AllTables(keyspace_of(name, keyspace)?.to_owned()));
    let functions = |name: &QualifiedName| Ok(Resource::AllFunctionsIn(keyspace_of(name, keyspace)?.to_owned()));
    let (permission, resource): (P, Result<Resource, CqlError>) = match statement {
        Statement::CreateKeyspace(_) => (P::Create, Ok(Resource::AllKeyspaces)),
        Statement::AlterKeyspace(alter) => (P::Alter, Ok(Resource::Keyspace(alter.name.name.clone()))),
        Statement::DropKeyspace(drop) => (P::Drop, Ok(Resource::Keyspace(drop.name.name.clone()))),
        Statement::CreateTable(create) => (P::Create, tables(&create.name)),
        Statement::AlterTable(alter) => (P::Alter, table(&alter.name)),
        Statement::DropTable(drop) => (P::Drop, table(&drop.name)),
        Statement::Truncate(name) => (P::Modify, table(name)),
        Statement::CreateType(create) => (P::Create, tables(&create.name)),
        Statement::AlterType(alter) => (P::Alter, tables(&alter.name)),
        Statement::DropType(drop) => (P::Drop, tables(&drop.name)),
        Statement::CreateIndex(create) => (P::Alter, table(&create.table)),
        Statement::CreateView(create) => (P::Alter, table(&create.table)),
        Statement::CreateFunction(create) => (P::Create, functions(&create.name)),
        Statement::CreateAggregate(create) => (P::Create, functions(&create.name)),
        Statement::CreateTrigger(_) | Statement::DropTrigger(_) => {
            let message = format!("Only superusers are allowed to perform {} queries", statement.name());
            return Err(CqlError::Unauthorized(message));
        }
        // There are none of these yet, so that the statements only say so.
        Statement::DropIndex(_)
        | Statement::AlterView(_)
        | Statement::DropView(_)
        | Statement::DropFunction(_)
        | Statement::DropAggregate(_) => return Ok(()),
        other => {
            let message = format!("{} is no change of the schema that {} may make", other.name(), grants.role);
            return Err(CqlError::Unauthorized(message));
        }
    };
    grants.check(permission, &resource?)
}
