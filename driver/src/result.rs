//! Results: rows and their columns.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use starling_cql_lite::protocol::ColumnSpec as Column;
use starling_cql_lite::protocol::client::Rows;
use starling_cql_lite::value::{Value, ValueError};
use uuid::Uuid;

use crate::DriverError;
use crate::typed::{Cells, FromRow, FromValue, convert};

/// Name of the first column in the result of a conditional write.
const APPLIED: &str = "[applied]";

/// The cells of one row in the wire format of their types. `None` is null.
pub type WireRow = Vec<Option<Bytes>>;

/// One row of a result. Read a column with [`Row::get`].
///
/// A cell that is not valid for its type does not affect the other cells. [`Row::get`] fails for it, [`Row::error`] tells
/// why, and [`Row::values`] has its bytes as a [`Value::Blob`].
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    columns: Arc<[Column]>,
    values: Vec<Value>,
    /// The cells that could not be decoded, by their index.
    errors: Vec<(usize, ValueError)>,
}

impl Row {
    /// Creates a row from one value per column, for instance for an application's tests.
    pub fn new(columns: Arc<[Column]>, values: Vec<Value>) -> Row {
        Row { columns, values, errors: Vec::new() }
    }

    pub(crate) fn decode(columns: &Arc<[Column]>, cells: &[Option<Bytes>]) -> Row {
        let mut errors = Vec::new();
        let values = columns.iter().zip(cells).enumerate().map(|(index, (column, cell))| {
            Value::decode_shown(&column.cql_type, cell.as_deref()).unwrap_or_else(|error| {
                errors.push((index, error));
                Value::Blob(cell.clone().unwrap_or_default())
            })
        });
        Row { columns: columns.clone(), values: values.collect(), errors }
    }

    /// The names and types of the columns.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// All values, in the order of the result's columns.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Why the cell at this index could not be decoded; `None` if it could.
    pub fn error(&self, index: usize) -> Option<&ValueError> {
        self.errors.iter().find(|(at, _)| *at == index).map(|(_, error)| error)
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name).filter(|index| *index < self.values.len())
    }

    /// The value of a column as a CQL [`Value`]; `None` if the result has no column of that name.
    pub fn value(&self, name: &str) -> Option<&Value> {
        self.values.get(self.index_of(name)?)
    }

    /// The value of a column, converted to a Rust type; see [`FromValue`] for the types.
    ///
    /// # Errors
    /// [`DriverError::Column`] if the result has no column of that name, or the value does not fit `T`. Null fits only
    /// an `Option`. [`DriverError::Value`] if the cell could not be decoded.
    pub fn get<T: FromValue>(&self, name: &str) -> Result<T, DriverError> {
        let index = self.index_of(name).ok_or_else(|| DriverError::Column(format!("{name} is not in the result")))?;
        match self.error(index) {
            Some(error) => Err(undecodable(name, error)),
            None => convert(name, &self.values[index]),
        }
    }
}

pub(crate) fn undecodable(column: &str, error: &ValueError) -> DriverError {
    ValueError::Invalid(format!("column {column} cannot be decoded: {error}")).into()
}

/// The result of a statement: one page of rows, or no rows for statements that return none.
#[derive(Clone, Debug, Default)]
pub struct QueryResult {
    pub(crate) columns: Arc<[Column]>,
    pub(crate) cells: Vec<WireRow>,
    /// Decoded from `cells` when first needed.
    pub(crate) rows: OnceLock<Vec<Row>>,
    pub(crate) paging_state: Option<Bytes>,
    pub(crate) warnings: Vec<String>,
    pub(crate) trace_id: Option<Uuid>,
    pub(crate) has_changed_schema: bool,
    /// Whether the condition of a transaction held, if the node reports that.
    pub(crate) is_applied: Option<bool>,
}

impl PartialEq for QueryResult {
    fn eq(&self, other: &QueryResult) -> bool {
        (&self.columns, self.rows(), &self.paging_state, &self.warnings)
            == (&other.columns, other.rows(), &other.paging_state, &other.warnings)
    }
}

impl QueryResult {
    /// A page of rows. `known` are the columns of its prepared statement, which the server may have left out.
    pub(crate) fn of_rows(page: Rows, known: Option<&Arc<[Column]>>) -> Result<QueryResult, DriverError> {
        let known = || known.filter(|known| known.len() == page.metadata.column_count).cloned();
        let columns = page.metadata.columns.map(Arc::from).or_else(known);
        let columns = columns.ok_or_else(|| DriverError::Protocol("rows without metadata".to_owned()))?;
        Ok(QueryResult { columns, cells: page.rows, paging_state: page.metadata.paging_state, ..Default::default() })
    }

    /// Names and types of the columns; empty for statements that return no rows, such as INSERT.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The rows of this page.
    pub fn rows(&self) -> &[Row] {
        self.rows.get_or_init(|| self.decode())
    }

    /// The rows of this page, without copying them.
    pub fn into_rows(mut self) -> Vec<Row> {
        self.rows.take().unwrap_or_else(|| self.decode())
    }

    fn decode(&self) -> Vec<Row> {
        self.cells.iter().map(|cells| Row::decode(&self.columns, cells)).collect()
    }

    /// The rows of this page as they were received, for programs that copy data without looking at it.
    pub fn wire_rows(&self) -> &[WireRow] {
        &self.cells
    }

    /// The rows of this page as tuples or structs.
    ///
    /// # Errors
    /// [`DriverError::Column`] if the columns do not fit `T`, even if the page has no rows. Each row can fail too, as
    /// [`Row::get`] does.
    pub fn rows_as<T: FromRow>(&self) -> Result<impl Iterator<Item = Result<T, DriverError>>, DriverError> {
        let positions = T::positions(&self.columns)?;
        Ok(self.cells.iter().map(move |cells| T::from_cells(&Cells::new(&self.columns, &positions, cells))))
    }

    /// The first row of this page; `None` if it has no rows.
    pub fn first(&self) -> Option<&Row> {
        self.rows().first()
    }

    /// Whether a conditional write was applied. If it was not, the rows hold the values that the condition has found.
    /// For a transaction, use [`TransactionOutcome`](crate::TransactionOutcome).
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

    /// Whether the statement has changed the schema. A CREATE with IF NOT EXISTS, for example, may change nothing.
    pub fn has_changed_schema(&self) -> bool {
        self.has_changed_schema
    }

    /// Warnings of the server about the statement.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The `session_id` of the request's trace in `system_traces`, if [tracing](crate::Session::with_tracing) was on.
    pub fn trace_id(&self) -> Option<Uuid> {
        self.trace_id
    }
}
