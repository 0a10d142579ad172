//! What a trace says about its request.

use std::net::IpAddr;
use std::sync::Arc;

use starling_ring::ConsistencyLevel;
use starling_settings::audit::statement::{kind, without_passwords, without_values};

use crate::shared::client::{BatchStatement, ClientRequest, Session};

/// Maximum length of a statement's text in a trace, in bytes. The rest is cut off.
const TEXT_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(crate) struct Description {
    pub role: Option<String>,
    pub client: Option<IpAddr>,
    /// The kind of the request, in Cassandra's words.
    pub request: &'static str,
    pub level: Option<ConsistencyLevel>,
    page_size: Option<u32>,
    /// The statement; of a batch, the first statement.
    text: Option<Arc<str>>,
}

impl Description {
    /// `by_id` looks up the text of a prepared statement.
    pub fn of(session: &Session, request: &ClientRequest, by_id: impl Fn(&[u8]) -> Option<Arc<str>>) -> Description {
        let (request, text, parameters) = match request {
            ClientRequest::Query { text, parameters } => {
                ("Execute CQL3 query", Some(text[..].into()), Some(parameters))
            }
            ClientRequest::Prepare { text, .. } => ("Preparing CQL3 query", Some(text[..].into()), None),
            ClientRequest::Execute { id, parameters, .. } => {
                ("Execute CQL3 prepared query", by_id(id), Some(parameters))
            }
            ClientRequest::Batch { statements, parameters, .. } => {
                let first = statements.first().and_then(|(statement, _)| match statement {
                    BatchStatement::Text(text) => Some(text[..].into()),
                    BatchStatement::Prepared(id) => by_id(id),
                });
                ("Execute batch of CQL3 queries", first, Some(parameters))
            }
        };
        let (level, page_size) =
            (parameters.map(|given| given.consistency), parameters.and_then(|given| given.page_size));
        Description { role: session.role(), client: session.address(), request, level, page_size, text }
    }

    fn text(&self) -> &str {
        self.text.as_deref().unwrap_or_default()
    }

    /// For `system_traces.sessions`.
    pub(super) fn parameters(&self) -> Vec<(String, String)> {
        let parameters = [
            ("consistency_level", self.level.map(|level| level.to_string())),
            ("page_size", self.page_size.map(|size| size.to_string())),
            ("query", Some(shortened(&without_passwords(self.text())))),
        ];
        parameters.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// The statement's verb, and its text without values.
    pub(super) fn without_values(&self) -> (String, String) {
        (kind(self.text()).1, shortened(&without_values(self.text())))
    }
}

fn shortened(text: &str) -> String {
    text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default().to_owned()
}
