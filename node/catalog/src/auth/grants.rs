//! What one role may do.

use std::collections::{BTreeMap, BTreeSet};

use starling_cql_lite::ast::Permission;
use starling_cql_lite::protocol::error::CqlError;
use starling_ordering::LogPosition;

use super::{PermissionSet, Resource, Roles, permission};
use crate::schema::Table;
use crate::system::is_system_keyspace;

/// System tables that everybody can read, because drivers and tools need them.
const READABLE_TABLES: [(&str, &str); 5] = [
    ("system", "local"),
    ("system", "peers"),
    ("system", "peers_v2"),
    ("system", "size_estimates"),
    ("system", "table_estimates"),
];
/// Keyspaces of which that holds for all tables. Of `system_traces` everybody sees only what is their own.
const READABLE_KEYSPACES: [&str; 3] = ["system_schema", "system_traces", "system_virtual_schema"];
const SELECT: PermissionSet = PermissionSet::of(&[Permission::Select]);

/// Permissions within a keyspace.
#[derive(Clone, Debug, Default, PartialEq)]
struct KeyspaceGrants {
    /// On the keyspace.
    whole: PermissionSet,
    /// On all its tables.
    all_tables: PermissionSet,
    tables: BTreeMap<String, PermissionSet>,
}

/// What a role may do: the permissions that were granted to it, and to the roles that it has.
#[derive(Clone, Debug, PartialEq)]
pub struct Grants {
    /// Name of the role.
    pub role: String,
    /// Position of the log entry that created it.
    pub created: LogPosition,
    /// Whether it has all permissions.
    pub is_superuser: bool,
    /// The role itself and all roles that it has, also indirectly.
    pub roles: BTreeSet<String>,
    /// On all keyspaces but those of the system.
    everywhere: PermissionSet,
    keyspaces: BTreeMap<String, KeyspaceGrants>,
    /// On what is no data.
    others: BTreeMap<Resource, PermissionSet>,
}

/// Clients of a node where nobody has to log in. They may do everything, but have no role to change or list roles with.
pub static ANONYMOUS: Grants = Grants {
    role: String::new(),
    created: LogPosition::ZERO,
    is_superuser: true,
    roles: BTreeSet::new(),
    everywhere: PermissionSet::NONE,
    keyspaces: BTreeMap::new(),
    others: BTreeMap::new(),
};

impl Grants {
    /// What a role may do; `None` if it does not exist.
    pub fn of(roles: &Roles, name: &str) -> Option<Grants> {
        let created = roles.get(name)?.created;
        let held = roles.closure(name);
        let mut grants = Grants {
            role: name.to_owned(),
            created,
            is_superuser: held.values().any(|role| role.is_superuser),
            roles: held.keys().map(|name| (*name).to_owned()).collect(),
            ..ANONYMOUS.clone()
        };
        for (resource, permissions) in held.values().flat_map(|role| &role.permissions) {
            let slot = grants.slot(resource);
            *slot = slot.or(*permissions);
        }
        Some(grants)
    }

    /// Where the permissions on a resource are kept.
    fn slot(&mut self, resource: &Resource) -> &mut PermissionSet {
        match resource {
            Resource::AllKeyspaces => &mut self.everywhere,
            Resource::Keyspace(name) => &mut self.keyspace(name).whole,
            Resource::AllTables(name) => &mut self.keyspace(name).all_tables,
            Resource::Table(name, table) => self.keyspace(name).tables.entry(table.clone()).or_default(),
            other => self.others.entry(other.clone()).or_default(),
        }
    }

    fn keyspace(&mut self, name: &str) -> &mut KeyspaceGrants {
        self.keyspaces.entry(name.to_owned()).or_default()
    }

    /// The same role, which may do everything.
    #[must_use]
    pub fn with_everything(self) -> Self {
        Grants { is_superuser: true, ..self }
    }

    /// Whether this is a client that did not have to log in.
    pub fn is_anonymous(&self) -> bool {
        self.role.is_empty()
    }

    /// Whether the role has a permission on a table. Called for each request, so it allocates nothing.
    pub fn allows_on_table(&self, permission: Permission, keyspace: &str, table: &str) -> bool {
        if self.is_superuser {
            return true;
        }
        let held = self.keyspaces.get(keyspace);
        let within = held.is_some_and(|held| {
            let tables = held.tables.get(table).copied().unwrap_or_default();
            held.whole.or(held.all_tables).or(tables).contains(permission)
        });
        within
            || self.everywhere.contains(permission) && !is_system_keyspace(keyspace)
            || permission == Permission::Select && is_readable(keyspace, table)
    }

    /// The permissions on a resource, also those on what it is a part of.
    pub fn on(&self, resource: &Resource) -> PermissionSet {
        if self.is_superuser {
            return resource.applicable();
        }
        let everywhere = match resource.keyspace() {
            Some(keyspace) if is_system_keyspace(keyspace) => PermissionSet::NONE,
            _ => self.everywhere,
        };
        let in_keyspace = |name: &str| self.keyspaces.get(name).cloned().unwrap_or_default();
        match resource {
            Resource::AllKeyspaces => everywhere,
            Resource::Keyspace(name) => everywhere.or(in_keyspace(name).whole),
            Resource::AllTables(name) => everywhere.or(in_keyspace(name).whole).or(in_keyspace(name).all_tables),
            Resource::Table(name, table) => {
                let KeyspaceGrants { whole, all_tables, tables } = in_keyspace(name);
                let readable = if is_readable(name, table) { SELECT } else { PermissionSet::NONE };
                let own = tables.get(table).copied().unwrap_or_default();
                everywhere.or(whole).or(all_tables).or(own).or(readable)
            }
            other => {
                let held = other.chain().filter_map(|resource| self.others.get(&resource).copied());
                held.fold(PermissionSet::NONE, PermissionSet::or)
            }
        }
    }

    /// Checks a permission on a table.
    ///
    /// # Errors
    /// `Unauthorized`, worded as Cassandra does.
    pub fn check_table(&self, permission: Permission, table: &Table) -> Result<(), CqlError> {
        let permission = if table.role().rules().needs_only_select { Permission::Select } else { permission };
        if self.allows_on_table(permission, &table.keyspace, table.owner_name()) {
            return Ok(());
        }
        Err(self.lacks(permission, &Resource::table(&table.keyspace, table.owner_name())))
    }

    /// Whether the role sees the values of masked columns. `restricted`: the names of those in the WHERE clause.
    ///
    /// # Errors
    /// `Unauthorized` if it does not, and could find them out by asking for rows that have them.
    pub fn check_masked(&self, table: &Table, restricted: &[String]) -> Result<bool, CqlError> {
        let allows = |permission| self.allows_on_table(permission, &table.keyspace, table.owner_name());
        if allows(Permission::Unmask) {
            return Ok(true);
        }
        if restricted.is_empty() || allows(Permission::SelectMasked) {
            return Ok(false);
        }
        Err(CqlError::Unauthorized(format!(
            "User {} has no UNMASK nor SELECT_MASKED permission on table {}.{}, cannot query masked columns [{}]",
            self.role,
            table.keyspace,
            table.owner_name(),
            restricted.join(", ")
        )))
    }

    /// Checks a permission on a resource.
    ///
    /// # Errors
    /// `Unauthorized`, worded as Cassandra does.
    pub fn check(&self, permission: Permission, resource: &Resource) -> Result<(), CqlError> {
        if self.on(resource).contains(permission) { Ok(()) } else { Err(self.lacks(permission, resource)) }
    }

    /// The same for statements about roles, whose error names neither permission nor role.
    pub(super) fn check_role(&self, permission: Permission, resource: &Resource) -> Result<(), CqlError> {
        self.check(permission, resource).map_err(|_| {
            CqlError::Unauthorized(format!(
                "User {} does not have sufficient privileges to perform the requested operation",
                self.role
            ))
        })
    }

    fn lacks(&self, permission: Permission, resource: &Resource) -> CqlError {
        let permission = permission::name(permission);
        CqlError::Unauthorized(format!(
            "User {} has no {permission} permission on {resource} or any of its parents",
            self.role
        ))
    }
}

fn is_readable(keyspace: &str, table: &str) -> bool {
    READABLE_KEYSPACES.contains(&keyspace) || READABLE_TABLES.contains(&(keyspace, table))
}
