//! Sets of permissions.

use std::fmt;

use serde::{Deserialize, Serialize};
use starling_cql_lite::ast::Permission;

/// All permissions with their names, in the order in which they are listed.
const NAMES: [(Permission, &str); 10] = [
    (Permission::Create, "CREATE"),
    (Permission::Alter, "ALTER"),
    (Permission::Drop, "DROP"),
    (Permission::Select, "SELECT"),
    (Permission::Modify, "MODIFY"),
    (Permission::Authorize, "AUTHORIZE"),
    (Permission::Describe, "DESCRIBE"),
    (Permission::Execute, "EXECUTE"),
    (Permission::Unmask, "UNMASK"),
    (Permission::SelectMasked, "SELECT_MASKED"),
];

/// A set of permissions.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermissionSet(u16);

/// The bit of a permission. It is stored, so it never changes.
const fn bit(permission: Permission) -> u16 {
    match permission {
        Permission::Create => 1,
        Permission::Alter => 1 << 1,
        Permission::Drop => 1 << 2,
        Permission::Select => 1 << 3,
        Permission::Modify => 1 << 4,
        Permission::Authorize => 1 << 5,
        Permission::Describe => 1 << 6,
        Permission::Execute => 1 << 7,
        Permission::Unmask => 1 << 8,
        Permission::SelectMasked => 1 << 9,
    }
}

impl PermissionSet {
    /// No permission.
    pub const NONE: PermissionSet = PermissionSet(0);
    /// Every permission.
    pub const ALL: PermissionSet = PermissionSet((1 << 10) - 1);

    /// The set of these permissions.
    pub const fn of(permissions: &[Permission]) -> Self {
        let (mut bits, mut rest) = (0, permissions);
        while let [first, others @ ..] = rest {
            bits |= bit(*first);
            rest = others;
        }
        PermissionSet(bits)
    }

    /// Whether the permission is in the set.
    pub fn contains(self, permission: Permission) -> bool {
        self.0 & bit(permission) != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The permissions in either set.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        PermissionSet(self.0 | other.0)
    }

    /// The permissions in both sets.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        PermissionSet(self.0 & other.0)
    }

    /// The permissions that are not in the other set.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        PermissionSet(self.0 & !other.0)
    }

    /// The permissions, in the order in which they are listed.
    pub fn iter(self) -> impl Iterator<Item = Permission> {
        NAMES.iter().map(|(permission, _)| *permission).filter(move |permission| self.contains(*permission))
    }

    /// Their names.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.iter().map(name)
    }
}

impl fmt::Display for PermissionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Debug for PermissionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}

/// Name of a permission, as in GRANT.
pub fn name(permission: Permission) -> &'static str {
    NAMES.iter().find(|(known, _)| *known == permission).map_or("", |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_permission_has_a_bit_and_a_name_of_its_own() {
        let all: Vec<Permission> = PermissionSet::ALL.iter().collect();
        assert_eq!(all.len(), 10);
        assert_eq!(PermissionSet::of(&all), PermissionSet::ALL);
        for permission in all {
            assert_eq!(PermissionSet::of(&[permission]).iter().collect::<Vec<_>>(), [permission]);
            assert!(!name(permission).is_empty());
        }
    }
}
