//! Transactions: BEGIN TRANSACTION, and the plain writes and batches of transactional tables.
//!
//! Binding gives a [`BoundTransaction`], which knows its partitions. Each attempt at it runs a [`Reading`] of those partitions, and then
//! [evaluates](BoundTransaction::evaluate) the conditions, the result and the mutations. The coordinator makes that atomic.

mod bound;
mod evaluation;
mod overlap;
mod reading;
mod reference;
mod statement;

pub(crate) use bound::Write;
pub use bound::{BoundTransaction, MaskedUse, Participant};
pub use evaluation::Effects;
pub use reading::Reading;
pub(crate) use statement::TransactionPlan;

use starling_cql_lite::protocol::error::CqlError;

use super::errors::invalid;

/// Maximum number of partitions that a transaction reads or writes.
const PARTITIONS_MAX: usize = 100;
/// Maximum size of the mutations of a transaction over several partitions, in bytes. They are stored in one decision. The result
/// of any transaction that writes has the same limit, because it is stored with the request id.
const BYTES_MAX: usize = 4 << 20;
/// Maximum size of the result of a transaction that only reads, in bytes.
const READ_ONLY_BYTES_MAX: usize = 16 << 20;
/// A row is processed again for each LET that names it, and a collection for each reference to an element. This is the maximum for
/// each of the two sums, in bytes.
const PROCESSED_BYTES_MAX: usize = 32 << 20;

fn check_size(what: &str, size_bytes: usize, max: usize) -> Result<(), CqlError> {
    if size_bytes > max {
        return Err(invalid(format!(
            "Transaction too large: it {what} {size_bytes} bytes, and at most {max} are allowed. Nothing was written"
        )));
    }
    Ok(())
}
