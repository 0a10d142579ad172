//! The permissions that statements need.

use starling_cql_lite::ast::{CreateView, Permission as P, QualifiedName, Statement};
use starling_cql_lite::protocol::error::CqlError;

use super::resource::keyspace_of;
use super::{Grants, Resource};
use crate::schema::Schema;
use crate::schema::change::names_absent_object;

type Checked = Result<(), CqlError>;

/// Checks whether a role may run a statement that changes the schema. `keyspace`: the one set by USE.
///
/// # Errors
/// `Unauthorized`, worded as Cassandra does; `Invalid` if the statement lacks a keyspace.
pub fn check_schema_change(
    grants: &Grants,
    schema: &Schema,
    statement: &Statement,
    keyspace: Option<&str>,
) -> Result<(), CqlError> {
    if grants.is_superuser { Ok(()) } else { check_permissions(grants, schema, statement, keyspace) }
}

fn check_permissions(grants: &Grants, schema: &Schema, statement: &Statement, keyspace: Option<&str>) -> Checked {
    let table = |name: &QualifiedName| keyspace_of(name, keyspace).map(|of| Resource::table(of, &name.name.name));
    let tables = |name| keyspace_of(name, keyspace).map(|of| Resource::AllTables(of.to_owned()));
    let functions = |name| keyspace_of(name, keyspace).map(|of| Resource::AllFunctionsIn(of.to_owned()));
    // Cassandra checks a function only if it exists, and otherwise answers that it does not. Once functions can exist,
    // the statement needs the permission on all of the keyspace's functions.
    let check_existing = |permission, resource: Resource| {
        if names_absent_object(statement) { Ok(()) } else { grants.check(permission, &resource) }
    };
    // No catch-all: a new statement does not compile until it has a permission here.
    match statement {
        Statement::Explain(_, explained) => check_permissions(grants, schema, explained, keyspace),
        Statement::CreateKeyspace(_) => grants.check(P::Create, &Resource::AllKeyspaces),
        Statement::AlterKeyspace(alter) => grants.check(P::Alter, &Resource::Keyspace(alter.name.name.clone())),
        Statement::DropKeyspace(drop) => grants.check(P::Drop, &Resource::Keyspace(drop.name.name.clone())),
        Statement::CreateTable(create) => grants.check(P::Create, &tables(&create.name)?),
        Statement::CopyTable(copy) => {
            grants.check(P::Select, &table(&copy.source)?)?;
            grants.check(P::Create, &tables(&copy.name)?)
        }
        Statement::AlterTable(alter) => grants.check(P::Alter, &table(&alter.name)?),
        Statement::DropTable(drop) => grants.check(P::Drop, &table(&drop.name)?),
        Statement::Truncate(name) => grants.check(P::Modify, &table(name)?),
        Statement::CreateType(create) => grants.check(P::Create, &tables(&create.name)?),
        Statement::AlterType(alter) => grants.check(P::Alter, &tables(&alter.name)?),
        Statement::DropType(drop) => grants.check(P::Drop, &tables(&drop.name)?),
        Statement::CreateIndex(create) => grants.check(P::Alter, &table(&create.table)?),
        Statement::CreateView(create) => check_new_view(grants, create, keyspace),
        Statement::AlterView(alter) => check_view(grants, schema, &alter.name, keyspace),
        Statement::DropIndex(drop) => {
            check_index(grants, schema, keyspace_of(&drop.name, keyspace)?, &drop.name.name.name)
        }
        Statement::DropView(drop) => check_view(grants, schema, &drop.name, keyspace),
        Statement::CreateFunction(create) => check_new_function(grants, &functions(&create.name)?, create.or_replace),
        Statement::CreateAggregate(new) => check_new_aggregate(grants, &functions(&new.name)?, new.or_replace),
        Statement::DropFunction(drop) | Statement::DropAggregate(drop) => {
            check_existing(P::Drop, functions(&drop.name)?)
        }
        Statement::CreateTrigger(_) | Statement::DropTrigger(_) => {
            Err(CqlError::Unauthorized(format!("Only superusers are allowed to perform {} queries", statement.name())))
        }
        // These statements are checked where they run: reads and writes by their tables, the others in `auth::change`
        // and `auth::listing`. USE and DESCRIBE need no permission.
        Statement::Select(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Batch(_)
        | Statement::Use(_)
        | Statement::Describe(_)
        | Statement::CreateRole(_)
        | Statement::AlterRole(_)
        | Statement::DropRole(_)
        | Statement::CreateUser(_)
        | Statement::AlterUser(_)
        | Statement::DropUser(_)
        | Statement::GrantPermissions(_)
        | Statement::RevokePermissions(_)
        | Statement::GrantRole(_)
        | Statement::RevokeRole(_)
        | Statement::ListPermissions(_)
        | Statement::ListRoles(_)
        | Statement::ListUsers
        | Statement::ListSuperusers
        | Statement::AddIdentity(_)
        | Statement::DropIdentity(_) => {
            Err(CqlError::Unauthorized(format!("{} is not a schema change", statement.name())))
        }
    }
}

/// Checks the permission to alter the table of an index. As in Cassandra, an index that does not exist needs no permission.
fn check_index(grants: &Grants, schema: &Schema, keyspace: &str, name: &str) -> Result<(), CqlError> {
    match schema.keyspace(keyspace).and_then(|owner| owner.index(name)) {
        Some((table, _)) => grants.check(P::Alter, &Resource::table(keyspace, &table.name)),
        None => Ok(()),
    }
}

/// The base table of a new view is in the view's keyspace.
fn check_new_view(grants: &Grants, create: &CreateView, keyspace: Option<&str>) -> Checked {
    grants.check(P::Alter, &Resource::table(keyspace_of(&create.name, keyspace)?, &create.table.name.name))
}

/// Checks the permission to alter the base table of a view. As in Cassandra, a view that does not exist needs no permission.
fn check_view(grants: &Grants, schema: &Schema, name: &QualifiedName, keyspace: Option<&str>) -> Checked {
    match schema.keyspace(keyspace_of(name, keyspace)?).and_then(|owner| owner.view(&name.name.name)) {
        Some((base, _)) => grants.check(P::Alter, &Resource::table(&base.keyspace, &base.name)),
        None => Ok(()),
    }
}

/// Checks the permissions to create a function or aggregate among `functions`. OR REPLACE may alter an existing one.
fn check_new_function(grants: &Grants, functions: &Resource, or_replace: bool) -> Result<(), CqlError> {
    grants.check(P::Create, functions)?;
    if or_replace { grants.check(P::Alter, functions) } else { Ok(()) }
}

/// An aggregate also runs its state function and its final function.
fn check_new_aggregate(grants: &Grants, functions: &Resource, or_replace: bool) -> Checked {
    check_new_function(grants, functions, or_replace)?;
    grants.check(P::Execute, functions)
}
