//! Checks CREATE and GRANT statements without running them, for `starling migrate --dry-run`.
//!
//! The client sends a BATCH message in which every statement begins with [`PREFIX`]. Each statement is checked as if the valid
//! statements before it had run. The result has a row for each statement, with the code and message of its error or with nulls.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::auth::change::is_of_roles;
use starling_cluster::Metadata;
use starling_cql_lite::ast::Statement;
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{BoundValue, Page};
use starling_settings::audit::statement::syntax_error_message;

use super::prepared::STATEMENT_BYTES_MAX;
use super::processor::QueryProcessor;
use super::roles::rehearsed_request;
use super::schema_change::refusal;
use crate::shared::client::{BatchStatement, ClientResponse, ColumnMetadata, RowsMetadata, Session};
use crate::shared::cluster_state::ClusterState;

const PREFIX: &str = "EXPLAIN ";
/// Maximum number of statements in one request. Each statement copies a part of the schema.
const STATEMENTS_MAX: usize = 1_000;

/// The statements without their prefix, if the batch is a rehearsal.
pub(super) fn statements_of(batch: &[(BatchStatement, Vec<BoundValue>)]) -> Option<Vec<&str>> {
    let texts = batch.iter().map(|(statement, _)| match statement {
        BatchStatement::Text(text) => {
            text.strip_prefix(PREFIX).filter(|text| text.starts_with("CREATE ") || text.starts_with("GRANT "))
        }
        BatchStatement::Prepared(_) => None,
    });
    texts.collect::<Option<Vec<&str>>>().filter(|texts| !texts.is_empty())
}

impl QueryProcessor {
    pub(super) fn rehearse(
        &self,
        cluster: &ClusterState,
        session: &Session,
        texts: &[&str],
    ) -> Result<ClientResponse, CqlError> {
        session.with_grants(cluster, |_| Ok(()))?;
        if texts.len() > STATEMENTS_MAX || texts.iter().map(|text| text.len()).sum::<usize>() > STATEMENT_BYTES_MAX {
            return Err(CqlError::Invalid(format!(
                "at most {STATEMENTS_MAX} statements with {STATEMENT_BYTES_MAX} bytes in all can be checked at a time"
            )));
        }
        let (mut metadata, mut cells) = (Metadata::clone(&cluster.metadata), Vec::new());
        for text in texts {
            cells.extend(match self.rehearse_statement(cluster, session, text, &mut metadata) {
                Ok(()) => [None, None],
                Err(error) => [format!("{:#06x}", error.code()), error.to_string()].map(|text| Some(Bytes::from(text))),
            });
        }
        let (metadata, page) = (RowsMetadata::Text(&["code", "message"]), Page { width: 2, cells, paging_state: None });
        Ok(ClientResponse::Rows { metadata, page, descriptions: ColumnMetadata::Full })
    }

    fn rehearse_statement(
        &self,
        cluster: &ClusterState,
        session: &Session,
        text: &str,
        metadata: &mut Metadata,
    ) -> Result<(), CqlError> {
        let parsed = parse_statement(text).map_err(|error| CqlError::Syntax(syntax_error_message(text, &error)))?;
        let statement: Arc<Statement> = parsed.statement.into();
        let request = if is_of_roles(&statement) {
            rehearsed_request(cluster, session, statement)?
        } else {
            self.schema_request(cluster, session, session.keyspace(), statement, None)
        };
        request.rehearse(metadata).map_err(refusal)
    }
}
