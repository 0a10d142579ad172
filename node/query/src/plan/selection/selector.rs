//! Evaluates the expressions of a select clause for a row or group.

use bytes::Bytes;
use starling_cql_lite::ast::ArithmeticOperator;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::Value;

use super::cell_metadata::CellMetadata;
use super::element_selector::{self, CollectionSelection};
use super::row::RowValues;
use crate::plan::errors::invalid;
use crate::plan::expressions::aggregate::{Accumulator, AggregateKind};
use crate::plan::expressions::arithmetic;
use crate::plan::expressions::built_bytes::BuiltBytes;
use crate::plan::expressions::composite::{self, BUILT_BYTES_MAX, gather};
use crate::plan::expressions::function::Function;
use crate::plan::values::{Entropy, TermValue};

/// An expression of a select clause, with names and types resolved.
#[derive(Clone, Debug)]
pub(crate) enum Selector {
    /// A column, by its index in the table.
    Column(usize),
    /// `writetime`, `maxwritetime` or `ttl`.
    Metadata(CellMetadata),
    /// An element or slice of a collection; with the collection's type.
    CollectionSelection(Box<(Selector, CqlType)>, CollectionSelection),
    /// The field of a user-defined type at this position.
    Field(Box<Selector>, usize),
    /// A JSON object; each member has its name (as JSON), type and value.
    Json(Vec<(String, CqlType, Selector)>),
    /// A literal of a collection, tuple, vector or user-defined type.
    Composite(CqlType, Vec<Selector>),
    /// A constant, by index. Constants are evaluated once per execution.
    Constant(usize),
    /// A call of a scalar function.
    Call(Function, Vec<Selector>),
    /// The result of an aggregate, by index.
    Aggregate(usize),
    /// An arithmetic operation.
    Arithmetic(Box<ArithmeticSelector>),
}

/// An arithmetic operation on two expressions.
#[derive(Clone, Debug)]
pub(crate) struct ArithmeticSelector {
    /// The operator.
    pub operator: ArithmeticOperator,
    /// The left operand with its type.
    pub left: (Selector, CqlType),
    /// The right operand with its type.
    pub right: (Selector, CqlType),
    /// Type of the result.
    pub result: CqlType,
}

/// An aggregate function with its argument.
#[derive(Clone, Debug)]
pub(crate) struct Aggregate {
    /// The aggregate function.
    pub kind: AggregateKind,
    /// The argument; `None` for `count(*)`.
    pub argument: Option<Selector>,
    /// Type of the argument.
    pub cql_type: CqlType,
}

impl Aggregate {
    /// Begins an aggregation.
    pub fn start(&self) -> Accumulator {
        Accumulator::new(self.kind, &self.cql_type)
    }
}

/// What an expression can depend on besides the row.
#[derive(Debug)]
pub(crate) struct EvaluationContext<'a> {
    /// Values of the constants.
    pub constants: &'a [TermValue],
    /// Results of the aggregates; empty until they are known.
    pub aggregates: &'a [Option<Bytes>],
    /// The coordinator's time, in microseconds since 1970.
    pub now_us: i64,
    /// Source of random numbers.
    pub entropy: &'a Entropy,
    /// Memory of the values that the expressions have computed.
    built: BuiltBytes,
}

impl<'a> EvaluationContext<'a> {
    /// A context for one row.
    pub fn new(constants: &'a [TermValue], aggregates: &'a [Option<Bytes>], now_us: i64, entropy: &'a Entropy) -> Self {
        EvaluationContext { constants, aggregates, now_us, entropy, built: BuiltBytes::default() }
    }
}

impl Selector {
    /// Value of the expression for a row.
    pub fn evaluate(&self, row: &RowValues, around: &EvaluationContext<'_>) -> Result<Option<Bytes>, CqlError> {
        match self {
            Selector::Column(column) => Ok(row.value(*column).cloned()),
            _ => around.built.count(|| self.compute(row, around)),
        }
    }

    /// A part of this expression's value. The part of a computed value is copied, so that the rest can be freed.
    fn detach(&self, part: Option<Bytes>) -> Option<Bytes> {
        if matches!(self, Selector::Column(_)) { part } else { part.as_deref().map(Bytes::copy_from_slice) }
    }

    fn compute(&self, row: &RowValues, around: &EvaluationContext<'_>) -> Result<Option<Bytes>, CqlError> {
        Ok(match self {
            Selector::Column(column) => row.value(*column).cloned(),
            Selector::Metadata(metadata) => metadata.evaluate(row, around.constants)?,
            Selector::CollectionSelection(base, pick) => match base.0.evaluate(row, around)? {
                Some(wire) => base.0.detach(element_selector::pick(&base.1, &wire, pick, around.constants)?),
                None => None,
            },
            Selector::Field(base, position) => match base.evaluate(row, around)? {
                Some(wire) => base.detach(element_selector::field(&wire, *position)?),
                None => None,
            },
            Selector::Json(members) => {
                let mut document = String::from("{");
                for (position, (name, cql_type, selector)) in members.iter().enumerate() {
                    let wire = selector.evaluate(row, around)?;
                    let value =
                        Value::decode_shown(cql_type, wire.as_deref()).map_err(|error| invalid(error.to_string()))?;
                    document.push_str(if position == 0 { "" } else { ", " });
                    document.push_str(name);
                    document.push_str(": ");
                    let left = BUILT_BYTES_MAX.saturating_sub(document.len());
                    document.push_str(&value.to_json(left).map_err(|error| invalid(error.to_string()))?);
                }
                document.push('}');
                Some(Bytes::from(document))
            }
            Selector::Composite(cql_type, elements) => {
                let values = gather(elements.iter().map(|element| element.evaluate(row, around)))?;
                Some(composite::assemble_shown(cql_type, values)?)
            }
            Selector::Constant(slot) => match around.constants.get(*slot) {
                Some(TermValue::Value(value)) => Some(value.clone()),
                _ => None,
            },
            Selector::Aggregate(slot) => around.aggregates.get(*slot).cloned().flatten(),
            Selector::Call(function, arguments) => {
                let values: Result<Vec<_>, CqlError> =
                    arguments.iter().map(|argument| argument.evaluate(row, around)).collect();
                function.evaluate(&values?, around.now_us, around.entropy)?
            }
            Selector::Arithmetic(operation) => {
                let left = operation.left.0.evaluate(row, around)?;
                let right = operation.right.0.evaluate(row, around)?;
                let (Some(left), Some(right)) = (left, right) else {
                    return Ok(None);
                };
                arithmetic::evaluate(
                    operation.operator,
                    (&left, &operation.left.1),
                    (&right, &operation.right.1),
                    &operation.result,
                )?
            }
        })
    }

    /// Adds the indices of the columns that the expression needs.
    pub fn collect_columns(&self, columns: &mut Vec<usize>) {
        self.for_each_column(&mut |column, _| columns.push(column));
    }

    /// Calls `visit` for each use of a column, with the selection if the use needs only some elements of a collection.
    pub fn for_each_column(&self, visit: &mut dyn FnMut(usize, Option<&CollectionSelection>)) {
        match self {
            Selector::Column(column) => visit(*column, None),
            Selector::Metadata(metadata) => visit(metadata.column, None),
            Selector::CollectionSelection(base, selection) => match &base.0 {
                Selector::Column(column) => visit(*column, Some(selection)),
                base => base.for_each_column(visit),
            },
            Selector::Field(base, _) => base.for_each_column(visit),
            Selector::Json(members) => members.iter().for_each(|(_, _, member)| member.for_each_column(visit)),
            Selector::Constant(_) | Selector::Aggregate(_) => {}
            Selector::Call(_, arguments) | Selector::Composite(_, arguments) => {
                arguments.iter().for_each(|argument| argument.for_each_column(visit));
            }
            Selector::Arithmetic(operation) => {
                operation.left.0.for_each_column(visit);
                operation.right.0.for_each_column(visit);
            }
        }
    }
}
