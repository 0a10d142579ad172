//! The resources that permissions apply to: data, functions, roles and the admin API. Each kind forms a hierarchy.

use std::fmt;

use serde::{Deserialize, Serialize};
use starling_cql_lite::ast::{self, Permission, QualifiedName};
use starling_cql_lite::protocol::error::CqlError;

use super::{PermissionSet, Roles};
use crate::schema::Schema;
use crate::system::system_keyspace;

/// What a permission applies to. A permission on a resource is one on all below it. Names are as stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Resource {
    /// All keyspaces, except those of the system.
    AllKeyspaces,
    /// A keyspace with its tables.
    Keyspace(String),
    /// All tables of a keyspace, without the keyspace itself.
    AllTables(String),
    /// A table, by keyspace and name.
    Table(String, String),
    /// All functions.
    AllFunctions,
    /// All functions of a keyspace.
    AllFunctionsIn(String),
    /// The admin API: what JMX is to Cassandra.
    AllMbeans,
    /// All roles.
    AllRoles,
    /// A role.
    Role(String),
}

use Permission as P;
const OF_DATA: PermissionSet =
    PermissionSet::of(&[P::Create, P::Alter, P::Drop, P::Select, P::Modify, P::Authorize, P::Unmask, P::SelectMasked]);
const OF_FUNCTIONS: PermissionSet = PermissionSet::of(&[P::Create, P::Alter, P::Drop, P::Authorize, P::Execute]);
const OF_MBEANS: PermissionSet = PermissionSet::of(&[P::Select, P::Modify, P::Authorize, P::Describe, P::Execute]);
const OF_ROLES: PermissionSet = PermissionSet::of(&[P::Create, P::Alter, P::Drop, P::Authorize, P::Describe]);
const CREATE: PermissionSet = PermissionSet::of(&[P::Create]);

impl Resource {
    /// The table with this name.
    pub fn table(keyspace: &str, table: &str) -> Self {
        Resource::Table(keyspace.to_owned(), table.to_owned())
    }

    /// The resource that a statement names. `keyspace`: the one set by USE.
    ///
    /// # Errors
    /// `Invalid` for what does not exist here: single MBeans and user-defined functions.
    pub fn of(named: &ast::Resource, keyspace: Option<&str>) -> Result<Self, CqlError> {
        use ast::Resource as Named;
        Ok(match named {
            Named::AllKeyspaces => Resource::AllKeyspaces,
            Named::Keyspace(name) => Resource::Keyspace(name.name.clone()),
            Named::AllTables(name) => Resource::AllTables(name.name.clone()),
            Named::Table(name) => Resource::Table(keyspace_of(name, keyspace)?.to_owned(), name.name.name.clone()),
            Named::AllFunctions => Resource::AllFunctions,
            Named::AllFunctionsIn(name) => Resource::AllFunctionsIn(name.name.clone()),
            Named::Function(name, _) => {
                if name.keyspace.as_ref().is_none_or(|keyspace| keyspace.name == "system") {
                    return Err(CqlError::invalid("Altering permissions on builtin functions is not supported"));
                }
                let keyspace = keyspace_of(name, keyspace)?;
                return Err(CqlError::invalid(format!("Function '{keyspace}.{}' doesn't exist", name.name.name)));
            }
            Named::AllMbeans => Resource::AllMbeans,
            Named::Mbean(name) | Named::Mbeans(name) => {
                return Err(CqlError::invalid(format!(
                    "Resource <mbean {name}> doesn't exist: permissions for the admin API are on ALL MBEANS"
                )));
            }
            Named::AllRoles => Resource::AllRoles,
            Named::Role(name) => Resource::Role(name.name.clone()),
        })
    }

    /// The next larger resource that this one is a part of.
    pub fn parent(&self) -> Option<Resource> {
        Some(match self {
            Resource::AllKeyspaces | Resource::AllFunctions | Resource::AllMbeans | Resource::AllRoles => return None,
            Resource::Keyspace(_) => Resource::AllKeyspaces,
            Resource::AllTables(keyspace) => Resource::Keyspace(keyspace.clone()),
            Resource::Table(keyspace, _) => Resource::AllTables(keyspace.clone()),
            Resource::AllFunctionsIn(_) => Resource::AllFunctions,
            Resource::Role(_) => Resource::AllRoles,
        })
    }

    /// The resource and all that it is a part of, the smallest first.
    pub fn chain(&self) -> impl Iterator<Item = Resource> {
        std::iter::successors(Some(self.clone()), Resource::parent)
    }

    /// The permissions that can be granted on it.
    pub fn applicable(&self) -> PermissionSet {
        match self {
            Resource::AllKeyspaces | Resource::Keyspace(_) | Resource::AllTables(_) => OF_DATA,
            Resource::Table(..) => OF_DATA.without(CREATE),
            Resource::AllFunctions | Resource::AllFunctionsIn(_) => OF_FUNCTIONS,
            Resource::AllMbeans => OF_MBEANS,
            Resource::AllRoles => OF_ROLES,
            Resource::Role(_) => OF_ROLES.without(CREATE),
        }
    }

    /// The keyspace that it is in, or is.
    pub fn keyspace(&self) -> Option<&str> {
        match self {
            Resource::Keyspace(keyspace)
            | Resource::AllTables(keyspace)
            | Resource::Table(keyspace, _)
            | Resource::AllFunctionsIn(keyspace) => Some(keyspace),
            _ => None,
        }
    }

    /// Whether it exists. `schema` may lack the system keyspaces.
    pub fn exists(&self, schema: &Schema, roles: &Roles) -> bool {
        let keyspace = |name| schema.keyspace(name).or_else(|| system_keyspace(name));
        match self {
            Resource::Table(name, table) => keyspace(name).is_some_and(|keyspace| keyspace.has_table_or_view(table)),
            Resource::Role(name) => roles.get(name).is_some(),
            other => other.keyspace().is_none_or(|name| keyspace(name).is_some()),
        }
    }

    /// The name in `system_auth.role_permissions`, by which resources are listed in order.
    pub fn name(&self) -> String {
        match self {
            Resource::AllKeyspaces => "data".into(),
            Resource::Keyspace(keyspace) => format!("data/{keyspace}"),
            Resource::AllTables(keyspace) => format!("data/{keyspace}/*"),
            Resource::Table(keyspace, table) => format!("data/{keyspace}/{table}"),
            Resource::AllFunctions => "functions".into(),
            Resource::AllFunctionsIn(keyspace) => format!("functions/{keyspace}"),
            Resource::AllMbeans => "mbean".into(),
            Resource::AllRoles => "roles".into(),
            Resource::Role(role) => format!("roles/{role}"),
        }
    }

    /// Cassandra's name for the kind of resource, for its error messages.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Resource::AllFunctions | Resource::AllFunctionsIn(_) => "FunctionResource",
            Resource::AllMbeans => "JMXResource",
            Resource::AllRoles | Resource::Role(_) => "RoleResource",
            _ => "DataResource",
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::AllKeyspaces => f.write_str("<all keyspaces>"),
            Resource::Keyspace(keyspace) => write!(f, "<keyspace {keyspace}>"),
            Resource::AllTables(keyspace) => write!(f, "<all tables in {keyspace}>"),
            Resource::Table(keyspace, table) => write!(f, "<table {keyspace}.{table}>"),
            Resource::AllFunctions => f.write_str("<all functions>"),
            Resource::AllFunctionsIn(keyspace) => write!(f, "<all functions in {keyspace}>"),
            Resource::AllMbeans => f.write_str("<all mbeans>"),
            Resource::AllRoles => f.write_str("<all roles>"),
            Resource::Role(role) => write!(f, "<role {role}>"),
        }
    }
}

/// The keyspace of a name: the one that it has, or else the one set by USE.
pub(super) fn keyspace_of<'a>(name: &'a QualifiedName, keyspace: Option<&'a str>) -> Result<&'a str, CqlError> {
    let given = name.keyspace.as_ref().map(|keyspace| keyspace.name.as_str());
    given.or(keyspace).ok_or_else(|| {
        CqlError::invalid("No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename")
    })
}
