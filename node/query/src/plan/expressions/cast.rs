//! `CAST(... AS ...)` and the mathematical functions.

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::{Value, float_text, inet_text};

use super::function::ms_of;
use super::number::{Number, check_printable, decimal_of_text, is_numeric};
use super::timeuuid;
use crate::plan::errors::invalid;

/// A mathematical function of one number; its result has the type of the argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Math {
    /// Absolute value.
    Abs,
    /// e raised to the argument.
    Exp,
    /// Natural logarithm.
    Log,
    /// Logarithm to base 10.
    Log10,
    /// The nearest integer. Like Java's, and so Cassandra's, -2.5 becomes -2, and what has no integer of the same size the
    /// nearest one that has.
    Round,
}

impl Math {
    /// Finds the function with this name.
    pub fn named(name: &str) -> Option<Math> {
        Some(match name {
            "abs" => Math::Abs,
            "exp" => Math::Exp,
            "log" => Math::Log,
            "log10" => Math::Log10,
            "round" => Math::Round,
            _ => return None,
        })
    }

    /// Evaluates the function for a number in wire format.
    pub fn evaluate(self, cql_type: &CqlType, wire: &[u8]) -> Result<Bytes, CqlError> {
        let Some(number) = Number::decode(cql_type, wire)? else {
            return Ok(Bytes::new());
        };
        let exact = match (self, &number) {
            (Math::Abs, Number::Integer(value)) => Some(Number::Integer(value.wrapping_abs())),
            (Math::Abs, Number::Big(value)) => Some(Number::Big(value.magnitude().clone().into())),
            (Math::Abs, Number::Decimal(value)) => Some(Number::Decimal(value.abs())),
            (Math::Round, Number::Integer(_) | Number::Big(_)) => Some(number.clone()),
            (Math::Round, Number::Decimal(value)) => {
                Some(Number::Decimal(value.with_scale_round(0, bigdecimal::RoundingMode::HalfUp)))
            }
            _ => None,
        };
        let float = number.float();
        let result = exact.unwrap_or_else(|| {
            Number::Float(match self {
                Math::Abs => float.abs(),
                Math::Exp => float.exp(),
                Math::Log => float.ln(),
                Math::Log10 => float.log10(),
                Math::Round if *cql_type == CqlType::Float => f64::from(nearest(float) as i32 as f32),
                Math::Round => nearest(float) as i64 as f64,
            })
        });
        result.encode(cql_type)
    }
}

/// The nearest integer; of two, the greater one.
fn nearest(value: f64) -> f64 {
    let below = value.floor();
    if value - below < 0.5 { below } else { below + 1.0 }
}

/// Whether a cast between two types exists.
pub(crate) fn exists(from: &CqlType, to: &CqlType) -> bool {
    if from == to {
        return true;
    }
    match to {
        CqlType::Text | CqlType::Ascii => {
            from.is_native() && !matches!(from, CqlType::Blob | CqlType::Duration | CqlType::Text)
        }
        CqlType::Date => matches!(from, CqlType::Timestamp | CqlType::TimeUuid),
        CqlType::Timestamp => matches!(from, CqlType::Date | CqlType::TimeUuid),
        CqlType::Counter => false,
        _ => is_numeric(from) && is_numeric(to),
    }
}

/// Casts a value in wire format. `None` for an empty value of a type that has no meaningful one.
pub(crate) fn evaluate(from: &CqlType, to: &CqlType, wire: &Bytes) -> Result<Option<Bytes>, CqlError> {
    if from == to {
        return Ok(Some(wire.clone()));
    }
    if wire.is_empty() && !matches!(from, CqlType::Ascii | CqlType::Text) {
        return Ok(None);
    }
    Ok(Some(match to {
        CqlType::Text if matches!(from, CqlType::Ascii) => wire.clone(),
        CqlType::Text | CqlType::Ascii => Bytes::from(text(from, wire)?),
        CqlType::Timestamp => Bytes::copy_from_slice(&ms_of(from, wire)?.to_be_bytes()),
        CqlType::Date => {
            let date = timeuuid::date_of_ms(ms_of(from, wire)?);
            let date = date.ok_or_else(|| invalid("timestamp out of the range of dates"))?;
            Bytes::copy_from_slice(&date.to_be_bytes())
        }
        // Widening the float to a double first would add digits: 1.1 would become 1.100000023841858.
        CqlType::Decimal if *from == CqlType::Float => {
            Number::Decimal(decimal_of_text(&text(from, wire)?)?).encode(to)?
        }
        _ => match Number::decode(from, wire)? {
            Some(number) => number.encode(to)?,
            None => return Ok(None),
        },
    }))
}

/// Formats a non-text value as Java does, and so Cassandra.
fn text(from: &CqlType, wire: &[u8]) -> Result<String, CqlError> {
    check_printable(from, wire)?;
    let value = Value::decode(from, Some(wire)).map_err(|error| invalid(error.to_string()))?;
    Ok(match value {
        Value::Float(value) => float_text(value),
        Value::Double(value) => float_text(value),
        Value::Timestamp(_) => {
            let text = value.to_display();
            format!("{}Z", text.strip_suffix("000+0000").unwrap_or(&text).replace(' ', "T"))
        }
        Value::Inet(address) => inet_text(address),
        Value::Boolean(value) => value.to_string(),
        Value::Varint(value) => value.to_string(),
        Value::Decimal(value) => value.to_string(),
        other => other.to_literal().trim_matches('\'').to_owned(),
    })
}
