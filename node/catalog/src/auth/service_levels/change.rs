//! Computes the next service levels from a statement.

use starling_cql_lite::ast::service_level::{LevelChange, LevelOptions};
use starling_cql_lite::literal::parse_duration;
use starling_cql_lite::protocol::error::CqlError;

use super::{SHARES_MAX, ServiceLevel, ServiceLevels, check_role, unknown_level};
use crate::auth::Roles;
use crate::schema::rate_limit::PER_S_MAX;

const LEVELS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 256;
const TIMEOUT_MS_MAX: u32 = 600_000;

/// Describes a statement for people who read the log.
pub fn summary(change: &LevelChange) -> String {
    match change {
        LevelChange::Create { name, .. } => format!("CREATE SERVICE LEVEL {name}"),
        LevelChange::Alter { name, .. } => format!("ALTER SERVICE LEVEL {name}"),
        LevelChange::Drop { name, .. } => format!("DROP SERVICE LEVEL {name}"),
        LevelChange::Attach { name, role } => format!("ATTACH SERVICE LEVEL {name} to {role}"),
        LevelChange::Detach { role } => format!("DETACH SERVICE LEVEL from {role}"),
    }
}

/// The warnings for options that have less effect than their names suggest.
pub fn warnings(change: &LevelChange, write_timeout_ms: u64) -> Vec<String> {
    let (LevelChange::Create { options, .. } | LevelChange::Alter { options, .. }) = change else { return Vec::new() };
    let given = ServiceLevel::default().with(options).unwrap_or_default();
    let workload = given.workload_type.map(|_| "The option workload_type is stored but has no effect".to_owned());
    let timeout = given.timeout_ms.filter(|timeout_ms| u64::from(*timeout_ms) > write_timeout_ms).map(|_| {
        format!(
            "This timeout holds for reads. Writes still time out after write_request_timeout ({write_timeout_ms} ms)"
        )
    });
    workload.into_iter().chain(timeout).collect()
}

impl ServiceLevels {
    /// The levels after a statement of the role `actor`.
    ///
    /// # Errors
    /// `Unauthorized` unless that is a superuser; `Invalid` for unknown names and bad values.
    pub fn after(&self, change: &LevelChange, roles: &Roles, actor: &str) -> Result<ServiceLevels, CqlError> {
        if !roles.is_superuser(actor) {
            return Err(CqlError::Unauthorized("Only superusers can change service levels".into()));
        }
        let existing = |name: &str| self.by_name.get(name).ok_or_else(|| unknown_level(name));
        let mut next = self.clone();
        match change {
            LevelChange::Create { name, if_not_exists, options } => {
                let level = ServiceLevel::default().with(options)?;
                if !(*if_not_exists && existing(name).is_ok()) {
                    self.check_new_name(name).map_err(CqlError::Invalid)?;
                    next.by_name.insert(name.clone(), level);
                }
            }
            LevelChange::Alter { name, options } => {
                _ = next.by_name.insert(name.clone(), existing(name)?.with(options)?)
            }
            LevelChange::Drop { name, if_exists } => {
                if next.by_name.remove(name).is_none() && !if_exists {
                    return Err(unknown_level(name));
                }
                next.attached.retain(|_, level| level != name);
            }
            LevelChange::Attach { name, role } => {
                existing(name).and_then(|_| check_role(roles, role))?;
                next.attached.insert(role.clone(), name.clone());
            }
            LevelChange::Detach { role } => {
                check_role(roles, role)?;
                next.attached.remove(role);
            }
        }
        Ok(next)
    }

    fn check_new_name(&self, name: &str) -> Result<(), String> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            Err(format!("The name of a service level must have 1 to {NAME_BYTES_MAX} bytes, and no control characters"))
        } else if self.by_name.contains_key(name) {
            Err(format!("Service level {name} already exists"))
        } else if self.by_name.len() >= LEVELS_MAX {
            Err(format!("A cluster can have at most {LEVELS_MAX} service levels"))
        } else {
            Ok(())
        }
    }
}

impl ServiceLevel {
    fn with(&self, options: &LevelOptions) -> Result<ServiceLevel, CqlError> {
        let mut level = self.clone();
        for (name, value) in options {
            let text = value.as_ref().map(|constant| constant.text.as_str());
            let wrong = |wanted: &str| CqlError::Invalid(format!("{name} must be {wanted}, or NULL"));
            let number = |max: u32| {
                let number = text.map(|text| text.parse().ok().filter(|number| (1..=max).contains(number)).ok_or(()));
                number.transpose().map_err(|()| wrong(&format!("a whole number from 1 to {max}")))
            };
            match name.as_str() {
                "shares" => level.shares = number(SHARES_MAX)?,
                "max_requests_per_second" => level.requests_per_s_max = number(PER_S_MAX)?,
                "timeout" => {
                    let wrong = || wrong("whole milliseconds from 1ms to 10m with their unit, such as 500ms");
                    level.timeout_ms = text.map(|text| timeout_ms(text).ok_or_else(wrong)).transpose()?;
                }
                "workload_type" => {
                    level.workload_type = text.map(str::to_ascii_lowercase).filter(|text| text != "unspecified");
                    if !matches!(level.workload_type.as_deref(), None | Some("batch" | "interactive")) {
                        return Err(wrong("'interactive', 'batch', 'unspecified'"));
                    }
                }
                _ => {
                    return Err(CqlError::Syntax(format!(
                        "Unknown property '{name}': a service level has shares, timeout, max_requests_per_second and workload_type"
                    )));
                }
            }
        }
        Ok(level)
    }
}

fn timeout_ms(text: &str) -> Option<u32> {
    let duration =
        parse_duration(text).ok().filter(|it| it.months == 0 && it.days == 0 && it.nanos % 1_000_000 == 0)?;
    u32::try_from(duration.nanos / 1_000_000).ok().filter(|timeout_ms| (1..=TIMEOUT_MS_MAX).contains(timeout_ms))
}
