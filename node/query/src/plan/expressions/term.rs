//! Terms (values in statements) with their types resolved, to be evaluated when the bind markers have values.

use bytes::Bytes;
use starling_catalog::schema::resolve_type;
use starling_cql_lite::ast::{self, ArithmeticOperator, Constant, ConstantKind, TermKind};
use starling_cql_lite::collection::sort_parts;
use starling_cql_lite::literal::{self, LiteralKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::ValueError;

use super::arithmetic;
use super::composite::Composite;
use super::function::{self, Function};
use super::json_value::is_now;
use crate::plan::errors::invalid;
use crate::plan::names::TableInfo;
use crate::plan::values::{BoundValue, Environment, TermValue};
use crate::plan::variables::{Receiver, Variables};

/// A prepared term.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Term {
    /// The literal `null`.
    Null,
    /// A constant in wire format.
    Value(Bytes),
    /// A bind marker: its index, and the type of its value.
    Marker(usize, CqlType),
    /// A call of a scalar function.
    Call(Function, Vec<Term>),
    /// An arithmetic operation.
    Arithmetic(Box<ArithmeticOperation>),
    /// A literal of a collection, tuple, vector or user-defined type that contains bind markers or calls.
    Composite(Box<Composite>),
}

/// An arithmetic operation with typed operands.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ArithmeticOperation {
    /// The operator.
    pub operator: ArithmeticOperator,
    /// The left operand with its type.
    pub left: (Term, CqlType),
    /// The right operand with its type.
    pub right: (Term, CqlType),
    /// Type of the result.
    pub result: CqlType,
}

/// Prepares the terms of a statement on one table.
pub(crate) struct Terms<'a> {
    /// The table that the statement is about.
    pub info: &'a TableInfo,
    /// Collects the markers.
    pub variables: &'a mut Variables,
}

impl Terms<'_> {
    /// Prepares a term whose value is for `receiver`.
    pub fn prepare(&mut self, term: &ast::Term, receiver: &Receiver) -> Result<Term, CqlError> {
        match &term.kind {
            TermKind::Null => Ok(Term::Null),
            TermKind::Constant(constant) if means_now(constant, &receiver.cql_type) => {
                Ok(Term::Call(function::current_timestamp(), Vec::new()))
            }
            TermKind::Constant(constant) => constant_value(constant, receiver).map(Term::Value),
            TermKind::Marker(marker) => {
                let index = self.variables.note(marker, self.info, receiver)?;
                Ok(Term::Marker(index, receiver.cql_type.clone()))
            }
            TermKind::Function(call) => {
                if let Some((index, text)) = call.as_reference() {
                    return self.reference(index, text, receiver);
                }
                let (function, arguments) = self.call(call, Some(&receiver.cql_type))?;
                check_assignable(&function.returns, receiver, &format!("function system.{}", function.name))?;
                let returns = function.returns.clone();
                Ok(validated(Term::Call(function, arguments), &returns, receiver))
            }
            TermKind::TypeHint { type_name, term } => {
                let hinted = self.named_type(type_name)?;
                if !assignable(&hinted, &receiver.cql_type) {
                    let Receiver { name, cql_type, .. } = receiver;
                    return Err(invalid(format!("Cannot assign value ({hinted}){term} to {name} of type {cql_type}")));
                }
                let term = self.prepare(term, &Receiver { cql_type: hinted.clone(), ..receiver.clone() })?;
                Ok(validated(term, &hinted, receiver))
            }
            TermKind::Cast { term, type_name } => {
                let to = self.named_type(type_name)?;
                check_assignable(&to, receiver, &format!("function system.cast_as_{to}"))?;
                let from = self.natural_type(term)?.ok_or_else(|| {
                    invalid(format!("Ambiguous call to function system.cast_as_{to}: use type casts to disambiguate"))
                })?;
                let cast = function::cast_function(&from, &to)?;
                let argument = self.prepare(term, &Receiver::new(receiver.name.clone(), from))?;
                Ok(validated(Term::Call(cast, vec![argument]), &to, receiver))
            }
            TermKind::Arithmetic { operator, left, right } => self.arithmetic(*operator, left, right, receiver),
            TermKind::Negate(inner) => {
                let minus_one = Term::Value(arithmetic::minus_one(&receiver.cql_type)?);
                let inner = self.prepare(inner, receiver)?;
                let side = receiver.cql_type.clone();
                Ok(Term::Arithmetic(Box::new(ArithmeticOperation {
                    operator: ArithmeticOperator::Multiply,
                    left: (minus_one, side.clone()),
                    right: (inner, side.clone()),
                    result: side,
                })))
            }
            TermKind::Tuple(elements)
                if elements.len() == 1 && !matches!(receiver.cql_type.unfrozen(), CqlType::Tuple(_)) =>
            {
                match elements.first() {
                    Some(only) => self.prepare(only, receiver),
                    None => self.composite(term, receiver),
                }
            }
            TermKind::Tuple(_) | TermKind::List(_) | TermKind::Set(_) | TermKind::Map(_) | TermKind::UserType(_) => {
                self.composite(term, receiver)
            }
        }
    }

    /// A transaction binds the value of a reference once it has read the row.
    fn reference(&mut self, index: usize, text: &str, receiver: &Receiver) -> Result<Term, CqlError> {
        let (slot, cql_type) = self.reference_slot(index)?;
        if !assignable(&cql_type, &receiver.cql_type) {
            let Receiver { name, cql_type: wanted, .. } = receiver;
            return Err(invalid(format!("Invalid reference type {cql_type} ({text}) for \"{name}\" of type {wanted}")));
        }
        self.variables.count_type_memory(&cql_type)?;
        self.variables.used_references.push(index);
        Ok(validated(Term::Marker(slot, cql_type.clone()), &cql_type, receiver))
    }

    fn reference_slot(&self, index: usize) -> Result<(usize, CqlType), CqlError> {
        let slot = self.variables.references.as_ref().and_then(|references| references.get(index));
        slot.cloned().ok_or_else(|| invalid("Only a transaction can have references"))
    }

    /// Resolves the type name of a cast or type hint.
    pub fn named_type(&mut self, name: &ast::TypeName) -> Result<CqlType, CqlError> {
        // Unlike a column's type, a hint may have collections inside collections that are not frozen.
        let found = match self.info.types.parse(&name.to_string()) {
            Ok(found) => found,
            Err(_) => resolve_type(&self.info.table.keyspace, &self.info.types, name)?,
        };
        self.variables.count_type_memory(&found)?;
        Ok(found)
    }

    /// Prepares a function call. `wanted` is the expected result type, for functions that can return several.
    pub fn call(
        &mut self,
        call: &ast::FunctionCall,
        wanted: Option<&CqlType>,
    ) -> Result<(Function, Vec<Term>), CqlError> {
        let mut types = self.argument_types(call)?;
        let mut function = function::resolve(&call.name, &types, wanted, self.info)?;
        if wanted.is_some_and(|wanted| !assignable(&function.returns, wanted)) {
            // Literals can have other types than their natural ones: `abs(-5)` may be a bigint or a double.
            for (cql_type, argument) in types.iter_mut().zip(&call.arguments) {
                cql_type.take_if(|_| matches!(argument.kind, TermKind::Constant(_)));
            }
            let retyped = function::resolve(&call.name, &types, wanted, self.info).ok();
            function = retyped.filter(|retyped| retyped.returns != function.returns).unwrap_or(function);
        }
        let mut arguments = Vec::with_capacity(types.len());
        for (position, (argument, cql_type)) in call.arguments.iter().zip(&function.arguments).enumerate() {
            if let TermKind::Constant(constant) = &argument.kind {
                check_argument(constant, &function, position)?;
            }
            let receiver = Receiver::new(format!("arg{position}(system.{})", function.name), cql_type.clone());
            arguments.push(self.prepare(argument, &receiver)?);
        }
        Ok((function, arguments))
    }

    /// The types from which a call's function is resolved.
    fn argument_types(&mut self, call: &ast::FunctionCall) -> Result<Vec<Option<CqlType>>, CqlError> {
        let type_of = |argument: &ast::Term| match &argument.kind {
            TermKind::List(elements) => Ok(function::vector_argument(&call.name, elements.len())),
            _ => self.natural_type(argument),
        };
        call.arguments.iter().map(type_of).collect()
    }

    /// Type of a term regardless of its context; `None` if only the receiver determines it.
    pub fn natural_type(&mut self, term: &ast::Term) -> Result<Option<CqlType>, CqlError> {
        Ok(match &term.kind {
            TermKind::Constant(constant) => Some(constant_type(constant)),
            TermKind::TypeHint { type_name, .. } | TermKind::Cast { type_name, .. } => {
                Some(self.named_type(type_name)?)
            }
            TermKind::Function(call) if function::is_from_json(&call.name) => None,
            TermKind::Function(call) => {
                if let Some((index, _)) = call.as_reference() {
                    return Ok(Some(self.reference_slot(index)?.1));
                }
                let types = self.argument_types(call)?;
                Some(function::resolve(&call.name, &types, None, self.info)?.returns)
            }
            TermKind::Arithmetic { operator, left, right } => {
                match (self.natural_type(left)?, self.natural_type(right)?) {
                    (Some(left), Some(right)) => arithmetic::result_type(*operator, &left, &right),
                    _ => None,
                }
            }
            TermKind::Negate(inner) => self.natural_type(inner)?,
            _ => None,
        })
    }

    fn arithmetic(
        &mut self,
        operator: ArithmeticOperator,
        left: &ast::Term,
        right: &ast::Term,
        receiver: &Receiver,
    ) -> Result<Term, CqlError> {
        // Literals and bind markers get the receiver's type; calls, casts and type hints have their own.
        let side = |terms: &mut Self, term: &ast::Term, wanted: &CqlType| -> Result<(Term, CqlType), CqlError> {
            let own = match &term.kind {
                TermKind::Function(_) | TermKind::TypeHint { .. } | TermKind::Cast { .. } => {
                    terms.natural_type(term)?
                }
                _ => None,
            };
            let cql_type = own.unwrap_or_else(|| wanted.clone());
            let prepared = terms.prepare(term, &Receiver::new(receiver.name.clone(), cql_type.clone()))?;
            Ok((prepared, cql_type))
        };
        let left_side = side(self, left, &receiver.cql_type)?;
        let duration = arithmetic::only_right_type(operator, &left_side.1);
        let right_side = side(self, right, duration.as_ref().unwrap_or(&receiver.cql_type))?;
        let result = arithmetic::result_type(operator, &left_side.1, &right_side.1)
            .ok_or_else(|| arithmetic::unknown(operator, &left.to_string(), &right.to_string()))?;
        check_assignable(&result, receiver, &format!("operation {}", operator.as_str()))?;
        let (left, right) = (left_side, right_side);
        let operation = ArithmeticOperation { operator, left, right, result: result.clone() };
        Ok(validated(Term::Arithmetic(Box::new(operation)), &result, receiver))
    }
}

impl Term {
    /// Value of the term with the markers bound.
    pub fn evaluate(&self, environment: &Environment<'_>) -> Result<TermValue, CqlError> {
        match self {
            Term::Null => Ok(TermValue::Null),
            Term::Value(value) => Ok(TermValue::Value(value.clone())),
            Term::Marker(index, cql_type) => match environment.values.get(*index) {
                Some(BoundValue::Value(value)) => {
                    let failed = |error: ValueError| invalid(error.to_string());
                    cql_type.validate(value).map_err(failed)?;
                    if cql_type.has_sorted_parts() {
                        return Ok(TermValue::Value(sort_parts(cql_type, value).map_err(failed)?));
                    }
                    Ok(TermValue::Value(value.clone()))
                }
                Some(BoundValue::Null) => Ok(TermValue::Null),
                Some(BoundValue::Unset) => Ok(TermValue::Unset),
                None => Err(invalid(format!("No value for bind marker {index}"))),
            },
            Term::Call(function, arguments) => computed(environment, || {
                let mut values = Vec::with_capacity(arguments.len());
                for argument in arguments {
                    values.push(argument.evaluate_optional(environment)?);
                }
                function.evaluate(&values, environment.now_us, environment.entropy)
            }),
            Term::Arithmetic(operation) => computed(environment, || {
                let left = operation.left.0.evaluate_optional(environment)?;
                let right = operation.right.0.evaluate_optional(environment)?;
                let (Some(left), Some(right)) = (left, right) else {
                    return Ok(None);
                };
                arithmetic::evaluate(
                    operation.operator,
                    (&left, &operation.left.1),
                    (&right, &operation.right.1),
                    &operation.result,
                )
            }),
            Term::Composite(composite) => computed(environment, || composite.evaluate(environment).map(Some)),
        }
    }

    /// Value of a term that must not be unset; `None` is null.
    pub fn evaluate_optional(&self, environment: &Environment<'_>) -> Result<Option<Bytes>, CqlError> {
        match self.evaluate(environment)? {
            TermValue::Value(value) => Ok(Some(value)),
            TermValue::Null => Ok(None),
            TermValue::Unset => Err(invalid("Invalid unset value for argument in call to function")),
        }
    }
}

/// Computes the value of a term within the limit on memory.
fn computed(
    environment: &Environment<'_>,
    build: impl FnOnce() -> Result<Option<Bytes>, CqlError>,
) -> Result<TermValue, CqlError> {
    Ok(environment.built.count(build)?.map_or(TermValue::Null, TermValue::Value))
}

/// Encodes a literal in the wire format of its receiver's type.
pub(crate) fn constant_value(constant: &Constant, receiver: &Receiver) -> Result<Bytes, CqlError> {
    literal::literal_to_wire(literal_kind(constant.kind), &constant.text, &receiver.cql_type)
        .map_err(|error| invalid(error.message_for(&receiver.name)))
}

/// Whether a literal is the timestamp `'now'`, which is known only once the statement is carried out.
fn means_now(constant: &Constant, wanted: &CqlType) -> bool {
    constant.kind == ConstantKind::String && *wanted == CqlType::Timestamp && is_now(&constant.text)
}

pub(crate) fn literal_kind(kind: ConstantKind) -> LiteralKind {
    match kind {
        ConstantKind::String => LiteralKind::String,
        ConstantKind::Integer => LiteralKind::Integer,
        ConstantKind::Float => LiteralKind::Float,
        ConstantKind::Boolean => LiteralKind::Boolean,
        ConstantKind::Uuid => LiteralKind::Uuid,
        ConstantKind::Blob => LiteralKind::Hex,
        ConstantKind::Duration => LiteralKind::Duration,
    }
}

/// Refuses a literal that cannot be this argument of the function.
pub(crate) fn check_argument(constant: &Constant, function: &Function, position: usize) -> Result<(), CqlError> {
    match function.arguments.get(position) {
        Some(wanted) if !literal_kind(constant.kind).is_assignable_to(wanted) => {
            let quote = if constant.kind == ConstantKind::String { "'" } else { "" };
            Err(function.wrong_argument(&format!("{quote}{}{quote}", constant.text), position))
        }
        _ => Ok(()),
    }
}

/// Type of a literal if the context does not determine it.
pub(crate) fn constant_type(constant: &Constant) -> CqlType {
    literal_kind(constant.kind).preferred_type(&constant.text)
}

/// Whether a value of type `from` can be used where type `to` is expected. Its bytes are used unchanged.
pub(crate) fn assignable(from: &CqlType, to: &CqlType) -> bool {
    use CqlType as T;
    match (from.unfrozen(), to.unfrozen()) {
        (T::Ascii, T::Text)
        | (T::TimeUuid, T::Uuid)
        | (T::Timestamp, T::BigInt)
        | (T::BigInt, T::Timestamp | T::Time)
        | (T::Int, T::Date)
        | (T::Int | T::BigInt | T::Timestamp, T::Varint) => true,
        (from, T::Blob) => !from.is_collection(),
        (from, to) => from.is_same_unfrozen(to),
    }
}

/// Adds a check to a number that is used as a time or date, because not every number is a valid one.
fn validated(term: Term, from: &CqlType, receiver: &Receiver) -> Term {
    match (from, &receiver.cql_type) {
        (CqlType::BigInt, to @ CqlType::Time) | (CqlType::Int, to @ CqlType::Date) => {
            Term::Call(function::validation(to), vec![term])
        }
        _ => term,
    }
}

fn check_assignable(from: &CqlType, receiver: &Receiver, what: &str) -> Result<(), CqlError> {
    if assignable(from, &receiver.cql_type) {
        return Ok(());
    }
    Err(invalid(format!(
        "Type error: cannot assign result of {what} (type {from}) to {} (type {})",
        receiver.name, receiver.cql_type
    )))
}
