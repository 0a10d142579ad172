//! `INSERT ... JSON`: the document's values are bound to internal markers that follow the statement's own.

use starling_cql_lite::ast::{self, JsonDefault};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use crate::plan::errors::invalid;
use crate::plan::expressions::json_document::{Json, Members, check_length, column_name, excerpt};
use crate::plan::expressions::json_value::{Conversion, to_wire};
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::names::TableInfo;
use crate::plan::values::{BoundValue, Environment, TermValue};
use crate::plan::variables::Receiver;

/// One `INSERT ... JSON` within a statement.
#[derive(Clone, Debug)]
pub(crate) struct JsonInsert {
    document: Term,
    /// Name and type of each column, in the order of the internal markers.
    columns: Vec<(String, CqlType)>,
    default: JsonDefault,
}

impl JsonInsert {
    /// Prepares the statement; also returns the term of each column.
    pub fn prepare(
        terms: &mut Terms<'_>,
        document: &ast::Term,
        default: JsonDefault,
    ) -> Result<(JsonInsert, Vec<(usize, Term)>), CqlError> {
        let document = terms.prepare(document, &Receiver::new("[json]", CqlType::Text))?;
        let info: &TableInfo = terms.info;
        let first = terms.variables.reserve(info.table.columns.len());
        let mut values = Vec::with_capacity(info.table.columns.len());
        let mut columns = Vec::with_capacity(info.table.columns.len());
        for (index, column) in info.table.columns.iter().enumerate() {
            terms.variables.count_type_memory(&column.cql_type)?;
            terms.variables.count_type_memory(&column.cql_type)?;
            columns.push((column.name.clone(), column.cql_type.clone()));
            values.push((index, Term::Marker(first + index, column.cql_type.clone())));
        }
        Ok((JsonInsert { document, columns, default }, values))
    }

    /// Decodes the document into the values of the internal markers.
    pub fn expand(&self, environment: &Environment<'_>) -> Result<Vec<BoundValue>, CqlError> {
        let document = match self.document.evaluate(environment)? {
            TermValue::Value(document) => document,
            TermValue::Null | TermValue::Unset => return Err(invalid("Got null for INSERT JSON values")),
        };
        let text = String::from_utf8_lossy(&document);
        check_length(&text)?;
        let parsed: Members<'_> = serde_json::from_str(&text).map_err(|error| {
            invalid(format!("Could not decode JSON string as a map: {error}. (String was: {})", excerpt(&text)))
        })?;
        let mut named: Vec<_> = parsed.into_iter().map(|(name, value)| (column_name(&name), value)).collect();
        let mut values = Vec::with_capacity(self.columns.len());
        let conversion = Conversion::at(environment.now_us.div_euclid(1_000));
        for (name, cql_type) in &self.columns {
            let at = named.iter().position(|(given, _)| given == name);
            let value = match at.map(|at| named.swap_remove(at).1) {
                None if self.default == JsonDefault::Unset => BoundValue::Unset,
                None => BoundValue::Null,
                Some(json) => {
                    let wire = Json::of(json)
                        .and_then(|json| to_wire(cql_type, &json, &conversion))
                        .map_err(|error| invalid(format!("Error decoding JSON value for {name}: {error}")))?;
                    wire.map_or(BoundValue::Null, BoundValue::Value)
                }
            };
            values.push(value);
        }
        match named.first() {
            Some((name, _)) => Err(invalid(format!("JSON values map contains unrecognized column: {name}"))),
            None => Ok(values),
        }
    }
}

/// JSON key for a column name: with quotes inside if the name has upper-case letters.
pub(crate) fn json_name(name: &str) -> String {
    let quoted = if name.chars().any(char::is_uppercase) { format!("\"{name}\"") } else { name.to_owned() };
    serde_json::Value::String(quoted).to_string()
}
