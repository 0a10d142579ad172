//! References to the rows that LET has named, and the conditions on them.

use std::cell::Cell;

use bytes::Bytes;
use starling_cql_lite::ast::{ConditionPart, Operator, transaction as ast};
use starling_cql_lite::collection::all_elements;
use starling_cql_lite::ordered::compare;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::statement::NamedRow;
use super::{PROCESSED_BYTES_MAX, check_size};
use crate::plan::errors::invalid;
use crate::plan::expressions::composite::element_receiver;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::modification::condition::ComparedPart;
use crate::plan::selection::element_selector::{field, field_type};
use crate::plan::selection::page::Page;
use crate::plan::values::{Environment, TermValue};
use crate::plan::variables::{Receiver, Variables};

/// A prepared reference.
#[derive(Debug)]
pub(super) struct Reference {
    /// Index of its LET.
    pub row: usize,
    /// Index of its column in the table. `None` stands for the row, which can only be tested for null.
    pub column: Option<usize>,
    part: ComparedPart<Term>,
    /// The name and type of its value.
    pub value: Receiver,
    /// Its name as a column of the result.
    pub title: String,
}

impl Reference {
    pub fn prepare(
        rows: &[NamedRow],
        variables: &mut Variables,
        given: &ast::Reference,
    ) -> Result<Reference, CqlError> {
        let unknown = || invalid(format!("Cannot resolve reference to tuple '{}'.", given.row));
        let row = rows.iter().position(|row| row.name == given.row.name).ok_or_else(unknown)?;
        let NamedRow { name, plan, selected } = &rows[row];
        let Some(column_name) = &given.column else {
            let value = Receiver::new(name.clone(), CqlType::Boolean);
            return Ok(Reference { row, column: None, part: ComparedPart::Whole, value, title: name.clone() });
        };
        let missing = || invalid(format!("Column '{column_name}' does not exist in tuple '{name}'."));
        let column = plan.info.position(&column_name.name).ok_or_else(missing)?;
        if !selected.contains(&column) {
            return Err(invalid(format!("The LET of '{name}' does not select the column '{column_name}'.")));
        }
        let (own, title) = (plan.info.column(column), format!("{name}.{}", column_name.name));
        variables.count_type_memory(&own.cql_type)?;
        // Cassandra names elements and fields by the bytes of their cell paths.
        let (part, value, title) = match &given.part {
            ConditionPart::Whole => (ComparedPart::Whole, Receiver::new(own.name.clone(), own.cql_type.clone()), title),
            ConditionPart::Field(field) => {
                let (position, cql_type) = field_type(&title, &own.cql_type, field)?;
                let value = Receiver::new(format!("{}.{}", own.name, field.name), cql_type);
                (ComparedPart::Field(position), value, format!("{title}.0x{position:04x}"))
            }
            ConditionPart::Element(key) => {
                let (keys, value) = match own.cql_type.unfrozen() {
                    CqlType::List(element) => (element_receiver("idx", &own.name, &CqlType::Int), element),
                    CqlType::Set(element) => (element_receiver("value", &own.name, element), element),
                    CqlType::Map(key, value) => (element_receiver("key", &own.name, key), value),
                    other => return Err(invalid(format!("{title} is of type {other}, which has no elements"))),
                };
                let key = Terms { info: &plan.info, variables }.prepare(key, &keys)?;
                let title = match &key {
                    Term::Value(key) => {
                        key.iter().fold(title + "[0x", |text, byte| text + &format!("{byte:02x}")) + "]"
                    }
                    _ => title + "[?]",
                };
                (ComparedPart::Element(key), element_receiver("value", &own.name, value), title)
            }
        };
        Ok(Reference { row, column: Some(column), part, value, title })
    }

    /// The value in the result of the LET, which has all columns of the table. `searched_bytes` sums up the collections.
    pub fn resolve(
        &self,
        rows: &[NamedRow],
        page: &Page,
        environment: &Environment<'_>,
        searched_bytes: &Cell<usize>,
    ) -> Result<Option<Bytes>, CqlError> {
        let key = match &self.part {
            ComparedPart::Element(key) => match key.evaluate(environment)? {
                TermValue::Value(key) => key,
                _ => return Err(invalid(format!("Invalid null or unset key in the reference {}", self.title))),
            },
            _ => Bytes::new(),
        };
        let Some(cells) = page.rows().next() else { return Ok(None) };
        let Some(column) = self.column else { return Ok(Some(Bytes::from_static(&[1]))) };
        let info = &rows[self.row].plan.info;
        let place = info.select_order.iter().position(|selected| *selected == column);
        let Some(Some(whole)) = place.and_then(|place| cells.get(place)) else { return Ok(None) };
        match self.part {
            ComparedPart::Whole => Ok(Some(whole.clone())),
            ComparedPart::Field(position) => field(whole, position),
            ComparedPart::Element(_) => {
                searched_bytes.set(searched_bytes.get() + whole.len());
                check_size("looks up elements in collections of", searched_bytes.get(), PROCESSED_BYTES_MAX)?;
                element(&info.column(column).cql_type, whole, &key)
            }
        }
    }
}

fn element(cql_type: &CqlType, whole: &Bytes, key: &[u8]) -> Result<Option<Bytes>, CqlError> {
    let per_entry = if matches!(cql_type.unfrozen(), CqlType::Map(..)) { 2 } else { 1 };
    let all = all_elements(whole, per_entry).map_err(|error| invalid(error.to_string()))?;
    let mut entries = all.chunks_exact(per_entry);
    let found = match cql_type.unfrozen() {
        CqlType::Map(key_type, _) | CqlType::Set(key_type) => {
            entries.find(|entry| compare(key_type, entry[0], key).is_eq())
        }
        _ => <[u8; 4]>::try_from(key).ok().and_then(|index| entries.nth(u32::from_be_bytes(index) as usize)),
    };
    Ok(found.map(|entry| whole.slice_ref(entry[per_entry - 1])))
}

/// One condition of a transaction.
#[derive(Debug)]
pub(super) struct Test {
    /// Index of the reference.
    pub reference: usize,
    operator: Operator,
    /// `None` for IS NULL and IS NOT NULL.
    value: Option<Term>,
}

impl Test {
    pub fn prepare(terms: &mut Terms<'_>, reference: &Reference, given: &ast::ReferenceTest) -> Result<Test, CqlError> {
        if given.value.is_some() && reference.column.is_none() {
            return Err(invalid(format!(
                "Row reference ({}) can only be used with IS NULL/IS NOT NULL conditions",
                reference.title
            )));
        }
        if !matches!(given.operator, Operator::Eq | Operator::NotEq) && reference.value.cql_type.contains_duration() {
            return Err(invalid("Slice conditions are not supported on durations"));
        }
        let value = given.value.as_ref().map(|value| terms.prepare(value, &reference.value)).transpose()?;
        Ok(Test { reference: given.reference, operator: given.operator, value })
    }

    /// Whether the condition holds for the reference's value. A comparison with null never does.
    pub fn holds(
        &self,
        cql_type: &CqlType,
        found: Option<&Bytes>,
        environment: &Environment<'_>,
    ) -> Result<bool, CqlError> {
        let Some(term) = &self.value else { return Ok(found.is_none() == (self.operator == Operator::Eq)) };
        let order = match (found, term.evaluate(environment)?) {
            (_, TermValue::Unset) => return Err(invalid("Invalid 'unset' value in condition")),
            (Some(found), TermValue::Value(given)) => compare(cql_type, found, &given),
            _ => return Ok(false),
        };
        Ok(match self.operator {
            Operator::Lt => order.is_lt(),
            Operator::LtEq => order.is_le(),
            Operator::Gt => order.is_gt(),
            Operator::GtEq => order.is_ge(),
            Operator::NotEq => order.is_ne(),
            _ => order.is_eq(),
        })
    }
}
