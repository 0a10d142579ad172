//! Aggregate functions: count, min, max, sum, avg.

use bigdecimal::BigDecimal;
use bytes::Bytes;
use num_bigint::{BigInt, Sign};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::decimal;
use super::float_sum::FloatSum;
use super::number::{Number, is_numeric};
use crate::plan::errors::invalid;
use crate::plan::restrictions::locate::order_bytes;

/// An aggregate function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    /// Counts rows, or values that are not null.
    Count,
    /// The smallest value.
    Min,
    /// The greatest value.
    Max,
    /// The sum; integers wrap around on overflow.
    Sum,
    /// The mean; that of integers is truncated, that of decimals has as many digits after the point as they have.
    Avg,
}

impl AggregateKind {
    /// Finds the aggregate with this name, in lower case.
    pub fn named(name: &str) -> Option<AggregateKind> {
        Some(match name {
            "count" => AggregateKind::Count,
            "min" => AggregateKind::Min,
            "max" => AggregateKind::Max,
            "sum" => AggregateKind::Sum,
            "avg" => AggregateKind::Avg,
            _ => return None,
        })
    }

    /// Type of the result for arguments of a type.
    pub fn result_type(self, name: &str, argument: &CqlType) -> Result<CqlType, CqlError> {
        match self {
            AggregateKind::Count => Ok(CqlType::BigInt),
            AggregateKind::Min | AggregateKind::Max if argument.is_comparable() || *argument == CqlType::Counter => {
                Ok(argument.clone())
            }
            AggregateKind::Sum | AggregateKind::Avg if is_numeric(argument) => Ok(argument.clone()),
            _ => Err(invalid(format!(
                "Invalid call to function {name}, none of its type signatures match (known type signatures: none for \
                 {argument})"
            ))),
        }
    }
}

/// The state of an aggregate during a read.
#[derive(Clone, Debug)]
pub(crate) struct Accumulator {
    kind: AggregateKind,
    cql_type: CqlType,
    count: i64,
    best: Option<(Vec<u8>, Bytes)>,
    sum: Sum,
}

#[derive(Clone, Debug)]
enum Sum {
    Integer(i128),
    Big(BigInt),
    Float(FloatSum),
    Decimal(BigDecimal),
}

impl Accumulator {
    /// An aggregate without any values.
    pub fn new(kind: AggregateKind, cql_type: &CqlType) -> Accumulator {
        let sum = match cql_type {
            CqlType::Varint => Sum::Big(BigInt::from(0)),
            CqlType::Float | CqlType::Double => Sum::Float(FloatSum::default()),
            CqlType::Decimal => Sum::Decimal(BigDecimal::from(0)),
            _ => Sum::Integer(0),
        };
        Accumulator { kind, cql_type: cql_type.clone(), count: 0, best: None, sum }
    }

    /// Adds the value of one row; null is ignored.
    pub fn add(&mut self, value: Option<&Bytes>) -> Result<(), CqlError> {
        let Some(value) = value else { return Ok(()) };
        match self.kind {
            AggregateKind::Count => self.count += 1,
            AggregateKind::Min | AggregateKind::Max => {
                let key = order_key(&self.cql_type, value)?;
                let better = self.best.as_ref().is_none_or(|(best, _)| match self.kind {
                    AggregateKind::Min => key < *best,
                    _ => key > *best,
                });
                if better {
                    // A copy, because the value shares its memory with a whole answer of a replica.
                    self.best = Some((key, Bytes::copy_from_slice(value)));
                }
            }
            AggregateKind::Sum | AggregateKind::Avg => {
                let Some(number) = Number::decode(&self.cql_type, value)? else {
                    return Ok(());
                };
                self.count += 1;
                match (&mut self.sum, number) {
                    (Sum::Integer(sum), Number::Integer(value)) => *sum = sum.wrapping_add(i128::from(value)),
                    (Sum::Big(sum), number) => *sum += number.big()?,
                    (Sum::Float(sum), number) => sum.add(number.float()),
                    (Sum::Decimal(sum), number) => *sum = decimal::add(sum, &number.decimal()?),
                    (Sum::Integer(sum), number) => *sum = sum.wrapping_add(number.float() as i128),
                }
            }
        }
        Ok(())
    }

    /// Size of the smallest or greatest value so far, in bytes; 0 for the other aggregates.
    pub fn held_bytes(&self) -> usize {
        self.best.as_ref().map_or(0, |(_, value)| value.len())
    }

    /// The result over all added values.
    pub fn finish(self) -> Result<Option<Bytes>, CqlError> {
        match self.kind {
            AggregateKind::Count => Ok(Some(Bytes::copy_from_slice(&self.count.to_be_bytes()))),
            AggregateKind::Min | AggregateKind::Max => Ok(self.best.map(|(_, value)| value)),
            AggregateKind::Sum | AggregateKind::Avg => {
                let divisor = if self.kind == AggregateKind::Avg { self.count.max(1) } else { 1 };
                let number = match self.sum {
                    Sum::Integer(sum) => Number::Big(BigInt::from(sum / i128::from(divisor))),
                    Sum::Big(sum) => Number::Big(sum / divisor),
                    Sum::Float(sum) if self.kind == AggregateKind::Avg => Number::Float(sum.mean(divisor)),
                    Sum::Float(sum) => Number::Float(sum.total()),
                    Sum::Decimal(sum) => Number::Decimal(mean(sum, divisor)),
                };
                number.encode(&self.cql_type).map(Some)
            }
        }
    }
}

/// Bytes that compare like the values. The TTLs and write times of a collection are lists of numbers, in which null comes first.
fn order_key(cql_type: &CqlType, value: &Bytes) -> Result<Vec<u8>, CqlError> {
    if !matches!(cql_type, CqlType::List(element) if matches!(**element, CqlType::Int | CqlType::BigInt)) {
        return order_bytes(cql_type, value);
    }
    let (mut key, mut rest) = (Vec::new(), value.get(4..).unwrap_or_default());
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
        let (number, after) = after.split_at_checked(length).ok_or_else(|| invalid("A list is cut off"))?;
        key.push(u8::from(length > 0));
        key.extend(number.iter().enumerate().map(|(place, byte)| if place == 0 { byte ^ 0x80 } else { *byte }));
        rest = after;
    }
    Ok(key)
}

/// A sum divided by the number of its parts, with as many digits after the point. What is halfway becomes even.
fn mean(sum: BigDecimal, count: i64) -> BigDecimal {
    let (digits, scale) = sum.into_bigint_and_exponent();
    let (whole, rest) = (&digits / count, &digits % count);
    let twice = rest.magnitude() * 2_u8;
    let half_up = twice.cmp(&count.unsigned_abs().into());
    let away = match digits.sign() {
        _ if half_up.is_lt() || (half_up.is_eq() && !whole.bit(0)) => 0,
        Sign::Minus => -1,
        _ => 1,
    };
    BigDecimal::new(whole + away, scale)
}
