//! The IF clause of a conditional statement, with its names and types resolved.

use starling_catalog::schema::ColumnKind;
use starling_cql_lite::ast::{self, ConditionPart, ConditionTest, IfClause, Operator};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use crate::plan::errors::invalid;
use crate::plan::expressions::composite::element_receiver;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::names::TableInfo;
use crate::plan::variables::Receiver;

/// What must hold for a statement to be applied.
#[derive(Clone, Debug)]
pub(crate) enum Precondition {
    /// IF EXISTS.
    Exists,
    /// IF NOT EXISTS.
    NotExists,
    /// Conditions that must all hold. Those on regular columns come before those on static columns.
    Columns(Vec<ColumnCondition>),
}

/// One condition on a column.
#[derive(Clone, Debug)]
pub(crate) struct ColumnCondition {
    /// Index of the column in the table.
    pub column: usize,
    /// The part of the column that is compared.
    pub part: ComparedPart<Term>,
    /// The comparison; `=` for IN.
    pub operator: Operator,
    /// The right-hand side.
    pub operands: Operands,
}

/// The part of a column that a condition compares. `K` is the key of an element: a term, or its bound value.
#[derive(Clone, Debug)]
pub(crate) enum ComparedPart<K> {
    /// The whole value.
    Whole,
    /// The value of a map at a key, or the element of a list at an index.
    Element(K),
    /// The field of a user-defined type at this position.
    Field(usize),
}

/// The right-hand side of a condition.
#[derive(Clone, Debug)]
pub(crate) enum Operands {
    /// One value.
    One(Term),
    /// `IN (...)`
    Any(Vec<Term>),
    /// `IN ?`: the index of the bind marker, and the type of the list's elements.
    List(usize, CqlType),
}

impl Precondition {
    /// Prepares the IF clause of an UPDATE or DELETE.
    pub fn prepare(terms: &mut Terms<'_>, clause: &IfClause) -> Result<Precondition, CqlError> {
        let IfClause::Conditions(given) = clause else {
            return Ok(Precondition::Exists);
        };
        let prepared = given.iter().map(|condition| ColumnCondition::prepare(terms, condition));
        let mut conditions = prepared.collect::<Result<Vec<_>, _>>()?;
        conditions.sort_by_key(|condition| condition.is_static(terms.info));
        Ok(Precondition::Columns(conditions))
    }

    /// The conditions on columns; none for a test of existence.
    pub fn conditions(&self) -> &[ColumnCondition] {
        match self {
            Precondition::Columns(conditions) => conditions,
            Precondition::Exists | Precondition::NotExists => &[],
        }
    }
}

impl ColumnCondition {
    fn prepare(terms: &mut Terms<'_>, condition: &ast::Condition) -> Result<ColumnCondition, CqlError> {
        let column = terms.info.find(&condition.column)?;
        let own = Receiver::column(terms.info, column);
        if terms.info.column(column).kind.is_primary_key() {
            return Err(invalid(format!("PRIMARY KEY column '{}' cannot have IF conditions", own.name)));
        }
        if own.cql_type == CqlType::Counter {
            return Err(invalid("Conditions on counters are not supported"));
        }
        let (part, compared) = prepare_part(terms, own, &condition.part)?;
        let (operator, operands) = match &condition.test {
            ConditionTest::Compare(operator, value) => {
                let receiver = operand_receiver(compared, *operator)?;
                (*operator, Operands::One(terms.prepare(value, &receiver)?))
            }
            ConditionTest::In(ast::InValues::List(values)) => {
                let values = values.iter().map(|value| terms.prepare(value, &compared));
                (Operator::Eq, Operands::Any(values.collect::<Result<_, _>>()?))
            }
            ConditionTest::In(ast::InValues::Marker { marker, .. }) => {
                let list = CqlType::List(Box::new(compared.cql_type.clone()));
                let index = terms.variables.note(marker, terms.info, &element_receiver("in", &compared.name, &list))?;
                (Operator::Eq, Operands::List(index, compared.cql_type))
            }
        };
        Ok(ColumnCondition { column, part, operator, operands })
    }

    /// Whether the condition is on a static column.
    pub fn is_static(&self, info: &TableInfo) -> bool {
        info.column(self.column).kind == ColumnKind::Static
    }
}

/// Prepares the left-hand side of a condition. Also returns its name and type.
fn prepare_part(
    terms: &mut Terms<'_>,
    column: Receiver,
    part: &ConditionPart,
) -> Result<(ComparedPart<Term>, Receiver), CqlError> {
    let name = &column.name;
    match part {
        ConditionPart::Whole => Ok((ComparedPart::Whole, column)),
        ConditionPart::Element(key) => {
            let (keys, value) = match column.cql_type.unfrozen() {
                CqlType::List(element) => (element_receiver("idx", name, &CqlType::Int), element),
                CqlType::Map(key, value) => (element_receiver("key", name, key), value),
                CqlType::Set(_) => return Err(invalid(format!("Invalid element access syntax for set column {name}"))),
                _ => return Err(invalid(format!("Invalid element access syntax for non-collection column {name}"))),
            };
            Ok((ComparedPart::Element(terms.prepare(key, &keys)?), element_receiver("value", name, value)))
        }
        ConditionPart::Field(field) => {
            if column.cql_type.fields().is_none() {
                return Err(invalid(format!("Invalid field access syntax for non-UDT column {name}")));
            }
            let unknown = || invalid(format!("Unknown field {field} for column {name}"));
            let (position, cql_type) = column.cql_type.field(&field.name).ok_or_else(unknown)?;
            Ok((ComparedPart::Field(position), Receiver::new(format!("{name}.{}", field.name), cql_type.clone())))
        }
    }
}

/// The name and type of an operator's right-hand side. Refuses operators that the left-hand side does not have.
fn operand_receiver(compared: Receiver, operator: Operator) -> Result<Receiver, CqlError> {
    let name = &compared.name;
    match (operator, compared.cql_type.unfrozen()) {
        (Operator::Eq | Operator::NotEq, _) => Ok(compared),
        (Operator::ContainsKey, CqlType::Map(key, _)) => Ok(element_receiver("key", name, key)),
        (Operator::ContainsKey, _) => Err(invalid(format!("Cannot use CONTAINS KEY on non-map column {name}"))),
        (Operator::Contains, CqlType::List(value) | CqlType::Set(value) | CqlType::Map(_, value)) => {
            Ok(element_receiver("value", name, value))
        }
        (Operator::Contains, _) => Err(invalid(format!("Cannot use CONTAINS on non-collection column {name}"))),
        (Operator::Like, _) => Err(invalid("LIKE is not supported in conditions")),
        (_, cql_type) if !cql_type.contains_duration() => Ok(compared),
        (_, cql_type) => {
            let containers = match cql_type {
                CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => "collections",
                CqlType::Tuple(_) => "tuples",
                CqlType::Udt { .. } => "UDTs",
                _ => {
                    let operator = operator.as_str();
                    return Err(invalid(format!("Slice conditions ( {operator} ) are not supported on durations")));
                }
            };
            Err(invalid(format!("Slice conditions are not supported on {containers} containing durations")))
        }
    }
}
