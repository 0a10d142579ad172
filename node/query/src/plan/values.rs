//! Input of one execution: the values of the bind markers, the time, random bits and paging.

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;
use starling_ordering::time::Stamp;

use super::errors::invalid;
use super::expressions::built_bytes::BuiltBytes;
use super::variables::Variable;

/// Maximum size that named values may gain because several bind markers have the same name, in bytes.
const REPEATED_BYTES_MAX: usize = 32 << 20;

/// The value of one bind marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BoundValue {
    /// The CQL value null.
    Null,
    /// Not set: the column keeps its value.
    Unset,
    /// A value in wire format.
    Value(Bytes),
}

/// The values of all bind markers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BoundValues {
    /// By position of the markers.
    Positional(Vec<BoundValue>),
    /// By name of the marker or column.
    Named(Vec<(String, BoundValue)>),
}

impl BoundValues {
    /// An empty list of values.
    pub const NONE: BoundValues = BoundValues::Positional(Vec::new());

    /// The values by position of the markers.
    pub(crate) fn resolve(self, variables: &[Variable]) -> Result<Vec<BoundValue>, CqlError> {
        match self {
            BoundValues::Positional(values) if values.len() == variables.len() => Ok(values),
            BoundValues::Positional(values) => Err(invalid(format!(
                "Invalid amount of bind variables: there were {} markers(?) in CQL but {} bound variables",
                variables.len(),
                values.len()
            ))),
            BoundValues::Named(values) => by_names(&values, variables),
        }
    }
}

fn by_names(named: &[(String, BoundValue)], variables: &[Variable]) -> Result<Vec<BoundValue>, CqlError> {
    let values = variables.iter().map(|variable| by_name(named, variable)).collect::<Result<Vec<_>, _>>()?;
    let size = |value: &BoundValue| if let BoundValue::Value(bytes) = value { bytes.len() } else { 0 };
    let sent_bytes: usize = named.iter().map(|(_, value)| size(value)).sum();
    if values.iter().map(size).sum::<usize>() > sent_bytes + REPEATED_BYTES_MAX {
        return Err(invalid(format!("The statement repeats more than {REPEATED_BYTES_MAX} bytes of named values")));
    }
    Ok(values)
}

fn by_name(values: &[(String, BoundValue)], variable: &Variable) -> Result<BoundValue, CqlError> {
    values
        .iter()
        .find(|(name, _)| *name == variable.name)
        .map(|(_, value)| value.clone())
        .ok_or_else(|| invalid(format!("Missing value for bind variable {}", variable.name)))
}

/// Time, random bits and paging of one execution.
#[derive(Clone, Debug)]
pub struct BindContext {
    /// The coordinator's time in microseconds since 1970, which `now()` and similar functions use.
    pub now_us: i64,
    /// The present time for TTLs, in seconds since 1970: expiry is checked against it and counted from it.
    pub now_s: i64,
    /// The client's timestamp for writes without `USING TIMESTAMP`, in microseconds since 1970.
    pub client_timestamp_us: Option<i64>,
    /// The unique timestamp that the coordinator's hybrid logical clock has issued for a write, in microseconds since
    /// 1970. Used for writes without another timestamp, and for the positions of elements added to lists. 0 for reads.
    pub stamp: Stamp,
    /// Random bits, different for each execution, for `uuid()`, `now()` and the like.
    pub entropy: u128,
    /// Rows per page; `None` or 0 turns paging off.
    pub page_size: Option<u32>,
    /// Paging state of the previous page; `None` for the first page.
    pub paging_state: Option<Bytes>,
}

/// What terms are evaluated with.
#[derive(Debug)]
pub(crate) struct Environment<'a> {
    /// Values of the bind markers.
    pub values: &'a [BoundValue],
    /// See [`BindContext::now_us`].
    pub now_us: i64,
    /// See [`BindContext::stamp`].
    pub position_us: i64,
    /// See [`BindContext::entropy`].
    pub entropy: &'a Entropy,
    /// Memory of the values that the terms have computed.
    pub built: BuiltBytes,
}

impl<'a> Environment<'a> {
    /// An environment in which nothing is computed yet.
    pub fn new(values: &'a [BoundValue], now_us: i64, position_us: i64, entropy: &'a Entropy) -> Self {
        Environment { values, now_us, position_us, entropy, built: BuiltBytes::default() }
    }
}

/// Converts a stamp to a write timestamp.
pub(crate) fn micros(stamp: Stamp) -> i64 {
    i64::try_from(stamp).unwrap_or(i64::MAX)
}

impl BindContext {
    /// What terms are evaluated with for these values.
    pub(crate) fn environment<'a>(&self, values: &'a [BoundValue], entropy: &'a Entropy) -> Environment<'a> {
        Environment::new(values, self.now_us, micros(self.stamp), entropy)
    }
}

/// A sequence of different random numbers, derived from one seed.
#[derive(Debug, Default)]
pub(crate) struct Entropy {
    seed: u128,
    drawn: std::cell::Cell<u64>,
    counted: std::cell::Cell<u32>,
}

impl Entropy {
    /// A stream from a seed.
    pub fn new(seed: u128) -> Entropy {
        Entropy { seed, ..Entropy::default() }
    }

    /// A counter that starts at 0.
    pub fn sequence(&self) -> u32 {
        let count = self.counted.get();
        self.counted.set(count.wrapping_add(1));
        count
    }

    /// Random bits that are the same during one execution.
    pub fn tag(&self) -> u32 {
        self.seed as u32
    }

    /// The next random number.
    pub fn draw(&self) -> u128 {
        let count = self.drawn.get();
        self.drawn.set(count.wrapping_add(1));
        xxhash_rust::xxh3::xxh3_128_with_seed(&self.seed.to_le_bytes(), count)
    }
}

/// Value of a term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TermValue {
    /// CQL null.
    Null,
    /// The value of a bind marker that was not set.
    Unset,
    /// A value in wire format that is valid for the type.
    Value(Bytes),
}
