//! Categories of what is in the audit log, named as in Cassandra.

use serde::Deserialize;

/// A category of what happens on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Category {
    /// Logins, and statements that were refused for lack of a permission.
    Auth,
    /// Statements about roles and permissions.
    Dcl,
    /// Changes of the schema.
    Ddl,
    /// Writes.
    Dml,
    /// Reads.
    Query,
    /// Statements that are prepared.
    Prepare,
    /// Changes by `starling admin`.
    Admin,
    /// Everything else.
    Other,
    /// Statements that failed.
    Error,
}

const NAMES: [(Category, &str); 9] = [
    (Category::Auth, "AUTH"),
    (Category::Dcl, "DCL"),
    (Category::Ddl, "DDL"),
    (Category::Dml, "DML"),
    (Category::Query, "QUERY"),
    (Category::Prepare, "PREPARE"),
    (Category::Admin, "ADMIN"),
    (Category::Other, "OTHER"),
    (Category::Error, "ERROR"),
];

impl Category {
    /// Its name in settings and in the log.
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(category, _)| *category == self).map_or("", |(_, name)| name)
    }
}

impl TryFrom<String> for Category {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let found = NAMES.iter().find(|(_, name)| name.eq_ignore_ascii_case(text.trim()));
        let names = || NAMES.map(|(_, name)| name).join(", ");
        found.map(|(category, _)| *category).ok_or_else(|| format!("{text} is no category; there are {}", names()))
    }
}
