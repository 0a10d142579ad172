//! The outcome of a transaction.

use crate::{DriverError, QueryResult};

/// The outcome of `BEGIN TRANSACTION ... COMMIT TRANSACTION`; from [`Query::transaction`](crate::Query::transaction).
///
/// The node reports whether the transaction's `IF` held, also in its answer to a retry. It does not report which part of the
/// condition has failed, or whether a write has changed a value: `balance += 5` leaves a null as it is. Select what you need
/// to know, and read it with [`QueryResult::rows_as`]. The rows have the values from before the transaction.
///
/// ```no_run
#[doc = include_str!("../../examples/transfer.rs")]
/// ```
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the transaction may not have been applied"]
pub enum TransactionOutcome {
    /// The condition held or there was none, and all writes were made.
    Applied(QueryResult),
    /// The condition did not hold, and nothing was written.
    NotApplied(QueryResult),
    /// The transaction has run, but the server does not report whether the condition held. Cassandra and Starling before 0.1.6
    /// answer like this. The rows are the only evidence.
    Unreported(QueryResult),
    /// All writes may have been made, or may still be made. The driver has retried until the request's time limit, unless
    /// request ids are off or the server has none. If you have [chosen the id](crate::Session::with_request_id), you can find out
    /// by repeating the transaction with that id within 10 minutes.
    Unknown(DriverError),
}

impl TransactionOutcome {
    /// Interprets the answer to a transaction.
    ///
    /// # Errors
    /// The request's error, if the request has written nothing.
    pub fn of(answer: Result<QueryResult, DriverError>) -> Result<TransactionOutcome, DriverError> {
        match answer {
            Ok(result) => Ok(match result.is_applied {
                Some(true) => TransactionOutcome::Applied(result),
                Some(false) => TransactionOutcome::NotApplied(result),
                None => TransactionOutcome::Unreported(result),
            }),
            Err(error) if error.is_outcome_unknown() => Ok(TransactionOutcome::Unknown(error)),
            Err(error) => Err(error),
        }
    }
}
