//! Service levels: the shares, the timeout and the rate limit of the roles that a level is attached to.

mod change;
mod listing;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starling_cql_lite::protocol::error::CqlError;

use super::Roles;
pub use change::{summary, warnings};
pub use listing::LevelListing;

/// The default and the maximum of `shares`.
pub const SHARES_MAX: u32 = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLevel {
    shares: Option<u32>,
    timeout_ms: Option<u32>,
    requests_per_s_max: Option<u32>,
    /// It has no effect.
    workload_type: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLevels {
    pub(super) by_name: BTreeMap<String, ServiceLevel>,
    /// The names of the attached levels, by role.
    pub(super) attached: BTreeMap<String, String>,
}

/// The options that hold for a role, each with the name of the level that it comes from.
pub struct EffectiveLevel<'a> {
    pub shares: Option<(u32, &'a str)>,
    pub timeout_ms: Option<(u32, &'a str)>,
    pub requests_per_s_max: Option<(u32, &'a str)>,
    workload_type: Option<(&'a str, &'a str)>,
}

impl ServiceLevels {
    /// The lowest value of each option among the levels of a role and of the roles that were granted to it.
    pub fn effective(&self, roles: &Roles, role: &str) -> EffectiveLevel<'_> {
        let names = roles.closure(role).into_keys().filter_map(|role| self.attached.get(role));
        let levels: Vec<_> = names.filter_map(|name| Some((self.by_name.get(name)?, name.as_str()))).collect();
        let lowest = |option: fn(&ServiceLevel) -> Option<u32>| {
            levels.iter().filter_map(|(level, name)| Some((option(level)?, *name))).min()
        };
        EffectiveLevel {
            shares: lowest(|level| Some(level.shares.unwrap_or(SHARES_MAX))),
            timeout_ms: lowest(|level| level.timeout_ms),
            requests_per_s_max: lowest(|level| level.requests_per_s_max),
            workload_type: levels
                .iter()
                .filter_map(|(level, name)| Some((level.workload_type.as_deref()?, *name)))
                .min(),
        }
    }

    pub fn longest_timeout_ms(&self) -> Option<u32> {
        self.by_name.values().filter_map(|level| level.timeout_ms).max()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Adds the levels of a snapshot, and their attachments to the roles that are not among the `existing` ones. An existing level stays as it is.
    #[must_use]
    pub fn with_restored(&self, saved: &ServiceLevels, existing: &Roles) -> ServiceLevels {
        let mut next = saved.clone();
        next.attached.retain(|role, _| existing.get(role).is_none());
        next.attached.extend(self.attached.clone());
        next.by_name.extend(self.by_name.clone());
        next
    }
}

fn unknown_level(name: &str) -> CqlError {
    CqlError::Invalid(format!("Service level {name} doesn't exist"))
}

fn check_role(roles: &Roles, name: &str) -> Result<(), CqlError> {
    roles.get(name).map(drop).ok_or_else(|| CqlError::Invalid(format!("Role {name} doesn't exist")))
}
