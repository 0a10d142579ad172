//! Request tracing: the latest traces, kept in the memory of the node that coordinated the requests.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::auth::Grants;
use starling_query::system::TraceSession;
use starling_settings::audit::statement::without_passwords;
use uuid::Uuid;

use super::client::{BatchStatement, ClientRequest, Parameters};
use super::prepared::PreparedStatements;

/// Maximum number of traces; the oldest are dropped. With their texts they take a few MB at most.
const TRACES_MAX: usize = 1_000;
/// Maximum length of a statement's text in a trace, in bytes; the rest is cut off.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// Kind of the request, and its parameters by name.
type Description = (&'static str, Vec<(String, String)>);

/// The latest traces of this node.
#[derive(Default)]
pub struct Traces {
    /// Oldest first.
    sessions: Mutex<VecDeque<Trace>>,
}

struct Trace {
    session: TraceSession,
    /// Monotonic start time in microseconds.
    started_us: u64,
    /// The role that sent the request.
    role: Option<String>,
}

impl Traces {
    /// The traces that are kept, oldest first: all for superusers, else those of the role's own requests.
    pub fn sessions(&self, reader: &Grants) -> Vec<TraceSession> {
        let is_shown = |trace: &&Trace| reader.is_superuser || trace.role.as_ref() == Some(&reader.role);
        self.sessions.lock().iter().filter(is_shown).map(|trace| trace.session.clone()).collect()
    }

    /// Begins a trace. Returns its id, a time-based UUID.
    pub fn begin(
        &self,
        role: Option<String>,
        client: Option<IpAddr>,
        (request, parameters): Description,
        random: u128,
        wall_us: i64,
        now_us: u64,
    ) -> Uuid {
        let id = Uuid::from_slice(&starling_query::plan::timeuuid::unique(wall_us, random)).unwrap_or_default();
        let started_at_ms = wall_us.div_euclid(1_000);
        let session = TraceSession { id, client, request, parameters, started_at_ms, duration_us: None };
        let mut sessions = self.sessions.lock();
        while sessions.len() >= TRACES_MAX {
            sessions.pop_front();
        }
        sessions.push_back(Trace { session, started_us: now_us, role });
        id
    }

    /// Ends the trace of a request that has been answered.
    pub fn end(&self, id: Uuid, now_us: u64) {
        let mut sessions = self.sessions.lock();
        if let Some(trace) = sessions.iter_mut().rev().find(|trace| trace.session.id == id) {
            trace.session.duration_us = Some(now_us.saturating_sub(trace.started_us));
        }
    }
}

/// Describes a request for its trace.
pub fn describe(request: &ClientRequest, prepared: &PreparedStatements) -> Description {
    match request {
        ClientRequest::Query { text, parameters } => ("Execute CQL3 query", told(text, parameters)),
        ClientRequest::Prepare { text, .. } => ("Preparing CQL3 query", vec![("query".to_owned(), shortened(text))]),
        ClientRequest::Execute { id, parameters, .. } => {
            let entry = prepared.get(id);
            let text = entry.map_or_else(|| Arc::from(""), |entry| entry.text);
            ("Execute CQL3 prepared query", told(&text, parameters))
        }
        ClientRequest::Batch { statements, parameters, .. } => {
            let first = statements.iter().find_map(|(statement, _)| match statement {
                BatchStatement::Text(text) => Some(text.as_str()),
                BatchStatement::Prepared(_) => None,
            });
            ("Execute batch of CQL3 queries", told(first.unwrap_or_default(), parameters))
        }
    }
}

fn told(text: &str, parameters: &Parameters) -> Vec<(String, String)> {
    let mut told = vec![("consistency_level".to_owned(), parameters.consistency.to_string())];
    told.extend(parameters.page_size.map(|size| ("page_size".to_owned(), size.to_string())));
    told.push(("query".to_owned(), shortened(text)));
    told
}

fn shortened(text: &str) -> String {
    let text = without_passwords(text);
    text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default().to_owned()
}
