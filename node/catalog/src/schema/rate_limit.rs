//! The table option `per_partition_rate_limit`.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::CqlError;

use super::TableOptions;
use super::error::config;

pub const OPTION: &str = "per_partition_rate_limit";
pub const READS: &str = "max_reads_per_second";
pub const WRITES: &str = "max_writes_per_second";
/// The highest rate limit, also for a role.
pub(crate) const PER_S_MAX: u32 = 1_000_000_000;

/// The requests per second that each partition of a table may get.
#[derive(Clone, Copy, Debug)]
pub struct PartitionRateLimit {
    pub reads: Option<u32>,
    pub writes: Option<u32>,
}

impl PartitionRateLimit {
    pub fn of(options: &TableOptions) -> Option<Self> {
        let value = options.texts.contains_key(OPTION).then(|| options.text_value(OPTION))?;
        let limit = |name: &str| value.as_map(OPTION).ok()?.get(name)?.parse().ok();
        Some(PartitionRateLimit { reads: limit(READS), writes: limit(WRITES) })
    }
}

pub(super) fn canonical(given: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, CqlError> {
    let entry = |(name, text): (&String, &String)| {
        let name = name.to_ascii_lowercase();
        match text.trim().parse() {
            _ if name != READS && name != WRITES => {
                Err(config(format!("Invalid {OPTION} sub-option '{name}': only '{READS}' and '{WRITES}' are allowed")))
            }
            Ok(limit @ 1..=PER_S_MAX) => Ok((name, limit.to_string())),
            _ => Err(config(format!("{name} must be a whole number from 1 to {PER_S_MAX} (got {text})"))),
        }
    };
    given.iter().map(entry).collect()
}
