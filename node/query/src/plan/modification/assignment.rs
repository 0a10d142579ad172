//! Changes of single columns by UPDATE, INSERT and DELETE.

use starling_cql_lite::ast::{self, ArithmeticOperator, AssignmentOperation};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::counter;
use crate::plan::errors::invalid;
use crate::plan::expressions::composite::element_receiver;
use crate::plan::expressions::number::is_numeric;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::names::TableInfo;
use crate::plan::variables::Receiver;

/// A column with the change that a statement makes to it.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    /// Index of the column in the table.
    pub column: usize,
    /// The change.
    pub change: Change,
}

/// A change of one column.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// Sets the column to a value.
    Set(Term),
    /// Deletes the column.
    Clear,
    /// Adds elements to a set, entries to a map, or elements to the end of a list.
    Add(Term),
    /// Adds elements to the front of a list.
    Prepend(Term),
    /// Removes elements from a set, keys from a map, or all equal values from a list.
    Remove(Term),
    /// Sets an entry of a map, or the element of a list at an index.
    SetElement {
        /// Key of the entry, or index of the element.
        key: Term,
        /// The new value.
        value: Term,
    },
    /// Deletes an entry of a map, an element of a set, or the element of a list at an index.
    DeleteElement(Term),
    /// Sets the field of a user-defined type at this position. Null deletes the field.
    SetField(usize, Term),
    /// Adds to a number, or appends to a text. Only a statement with a condition or in a transaction can, because it reads the row.
    Increase(Term, Sum),
    /// Adds to a counter, or subtracts from it.
    Count {
        /// The amount.
        amount: Term,
        /// Whether the amount is subtracted.
        subtracts: bool,
    },
}

/// How [`Change::Increase`] treats its amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sum {
    /// It is added, and must not be null.
    Conditional,
    /// In a transaction, null changes nothing.
    Add,
    Subtract,
}

impl Sum {
    pub fn operator(self) -> ArithmeticOperator {
        if self == Sum::Subtract { ArithmeticOperator::Subtract } else { ArithmeticOperator::Add }
    }
}

impl Assignment {
    /// Sets a column to a value.
    pub fn set(column: usize, value: Term) -> Assignment {
        Assignment { column, change: Change::Set(value) }
    }

    /// Whether the change depends on the contents of a list or on the value that it increases, which must then be read first.
    pub fn reads_list(&self, info: &TableInfo) -> bool {
        match self.change {
            Change::Remove(_) | Change::SetElement { .. } | Change::DeleteElement(_) => {
                matches!(info.column(self.column).cql_type, CqlType::List(_))
            }
            Change::Increase(..) => true,
            _ => false,
        }
    }

    /// Prepares one assignment of an UPDATE with a condition.
    pub fn prepare_conditional(
        terms: &mut Terms<'_>,
        column: usize,
        operation: &AssignmentOperation,
    ) -> Result<Assignment, CqlError> {
        let own = Receiver::column(terms.info, column);
        let is_text = matches!(own.cql_type, CqlType::Ascii | CqlType::Text);
        match operation {
            AssignmentOperation::Add(value)
                if is_text || (is_numeric(&own.cql_type) && own.cql_type != CqlType::Counter) =>
            {
                Ok(Assignment { column, change: Change::Increase(terms.prepare(value, &own)?, Sum::Conditional) })
            }
            _ => Assignment::prepare(terms, column, operation),
        }
    }

    /// Prepares one assignment of an UPDATE in a transaction.
    pub fn prepare_transactional(
        terms: &mut Terms<'_>,
        column: usize,
        operation: &AssignmentOperation,
    ) -> Result<Assignment, CqlError> {
        let own = Receiver::column(terms.info, column);
        let (is_number, is_text) = (is_numeric(&own.cql_type), matches!(own.cql_type, CqlType::Ascii | CqlType::Text));
        let (amount, sum) = match operation {
            AssignmentOperation::Add(amount) if is_number || is_text => (amount, Sum::Add),
            AssignmentOperation::Subtract(amount) if is_number => (amount, Sum::Subtract),
            _ => return Assignment::prepare(terms, column, operation),
        };
        Ok(Assignment { column, change: Change::Increase(terms.prepare(amount, &own)?, sum) })
    }

    /// Prepares one assignment of an UPDATE.
    pub fn prepare(
        terms: &mut Terms<'_>,
        column: usize,
        operation: &AssignmentOperation,
    ) -> Result<Assignment, CqlError> {
        let info = terms.info;
        let own = Receiver::column(info, column);
        let name = own.name.clone();
        let is_counter = own.cql_type == CqlType::Counter;
        let change = match operation {
            AssignmentOperation::Set(value) if is_counter => {
                terms.prepare(value, &own)?;
                return Err(invalid(format!(
                    "Cannot set the value of counter column {name} (counters can only be incremented/decremented, not set)"
                )));
            }
            AssignmentOperation::Add(value) if is_counter => {
                Change::Count { amount: terms.prepare(value, &own)?, subtracts: false }
            }
            AssignmentOperation::Subtract(value) if is_counter => counter::subtraction(terms, value, &own)?,
            AssignmentOperation::Set(value) => Change::Set(terms.prepare(value, &own)?),
            AssignmentOperation::Add(value) => {
                check_open_collection(&own, &format!("{name} = {name} + {value}"))?;
                Change::Add(terms.prepare(value, &own)?)
            }
            AssignmentOperation::Subtract(value) => {
                check_open_collection(&own, &format!("{name} = {name} - {value}"))?;
                let what = match &own.cql_type {
                    CqlType::Map(key, _) => Receiver::new(name, CqlType::Set(key.clone())),
                    _ => own,
                };
                Change::Remove(terms.prepare(value, &what)?)
            }
            AssignmentOperation::Prepend(value) => {
                let operation = format!("{name} = {value} + {name}");
                match &own.cql_type {
                    CqlType::List(_) => Change::Prepend(terms.prepare(value, &own)?),
                    CqlType::Frozen(inner) if matches!(**inner, CqlType::List(_)) => {
                        return Err(invalid(format!("Invalid operation ({operation}) for frozen list column {name}")));
                    }
                    _ => return Err(invalid(format!("Invalid operation ({operation}) for non list column {name}"))),
                }
            }
            AssignmentOperation::SetElement { key, value } => {
                let operation = format!("{name}[{key}] = {value}");
                let (keys, values) = element_receivers(&own, |why| {
                    invalid(format!("Invalid operation ({operation}) for {why} column {name}"))
                })?;
                if matches!(own.cql_type, CqlType::Set(_)) {
                    return Err(invalid(format!("Invalid operation ({operation}) for set column {name}")));
                }
                Change::SetElement { key: terms.prepare(key, &keys)?, value: terms.prepare(value, &values)? }
            }
            AssignmentOperation::SetField { field, value } => {
                let refused = |why: &str| {
                    invalid(format!("Invalid operation ({name}.{field} = {value}) for {why} column {name}"))
                };
                let (position, receiver) = field_receiver(&own, field, refused)?;
                Change::SetField(position, terms.prepare(value, &receiver)?)
            }
        };
        Ok(Assignment { column, change })
    }

    /// Prepares `DELETE c[k]`.
    pub fn prepare_deletion(terms: &mut Terms<'_>, column: usize, key: &ast::Term) -> Result<Assignment, CqlError> {
        let own = Receiver::column(terms.info, column);
        let name = own.name.clone();
        let (keys, _) =
            element_receivers(&own, |why| invalid(format!("Invalid deletion operation for {why} column {name}")))?;
        Ok(Assignment { column, change: Change::DeleteElement(terms.prepare(key, &keys)?) })
    }

    /// Prepares `DELETE c.f`.
    pub fn prepare_field_deletion(
        info: &TableInfo,
        column: usize,
        field: &ast::Identifier,
    ) -> Result<Assignment, CqlError> {
        let own = Receiver::column(info, column);
        let refused = |why: &str| invalid(format!("Invalid field deletion operation for {why} column {}", own.name));
        Ok(Assignment { column, change: Change::SetField(field_receiver(&own, field, refused)?.0, Term::Null) })
    }
}

/// The position of a field that is changed by itself, and the type and name by which its value is checked.
fn field_receiver(
    column: &Receiver,
    field: &ast::Identifier,
    refused: impl Fn(&str) -> CqlError,
) -> Result<(usize, Receiver), CqlError> {
    let Receiver { name, cql_type, .. } = column;
    match cql_type {
        CqlType::Udt { .. } => {
            let unknown = || invalid(format!("UDT column {name} does not have a field named {field}"));
            let (position, field_type) = cql_type.field(&field.name).ok_or_else(unknown)?;
            Ok((position, Receiver::new(format!("{name}.{}", field.name), field_type.clone())))
        }
        _ if cql_type.fields().is_some() => Err(refused("frozen UDT")),
        _ => Err(refused("non-UDT")),
    }
}

fn check_open_collection(receiver: &Receiver, operation: &str) -> Result<(), CqlError> {
    let name = &receiver.name;
    match &receiver.cql_type {
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => Ok(()),
        other if other.is_collection() => {
            Err(invalid(format!("Invalid operation ({operation}) for frozen collection column {name}")))
        }
        _ => Err(invalid(format!("Invalid operation ({operation}) for non counter column {name}"))),
    }
}

/// The types and names by which the key and value of an element are checked.
fn element_receivers(
    receiver: &Receiver,
    refused: impl Fn(&str) -> CqlError,
) -> Result<(Receiver, Receiver), CqlError> {
    let name = &receiver.name;
    Ok(match &receiver.cql_type {
        CqlType::List(element) => {
            (element_receiver("idx", name, &CqlType::Int), element_receiver("value", name, element))
        }
        CqlType::Set(element) => (element_receiver("value", name, element), element_receiver("value", name, element)),
        CqlType::Map(key, value) => (element_receiver("key", name, key), element_receiver("value", name, value)),
        other if other.is_collection() => return Err(refused("frozen collection")),
        _ => return Err(refused("non collection")),
    })
}
