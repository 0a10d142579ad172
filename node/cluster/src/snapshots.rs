//! Snapshots of the whole cluster.
//!
//! A snapshot is an entry of the log. Each node keeps a checkpoint of its data before it adopts the entry, and the snapshot
//! is there when all live nodes have theirs. What was acknowledged before it was asked for is in as many checkpoints as its
//! consistency level says, and what is begun after it is there is in none.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use starling_catalog::schema::{Schema, Table};
use starling_ring::HostId;
use starling_storage::model::TableId;

use super::LogPosition;

/// Maximum number of snapshots that are kept at a time.
pub const SNAPSHOTS_MAX: usize = 1_000;
/// Maximum length of a snapshot's name.
const NAME_LENGTH_MAX: usize = 100;
/// Maximum length of a location.
const LOCATION_LENGTH_MAX: usize = 1_000;
/// Maximum number of keyspaces and tables that a snapshot names.
const NAMED_MAX: usize = 100;
/// Kinds of URLs that name a place in an object store.
const SCHEMES: [&str; 6] = ["s3", "gs", "az", "abfs", "abfss", "file"];

/// A snapshot of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSnapshot {
    /// Its name, unique among those that are kept.
    pub name: String,
    /// The entry that separates what is in it from what is not.
    pub position: LogPosition,
    /// When it was made, in milliseconds since 1970, by the proposer's clock; shown to people only.
    pub at_ms: i64,
    /// Where all members store their parts, if not with themselves alone.
    pub to: Option<String>,
    /// The keyspaces and tables (`keyspace.table`) that are in it; none: all.
    pub of: Vec<String>,
    /// The members that have done so.
    pub stored: BTreeSet<HostId>,
}

impl ClusterSnapshot {
    /// The place of this snapshot at such a location.
    pub fn place(&self, location: &str) -> String {
        place_of(location, &self.name)
    }
}

/// The place of a snapshot at a location.
pub fn place_of(location: &str, name: &str) -> String {
    format!("{}/{name}", location.trim_end_matches('/'))
}

/// A snapshot that is to be taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSnapshot {
    /// Its name.
    pub name: String,
    /// Where all members store their parts, if not with themselves alone.
    pub to: Option<String>,
    /// The keyspaces and tables (`keyspace.table`) that are to be in it; none: all.
    pub of: Vec<String>,
}

impl NewSnapshot {
    /// # Errors
    /// Says what is wrong with it.
    pub(super) fn check(&self, schema: &Schema) -> Result<(), String> {
        check_name(&self.name)?;
        self.to.as_deref().map_or(Ok(()), check_location)?;
        if self.of.len() > NAMED_MAX {
            return Err(format!(
                "a snapshot names at most {NAMED_MAX} keyspaces and tables; without a name it has all"
            ));
        }
        match self.of.iter().find(|name| tables_of(schema, std::slice::from_ref(*name)).is_empty()) {
            Some(name) => Err(format!("there is no table {name}, nor a keyspace of that name with tables")),
            None => Ok(()),
        }
    }
}

/// The users' tables that keyspaces and tables (`keyspace.table`) name.
pub fn tables_of(schema: &Schema, names: &[String]) -> Vec<TableId> {
    let is_named = |table: &Table| {
        names.iter().any(|name| match name.split_once('.') {
            Some((keyspace, name)) => table.keyspace == keyspace && table.name == name,
            None => table.keyspace == *name,
        })
    };
    schema.tables().filter(|table| is_named(table)).map(|table| table.table.id).collect()
}

/// A member's part of a snapshot that is where it was to be stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPart {
    /// The snapshot.
    pub name: String,
    /// The member.
    pub host: HostId,
}

/// Checks a place outside the cluster: a folder, or the URL of an object store.
///
/// # Errors
/// Says what is wrong with it.
pub fn check_location(location: &str) -> Result<(), String> {
    if location.len() > LOCATION_LENGTH_MAX || location.chars().any(char::is_control) {
        return Err(format!("a location has at most {LOCATION_LENGTH_MAX} characters, and no control characters"));
    }
    if location.starts_with('/') {
        return Ok(());
    }
    match location.split_once("://") {
        Some((scheme, rest)) if SCHEMES.contains(&scheme) => {
            // All nodes keep the log, and its entries are shown.
            if rest.contains(['@', '?', '#']) {
                return Err("keys do not belong into a location: set them in the environment of each node".into());
            }
            Ok(())
        }
        _ => Err(format!(
            "a location is the absolute path of a folder that all nodes have, or a URL that begins with {}://",
            SCHEMES.join("://, ")
        )),
    }
}

/// Checks that a name can be that of a folder on any system.
///
/// # Errors
/// Says what is wrong with it.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_valid = !name.is_empty() && name.len() <= NAME_LENGTH_MAX && name.chars().all(is_allowed);
    if is_valid && !name.starts_with('.') {
        return Ok(());
    }
    Err(format!(
        "a snapshot's name has 1 to {NAME_LENGTH_MAX} letters, digits, hyphens, underscores and dots, and does not begin with \
         a dot"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_in_their_folder() {
        for name in ["nightly", "2026-12-22_20.15", "A"] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", ".", "..", ".x", "a/b", "a b", "\u{fc}", &"x".repeat(101)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn locations_have_no_secrets() {
        for location in
            ["/mnt/backup", "s3://bucket", "s3://bucket/a/b", "gs://b/x", "az://container/x", "file:///mnt/x"]
        {
            assert_eq!(check_location(location), Ok(()), "{location}");
        }
        let wrong = ["", "backup", "http://host/x", "s3:bucket", "s3://key:secret@bucket", "az://c/x?sig=1", "/a\nb"];
        for location in wrong {
            assert!(check_location(location).is_err(), "{location}");
        }
        assert_eq!(place_of("s3://bucket/", "nightly"), "s3://bucket/nightly");
    }
}
