//! Encoding of rows, headers, mutations, reads and responses in format version 1. Each module describes its bytes, in the
//! notation of docs/FORMATS.md.
//!
//! Decoding checks every length before use, and slices the source instead of copying values. Invalid bytes cause an
//! error, never a panic or a large allocation.

mod narrowing;
pub(crate) mod partition;
mod range_read;
pub(crate) mod read;
#[doc(hidden)]
pub mod row;
mod stored;
mod supersede;
#[doc(hidden)]
pub mod wire;

#[doc(hidden)]
pub use {partition::put_header, row::put_row, stored::*};

use thiserror::Error;

/// The version of the format, and first byte of every encoding.
pub const FORMAT_VERSION: u8 = 1;

/// A decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FormatError {
    /// The data is incomplete.
    #[error("encoded data ends too early")]
    Truncated,
    /// The data has another format version.
    #[error("encoded data has format version {0}, this is version {FORMAT_VERSION}")]
    Version(u8),
    /// A value is invalid or out of order.
    #[error("encoded data is malformed: {0}")]
    Malformed(&'static str),
    /// A merged value contains fragments that could not be decoded. They are kept beside the others.
    #[error("stored data holds {0} undecodable fragments")]
    Damaged(usize),
}
