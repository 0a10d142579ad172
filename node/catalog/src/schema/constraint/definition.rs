//! Turns the CHECK clause of a statement into the constraints of a column.

use starling_cql_lite::ast::{self, Constant, ConstantKind, Identifier, Operator};
use starling_cql_lite::literal::{LiteralKind, literal_to_wire};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::{Comparison, Constraint, Pattern, combination};
use crate::schema::error::invalid;
use crate::schema::{Column, ColumnKind, Table};

/// Maximum number of constraints of one column.
const CONSTRAINTS_MAX: usize = 64;

/// Replaces the constraints of a column.
pub(in crate::schema) fn set_constraints(
    table: &mut Table,
    name: &str,
    given: &[ast::Constraint],
) -> Result<(), CqlError> {
    let Some(column) = table.columns.iter_mut().find(|column| column.name == name) else { return Ok(()) };
    // A write to these types has only a change, not the resulting value.
    if !given.is_empty() && (column.cql_type.is_multi_cell() || column.cql_type == CqlType::Counter) {
        return Err(invalid(format!(
            "Constraint cannot be defined on the column {name} of type {} for the table {}.{}. Counters cannot have \
             constraints, and collections and user-defined types must be frozen.",
            column.cql_type, table.keyspace, table.name
        )));
    }
    if given.len() > CONSTRAINTS_MAX {
        return Err(invalid(format!("Column '{name}' cannot have more than {CONSTRAINTS_MAX} constraints")));
    }
    column.constraints = given.iter().map(|given| constraint(column, given)).collect::<Result<_, _>>()?;
    combination::check(column)
}

fn constraint(column: &Column, given: &ast::Constraint) -> Result<Constraint, CqlError> {
    match given {
        ast::Constraint::NotNull => not_null(column),
        ast::Constraint::Comparison { column: named, operator, value } => {
            check_own_column(column, named)?;
            let is_time = matches!(column.cql_type, CqlType::Date | CqlType::Time | CqlType::Timestamp);
            check_type(column, &format!("{named} {}", operator.as_str()), column.cql_type.is_numeric() || is_time)?;
            let (comparison, wire) = (comparison(*operator)?, wire(value, column)?);
            Ok(Constraint::Value { comparison, literal: value.to_string(), wire })
        }
        ast::Constraint::Function { name, column: named, arguments, bound } => {
            named.iter().try_for_each(|named| check_own_column(column, named))?;
            let name = name.name.to_ascii_uppercase();
            if !arguments.is_empty() {
                return Err(invalid(format!("Constraint {name} does not accept any arguments.")));
            }
            let bound = bound.as_ref().map(|(operator, value)| comparison(*operator).map(|found| (found, value)));
            function(column, &name, bound.transpose()?)
        }
    }
}

fn function(column: &Column, name: &str, bound: Option<(Comparison, &Constant)>) -> Result<Constraint, CqlError> {
    let is_text = matches!(column.cql_type, CqlType::Text | CqlType::Ascii);
    match (name, bound) {
        ("NOT_NULL", None) => not_null(column),
        ("JSON", None) => check_type(column, name, is_text).map(|()| Constraint::Json),
        ("LENGTH" | "OCTET_LENGTH", Some((comparison, value))) => {
            check_type(column, name, is_text || column.cql_type == CqlType::Blob)?;
            let number = value.text.parse().ok().filter(|_| value.kind == ConstantKind::Integer);
            let number = number.ok_or_else(|| invalid(format!("{name} must be compared with an int, not {value}")))?;
            Ok(if name == "LENGTH" {
                Constraint::Length(comparison, number)
            } else {
                Constraint::OctetLength(comparison, number)
            })
        }
        ("REGEXP", Some((comparison @ (Comparison::Equal | Comparison::NotEqual), value)))
            if value.kind == ConstantKind::String =>
        {
            check_type(column, name, is_text)?;
            Ok(Constraint::Regexp(comparison, Pattern::try_from(value.text.clone()).map_err(invalid)?))
        }
        ("REGEXP", _) => Err(invalid("Constraint REGEXP needs = or != and a string")),
        ("LENGTH" | "OCTET_LENGTH", None) => Err(invalid(format!("Constraint {name} needs an operator and a number"))),
        ("NOT_NULL" | "JSON", Some(_)) => Err(invalid(format!("Constraint {name} takes no operator"))),
        _ => Err(invalid(format!("Unrecognized constraint function: {name}"))),
    }
}

fn not_null(column: &Column) -> Result<Constraint, CqlError> {
    let kind = match column.kind {
        ColumnKind::PartitionKey(_) => "partition",
        ColumnKind::Clustering { .. } => "clustering",
        ColumnKind::Static | ColumnKind::Regular => return Ok(Constraint::NotNull),
    };
    Err(invalid(format!("NOT_NULL constraint can not be specified on a {kind} key column '{}'", column.name)))
}

fn check_own_column(column: &Column, named: &Identifier) -> Result<(), CqlError> {
    if named.name == column.name {
        return Ok(());
    }
    Err(invalid(format!("A constraint of column '{}' cannot refer to the column '{}'", column.name, named.name)))
}

fn check_type(column: &Column, constraint: &str, fits: bool) -> Result<(), CqlError> {
    if fits {
        return Ok(());
    }
    Err(invalid(format!(
        "Constraint '{constraint}' cannot be used for column '{}' of type {}",
        column.name, column.cql_type
    )))
}

fn comparison(operator: Operator) -> Result<Comparison, CqlError> {
    Ok(match operator {
        Operator::Eq => Comparison::Equal,
        Operator::NotEq => Comparison::NotEqual,
        Operator::Lt => Comparison::Less,
        Operator::LtEq => Comparison::AtMost,
        Operator::Gt => Comparison::Greater,
        Operator::GtEq => Comparison::AtLeast,
        other => return Err(invalid(format!("A constraint cannot use the operator {}", other.as_str()))),
    })
}

/// The wire format of the number, date or time that a column is compared with.
fn wire(constant: &Constant, column: &Column) -> Result<Vec<u8>, CqlError> {
    let unfit =
        || invalid(format!("Column '{}' of type {} cannot be compared with {constant}", column.name, column.cql_type));
    let kind = match constant.kind {
        ConstantKind::String => LiteralKind::String,
        ConstantKind::Integer => LiteralKind::Integer,
        ConstantKind::Float => LiteralKind::Float,
        _ => return Err(unfit()),
    };
    let wire = literal_to_wire(kind, &constant.text, &column.cql_type).ok().filter(|wire| !wire.is_empty());
    wire.map(|wire| wire.to_vec()).ok_or_else(unfit)
}
