//! Column constraints (CHECK), as in Apache Cassandra 6: their stored form, and the test of a written value.

mod combination;
mod definition;
mod pattern;

use std::cmp::Ordering;
use std::fmt;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use starling_cql_lite::ordered;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::Column;
use super::error::invalid;
use super::name::{quote_name, quote_text};

pub(super) use definition::set_constraints;
pub use pattern::Pattern;

/// A condition that the written values of a column must satisfy. The schema stores the position of the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Constraint {
    /// INSERT must set the column, and DELETE cannot name it.
    NotNull,
    /// The text is a JSON document.
    Json,
    /// The value compares with a constant.
    Value {
        /// The operator.
        comparison: Comparison,
        /// The constant as CQL.
        literal: String,
        /// The constant in wire format.
        wire: Vec<u8>,
    },
    /// The length compares with a number. Text is measured in UTF-16 code units, as in Java, and a blob in bytes.
    Length(Comparison, i32),
    /// The length in bytes compares with a number.
    OctetLength(Comparison, i32),
    /// The whole text matches (`=`) or does not match (`!=`) a regular expression.
    Regexp(Comparison, Pattern),
}

/// The operator of a constraint. The schema stores the position of the variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    AtMost,
    /// `>`
    Greater,
    /// `>=`
    AtLeast,
}

impl Comparison {
    /// Whether the comparison is true for a left side that has this order relative to the right side.
    fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::AtMost => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::AtLeast => order.is_ge(),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Comparison::Equal => "=",
            Comparison::NotEqual => "!=",
            Comparison::Less => "<",
            Comparison::AtMost => "<=",
            Comparison::Greater => ">",
            Comparison::AtLeast => ">=",
        })
    }
}

impl Constraint {
    /// The constraint as CQL, for a column of this name.
    pub(super) fn to_cql(&self, column: &str) -> String {
        match self {
            Constraint::NotNull => "NOT NULL".to_owned(),
            Constraint::Json => "JSON".to_owned(),
            Constraint::Value { comparison, literal, .. } => format!("{} {comparison} {literal}", quote_name(column)),
            Constraint::Length(comparison, bound) => format!("LENGTH() {comparison} {bound}"),
            Constraint::OctetLength(comparison, bound) => format!("OCTET_LENGTH() {comparison} {bound}"),
            Constraint::Regexp(comparison, pattern) => {
                format!("REGEXP() {comparison} {}", quote_text(pattern.as_str()))
            }
        }
    }

    /// Tests a value that is not null. Errors never quote the value, because clients log them.
    fn check(&self, column: &Column, value: &[u8]) -> Result<(), CqlError> {
        match self {
            Constraint::NotNull => Ok(()),
            Constraint::Json => serde_json::from_slice::<IgnoredAny>(value).map(drop).map_err(|_| {
                invalid(format!(
                    "Value for column '{}' violated JSON constraint as it is not a valid JSON.",
                    column.name
                ))
            }),
            Constraint::Value { comparison, wire, .. }
                if comparison.holds(ordered::compare(&column.cql_type, value, wire)) =>
            {
                Ok(())
            }
            Constraint::Value { .. } => {
                Err(violation(column, &format!(". It should be {}", self.to_cql(&column.name))))
            }
            Constraint::Length(comparison, bound) if column.cql_type == CqlType::Text => {
                check_length(column, String::from_utf8_lossy(value).encode_utf16().count(), *comparison, *bound)
            }
            Constraint::Length(comparison, bound) | Constraint::OctetLength(comparison, bound) => {
                check_length(column, value.len(), *comparison, *bound)
            }
            Constraint::Regexp(comparison, pattern) => {
                let is_match = pattern.matches(&String::from_utf8_lossy(value));
                if is_match == (*comparison == Comparison::Equal) {
                    return Ok(());
                }
                let verb = if is_match { "does match" } else { "does not match" };
                Err(violation(column, &format!(". Value {verb} regular expression {}", quote_text(pattern.as_str()))))
            }
        }
    }
}

fn check_length(column: &Column, length: usize, comparison: Comparison, bound: i32) -> Result<(), CqlError> {
    if comparison.holds((length as i64).cmp(&i64::from(bound))) {
        return Ok(());
    }
    Err(violation(column, &format!(". It has a length of {length} and it should be {comparison} {bound}")))
}

fn violation(column: &Column, reason: &str) -> CqlError {
    invalid(format!("Column value does not satisfy value constraint for column '{}'{reason}", column.name))
}

impl Column {
    /// Whether the column has the constraint NOT NULL.
    pub fn is_required(&self) -> bool {
        self.constraints.contains(&Constraint::NotNull)
    }

    /// Tests a value that is about to be written; `None` is null. As in Cassandra, null violates every constraint, and so does
    /// the empty value of a type for which it has no meaning.
    ///
    /// # Errors
    /// `Invalid` if the value violates a constraint.
    pub fn check_constraints(&self, value: Option<&[u8]>) -> Result<(), CqlError> {
        match value {
            _ if self.constraints.is_empty() => Ok(()),
            None => Err(violation(self, " as it is null.")),
            Some([]) if !matches!(self.cql_type, CqlType::Text | CqlType::Ascii | CqlType::Blob) => {
                Err(violation(self, " as it is empty."))
            }
            Some(value) => self.constraints.iter().try_for_each(|constraint| constraint.check(self, value)),
        }
    }
}
