//! Audit log: who logged in, changed the schema or roles, or was refused.

mod category;
mod chain;
pub mod statement;

use std::net::IpAddr;
use std::sync::Arc;

pub use category::Category;
pub use chain::{Broken, Checked, Hash, Link, Written, check, write_line};

use crate::AuditLoggingOptions;

/// How something ended that is in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was done.
    Done,
    /// It was not allowed.
    Refused,
    /// It failed, or its outcome is unknown.
    Failed,
}

/// Something that is written to the audit log.
#[derive(Clone, Debug)]
pub struct AuditEvent {
    /// The category by which it was chosen.
    pub category: Category,
    /// What was done, such as `CREATE_TABLE`.
    pub operation: String,
    /// The role that did it; `None` if nobody has logged in.
    pub user: Option<Arc<str>>,
    /// Where it came from.
    pub address: Option<IpAddr>,
    /// The keyspace set by USE.
    pub keyspace: Option<Arc<str>>,
    /// The statements, still with their values.
    pub statements: Vec<Arc<str>>,
    /// How it ended.
    pub outcome: Outcome,
    /// Why it was refused, or the kind of its error.
    pub reason: Option<String>,
}

impl AuditEvent {
    /// A login or its refusal.
    pub fn login(user: Option<&str>, address: Option<IpAddr>, refusal: Option<String>) -> Self {
        AuditEvent {
            category: Category::Auth,
            operation: if refusal.is_some() { "LOGIN_ERROR" } else { "LOGIN_SUCCESS" }.into(),
            user: user.map(Arc::from),
            address,
            keyspace: None,
            statements: Vec::new(),
            outcome: if refusal.is_some() { Outcome::Refused } else { Outcome::Done },
            reason: refusal,
        }
    }
}

/// Chooses what is written.
#[derive(Clone, Debug)]
pub struct AuditFilter {
    options: AuditLoggingOptions,
}

impl AuditFilter {
    /// What the settings choose.
    pub fn new(options: &AuditLoggingOptions) -> Self {
        AuditFilter { options: options.clone() }
    }

    /// Whether something of this category by this role is written. What is excluded is not, even if it is included too.
    pub fn wants(&self, category: Category, user: Option<&str>) -> bool {
        let AuditLoggingOptions { included_categories, excluded_categories, included_users, excluded_users, .. } =
            &self.options;
        let is_named = |users: &[String]| user.is_some_and(|user| users.iter().any(|named| named == user));
        (included_categories.0.is_empty() || included_categories.0.contains(&category))
            && !excluded_categories.0.contains(&category)
            && (included_users.0.is_empty() || is_named(&included_users.0))
            && !is_named(&excluded_users.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Listed;

    #[test]
    fn categories_and_users_are_chosen() {
        let listed = |names: &[&str]| Listed(names.iter().map(|name| (*name).to_owned()).collect());
        let options = AuditLoggingOptions {
            included_categories: Listed(vec![Category::Ddl, Category::Query]),
            excluded_categories: Listed(vec![Category::Query]),
            excluded_users: listed(&["tool"]),
            ..AuditLoggingOptions::default()
        };
        let wants = |options: &AuditLoggingOptions, category, user| AuditFilter::new(options).wants(category, user);
        assert!(wants(&options, Category::Ddl, Some("ann")) && wants(&options, Category::Ddl, None));
        assert!(!wants(&options, Category::Query, None) && !wants(&options, Category::Auth, None));
        assert!(!wants(&options, Category::Ddl, Some("tool")));
        let of_ann = AuditLoggingOptions { included_users: listed(&["ann"]), ..options };
        assert!(wants(&of_ann, Category::Ddl, Some("ann")) && !wants(&of_ann, Category::Ddl, Some("bob")));
        assert!(!wants(&of_ann, Category::Ddl, None));
    }
}
