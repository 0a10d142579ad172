//! Errors of statement planning, with Cassandra's wording.

use starling_cql_lite::protocol::error::CqlError;

/// An InvalidRequest (0x2200) error.
pub(crate) fn invalid(message: impl Into<String>) -> CqlError {
    CqlError::Invalid(message.into())
}

/// The error for a CQL feature that this server does not support.
pub(crate) fn unsupported(what: impl std::fmt::Display) -> CqlError {
    invalid(format!("{what} is not supported yet"))
}

/// The error for a SELECT that needs ALLOW FILTERING.
pub(crate) fn requires_filtering() -> CqlError {
    invalid(
        "Cannot execute this query as it might involve data filtering and thus may have unpredictable \
         performance. If you want to execute this query despite the performance unpredictability, use \
         ALLOW FILTERING",
    )
}

/// The error for a column that the table does not have.
pub(crate) fn undefined_column(column: &str, keyspace: &str, table: &str) -> CqlError {
    invalid(format!("Undefined column name {column} in table {keyspace}.{table}"))
}
