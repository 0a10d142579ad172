//! Refuses constraints of one column that repeat or contradict each other.

use std::cmp::Ordering;

use starling_cql_lite::ordered;
use starling_cql_lite::protocol::error::CqlError;

use super::{Comparison, Constraint};
use crate::schema::Column;
use crate::schema::error::invalid;

const DUPLICATE: &str = "There are duplicate constraint definitions";

/// Checks all pairs of a column's constraints.
pub(super) fn check(column: &Column) -> Result<(), CqlError> {
    for (position, second) in column.constraints.iter().enumerate() {
        for first in column.constraints.iter().take(position) {
            if let Some(fault) = fault(column, first, second) {
                let (name, first, second) = (&column.name, first.to_cql(&column.name), second.to_cql(&column.name));
                return Err(invalid(format!("{fault} on column '{name}': {first}, {second}")));
            }
        }
    }
    Ok(())
}

/// The reason why a column cannot have both constraints.
fn fault(column: &Column, first: &Constraint, second: &Constraint) -> Option<&'static str> {
    use Constraint as C;
    match (first, second) {
        _ if first == second => Some(DUPLICATE),
        (C::Regexp(Comparison::Equal, _), C::Regexp(Comparison::Equal, _)) => Some(DUPLICATE),
        (C::Length(left, a), C::Length(right, b)) | (C::OctetLength(left, a), C::OctetLength(right, b)) => {
            fault_of_bounds(*left, *right, a.cmp(b))
        }
        (C::Value { comparison: left, wire: a, .. }, C::Value { comparison: right, wire: b, .. }) => {
            fault_of_bounds(*left, *right, ordered::compare(&column.cql_type, a, b))
        }
        _ => None,
    }
}

/// `order` compares the constant of the first comparison with the constant of the second.
fn fault_of_bounds(first: Comparison, second: Comparison, order: Ordering) -> Option<&'static str> {
    use Comparison as C;
    const UNSUPPORTED: &str = "This combination of constraints is not supported";
    match (first, second) {
        (C::NotEqual, C::NotEqual) => order.is_eq().then_some(DUPLICATE),
        _ if first == second => Some(DUPLICATE),
        (C::Equal, _) | (_, C::Equal) => Some(UNSUPPORTED),
        (C::NotEqual, _) | (_, C::NotEqual) => None,
        (C::Less | C::AtMost, C::Less | C::AtMost) | (C::Greater | C::AtLeast, C::Greater | C::AtLeast) => {
            Some(UNSUPPORTED)
        }
        // A lower and an upper bound: each constant must satisfy the other comparison.
        _ => (!first.holds(order.reverse()) || !second.holds(order)).then_some("The constraints are not satisfiable"),
    }
}
