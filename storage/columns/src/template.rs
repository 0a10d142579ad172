//! A stored value is a sequence of templates, each with constant bytes and then a [`Step`]. That sequence is the row's *shape*.

use crate::BLOCK_BYTES_MAX;
use crate::bits::{BitReader, BitWriter, unzigzag, zigzag};

/// Maximum number of templates in a block, and so of columns.
pub(crate) const TEMPLATES_MAX: usize = 1_024;
/// Maximum number of columns that make up a key.
pub(crate) const KEY_COLUMNS_MAX: usize = 16;

/// The variable part after the constant bytes of a template. `C` identifies a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step<C> {
    /// The next number of a column, as a signed varint.
    Number(C),
    /// The next number of a column is a distance from the value's first [`Step::Number`], which is the row's timestamp.
    Near(C, Unit),
    /// The next string of a column, after its length.
    Sized(C),
    /// The next string of a column.
    Raw(C),
    /// The bytes at this offset in the same value, with this length.
    Repeat(usize, usize),
}

/// How a time near the row's timestamp is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unit {
    Microseconds,
    Seconds,
    UnsignedMicroseconds,
}

impl Unit {
    pub const ALL: [Unit; 3] = [Unit::Microseconds, Unit::Seconds, Unit::UnsignedMicroseconds];

    pub fn to_distance(self, varint: u64, timestamp_us: i64) -> i64 {
        match self {
            Unit::Microseconds => unzigzag(varint).wrapping_sub(timestamp_us),
            Unit::Seconds => unzigzag(varint).wrapping_sub(timestamp_us / 1_000_000),
            Unit::UnsignedMicroseconds => varint.cast_signed().wrapping_sub(timestamp_us),
        }
    }

    pub fn to_varint(self, distance: i64, timestamp_us: i64) -> u64 {
        match self {
            Unit::Microseconds => zigzag(distance.wrapping_add(timestamp_us)),
            Unit::Seconds => zigzag(distance.wrapping_add(timestamp_us / 1_000_000)),
            Unit::UnsignedMicroseconds => distance.wrapping_add(timestamp_us).cast_unsigned(),
        }
    }
}

impl Step<usize> {
    pub fn put(self, bits: &mut BitWriter) {
        let (kind, first, second) = match self {
            Step::Number(column) => (0, column, None),
            Step::Sized(column) => (1, column, None),
            Step::Raw(column) => (2, column, None),
            Step::Repeat(offset, length) => (3, offset, Some(length)),
            Step::Near(column, unit) => (4 + unit as u64, column, None),
        };
        bits.put(kind, 3);
        [first].into_iter().chain(second).for_each(|number| bits.put_small(number));
    }

    pub fn take(bits: &mut BitReader<'_>) -> Option<Self> {
        Some(match (bits.take(3), bits.take_small(BLOCK_BYTES_MAX)?) {
            (0, column) => Step::Number(column),
            (1, column) => Step::Sized(column),
            (2, column) => Step::Raw(column),
            (3, offset) => Step::Repeat(offset, bits.take_small(BLOCK_BYTES_MAX)?),
            (kind, column) => Step::Near(column, *Unit::ALL.get(kind as usize - 4)?),
        })
    }
}
