//! Notes for the audit log what clients' requests are and how they end.

use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_settings::audit::{AuditEvent, Category, Outcome, statement};

use crate::shared::client::{ClientRequest, ClientResponse, Session};
use crate::shared::context::Context;
use crate::shared::metrics::RequestOutcome;

/// Number of bytes of a statement that are kept until its request has ended.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// Number of statements of a batch that are kept.
const TEXTS_MAX: usize = 16;

/// A request that may have to be written to the audit log.
pub struct Draft {
    user: Option<Arc<str>>,
    address: Option<std::net::IpAddr>,
    keyspace: Option<Arc<str>>,
    is_preparation: bool,
    texts: Vec<Arc<str>>,
}

impl Draft {
    /// Begins the note of a request; [`Draft::add_text`] adds its statements.
    pub fn new(session: &Session, request: &ClientRequest) -> Self {
        let is_preparation = matches!(request, ClientRequest::Prepare { .. });
        let (user, address) = (session.user(), session.address());
        Draft { user, address, keyspace: session.keyspace(), is_preparation, texts: Vec::new() }
    }

    /// Notes that the request has a default keyspace of its own, in place of the connection's.
    pub(crate) fn use_keyspace(&mut self, keyspace: Option<&Arc<str>>) {
        self.keyspace = keyspace.cloned().or(self.keyspace.take());
    }

    /// Adds the text of a statement.
    pub fn add_text(&mut self, text: &str) {
        if self.texts.len() < TEXTS_MAX {
            let end = text.floor_char_boundary(TEXT_BYTES_MAX);
            self.texts.push(Arc::from(text.get(..end).unwrap_or_default()));
        }
    }

    /// Adds the text of a prepared statement.
    pub fn add_prepared(&mut self, text: &Arc<str>) {
        if self.texts.len() < TEXTS_MAX {
            self.texts.push(text.clone());
        }
    }

    /// Writes the request to the audit log, if the settings want that.
    pub fn end(self, context: &Context, response: &ClientResponse) {
        let Some(filter) = &context.audit else { return };
        let user = self.user.as_deref();
        let (category, operation) = match self.texts.as_slice() {
            _ if self.is_preparation => (Category::Prepare, "PREPARE_STATEMENT".to_owned()),
            [text] => match statement::kind(text) {
                // A transaction can both write and read, so either category selects it.
                (category, name) if name == "TRANSACTION" && !filter.wants(category, user) => (Category::Query, name),
                kind => kind,
            },
            _ => (Category::Dml, "BATCH".to_owned()),
        };
        let error = match response {
            ClientResponse::Error(error) => Some(error),
            _ => None,
        };
        let (category, operation) = match error {
            Some(CqlError::Unauthorized(_)) => (Category::Auth, "UNAUTHORIZED_ATTEMPT".to_owned()),
            Some(_) if !filter.wants(category, user) => (Category::Error, "REQUEST_FAILURE".to_owned()),
            _ => (category, operation),
        };
        if !filter.wants(category, user) {
            return;
        }
        let (outcome, reason) = match error {
            None => (Outcome::Done, None),
            Some(CqlError::Unauthorized(reason)) => (Outcome::Refused, Some(reason.clone())),
            // The texts of other errors may have values.
            Some(error) => (Outcome::Failed, Some(RequestOutcome::from(error).name().to_owned())),
        };
        let Draft { user, address, keyspace, texts: statements, .. } = self;
        context.platform.audit(AuditEvent {
            category,
            operation,
            user,
            address,
            keyspace,
            statements,
            outcome,
            reason,
        });
    }
}
