//! Limits the memory of computed values. A short expression can copy a large value many times, or double a value at each level.

use std::cell::Cell;

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;

use crate::plan::errors::invalid;

/// Maximum size of the computed values that exist at one time for a statement's terms, or for one result row, in bytes.
const HELD_BYTES_MAX: usize = 64 << 20;

/// The size of the results so far, and of the operands that wait for their operation.
#[derive(Debug, Default)]
pub(crate) struct BuiltBytes(Cell<usize>);

impl BuiltBytes {
    /// Computes a value and counts it in place of its operands, which `build` has counted and dropped.
    pub fn count(&self, build: impl FnOnce() -> Result<Option<Bytes>, CqlError>) -> Result<Option<Bytes>, CqlError> {
        let before = self.0.get();
        let value = build()?;
        self.0.set(before + value.as_ref().map_or(0, Bytes::len));
        if self.0.get() > HELD_BYTES_MAX {
            return Err(invalid(format!("The statement would compute more than {HELD_BYTES_MAX} bytes at once")));
        }
        Ok(value)
    }
}
