//! A statement with typed values, and the ways to run it.

use starling_cql_lite::value::Value;
use starling_ring::ConsistencyLevel;

use super::{Conditional, FromRow, RowStream, TransactionOutcome, Values};
use crate::statement::is_transaction;
use crate::{Batch, CqlError, DriverError, Pages, PreparedStatement, QueryOptions, QueryResult, Session};

/// The text of a statement, or a prepared statement. References to strings and to a [`PreparedStatement`] convert into it.
#[derive(Clone, Copy, Debug)]
pub enum Statement<'a> {
    /// CQL text.
    Text(&'a str),
    /// A statement from [`Session::prepare`].
    Prepared(&'a PreparedStatement),
}

impl<'a> From<&'a str> for Statement<'a> {
    fn from(cql: &'a str) -> Self {
        Statement::Text(cql)
    }
}

impl<'a> From<&'a String> for Statement<'a> {
    fn from(cql: &'a String) -> Self {
        Statement::Text(cql)
    }
}

impl<'a> From<&'a PreparedStatement> for Statement<'a> {
    fn from(statement: &'a PreparedStatement) -> Self {
        Statement::Prepared(statement)
    }
}

/// A statement with its values; from [`Session::cql`].
///
/// The methods that run it fail as [`Session::execute`] does. Those that return rows also fail with [`DriverError::Column`] if
/// the result does not fit the row type; see [`FromRow`].
#[derive(Debug)]
#[must_use = "nothing is sent before a method such as `run` or `all` is awaited"]
pub struct Query<'a, V> {
    session: &'a Session,
    statement: Statement<'a>,
    values: V,
    options: QueryOptions,
}

impl Session {
    /// Begins a statement with the [values](Values) for its bind markers. A text with values is prepared at its first use, and
    /// stays in the session's cache of 4,096 statements.
    ///
    /// ```no_run
    #[doc = include_str!("../../examples/documented/query.rs")]
    /// ```
    pub fn cql<'a, V: Values>(&'a self, statement: impl Into<Statement<'a>>, values: V) -> Query<'a, V> {
        Query { session: self, statement: statement.into(), values, options: QueryOptions::default() }
    }
}

impl<V: Values> Query<'_, V> {
    /// Replaces all options of the request.
    pub fn options(self, options: QueryOptions) -> Self {
        Query { options, ..self }
    }

    /// Sets the consistency level.
    pub fn consistency(self, level: ConsistencyLevel) -> Self {
        Query { options: self.options.consistency(level), ..self }
    }

    /// Sets the number of rows per page.
    pub fn page_size(self, rows: u32) -> Self {
        Query { options: self.options.page_size(rows), ..self }
    }

    /// Says that the statement may be executed twice, so that the driver may retry it.
    pub fn idempotent(self) -> Self {
        Query { options: self.options.idempotent(), ..self }
    }

    /// Runs the statement, and returns the first page of its result.
    pub async fn run(self) -> Result<QueryResult, DriverError> {
        let Query { session, options, .. } = &self;
        let cached;
        let prepared = match self.statement {
            Statement::Text(cql) if self.values.has_none() => return Box::pin(session.query(cql, &[], options)).await,
            Statement::Text(cql) => {
                cached = session.prepare(cql).await?;
                &cached
            }
            Statement::Prepared(prepared) => prepared,
        };
        let values = self.values.to_values(&prepared.variables())?;
        session.execute(prepared, &values, options).await
    }

    /// Runs a write with `IF`, and tells whether it was applied.
    pub async fn conditional<T: FromRow>(self) -> Result<Conditional<T>, DriverError> {
        Conditional::of(self.run().await)
    }

    /// Runs `BEGIN TRANSACTION ... COMMIT TRANSACTION`, and tells whether it was applied. An error means that this call has
    /// written nothing. Any other statement fails with [`CqlError::Invalid`], and is not sent.
    pub async fn transaction(self) -> Result<TransactionOutcome, DriverError> {
        let cql = match self.statement {
            Statement::Text(cql) => cql,
            Statement::Prepared(prepared) => prepared.cql(),
        };
        if !is_transaction(cql) {
            let message = "the statement is not a transaction";
            return Err(CqlError::invalid(message).into());
        }
        TransactionOutcome::of(self.run().await)
    }

    /// Returns the rows as a stream, which fetches one page at a time.
    pub async fn stream<T: FromRow>(self) -> Result<RowStream<T>, DriverError> {
        RowStream::begin(self.pages().await?).await
    }

    /// Returns the rows of all pages.
    pub async fn all<T: FromRow>(self) -> Result<Vec<T>, DriverError> {
        let (mut stream, mut rows) = (self.stream().await?, Vec::new());
        while let Some(row) = stream.next_row().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    /// Returns the first row, or `None` if there are no rows.
    pub async fn optional<T: FromRow>(self) -> Result<Option<T>, DriverError> {
        self.stream().await?.next_row().await
    }

    /// Returns the first row, or fails with [`DriverError::NoRows`].
    pub async fn one<T: FromRow>(self) -> Result<T, DriverError> {
        self.optional().await?.ok_or(DriverError::NoRows)
    }

    async fn pages(self) -> Result<Pages, DriverError> {
        let Query { session, statement, values, options } = self;
        let prepared = match statement {
            Statement::Text(cql) if values.has_none() => return Ok(session.query_pages(cql, &[], &options)),
            Statement::Text(cql) => session.prepare(cql).await?,
            Statement::Prepared(prepared) => prepared.clone(),
        };
        let values: Vec<Value> = values.to_values(&prepared.variables())?;
        Ok(Pages::of_prepared(session.clone(), prepared, values, options))
    }
}

impl Batch {
    /// Adds a prepared statement with typed [values](Values).
    ///
    /// # Errors
    /// If names do not match the bind markers, or a value cannot be converted. The batch is then unchanged.
    pub fn push_values(
        &mut self,
        statement: &PreparedStatement,
        values: impl Values,
    ) -> Result<&mut Self, DriverError> {
        let values = values.to_values(&statement.variables())?;
        self.items.push(crate::statement::BatchItem::Prepared(statement.clone(), values));
        Ok(self)
    }
}
