//! Changes of roles: computes the next roles from a statement and the present ones. Errors are worded as in Apache
//! Cassandra 5.0.
//!
//! It is stricter than Cassandra where a role could take what it was not given: only superusers may set the password of a
//! superuser, or grant a role that makes one; and the last superuser stays.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_cql_lite::ast::{
    AddIdentity, Constant, ConstantKind, DropIdentity, DropRole, Permission, PermissionChange, Permissions,
    PropertyValue, RoleChange, RoleOption, Statement, UserPassword,
};
use starling_cql_lite::protocol::error::CqlError;
use starling_ordering::LogPosition;

use super::{AddressRange, Grants, PermissionSet, Resource, Role, Roles, password};
use crate::schema::Schema;
use crate::system::is_limited_keyspace;

/// Maximum length of the name of a role or identity in bytes.
const NAME_BYTES_MAX: usize = 1_000;
/// What may be granted on keyspaces of the system.
const ON_SYSTEM: PermissionSet = PermissionSet::of(&[Permission::Select, Permission::Describe, Permission::Alter]);

/// What a change of roles depends on besides the statement.
#[derive(Clone, Copy, Debug)]
pub struct RolesContext<'a> {
    /// The roles before it.
    pub roles: &'a Roles,
    /// All keyspaces and tables.
    pub schema: &'a Schema,
    /// Position of the log entry that makes the change.
    pub position: LogPosition,
    /// The datacenters of the cluster.
    pub datacenters: &'a BTreeSet<String>,
    /// The role that makes it.
    pub actor: &'a str,
    /// The keyspace set by USE.
    pub keyspace: Option<&'a str>,
    /// Hash of the password in the statement, if it has one in plain text.
    pub password_hash: Option<&'a str>,
}

/// The result of a change of roles.
#[derive(Clone, Debug, PartialEq)]
pub struct RolesOutcome {
    /// The roles after it.
    pub roles: Roles,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

type Changed = Result<RolesOutcome, CqlError>;

/// The options of CREATE and ALTER ROLE or USER.
#[derive(Clone, Debug, Default, PartialEq)]
struct Options<'a> {
    password: Option<&'a str>,
    hashed_password: Option<&'a str>,
    can_login: Option<bool>,
    is_superuser: Option<bool>,
    datacenters: Option<&'a [String]>,
    cidrs: Option<&'a [String]>,
}

/// The password that a statement has in plain text.
///
/// # Errors
/// If the options of the statement are wrong.
pub fn plain_password(statement: &Statement) -> Result<Option<&str>, CqlError> {
    Ok(options(statement)?.password)
}

/// Describes a statement for people who read the log.
pub fn summary(statement: &Statement) -> String {
    let subject = match statement {
        Statement::CreateRole(create) => create.name.name.clone(),
        Statement::CreateUser(create) => create.name.name.clone(),
        Statement::AlterRole(alter) => alter.name.name.clone(),
        Statement::AlterUser(alter) => alter.name.name.clone(),
        Statement::DropRole(drop) | Statement::DropUser(drop) => drop.name.name.clone(),
        Statement::GrantPermissions(change) => format!("{} to {}", set(&change.permissions), change.role.name),
        Statement::RevokePermissions(change) => format!("{} from {}", set(&change.permissions), change.role.name),
        Statement::GrantRole(change) => format!("{} to {}", change.role.name, change.grantee.name),
        Statement::RevokeRole(change) => format!("{} from {}", change.role.name, change.grantee.name),
        Statement::AddIdentity(add) => format!("{} to {}", add.identity, add.role.name),
        Statement::DropIdentity(drop) => drop.identity.clone(),
        _ => String::new(),
    };
    format!("{} {subject}", statement.name())
}

/// Whether a statement may take something away from somebody, so that all nodes have to know of it.
pub fn takes_away(statement: &Statement) -> bool {
    !matches!(
        statement,
        Statement::CreateRole(_)
            | Statement::CreateUser(_)
            | Statement::GrantPermissions(_)
            | Statement::GrantRole(_)
            | Statement::AddIdentity(_)
    )
}

/// Whether a statement changes roles, permissions or identities.
pub fn is_of_roles(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::CreateRole(_)
            | Statement::CreateUser(_)
            | Statement::AlterRole(_)
            | Statement::AlterUser(_)
            | Statement::DropRole(_)
            | Statement::DropUser(_)
            | Statement::GrantPermissions(_)
            | Statement::RevokePermissions(_)
            | Statement::GrantRole(_)
            | Statement::RevokeRole(_)
            | Statement::AddIdentity(_)
            | Statement::DropIdentity(_)
    )
}

/// Applies a statement to the roles.
///
/// # Errors
/// `Unauthorized`, `Invalid` and `Syntax`, in the same cases as Cassandra.
pub fn apply(context: &RolesContext<'_>, statement: &Statement) -> Changed {
    let actor = Grants::of(context.roles, context.actor);
    let actor =
        actor.ok_or_else(|| CqlError::Unauthorized(format!("Role {} doesn't exist any more", context.actor)))?;
    let mut outcome = match statement {
        Statement::CreateRole(create) => {
            context.create(&actor, &create.name.name, create.if_not_exists, &options(statement)?)
        }
        Statement::CreateUser(create) => {
            context.create(&actor, &create.name.name, create.if_not_exists, &options(statement)?)
        }
        Statement::AlterRole(alter) => context.alter(&actor, &alter.name.name, alter.if_exists, &options(statement)?),
        Statement::AlterUser(alter) => context.alter(&actor, &alter.name.name, alter.if_exists, &options(statement)?),
        Statement::DropRole(drop) | Statement::DropUser(drop) => context.drop(&actor, drop),
        Statement::GrantPermissions(change) => context.change_permissions(&actor, change, true),
        Statement::RevokePermissions(change) => context.change_permissions(&actor, change, false),
        Statement::GrantRole(change) => context.grant_role(&actor, change),
        Statement::RevokeRole(change) => context.revoke_role(&actor, change),
        Statement::AddIdentity(add) => context.add_identity(&actor, add),
        Statement::DropIdentity(drop) => context.drop_identity(&actor, drop),
        other => Err(CqlError::Server(format!("{} changes no roles", other.name()))),
    }?;
    if context.roles.has_superuser() && !outcome.roles.has_superuser() {
        return Err(CqlError::invalid("Nobody could log in as a superuser any more; create another one first"));
    }
    outcome.warnings.extend(options(statement)?.hashed_password.and_then(password::unusable_hash_warning));
    Ok(outcome)
}

impl RolesContext<'_> {
    fn unchanged(&self) -> RolesOutcome {
        RolesOutcome { roles: self.roles.clone(), warnings: Vec::new() }
    }

    fn create(&self, actor: &Grants, name: &str, if_not_exists: bool, options: &Options<'_>) -> Changed {
        actor.check_role(Permission::Create, &Resource::AllRoles)?;
        if options.is_superuser == Some(true) && !actor.is_superuser {
            return Err(unauthorized("Only superusers can create a role with superuser status"));
        }
        check_name("Role name", name)?;
        let mut role = Role { created: self.position, ..Role::default() };
        self.set(&mut role, options)?;
        if self.roles.get(name).is_some() {
            return if if_not_exists { Ok(self.unchanged()) } else { Err(invalid(format!("{name} already exists"))) };
        }
        let mut roles = self.roles.clone();
        roles.by_name.insert(name.to_owned(), Arc::new(role));
        roles.give_to_creator(&actor.role, Resource::Role(name.to_owned()));
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }

    fn alter(&self, actor: &Grants, name: &str, if_exists: bool, options: &Options<'_>) -> Changed {
        if options.is_superuser.is_some() && actor.roles.contains(name) {
            return Err(unauthorized(
                "You aren't allowed to alter your own superuser status or that of a role granted to you",
            ));
        }
        if !actor.is_superuser {
            self.check_alteration(actor, name, options)?;
        }
        if *options == Options::default() {
            return Err(invalid("ALTER [ROLE|USER] can't be empty".into()));
        }
        if self.roles.get(name).is_none() {
            self.set(&mut Role::default(), options)?;
            return if if_exists { Ok(self.unchanged()) } else { Err(invalid(format!("Role {name} doesn't exist"))) };
        }
        let mut result = Ok(());
        let roles = self.roles.with_role(name, |role| result = self.set(role, options));
        result.map(|()| RolesOutcome { roles, warnings: Vec::new() })
    }

    /// Checks what somebody who is no superuser wants to alter.
    fn check_alteration(&self, actor: &Grants, name: &str, options: &Options<'_>) -> Result<(), CqlError> {
        let only = |what: &str| Err(unauthorized(&format!("Only superusers are allowed to alter {what}")));
        if options.is_superuser.is_some() {
            return only("superuser status");
        }
        if options.datacenters.is_some() {
            return only("access to datacenters.");
        }
        if options.cidrs.is_some() {
            return only("access from CIDR groups.");
        }
        if actor.role == name {
            return if options.can_login.is_some() {
                Err(unauthorized("You aren't allowed to alter LOGIN"))
            } else {
                Ok(())
            };
        }
        actor.check_role(Permission::Alter, &Resource::Role(name.to_owned()))?;
        // Whoever can set the password of a superuser is one.
        if self.roles.is_superuser(name) { only("a role with superuser status") } else { Ok(()) }
    }

    fn set(&self, role: &mut Role, options: &Options<'_>) -> Result<(), CqlError> {
        if let Some(hash) = options.hashed_password {
            password::check_hash(hash)?;
            role.password_hash = Some(hash.to_owned());
        }
        if options.password.is_some() {
            let hash = self.password_hash.ok_or_else(|| CqlError::Server("the password was not hashed".into()))?;
            role.password_hash = Some(hash.to_owned());
        }
        if let Some(datacenters) = options.datacenters {
            let unknown: Vec<&str> =
                datacenters.iter().filter(|name| !self.datacenters.contains(*name)).map(String::as_str).collect();
            if !unknown.is_empty() {
                return Err(invalid(format!(
                    "Invalid value(s) for DATACENTERS '[{}]',All values must be valid datacenters",
                    unknown.join(", ")
                )));
            }
            role.datacenters = datacenters.iter().cloned().collect();
        }
        if let Some(cidrs) = options.cidrs {
            let groups = &self.roles.cidr_groups;
            let is_known = |name: &&String| groups.contains_key(*name) || name.parse::<AddressRange>().is_ok();
            let unknown: Vec<&str> = cidrs.iter().filter(|name| !is_known(name)).map(String::as_str).collect();
            if !unknown.is_empty() {
                let available: Vec<&str> = groups.keys().map(String::as_str).collect();
                return Err(invalid(format!(
                    "Invalid CIDR group(s): [{}]. Available CIDR Groups are: [{}]; ranges such as '10.0.0.0/8' can be given \
                     too",
                    unknown.join(", "),
                    available.join(", ")
                )));
            }
            role.cidrs = cidrs.iter().cloned().collect();
        }
        role.can_login = options.can_login.unwrap_or(role.can_login);
        role.is_superuser = options.is_superuser.unwrap_or(role.is_superuser);
        Ok(())
    }

    fn drop(&self, actor: &Grants, drop: &DropRole) -> Changed {
        let name = drop.name.name.as_str();
        actor.check_role(Permission::Drop, &Resource::Role(name.to_owned()))?;
        if self.roles.is_superuser(name) && !actor.is_superuser {
            return Err(unauthorized("Only superusers can drop a role with superuser status"));
        }
        if self.roles.get(name).is_none() {
            return if drop.if_exists { Ok(self.unchanged()) } else { Err(invalid(format!("{name} doesn't exist"))) };
        }
        if actor.role == name {
            return Err(invalid("Cannot DROP primary role for current login".into()));
        }
        let mut roles = self.roles.clone();
        roles.by_name.remove(name);
        roles.identities.retain(|_, role| role != name);
        for role in roles.by_name.values_mut().filter(|role| role.member_of.contains(name)) {
            Arc::make_mut(role).member_of.remove(name);
        }
        roles.forget_missing(self.schema);
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }

    fn change_permissions(&self, actor: &Grants, change: &PermissionChange, grants: bool) -> Changed {
        let resource = Resource::of(&change.resource, self.keyspace)?;
        let wanted = set(&change.permissions).and(resource.applicable());
        if wanted.is_empty() {
            return Err(CqlError::Syntax(format!(
                "Resource type {} does not support any of the requested permissions",
                resource.kind()
            )));
        }
        actor.check(Permission::Authorize, &resource)?;
        for permission in wanted.iter() {
            actor.check(permission, &resource)?;
        }
        let is_limited = resource.keyspace().is_some_and(is_limited_keyspace);
        if grants && is_limited && !wanted.without(ON_SYSTEM).is_empty() {
            return Err(unauthorized(
                "Granting permissions on system keyspaces is strictly limited, this operation is not permitted",
            ));
        }
        if !resource.exists(self.schema, self.roles) {
            return Err(invalid(format!("Resource {resource} doesn't exist")));
        }
        let name = change.role.name.as_str();
        let role = self.roles.get(name).ok_or_else(|| invalid(format!("Role {name} doesn't exist")))?;
        let held = role.permissions.get(&resource).copied().unwrap_or_default();
        let (next, idle, what) = if grants {
            (held.or(wanted), wanted.and(held), "already granted")
        } else {
            (held.without(wanted), wanted.without(held), "not granted")
        };
        let warning = (!idle.is_empty()).then(|| format!("Role '{name}' was {what} {idle} on {resource}"));
        let roles = self.roles.with_role(name, |role| {
            if next.is_empty() {
                role.permissions.remove(&resource);
            } else {
                role.permissions.insert(resource, next);
            }
        });
        Ok(RolesOutcome { roles, warnings: warning.into_iter().collect() })
    }

    /// Checks that both roles exist and that the actor may grant the first one.
    fn check_membership(&self, actor: &Grants, change: &RoleChange) -> Result<(), CqlError> {
        let (role, grantee) = (change.role.name.as_str(), change.grantee.name.as_str());
        actor.check_role(Permission::Authorize, &Resource::Role(role.to_owned()))?;
        if self.roles.is_superuser(role) && !actor.is_superuser {
            return Err(unauthorized("Only superusers can grant or revoke a role with superuser status"));
        }
        match [role, grantee].into_iter().find(|name| self.roles.get(name).is_none()) {
            Some(missing) => Err(invalid(format!("{missing} doesn't exist"))),
            None => Ok(()),
        }
    }

    fn grant_role(&self, actor: &Grants, change: &RoleChange) -> Changed {
        self.check_membership(actor, change)?;
        let (role, grantee) = (change.role.name.as_str(), change.grantee.name.as_str());
        for (member, of) in [(grantee, role), (role, grantee)] {
            if self.roles.closure(member).contains_key(of) {
                return Err(invalid(format!("{member} is a member of {of}")));
            }
        }
        let roles = self.roles.with_role(grantee, |grantee| _ = grantee.member_of.insert(role.to_owned()));
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }

    fn revoke_role(&self, actor: &Grants, change: &RoleChange) -> Changed {
        self.check_membership(actor, change)?;
        let (role, grantee) = (change.role.name.as_str(), change.grantee.name.as_str());
        // As in Cassandra, each role counts as a member of itself.
        if role != grantee && !self.roles.get(grantee).is_some_and(|held| held.member_of.contains(role)) {
            return Err(invalid(format!("{grantee} is not a member of {role}")));
        }
        let roles = self.roles.with_role(grantee, |grantee| _ = grantee.member_of.remove(role));
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }

    fn add_identity(&self, actor: &Grants, add: &AddIdentity) -> Changed {
        let role = add.role.name.as_str();
        actor.check_role(Permission::Create, &Resource::AllRoles)?;
        // Whoever has the identity's certificate can log in as the role.
        actor.check_role(Permission::Alter, &Resource::Role(role.to_owned()))?;
        if self.roles.is_superuser(role) && !actor.is_superuser {
            return Err(unauthorized("Only superusers can bind identities to a role with superuser status"));
        }
        check_name("Identity", &add.identity)?;
        if self.roles.get(role).is_none() {
            return Err(invalid(format!("Can not add identity for non-existent role '{role}'")));
        }
        if self.roles.identities.contains_key(&add.identity) {
            let exists = || invalid(format!("{} already exists", add.identity));
            return if add.if_not_exists { Ok(self.unchanged()) } else { Err(exists()) };
        }
        let mut roles = self.roles.clone();
        roles.identities.insert(add.identity.clone(), role.to_owned());
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }

    fn drop_identity(&self, actor: &Grants, drop: &DropIdentity) -> Changed {
        let role = self.roles.identities.get(&drop.identity);
        let resource = role.map_or(Resource::AllRoles, |role| Resource::Role(role.clone()));
        actor.check_role(Permission::Drop, &resource)?;
        if role.is_some_and(|role| self.roles.is_superuser(role)) && !actor.is_superuser {
            return Err(unauthorized("Only superusers can remove identity bindings from a role with superuser status"));
        }
        let mut roles = self.roles.clone();
        if roles.identities.remove(&drop.identity).is_none() && !drop.if_exists {
            return Err(invalid(format!("identity '{}' doesn't exist", drop.identity)));
        }
        Ok(RolesOutcome { roles, warnings: Vec::new() })
    }
}

/// The permissions that a statement names.
pub(super) fn set(permissions: &Permissions) -> PermissionSet {
    match permissions {
        Permissions::All => PermissionSet::ALL,
        Permissions::Some(some) => PermissionSet::of(some),
    }
}

fn options(statement: &Statement) -> Result<Options<'_>, CqlError> {
    let mut options = Options::default();
    let (password, given) = match statement {
        Statement::CreateRole(create) => (&None, create.options.as_slice()),
        Statement::AlterRole(alter) => (&None, alter.options.as_slice()),
        Statement::CreateUser(create) => {
            (options.can_login, options.is_superuser) = (Some(true), Some(create.superuser));
            (&create.password, &[][..])
        }
        Statement::AlterUser(alter) => {
            options.is_superuser = alter.superuser;
            (&alter.password, &[][..])
        }
        _ => return Ok(options),
    };
    match password {
        Some(UserPassword::Plain(plain)) => options.password = Some(plain),
        Some(UserPassword::Hashed(hash)) => options.hashed_password = Some(hash),
        None => {}
    }
    let mut seen = BTreeSet::new();
    for option in given {
        let name = match option {
            RoleOption::Property(property) => property.name.name.as_str(),
            RoleOption::AccessToDatacenters(_) => "access to datacenters",
            RoleOption::AccessFromCidrs(_) => "access from cidrs",
        };
        if !seen.insert(name) {
            return Err(CqlError::Syntax(format!("Multiple definition for property '{}'", name.to_uppercase())));
        }
        match option {
            RoleOption::AccessToDatacenters(names) => options.datacenters = Some(names),
            RoleOption::AccessFromCidrs(names) => options.cidrs = Some(names),
            RoleOption::Property(property) => match name {
                "password" => options.password = Some(constant(name, &property.value, ConstantKind::String)?),
                "hashed_password" => {
                    options.hashed_password = Some(constant(name, &property.value, ConstantKind::String)?);
                }
                "login" => options.can_login = Some(boolean(name, &property.value)?),
                "superuser" => options.is_superuser = Some(boolean(name, &property.value)?),
                _ => return Err(invalid("The role manager doesn't support OPTIONS".into())),
            },
        }
    }
    if options.password.is_some() && options.hashed_password.is_some() {
        return Err(CqlError::Syntax("Options 'password' and 'hashed password' are mutually exclusive".into()));
    }
    Ok(options)
}

fn boolean(name: &str, value: &PropertyValue) -> Result<bool, CqlError> {
    Ok(constant(name, value, ConstantKind::Boolean)?.eq_ignore_ascii_case("true"))
}

fn constant<'a>(name: &str, value: &'a PropertyValue, wanted: ConstantKind) -> Result<&'a str, CqlError> {
    match value {
        PropertyValue::Constant(Constant { kind, text }) if *kind == wanted => Ok(text),
        _ => Err(CqlError::Syntax(format!("{} expects a {wanted:?}", name.to_uppercase()))),
    }
}

fn check_name(what: &str, name: &str) -> Result<(), CqlError> {
    match name.len() {
        0 => Err(invalid(format!("{what} can't be an empty string"))),
        1..=NAME_BYTES_MAX => Ok(()),
        _ => Err(invalid(format!("{what} can have at most {NAME_BYTES_MAX} bytes"))),
    }
}

fn invalid(message: String) -> CqlError {
    CqlError::Invalid(message)
}

fn unauthorized(message: &str) -> CqlError {
    CqlError::Unauthorized(message.to_owned())
}
