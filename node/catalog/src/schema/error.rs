//! Errors of schema statements.

use starling_cql_lite::protocol::error::CqlError;

/// `Invalid` (0x2200).
pub fn invalid(message: impl Into<String>) -> CqlError {
    CqlError::Invalid(message.into())
}

/// `Config` (0x2300).
pub fn config(message: impl Into<String>) -> CqlError {
    CqlError::Config(message.into())
}

/// `Syntax` (0x2000).
pub fn syntax(message: impl Into<String>) -> CqlError {
    CqlError::Syntax(message.into())
}

/// `Unauthorized` (0x2100), for changes of a system keyspace.
pub fn not_modifiable(keyspace: &str) -> CqlError {
    CqlError::Unauthorized(format!("{keyspace} keyspace is not user-modifiable."))
}

/// `Invalid` (0x2200), for CQL features that are not supported yet.
pub fn not_supported(what: &str) -> CqlError {
    invalid(format!("{what} is not supported yet"))
}

/// `AlreadyExists` (0x2400) for a keyspace.
pub fn keyspace_exists(keyspace: &str) -> CqlError {
    CqlError::AlreadyExists {
        keyspace: keyspace.to_owned(),
        table: String::new(),
        message: format!("Cannot add existing keyspace \"{keyspace}\""),
    }
}

/// `AlreadyExists` (0x2400) for a table.
pub fn table_exists(keyspace: &str, table: &str) -> CqlError {
    CqlError::AlreadyExists {
        keyspace: keyspace.to_owned(),
        table: table.to_owned(),
        message: format!("Cannot add already existing table \"{table}\" to keyspace \"{keyspace}\""),
    }
}

/// The error for an option that Cassandra 5.0 does not have. It has advice for the options of other versions and of ScyllaDB.
pub(super) fn unknown_property(name: &str) -> CqlError {
    let origin = match name {
        "dclocal_read_repair_chance" | "read_repair_chance" => "Cassandra 3",
        "auto_repair" | "fast_path" | "transactional_migration_from" => "Cassandra 6",
        "paxos_grace_seconds" | "tablets" | "tombstone_gc" => "ScyllaDB",
        _ => return syntax(format!("Unknown property '{name}'")),
    };
    syntax(format!("Unknown property '{name}'. It is an option of {origin}, and can be left out"))
}
