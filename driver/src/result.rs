//! Results: rows and their columns.

use std::sync::Arc;

use bytes::Bytes;
use starling_cql_lite::protocol::ColumnSpec as Column;
use starling_cql_lite::protocol::client::Rows;
use starling_cql_lite::value::Value;

use crate::DriverError;
use crate::from_value::FromValue;

/// Name of the first column in the result of a conditional write.
const APPLIED: &str = "[applied]";

/// One row of a result. Read a column with [`Row::get`].
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub(crate) columns: Arc<[Column]>,
    pub(crate) values: Vec<Value>,
}

impl Row {
    /// Creates a row from one value per column, for instance for an application's tests.
    pub fn new(columns: Arc<[Column]>, values: Vec<Value>) -> Row {
        Row { columns, values }
    }

    /// All values, in the order of the result's columns.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// The value of a column as a CQL [`Value`]; `None` if the result has no column of that name.
    pub fn value(&self, name: &str) -> Option<&Value> {
        let index = self.columns.iter().position(|column| column.name == name)?;
        self.values.get(index)
    }

    /// The value of a column, converted to a Rust type; see [`FromValue`] for the types.
    ///
    /// # Errors
    /// [`DriverError::Column`] if the result has no column of that name, or the value does not fit `T`. Null fits only
    /// an `Option`.
    pub fn get<T: FromValue>(&self, name: &str) -> Result<T, DriverError> {
        let value = self.value(name).ok_or_else(|| DriverError::Column(format!("{name} is not in the result")))?;
        T::from_value(value).ok_or_else(|| {
            DriverError::Column(format!("{name} holds {value:?}, which is no {}", std::any::type_name::<T>()))
        })
    }
}

/// The result of a statement: one page of rows, or no rows for statements that return none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryResult {
    pub(crate) columns: Arc<[Column]>,
    pub(crate) rows: Vec<Row>,
    pub(crate) paging_state: Option<Bytes>,
    pub(crate) warnings: Vec<String>,
}

impl QueryResult {
    /// Decodes a page of rows.
    pub(crate) fn of_rows(page: Rows, warnings: Vec<String>) -> Result<QueryResult, DriverError> {
        let columns = page.metadata.columns.ok_or_else(|| DriverError::Protocol("rows without metadata".to_owned()))?;
        let columns: Arc<[Column]> = columns.into();
        let mut rows = Vec::with_capacity(page.rows.len());
        for cells in page.rows {
            let decoded =
                columns.iter().zip(&cells).map(|(column, cell)| Value::decode_shown(&column.cql_type, cell.as_deref()));
            rows.push(Row { columns: columns.clone(), values: decoded.collect::<Result<_, _>>()? });
        }
        Ok(QueryResult { columns, rows, paging_state: page.metadata.paging_state, warnings })
    }

    /// Names and types of the columns; empty for statements that return no rows, such as INSERT.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The rows of this page.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// The rows of this page, without copying them.
    pub fn into_rows(self) -> Vec<Row> {
        self.rows
    }

    /// The first row of this page; `None` if it has no rows.
    pub fn first(&self) -> Option<&Row> {
        self.rows.first()
    }

    /// Whether a conditional write was applied. If it was not, the rows hold the values that the condition has found.
    ///
    /// # Errors
    /// [`DriverError::Column`] if this is not the result of a conditional write.
    pub fn was_applied(&self) -> Result<bool, DriverError> {
        self.first().ok_or_else(|| DriverError::Column(format!("{APPLIED} is not in the result")))?.get(APPLIED)
    }

    /// The position of the next page, for [`QueryOptions::paging_state()`](crate::QueryOptions::paging_state()); `None`
    /// if this is the last page.
    pub fn paging_state(&self) -> Option<&Bytes> {
        self.paging_state.as_ref()
    }

    /// Warnings of the server about the statement.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}
