//! CQL values as Rust values, decoded from and encoded to the wire format.

mod decimal;
mod decode;
mod duration;
mod encode;
mod float;
mod format;
mod inet;
mod json;
mod moment;

use std::net::IpAddr;

use bytes::Bytes;
use num_bigint::BigInt;
use thiserror::Error;
use uuid::Uuid;

use crate::literal::LiteralKind;

pub use decimal::Decimal;
pub use duration::Duration;
pub use float::float_text;
pub use inet::inet_text;
pub use moment::FloorError;

/// Why text or bytes are not a value of a type.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ValueError {
    /// Malformed text or bytes. Worded as Cassandra does.
    #[error("{0}")]
    Invalid(String),
    /// A literal of the wrong kind for the type, such as a string for an `int`.
    #[error("Invalid {kind} constant ({text}) for type {ty}")]
    WrongKind {
        /// Kind of the literal.
        kind: LiteralKind,
        /// The literal as written in the statement.
        text: String,
        /// The type, in CQL.
        ty: String,
    },
    /// A value without a place in CQL's order: a duration, a counter, or the empty value of a type with a fixed length.
    #[error("{0}")]
    Unordered(String),
}

impl ValueError {
    /// The error message with the name of the column (or of `[limit]` and the like) that the literal was for: `Invalid
    /// INTEGER constant (5) for "c" of type text`.
    pub fn message_for(&self, column: &str) -> String {
        match self {
            ValueError::WrongKind { kind, text, ty } => {
                format!("Invalid {kind} constant ({text}) for \"{column}\" of type {ty}")
            }
            other => other.to_string(),
        }
    }
}

/// A CQL value. See [`Value::encode`] for how values fit types: an `i32`, for instance, can be written to a `bigint`
/// column.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Null. Written to a column, it deletes the value.
    Null,
    /// A bound value that leaves the column unchanged.
    Unset,
    /// The "empty value" of zero bytes, which Cassandra allows for most types, such as `int`.
    Empty,
    /// `text` or `ascii`.
    Text(String),
    /// `blob`, or the bytes of a custom type.
    Blob(Bytes),
    /// `boolean`.
    Boolean(bool),
    /// `tinyint`.
    TinyInt(i8),
    /// `smallint`.
    SmallInt(i16),
    /// `int`.
    Int(i32),
    /// `bigint`.
    BigInt(i64),
    /// `counter`.
    Counter(i64),
    /// `varint`.
    Varint(BigInt),
    /// `decimal`.
    Decimal(Decimal),
    /// `float`.
    Float(f32),
    /// `double`.
    Double(f64),
    /// `date`: days, where 1970-01-01 is 2^31.
    Date(u32),
    /// `time`: nanoseconds since midnight.
    Time(i64),
    /// `timestamp`: milliseconds since 1970.
    Timestamp(i64),
    /// `duration`.
    Duration(Duration),
    /// `uuid` or `timeuuid`.
    Uuid(Uuid),
    /// `inet`.
    Inet(IpAddr),
    /// `list`.
    List(Vec<Value>),
    /// `set`.
    Set(Vec<Value>),
    /// `map`: keys and values, in the order of the keys.
    Map(Vec<(Value, Value)>),
    /// `tuple`: its fields, which may be null.
    Tuple(Vec<Value>),
    /// A user-defined type: names and values of its fields.
    Udt(Vec<(String, Value)>),
    /// `vector`.
    Vector(Vec<Value>),
}

macro_rules! from {
    ($($from:ty => $variant:ident),+ $(,)?) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Value::$variant(value.into())
            }
        }
    )+};
}
from!(&str => Text, String => Text, bool => Boolean, i8 => TinyInt, i16 => SmallInt, i32 => Int, i64 => BigInt,
    f32 => Float, f64 => Double, Uuid => Uuid, IpAddr => Inet, Bytes => Blob, Vec<u8> => Blob, BigInt => Varint,
    Decimal => Decimal, Duration => Duration);

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Value::Null, Into::into)
    }
}
