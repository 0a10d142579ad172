//! Masks of columns: the functions that replace the values of masked columns for those who lack the UNMASK permission.

use std::sync::Arc;

use starling_catalog::schema::name::quote_name;
use starling_catalog::schema::{ColumnMask, MaskFunctions, Table};
use starling_cql_lite::ast::{Selection, Statement};
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::clause::SelectClause;
use super::selector::Selector;
use crate::plan::expressions::mask::Mask;
use crate::plan::expressions::term::Terms;
use crate::plan::names::TableInfo;
use crate::plan::variables::Variables;

/// The planner's masking functions, for the checks of schema changes.
pub(crate) struct PlannerMasks;

impl MaskFunctions for PlannerMasks {
    fn exists(&self, name: &str) -> bool {
        Mask::named(name).is_some()
    }

    fn return_type(&self, table: &Table, column: &str, mask: &ColumnMask) -> Result<CqlType, CqlError> {
        let info = TableInfo::new(Arc::new(table.clone()), false);
        let mut variables = Variables::new(0);
        let mut terms = Terms { info: &info, variables: &mut variables };
        let clause = SelectClause::prepare(&mut terms, &call(column, mask)?)?;
        clause.columns.first().map(|column| column.cql_type.clone()).ok_or_else(|| CqlError::Server("no mask".into()))
    }
}

/// The masks of the columns that a clause reads, by index of the column.
pub(crate) fn masks(terms: &mut Terms<'_>, clause: &mut SelectClause) -> Result<Vec<(usize, Selector)>, CqlError> {
    let mut columns = clause.read_columns();
    columns.sort_unstable();
    columns.dedup();
    let mut masks = Vec::new();
    for index in columns {
        let column = terms.info.column(index);
        let Some(mask) = &column.mask else { continue };
        if let Selection::Selectors(selectors) = call(&column.name, mask)?
            && let [only] = selectors.as_slice()
        {
            masks.push((index, clause.group_selector(terms, &only.selector)?));
        }
    }
    Ok(masks)
}

/// The call of a mask for its column, as in a select clause.
fn call(column: &str, mask: &ColumnMask) -> Result<Selection, CqlError> {
    let arguments: String = mask.arguments.iter().map(|argument| format!(", {argument}")).collect();
    let text = format!("SELECT {}({}{arguments}) FROM t", mask.function, quote_name(column));
    match parse_statement(&text).map(|parsed| parsed.statement) {
        Ok(Statement::Select(select)) => Ok(select.selection),
        _ => Err(CqlError::invalid(format!("{mask} is no mask"))),
    }
}
