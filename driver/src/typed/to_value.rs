//! Conversion of Rust types to CQL values.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use num_bigint::BigInt;
use starling_cql_lite::value::{Decimal, Duration, Value, ValueError};
use uuid::Uuid;

/// A Rust type that can be bound to a marker: those of [`FromValue`](crate::FromValue), slices, `str` and references.
///
/// An integer fits any integer column in whose range it lies. A `Vec` fits a list, a set and a vector; `Vec<u8>` is a blob.
/// `None` is null, and [`MaybeUnset::Unset`] leaves a column unchanged. `#[derive(ToValue)]` turns a struct into a user-defined
/// type, and a struct with one unnamed field into that field.
pub trait ToValue {
    /// Converts to a CQL value.
    ///
    /// # Errors
    /// If CQL has no such value.
    fn to_value(&self) -> Result<Value, ValueError>;
}

pub(super) fn out_of_range(value: &dyn std::fmt::Debug, cql_type: &str) -> ValueError {
    ValueError::Invalid(format!("{value:?} is outside the range of {cql_type}"))
}

macro_rules! by_clone {
    ($($rust:ty),+) => {$(
        impl ToValue for $rust {
            fn to_value(&self) -> Result<Value, ValueError> {
                Ok(self.clone().into())
            }
        }
    )+};
}
by_clone!(Value, String, bool, i8, i16, i32, i64, f32, f64, Uuid, IpAddr, Bytes, Vec<u8>, BigInt, Decimal, Duration);

// `u8` is left out, so that `Vec<u8>` can be a blob.
macro_rules! unsigned {
    ($($rust:ty),+) => {$(
        impl ToValue for $rust {
            fn to_value(&self) -> Result<Value, ValueError> {
                Ok(i64::try_from(*self).map_or_else(|_| Value::Varint((*self).into()), Value::BigInt))
            }
        }
    )+};
}
unsigned!(u16, u32, u64, usize);

impl ToValue for str {
    fn to_value(&self) -> Result<Value, ValueError> {
        Ok(self.into())
    }
}

impl ToValue for [u8] {
    fn to_value(&self) -> Result<Value, ValueError> {
        Ok(Value::Blob(Bytes::copy_from_slice(self)))
    }
}

impl<const N: usize> ToValue for [u8; N] {
    fn to_value(&self) -> Result<Value, ValueError> {
        self[..].to_value()
    }
}

/// Rounds down to milliseconds.
impl ToValue for SystemTime {
    fn to_value(&self) -> Result<Value, ValueError> {
        let milliseconds = match self.duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_millis()),
            Err(before) => i64::try_from(before.duration().as_nanos().div_ceil(1_000_000)).map(|distance| -distance),
        };
        milliseconds.map(Value::Timestamp).map_err(|_| out_of_range(self, "timestamp"))
    }
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Result<Value, ValueError> {
        self.as_ref().map_or(Ok(Value::Null), T::to_value)
    }
}

/// A value for a bind marker that can leave its column unchanged. A bound `None` deletes the column's value instead, and writes
/// a tombstone. An `Option` converts into this type, with `None` as [`MaybeUnset::Unset`].
///
/// ```no_run
#[doc = include_str!("../../examples/documented/unset.rs")]
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MaybeUnset<T> {
    /// Writes this value. `Set(None)` writes null.
    Set(T),
    /// Writes nothing. A key, and an element of a collection, cannot be unset.
    #[default]
    Unset,
}

impl<T> From<Option<T>> for MaybeUnset<T> {
    fn from(value: Option<T>) -> Self {
        value.map_or(MaybeUnset::Unset, MaybeUnset::Set)
    }
}

impl<T: ToValue> ToValue for MaybeUnset<T> {
    fn to_value(&self) -> Result<Value, ValueError> {
        match self {
            MaybeUnset::Set(value) => value.to_value(),
            MaybeUnset::Unset => Ok(Value::Unset),
        }
    }
}

macro_rules! pointers {
    ($([$($bounds:tt)*] $pointer:ty),+) => {$(
        impl<T: ToValue + ?Sized + $($bounds)*> ToValue for $pointer {
            fn to_value(&self) -> Result<Value, ValueError> {
                T::to_value(self)
            }
        }
    )+};
}
pointers!([] &T, [] Box<T>, [] Arc<T>, [ToOwned] Cow<'_, T>);

macro_rules! sequences {
    ($([$($parameters:tt)*] $sequence:ty: $variant:ident),+ $(,)?) => {$(
        impl<T: ToValue, $($parameters)*> ToValue for $sequence {
            fn to_value(&self) -> Result<Value, ValueError> {
                self.iter().map(T::to_value).collect::<Result<_, _>>().map(Value::$variant)
            }
        }
    )+};
}
sequences!([] [T]: List, [const N: usize] [T; N]: List, [] Vec<T>: List, [] BTreeSet<T>: Set, [S] HashSet<T, S>: Set);

macro_rules! maps {
    ($([$($parameters:tt)*] $map:ty),+) => {$(
        impl<K: ToValue, V: ToValue, $($parameters)*> ToValue for $map {
            fn to_value(&self) -> Result<Value, ValueError> {
                let entries = self.iter().map(|(key, value)| Ok((key.to_value()?, value.to_value()?)));
                entries.collect::<Result<_, ValueError>>().map(Value::Map)
            }
        }
    )+};
}
maps!([] BTreeMap<K, V>, [S] HashMap<K, V, S>);

macro_rules! tuple {
    ($($element:ident $index:tt,)+) => {
        impl<$($element: ToValue),+> ToValue for ($($element,)+) {
            fn to_value(&self) -> Result<Value, ValueError> {
                Ok(Value::Tuple(vec![$(self.$index.to_value()?),+]))
            }
        }
    };
}
super::for_tuples!(tuple);
