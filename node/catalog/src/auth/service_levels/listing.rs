//! The answers to the LIST statements about service levels.

use bytes::Bytes;
use starling_cql_lite::ast::Permission;
use starling_cql_lite::ast::service_level::LevelList;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::Duration;

use super::{SHARES_MAX, ServiceLevels, check_role, unknown_level};
use crate::auth::{Grants, Resource, Roles};
use crate::system::wire::{int, text};

pub struct LevelListing {
    pub columns: Vec<(&'static str, CqlType)>,
    /// The values in wire format, row after row.
    pub cells: Vec<Option<Bytes>>,
}

impl ServiceLevels {
    /// Answers a LIST statement. The `reader` sees all levels, but only the roles that LIST ROLES would show.
    ///
    /// # Errors
    /// `Unauthorized` for another role; `Invalid` for unknown names.
    pub fn list(&self, list: &LevelList, roles: &Roles, reader: &Grants) -> Result<LevelListing, CqlError> {
        let sees_all = reader.check(Permission::Describe, &Resource::AllRoles).is_ok();
        let sees = |role: &String| sees_all || reader.roles.contains(role);
        if let LevelList::Attached(Some(role)) | LevelList::Effective(role) = list {
            if !sees(role) {
                return Err(CqlError::Unauthorized(format!(
                    "You are not authorized to view the service level of {role}"
                )));
            }
            check_role(roles, role)?;
        }
        Ok(match list {
            LevelList::Levels(Some(name)) if !self.by_name.contains_key(name) => return Err(unknown_level(name)),
            LevelList::Levels(wanted) => self.list_levels(wanted.as_ref()),
            LevelList::Attached(wanted) => {
                let is_wanted = |role: &String| wanted.as_ref().map_or_else(|| sees(role), |wanted| wanted == role);
                let rows = self.attached.iter().filter(|(role, _)| is_wanted(role));
                let cells = rows.flat_map(|(role, level)| [Some(text(role)), Some(text(level))]).collect();
                LevelListing { columns: vec![("role", CqlType::Text), ("service_level", CqlType::Text)], cells }
            }
            LevelList::Effective(role) => self.list_effective(roles, role),
        })
    }

    fn list_levels(&self, wanted: Option<&String>) -> LevelListing {
        let levels = self.by_name.iter().filter(|(name, _)| wanted.is_none_or(|wanted| wanted == *name));
        let cells = levels.flat_map(|(name, level)| {
            [
                Some(text(name)),
                level.timeout_ms.and_then(duration),
                level.workload_type.as_deref().map(text),
                Some(int(level.shares.unwrap_or(SHARES_MAX))),
                level.requests_per_s_max.map(int),
            ]
        });
        let columns = vec![
            ("service_level", CqlType::Text),
            ("timeout", CqlType::Duration),
            ("workload_type", CqlType::Text),
            ("shares", CqlType::Int),
            ("max_requests_per_second", CqlType::Int),
        ];
        LevelListing { columns, cells: cells.collect() }
    }

    fn list_effective(&self, roles: &Roles, role: &str) -> LevelListing {
        let effective = self.effective(roles, role);
        let timeout = |ms: u32| if ms.is_multiple_of(1_000) { format!("{}s", ms / 1_000) } else { format!("{ms}ms") };
        let options = [
            ("workload_type", effective.workload_type.map(|(kind, level)| (kind.to_owned(), level))),
            ("timeout", effective.timeout_ms.map(|(ms, level)| (timeout(ms), level))),
            ("shares", effective.shares.map(|(shares, level)| (shares.to_string(), level))),
            ("max_requests_per_second", effective.requests_per_s_max.map(|(rate, level)| (rate.to_string(), level))),
        ];
        let cells = options.into_iter().flat_map(|(option, given)| {
            let (value, level) = given.unzip();
            let value = value.or_else(|| (option == "shares").then(|| SHARES_MAX.to_string()));
            [Some(option), level, value.as_deref()].map(|cell| cell.map(text))
        });
        let columns = ["service_level_option", "effective_service_level", "value"].map(|name| (name, CqlType::Text));
        LevelListing { columns: columns.into(), cells: cells.collect() }
    }
}

fn duration(ms: u32) -> Option<Bytes> {
    let mut wire = Vec::new();
    Duration { months: 0, days: 0, nanos: i64::from(ms) * 1_000_000 }.encode(&mut wire).ok()?;
    Some(wire.into())
}
