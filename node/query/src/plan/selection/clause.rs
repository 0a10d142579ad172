//! Prepares the select clause: resolves its expressions, and determines the columns of the result.

use std::collections::BTreeSet;

use starling_cql_lite::ast::{self, ArithmeticOperator, SelectorKind, TermKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::cell_metadata::{CellMetadata, MetadataKind};
use super::element_selector::{CollectionSelection, element_types, field_type, key_receiver};
use super::selector::{Aggregate, ArithmeticSelector, Selector};
use super::selector_type::{
    argument_types, counts_rows, element_type_list, is_score, literal_elements, natural_type, takes_type,
};
use super::title::{term_title, type_title};
use crate::plan::errors::{invalid, unsupported};
use crate::plan::expressions::aggregate::AggregateKind;
use crate::plan::expressions::arithmetic;
use crate::plan::expressions::composite::unknown_field;
use crate::plan::expressions::function;
use crate::plan::expressions::term::{Term, Terms, assignable, check_argument, constant_type};
use crate::plan::modification::json_insert::json_name;
use crate::plan::values::{Environment, TermValue};
use crate::plan::variables::Receiver;

/// Maximum number of expressions in a select clause. Each is evaluated for every row, and a row cannot be split over
/// pages.
const SELECTORS_MAX: usize = 10_000;

/// A column of a result.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultColumn {
    /// Name of the column: the alias, or else the text of the expression.
    pub name: String,
    /// Type of the column.
    pub cql_type: CqlType,
}

/// A prepared select clause.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelectClause {
    /// One expression per column of the result.
    pub selectors: Vec<Selector>,
    /// The columns of the result.
    pub columns: Vec<ResultColumn>,
    /// The aggregates that the expressions refer to, by index.
    pub aggregates: Vec<Aggregate>,
    /// The constant terms that the expressions refer to, by index.
    pub constants: Vec<Term>,
    /// Indices of the constants that are bounds of slices. Only these may be unset.
    pub slice_bounds: BTreeSet<usize>,
    /// Indices of the constants that stand for `score()`. A ranking sets them for each row.
    pub score_slots: Vec<usize>,
    /// Whether an expression reads write times or TTLs.
    pub reads_metadata: bool,
}

struct Typed {
    selector: Selector,
    cql_type: CqlType,
    name: String,
}

impl SelectClause {
    /// Prepares a select clause.
    pub fn prepare(terms: &mut Terms<'_>, selection: &ast::Selection) -> Result<SelectClause, CqlError> {
        let mut clause = SelectClause::default();
        match selection {
            ast::Selection::All => {
                for &index in &terms.info.select_order {
                    let column = terms.info.column(index);
                    terms.variables.count_type_memory(&column.cql_type)?;
                    clause.selectors.push(Selector::Column(index));
                    clause.columns.push(ResultColumn { name: column.name.clone(), cql_type: column.cql_type.clone() });
                }
            }
            ast::Selection::Selectors(selectors) => {
                if selectors.len() > SELECTORS_MAX {
                    return Err(invalid(format!("More than {SELECTORS_MAX} columns in a selection clause")));
                }
                for aliased in selectors {
                    let typed = clause.selector(terms, &aliased.selector, None, false)?;
                    let name = aliased.alias.as_ref().map_or(typed.name, |alias| alias.name.clone());
                    clause.selectors.push(typed.selector);
                    clause.columns.push(ResultColumn { name, cql_type: typed.cql_type });
                }
            }
        }
        Ok(clause)
    }

    /// Converts the clause to SELECT JSON: a single column with all values in a document.
    pub fn into_json(self) -> SelectClause {
        let named = self.columns.into_iter().zip(self.selectors);
        let members = named.map(|(column, selector)| (json_name(&column.name), column.cql_type, selector)).collect();
        SelectClause {
            selectors: vec![Selector::Json(members)],
            columns: vec![ResultColumn { name: "[json]".to_owned(), cql_type: CqlType::Text }],
            ..self
        }
    }

    /// Indices of the table columns that the expressions need.
    pub fn read_columns(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        for selector in &self.selectors {
            selector.collect_columns(&mut columns);
        }
        for aggregate in &self.aggregates {
            if let Some(argument) = &aggregate.argument {
                argument.collect_columns(&mut columns);
            }
        }
        columns
    }

    /// Evaluates the constants.
    pub fn bind_constants(&self, environment: &Environment<'_>) -> Result<Vec<TermValue>, CqlError> {
        let bind = |(slot, term): (usize, &Term)| match term.evaluate(environment)? {
            TermValue::Unset if !self.slice_bounds.contains(&slot) => {
                Err(invalid("Invalid unset value in the selection clause"))
            }
            value => Ok(value),
        };
        self.constants.iter().enumerate().map(bind).collect()
    }

    /// Prepares an expression of GROUP BY, which is not a result column.
    pub fn group_selector(&mut self, terms: &mut Terms<'_>, selector: &ast::Selector) -> Result<Selector, CqlError> {
        Ok(self.selector(terms, selector, None, true)?.selector)
    }

    fn selector(
        &mut self,
        terms: &mut Terms<'_>,
        selector: &ast::Selector,
        wanted: Option<&CqlType>,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        let typed = self.typed(terms, selector, wanted, in_aggregate)?;
        terms.variables.count_type_memory(&typed.cql_type)?;
        Ok(typed)
    }

    fn typed(
        &mut self,
        terms: &mut Terms<'_>,
        selector: &ast::Selector,
        wanted: Option<&CqlType>,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        match &selector.kind {
            SelectorKind::Column(name) => {
                let index = terms.info.find(name)?;
                let column = terms.info.column(index);
                let cql_type = column.cql_type.clone();
                Ok(Typed { selector: Selector::Column(index), cql_type, name: column.name.clone() })
            }
            SelectorKind::Term(term) => self.term(terms, term, wanted),
            SelectorKind::CountAll => self.count_rows(in_aggregate),
            SelectorKind::WriteTime(inner) => self.metadata(terms, inner, MetadataKind::WriteTime),
            SelectorKind::MaxWriteTime(inner) => self.metadata(terms, inner, MetadataKind::MaxWriteTime),
            SelectorKind::Ttl(inner) => self.metadata(terms, inner, MetadataKind::Ttl),
            SelectorKind::Cast { selector, type_name } => {
                let inner = self.selector(terms, selector, None, in_aggregate)?;
                cast(inner, terms.named_type(type_name)?)
            }
            SelectorKind::TypeHint { type_name, selector } => {
                let hinted = terms.named_type(type_name)?;
                let inner = self.selector(terms, selector, Some(&hinted), in_aggregate)?;
                hint(inner, &type_title(terms.info, type_name), hinted)
            }
            SelectorKind::Function { name, arguments } => self.call(terms, name, arguments, wanted, in_aggregate),
            SelectorKind::Arithmetic { operator, left, right } => {
                self.arithmetic(terms, *operator, left, right, in_aggregate)
            }
            SelectorKind::Negate(inner) => {
                let inner = self.selector(terms, inner, wanted, in_aggregate)?;
                self.negate(inner)
            }
            SelectorKind::Tuple(elements)
                if elements.len() == 1 && !wanted.is_some_and(|ty| matches!(ty.unfrozen(), CqlType::Tuple(_))) =>
            {
                match elements.first() {
                    Some(only) => self.selector(terms, only, wanted, in_aggregate).map(parenthesized),
                    None => Err(unsupported("Selecting an empty tuple")),
                }
            }
            SelectorKind::Field { base, field } => {
                let base = self.selector(terms, base, None, in_aggregate)?;
                let (position, cql_type) = field_type(&base.name, &base.cql_type, field)?;
                let name = format!("{}.{}", base.name, field.name);
                Ok(Typed { selector: Selector::Field(Box::new(base.selector), position), cql_type, name })
            }
            SelectorKind::Element { base, key } => {
                let base = self.selector(terms, base, None, in_aggregate)?;
                self.element(terms, base, key)
            }
            SelectorKind::Slice { base, from, to } => {
                let base = self.selector(terms, base, None, in_aggregate)?;
                self.slice(terms, base, from.as_deref(), to.as_deref())
            }
            SelectorKind::List(_) | SelectorKind::Set(_) | SelectorKind::Map(_) | SelectorKind::Tuple(_) => {
                self.literal(terms, selector, wanted, in_aggregate)
            }
            SelectorKind::UserType(given) => self.user_type_literal(terms, given, wanted, in_aggregate),
        }
    }

    fn element(&mut self, terms: &mut Terms<'_>, base: Typed, key: &ast::Term) -> Result<Typed, CqlError> {
        let (key_type, value_type) = element_types(&base.name, &base.cql_type)?;
        let slot = self.key(terms, key, &key_receiver(&base.name, &base.cql_type, &key_type))?;
        let name = format!("{}[{}]", base.name, term_title(terms.info, key));
        let selector =
            Selector::CollectionSelection(Box::new((base.selector, base.cql_type)), CollectionSelection::Element(slot));
        Ok(Typed { selector, cql_type: value_type, name })
    }

    fn slice(
        &mut self,
        terms: &mut Terms<'_>,
        base: Typed,
        from: Option<&ast::Term>,
        to: Option<&ast::Term>,
    ) -> Result<Typed, CqlError> {
        let (key_type, _) = element_types(&base.name, &base.cql_type)?;
        let receiver = key_receiver(&base.name, &base.cql_type, &key_type);
        let mut slot = |key: Option<&ast::Term>| key.map(|key| self.key(terms, key, &receiver)).transpose();
        let (start, end) = (slot(from)?, slot(to)?);
        self.slice_bounds.extend(start.into_iter().chain(end));
        let pick = CollectionSelection::Slice(start, end);
        let text = |key: Option<&ast::Term>| key.map(|key| term_title(terms.info, key)).unwrap_or_default();
        let name = format!("{}[{}..{}]", base.name, text(from), text(to));
        let cql_type = base.cql_type.clone();
        Ok(Typed {
            selector: Selector::CollectionSelection(Box::new((base.selector, base.cql_type)), pick),
            cql_type,
            name,
        })
    }

    fn metadata(
        &mut self,
        terms: &mut Terms<'_>,
        inner: &ast::Selector,
        kind: MetadataKind,
    ) -> Result<Typed, CqlError> {
        let constants = &mut self.constants;
        let keep = |term| {
            constants.push(term);
            constants.len() - 1
        };
        let (metadata, cql_type, name) = CellMetadata::prepare(terms, kind, inner, keep)?;
        self.slice_bounds.extend(metadata.slice_bounds().into_iter().flatten());
        self.reads_metadata = true;
        Ok(Typed { selector: Selector::Metadata(metadata), cql_type, name })
    }

    /// Prepares the key of a selected element; returns its index among the constants.
    fn key(&mut self, terms: &mut Terms<'_>, key: &ast::Term, receiver: &Receiver) -> Result<usize, CqlError> {
        let term = terms.prepare(key, receiver)?;
        self.constants.push(term);
        Ok(self.constants.len() - 1)
    }

    /// Prepares a literal of a collection, tuple or vector.
    fn literal(
        &mut self,
        terms: &mut Terms<'_>,
        selector: &ast::Selector,
        wanted: Option<&CqlType>,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        let own = match wanted {
            Some(wanted) => Some(wanted.clone()),
            None => natural_type(terms, selector)?,
        };
        let (elements, [open, close]) = literal_elements(selector);
        let cql_type = own.ok_or_else(|| {
            invalid("Cannot infer type for term in selection clause (try using a cast to force a type)")
        })?;
        let types = element_type_list(&cql_type, elements.len())
            .ok_or_else(|| invalid(format!("Invalid literal in selection clause: it is no {cql_type}")))?;
        let is_map = matches!(cql_type.unfrozen(), CqlType::Map(..));
        let mut selectors = Vec::with_capacity(elements.len());
        let mut name = String::from(open);
        for (position, (element, element_type)) in elements.iter().zip(types).enumerate() {
            let inner = self.selector(terms, element, Some(element_type), in_aggregate)?;
            if !assignable(&inner.cql_type, element_type) {
                return Err(invalid(format!(
                    "Invalid literal in selection clause: value {} is not of type {element_type}",
                    inner.name
                )));
            }
            name.push_str(match position {
                0 => "",
                odd if is_map && odd % 2 == 1 => ": ",
                _ => ", ",
            });
            name.push_str(&inner.name);
            selectors.push(inner.selector);
        }
        name.push(close);
        let selector = Selector::Composite(cql_type.unfrozen().clone(), selectors);
        Ok(Typed { selector, cql_type, name })
    }

    fn user_type_literal(
        &mut self,
        terms: &mut Terms<'_>,
        given: &[(ast::Identifier, ast::Selector)],
        wanted: Option<&CqlType>,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        let Some((cql_type, fields)) = wanted.zip(wanted.and_then(CqlType::fields)) else {
            return Err(invalid("Cannot infer type for term in selection clause (try using a cast to force a type)"));
        };
        let (mut selectors, mut names) = (vec![self.constant(Term::Null); fields.len()], Vec::new());
        for (field, selector) in given {
            let (position, field_type) = cql_type.field(&field.name).ok_or_else(|| unknown_field(field, cql_type))?;
            let inner = self.selector(terms, selector, Some(field_type), in_aggregate)?;
            if !assignable(&inner.cql_type, field_type) {
                return Err(invalid(format!("Invalid user type literal: field {field} is not of type {field_type}")));
            }
            names.push(format!("{}: {}", field.name, inner.name));
            selectors[position] = inner.selector;
        }
        let selector = Selector::Composite(cql_type.unfrozen().clone(), selectors);
        Ok(Typed { selector, cql_type: cql_type.clone(), name: format!("{{{}}}", names.join(", ")) })
    }

    fn negate(&mut self, inner: Typed) -> Result<Typed, CqlError> {
        let cql_type = inner.cql_type;
        let minus_one = self.constant(Term::Value(arithmetic::minus_one(&cql_type)?));
        let operation = ArithmeticSelector {
            operator: ArithmeticOperator::Multiply,
            left: (minus_one, cql_type.clone()),
            right: (inner.selector, cql_type.clone()),
            result: cql_type.clone(),
        };
        Ok(Typed { selector: Selector::Arithmetic(Box::new(operation)), cql_type, name: format!("-{}", inner.name) })
    }

    fn constant(&mut self, term: Term) -> Selector {
        self.constants.push(term);
        Selector::Constant(self.constants.len() - 1)
    }

    fn term(&mut self, terms: &mut Terms<'_>, term: &ast::Term, wanted: Option<&CqlType>) -> Result<Typed, CqlError> {
        let (natural, name) = match &term.kind {
            TermKind::Constant(constant) => {
                let quoted = matches!(constant.kind, ast::ConstantKind::String);
                let name = if quoted { format!("'{}'", constant.text) } else { constant.text.clone() };
                (Some(constant_type(constant)), name)
            }
            TermKind::Null => (None, "NULL".to_owned()),
            _ => (None, "?".to_owned()),
        };
        let cql_type = wanted.cloned().or(natural).ok_or_else(|| {
            invalid(format!("Cannot infer type for term {name} in selection clause (try using a cast to force a type)"))
        })?;
        let prepared = terms.prepare(term, &Receiver::new("[selection]", cql_type.clone()))?;
        Ok(Typed { selector: self.constant(prepared), cql_type, name })
    }

    fn aggregate(
        &mut self,
        kind: AggregateKind,
        argument: Option<Selector>,
        cql_type: CqlType,
        in_aggregate: bool,
    ) -> Result<Selector, CqlError> {
        if in_aggregate {
            return Err(invalid("aggregate functions cannot be used as arguments of aggregate functions"));
        }
        self.aggregates.push(Aggregate { kind, argument, cql_type });
        Ok(Selector::Aggregate(self.aggregates.len() - 1))
    }

    fn count_rows(&mut self, in_aggregate: bool) -> Result<Typed, CqlError> {
        let selector = self.aggregate(AggregateKind::Count, None, CqlType::Int, in_aggregate)?;
        Ok(Typed { selector, cql_type: CqlType::BigInt, name: "count".to_owned() })
    }

    fn call(
        &mut self,
        terms: &mut Terms<'_>,
        name: &ast::QualifiedName,
        arguments: &[ast::Selector],
        wanted: Option<&CqlType>,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        let plain = name.name.name.to_ascii_lowercase();
        let is_native = name.keyspace.as_ref().is_none_or(|keyspace| keyspace.name == "system");
        if counts_rows(name, arguments) {
            return self.count_rows(in_aggregate);
        }
        if is_score(name, arguments) {
            self.score_slots.push(self.constants.len());
            return Ok(Typed {
                selector: self.constant(Term::Null),
                cql_type: CqlType::Float,
                name: "system.score()".to_owned(),
            });
        }
        if let Some(kind) = AggregateKind::named(&plain).filter(|_| is_native) {
            let [argument] = arguments else {
                return Err(invalid(format!(
                    "Invalid number of arguments in call to function system.{plain}: 1 required but {} provided",
                    arguments.len()
                )));
            };
            let inner = self.selector(terms, argument, None, true)?;
            let cql_type = kind.result_type(&plain, &inner.cql_type)?;
            let selector = self.aggregate(kind, Some(inner.selector), inner.cql_type, in_aggregate)?;
            return Ok(Typed { selector, cql_type, name: format!("system.{plain}({})", inner.name) });
        }
        // Resolves the argument types first, so that bind markers and literals get the types that the function expects.
        let types = argument_types(terms, name, arguments)?;
        let function = function::resolve(name, &types, wanted, terms.info)?;
        let mut selectors = Vec::with_capacity(arguments.len());
        let mut names = Vec::with_capacity(arguments.len());
        for (position, argument) in arguments.iter().enumerate() {
            if let SelectorKind::Term(ast::Term { kind: TermKind::Constant(constant), .. }) = &argument.kind {
                check_argument(constant, &function, position)?;
            }
            let inner = self.selector(terms, argument, function.arguments.get(position), in_aggregate)?;
            if !function.accepts(position, &inner.cql_type) {
                return Err(function.wrong_argument(&inner.name, position));
            }
            selectors.push(inner.selector);
            names.push(inner.name);
        }
        let title = format!("system.{}({})", function.name, names.join(", "));
        let cql_type = function.returns.clone();
        Ok(Typed { selector: Selector::Call(function, selectors), cql_type, name: title })
    }

    fn arithmetic(
        &mut self,
        terms: &mut Terms<'_>,
        operator: ArithmeticOperator,
        left: &ast::Selector,
        right: &ast::Selector,
        in_aggregate: bool,
    ) -> Result<Typed, CqlError> {
        // A bind marker gets the type of the other operand.
        let is_term = |selector: &ast::Selector| matches!(selector.kind, SelectorKind::Term(_));
        let left_type = natural_type(terms, left)?;
        let right_type = natural_type(terms, right)?;
        let for_left = if is_term(left) && !is_term(right) { right_type.as_ref() } else { None };
        let duration = left_type.as_ref().and_then(|left| arithmetic::only_right_type(operator, left));
        let for_right = if is_term(right) && !is_term(left) { duration.as_ref().or(left_type.as_ref()) } else { None };
        let left_wanted = for_left.filter(|wanted| takes_type(left, Some(wanted)));
        let right_wanted = for_right.filter(|wanted| takes_type(right, Some(wanted)));
        for (side, wanted, own) in [(left, left_wanted, &left_type), (right, right_wanted, &right_type)] {
            if wanted.is_none() && own.is_none() && is_term(side) {
                return Err(invalid(format!(
                    "Ambiguous '{}' operation with args {} and {}: use type hint to disambiguate, example '(int) ?'",
                    operator.as_str(),
                    shown(left),
                    shown(right)
                )));
            }
        }
        let a = self.selector(terms, left, left_wanted, in_aggregate)?;
        let b = self.selector(terms, right, right_wanted, in_aggregate)?;
        let sign = operator.as_str();
        let result = arithmetic::result_type(operator, &a.cql_type, &b.cql_type)
            .ok_or_else(|| arithmetic::unknown(operator, &a.name, &b.name))?;
        let name = format!("{} {sign} {}", a.name, b.name);
        let (left, right) = ((a.selector, a.cql_type), (b.selector, b.cql_type));
        let operation = ArithmeticSelector { operator, left, right, result: result.clone() };
        Ok(Typed { selector: Selector::Arithmetic(Box::new(operation)), cql_type: result, name })
    }
}

/// An operand as it appears in error messages.
fn shown(selector: &ast::Selector) -> String {
    match &selector.kind {
        SelectorKind::Term(term) => term.to_string(),
        SelectorKind::Column(name) => name.to_string(),
        _ => "an expression".to_owned(),
    }
}

fn parenthesized(inner: Typed) -> Typed {
    Typed { name: format!("({})", inner.name), ..inner }
}

fn cast(inner: Typed, to: CqlType) -> Result<Typed, CqlError> {
    // A cast to the same type does not appear in the name. The cast of a literal does, because it gives the type.
    if inner.cql_type == to && !matches!(inner.selector, Selector::Constant(_)) {
        return Ok(inner);
    }
    let function = function::cast_function(&inner.cql_type, &to)?;
    Ok(Typed {
        name: format!("cast({} as {to})", inner.name),
        selector: Selector::Call(function, vec![inner.selector]),
        cql_type: to,
    })
}

fn hint(inner: Typed, written: &str, hinted: CqlType) -> Result<Typed, CqlError> {
    if !assignable(&inner.cql_type, &hinted) {
        return Err(invalid(format!("Cannot assign value of type {} to {hinted}", inner.cql_type)));
    }
    Ok(Typed { name: format!("({written}){}", inner.name), cql_type: hinted, ..inner })
}
