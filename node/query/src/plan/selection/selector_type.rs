//! Infers the types of expressions in a select clause.

use starling_cql_lite::ast::{self, ConstantKind, SelectorKind, TermKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::element_selector::field_type;
use crate::plan::expressions::aggregate::AggregateKind;
use crate::plan::expressions::arithmetic;
use crate::plan::expressions::function;
use crate::plan::expressions::term::Terms;

/// Whether an operand adopts the type of the other one. Bind markers do, and ASCII strings next to an ascii value.
/// Numbers keep their own types, so that `tinyint + 1` is an int.
pub(crate) fn takes_type(selector: &ast::Selector, wanted: Option<&CqlType>) -> bool {
    match (&selector.kind, wanted) {
        (SelectorKind::Term(ast::Term { kind: TermKind::Constant(constant), .. }), Some(wanted)) => {
            constant.kind == ConstantKind::String && *wanted == CqlType::Ascii && constant.text.is_ascii()
        }
        _ => true,
    }
}

/// Type of an expression regardless of its context; `None` for bind markers and null.
pub(crate) fn natural_type(terms: &mut Terms<'_>, selector: &ast::Selector) -> Result<Option<CqlType>, CqlError> {
    Ok(match &selector.kind {
        SelectorKind::Column(name) => {
            let cql_type = &terms.info.column(terms.info.find(name)?).cql_type;
            terms.variables.count_type_memory(cql_type)?;
            Some(cql_type.clone())
        }
        SelectorKind::Term(term) => terms.natural_type(term)?,
        SelectorKind::CountAll | SelectorKind::MaxWriteTime(_) => Some(CqlType::BigInt),
        SelectorKind::Function { name, arguments } if counts_rows(name, arguments) => Some(CqlType::BigInt),
        SelectorKind::Function { name, arguments } if is_score(name, arguments) => Some(CqlType::Float),
        SelectorKind::WriteTime(inner) => Some(per_cell(natural_type(terms, inner)?, CqlType::BigInt)),
        SelectorKind::Ttl(inner) => Some(per_cell(natural_type(terms, inner)?, CqlType::Int)),
        SelectorKind::Cast { type_name, .. } | SelectorKind::TypeHint { type_name, .. } => {
            Some(terms.named_type(type_name)?)
        }
        SelectorKind::Function { name, arguments } => {
            let plain = name.name.name.to_ascii_lowercase();
            let types = argument_types(terms, name, arguments)?;
            match (AggregateKind::named(&plain), types.first()) {
                (Some(kind), Some(Some(argument))) => Some(kind.result_type(&plain, argument)?),
                (Some(_), _) => None,
                (None, _) => Some(function::resolve(name, &types, None, terms.info)?.returns),
            }
        }
        SelectorKind::Arithmetic { operator, left, right } => {
            match (natural_type(terms, left)?, natural_type(terms, right)?) {
                (Some(left), Some(right)) => arithmetic::result_type(*operator, &left, &right),
                _ => None,
            }
        }
        SelectorKind::Negate(inner) => natural_type(terms, inner)?,
        SelectorKind::Element { base, .. } => natural_type(terms, base)?.and_then(|base| match base.unfrozen() {
            CqlType::Set(element) | CqlType::Map(_, element) => Some((**element).clone()),
            _ => None,
        }),
        SelectorKind::Slice { base, .. } => natural_type(terms, base)?,
        SelectorKind::List(_) | SelectorKind::Set(_) | SelectorKind::Map(_) | SelectorKind::Tuple(_) => {
            literal_type(terms, selector)?
        }
        SelectorKind::Field { base, field } => {
            natural_type(terms, base)?.and_then(|base| field_type("", &base, field).ok()).map(|(_, found)| found)
        }
        SelectorKind::UserType(_) => None,
    })
}

/// The types from which a call's function is resolved.
pub(crate) fn argument_types(
    terms: &mut Terms<'_>,
    name: &ast::QualifiedName,
    arguments: &[ast::Selector],
) -> Result<Vec<Option<CqlType>>, CqlError> {
    let mut types = Vec::with_capacity(arguments.len());
    for argument in arguments {
        let vector = match &argument.kind {
            SelectorKind::List(elements) => function::vector_argument(name, elements.len()),
            _ => None,
        };
        types.push(if vector.is_some() { vector } else { natural_type(terms, argument)? });
    }
    Ok(types)
}

/// Whether a call is `score()`.
pub(crate) fn is_score(name: &ast::QualifiedName, arguments: &[ast::Selector]) -> bool {
    let is_native = name.keyspace.as_ref().is_none_or(|keyspace| keyspace.name == "system");
    is_native && arguments.is_empty() && name.name.name.eq_ignore_ascii_case("score")
}

/// Whether a call means `count(*)`: `count_rows()`, or `count` of a constant.
pub(crate) fn counts_rows(name: &ast::QualifiedName, arguments: &[ast::Selector]) -> bool {
    let is_native = name.keyspace.as_ref().is_none_or(|keyspace| keyspace.name == "system");
    is_native
        && match (name.name.name.as_str(), arguments) {
            ("count_rows" | "countRows", []) => true,
            ("count", [only]) => {
                matches!(&only.kind, SelectorKind::Term(ast::Term { kind: TermKind::Constant(_), .. }))
            }
            _ => false,
        }
}

/// Type of `writetime` or `ttl`: a list if each element of the argument is a cell of its own.
fn per_cell(argument: Option<CqlType>, of_cell: CqlType) -> CqlType {
    if argument.is_some_and(|argument| argument.is_multi_cell()) { CqlType::List(Box::new(of_cell)) } else { of_cell }
}

/// Type of a literal, inferred from its elements.
fn literal_type(terms: &mut Terms<'_>, selector: &ast::Selector) -> Result<Option<CqlType>, CqlError> {
    let (elements, _) = literal_elements(selector);
    let mut types = Vec::with_capacity(elements.len());
    for element in &elements {
        types.push(natural_type(terms, element)?.map(nested));
    }
    let first_of = |types: &mut dyn Iterator<Item = Option<CqlType>>| types.flatten().next().map(Box::new);
    Ok(match &selector.kind {
        SelectorKind::List(_) => first_of(&mut types.into_iter()).map(CqlType::List),
        SelectorKind::Set(_) => first_of(&mut types.into_iter()).map(CqlType::Set),
        SelectorKind::Map(_) => {
            let key = first_of(&mut types.iter().step_by(2).cloned());
            let value = first_of(&mut types.iter().skip(1).step_by(2).cloned());
            key.zip(value).map(|(key, value)| CqlType::Map(key, value))
        }
        SelectorKind::Tuple(elements) if elements.len() == 1 => types.into_iter().flatten().next(),
        _ => types.into_iter().collect::<Option<Vec<_>>>().map(|types| CqlType::Tuple(types).freeze()),
    })
}

/// A type as the element of another one, which has to be frozen if it has elements or fields.
fn nested(cql_type: CqlType) -> CqlType {
    if cql_type.is_multi_cell() { cql_type.freeze() } else { cql_type }
}

/// The elements of a literal (for a map, alternating keys and values), and its brackets.
pub(crate) fn literal_elements(selector: &ast::Selector) -> (Vec<&ast::Selector>, [char; 2]) {
    match &selector.kind {
        SelectorKind::List(elements) => (elements.iter().collect(), ['[', ']']),
        SelectorKind::Set(elements) => (elements.iter().collect(), ['{', '}']),
        SelectorKind::Map(entries) => (entries.iter().flat_map(|(key, value)| [key, value]).collect(), ['{', '}']),
        SelectorKind::Tuple(elements) => (elements.iter().collect(), ['(', ')']),
        _ => (Vec::new(), ['(', ')']),
    }
}

/// Types of the `count` elements of a literal; `None` if the type does not allow that number.
pub(crate) fn element_type_list(cql_type: &CqlType, count: usize) -> Option<Vec<&CqlType>> {
    match cql_type.unfrozen() {
        CqlType::List(element) | CqlType::Set(element) => Some(vec![&**element; count]),
        CqlType::Vector(element, dimension) => (usize::from(*dimension) == count).then(|| vec![&**element; count]),
        CqlType::Map(key, value) => Some([&**key, &**value].into_iter().cycle().take(count).collect()),
        CqlType::Tuple(types) => (types.len() >= count).then(|| types.iter().collect()),
        _ => None,
    }
}
