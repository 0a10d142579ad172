//! A client's call: where its response goes, and how it is counted in the metrics.

use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;

use super::audit::Draft;
use crate::shared::client::{ClientRequest, ClientResponse, ClientTicket};
use crate::shared::context::Context;
use crate::shared::metrics::{Locality, OperationKind, RequestOutcome};
use crate::shared::statistics::{SlowRequest, StatementStats};
use crate::shared::traces::TraceKey;
use crate::shared::workloads::RoleAccount;

/// A client's request that has not been answered yet. If it is dropped unanswered, as when a thread panics, the client
/// gets an error.
pub struct ClientCall {
    /// Where the response goes; `None` once it was sent.
    ticket: Option<ClientTicket>,
    /// Monotonic time at which the request arrived, in microseconds.
    pub began_us: u64,
    /// Kind of the operation, once it is known.
    pub operation: OperationKind,
    level: Option<ConsistencyLevel>,
    is_prepared: bool,
    /// The account of the role that has logged in.
    pub account: Option<Arc<RoleAccount>>,
    /// The counters of its statement, if that reads or writes a user table.
    pub statement: Option<Arc<StatementStats>>,
    /// Its trace, if it has one.
    pub trace: Option<TraceKey>,
    /// The timestamp that the driver has sent with a write.
    pub driver_timestamp_us: Option<i64>,
    /// Whether all its timestamps are from USING TIMESTAMP. They may equal the driver's or the server's timestamp by chance.
    pub chooses_timestamps: bool,
    pub rare: Option<Box<RareFields>>,
}

/// The fields that few calls have. A call is copied many times, so its size counts.
#[derive(Default)]
pub struct RareFields {
    /// For the audit log, if there is one.
    pub audit: Option<Draft>,
    /// An upper bound of the timestamps that the client has seen, if those are too far ahead for this node's clock.
    pub seen_until: Option<u64>,
    /// The warnings that a successful response gets.
    warnings: Vec<String>,
    /// By how much a service level has shortened a write's timeout. Replicas still have that time before they get hints.
    pub shortened_by_ms: u64,
    /// A refusal by a rate limit has its own metric. It is no failure of the cluster, and must raise no alert.
    pub is_rate_limited: bool,
}

impl ClientCall {
    /// Begins the call of a request that has just arrived. Its kind is not known yet, except for PREPARE and BATCH.
    pub fn new(ticket: ClientTicket, request: &ClientRequest, began_us: u64) -> Self {
        let (operation, level, is_prepared) = match request {
            ClientRequest::Query { parameters, .. } => (OperationKind::Unknown, Some(parameters.consistency), false),
            ClientRequest::Execute { parameters, .. } => (OperationKind::Unknown, Some(parameters.consistency), true),
            ClientRequest::Prepare { .. } => (OperationKind::Prepare, None, false),
            ClientRequest::Batch { statements, parameters, .. } => {
                let is_prepared = statements.iter().all(|(statement, _)| statement.is_prepared());
                (OperationKind::Batch, Some(parameters.consistency), is_prepared)
            }
        };
        ClientCall {
            ticket: Some(ticket),
            began_us,
            operation,
            level,
            is_prepared,
            account: None,
            statement: None,
            trace: None,
            driver_timestamp_us: None,
            chooses_timestamps: false,
            rare: None,
        }
    }

    /// A call for a write of what was stored elsewhere.
    pub fn stored(ticket: ClientTicket, began_us: u64) -> Self {
        let (operation, level) = (OperationKind::Write, Some(ConsistencyLevel::Quorum));
        ClientCall {
            ticket: Some(ticket),
            began_us,
            operation,
            level,
            is_prepared: false,
            account: None,
            statement: None,
            trace: None,
            driver_timestamp_us: None,
            chooses_timestamps: false,
            rare: None,
        }
    }

    /// A call of the node itself, which nobody answers.
    pub fn internal(began_us: u64) -> Self {
        let (operation, level) = (OperationKind::Unknown, None);
        ClientCall {
            ticket: None,
            began_us,
            operation,
            level,
            is_prepared: false,
            account: None,
            statement: None,
            trace: None,
            driver_timestamp_us: None,
            chooses_timestamps: false,
            rare: None,
        }
    }

    /// Moves the call out; the rest that stays behind answers nobody.
    #[inline]
    pub fn take(&mut self) -> Self {
        ClientCall {
            ticket: self.ticket.take(),
            account: self.account.take(),
            statement: self.statement.take(),
            rare: self.rare.take(),
            ..*self
        }
    }

    /// Sets the warnings that a successful response gets.
    pub fn warn(&mut self, warnings: Vec<String>) {
        if !warnings.is_empty() {
            self.rare.get_or_insert_default().warnings = warnings;
        }
    }

    /// Lets the response to a transaction say whether its condition held.
    pub(crate) fn note_outcome(&mut self, is_applied: bool) {
        if let Some(ticket) = &mut self.ticket {
            ticket.request = ticket.sink.with_outcome(ticket.request, is_applied);
        }
    }

    /// The timeout of the role's service level.
    pub fn level_timeout_ms(&self) -> Option<u64> {
        self.account.as_ref()?.timeout_ms()
    }

    /// A service level cannot lengthen a write, because purging relies on the cluster's timeout.
    #[inline]
    pub fn write_timeout_ms(&mut self, context: &Context) -> u64 {
        let of_cluster_ms = context.settings.write_request_timeout.get().ms;
        let Some(level_ms) = self.level_timeout_ms().filter(|level_ms| *level_ms < of_cluster_ms) else {
            return of_cluster_ms;
        };
        self.rare.get_or_insert_default().shortened_by_ms = of_cluster_ms - level_ms;
        level_ms
    }

    /// Counts whether the request arrived at a replica of its data.
    pub fn count_arrival(&self, context: &Context, locality: Locality) {
        context.metrics.arrived(self.operation, self.is_prepared, locality);
    }

    /// Sends the response to the client. The request is counted first, so that a client that has its answer finds it in
    /// the metrics.
    pub fn respond(mut self, context: &Context, mut response: ClientResponse) {
        if let ClientResponse::Error(CqlError::Unavailable { message, required, alive, .. }) = &mut response {
            explain_unavailable(context, message, *required, *alive);
        }
        let outcome = match &response {
            ClientResponse::Error(error) => RequestOutcome::from(error),
            _ => RequestOutcome::Success,
        };
        let duration_us = context.now().us.saturating_sub(self.began_us);
        if self.rare.as_ref().is_none_or(|rare| !rare.is_rate_limited) {
            context.metrics.ended(self.operation, self.level, outcome, duration_us);
        }
        if let Some(account) = self.account.take() {
            account.record(duration_us, outcome.is_failure());
        }
        if let Some(statement) = self.statement.take().filter(|_| outcome != RequestOutcome::Unprepared) {
            let rows = match response.without_warnings() {
                ClientResponse::Rows { page, .. } => page.row_count() as u64,
                ClientResponse::EncodedRows { page, .. } => page.row_count() as u64,
                _ => 0,
            };
            statement.record(duration_us, (outcome == RequestOutcome::Success).then_some(rows));
            let slow_ms = context.settings.slow_query_log_timeout.get().ms;
            if duration_us >= slow_ms.saturating_mul(1_000) && slow_ms > 0 {
                self.note_slow(context, statement, (duration_us, rows), outcome);
            }
        }
        if let Some(rare) = self.rare.take() {
            rare.end(context, &mut response);
        }
        match (self.ticket.take(), self.trace) {
            (Some(ticket), None) => ticket.respond(response),
            (Some(ticket), Some(trace)) => context.traces.respond(context, trace, ticket, response),
            (None, _) => {}
        }
    }

    #[cold]
    fn note_slow(
        &self,
        context: &Context,
        statement: Arc<StatementStats>,
        (duration_us, rows): (u64, u64),
        outcome: RequestOutcome,
    ) {
        let client = self.ticket.as_ref().map(|ticket| ticket.sink.name()).unwrap_or_default();
        let (ended_at_ms, level, outcome) = (context.wall_ms(), self.level, outcome.name());
        let request = SlowRequest { number: 0, statement, ended_at_ms, duration_us, level, outcome, rows, client };
        context.statistics.slow.lock().add(request);
    }

    /// Answers the request with an error.
    pub fn fail(self, context: &Context, error: CqlError) {
        self.respond(context, ClientResponse::Error(error));
    }
}

impl RareFields {
    #[cold]
    fn end(self, context: &Context, response: &mut ClientResponse) {
        if let Some(draft) = self.audit {
            draft.end(context, response);
        }
        match response {
            ClientResponse::Error(_) => {}
            ClientResponse::Warned(_, earlier) => earlier.extend(self.warnings),
            _ => *response = std::mem::replace(response, ClientResponse::Void).with_warnings(self.warnings),
        }
    }
}

/// Adds the numbers of replicas and the nodes that are down to Cassandra's words, which name neither.
#[cold]
fn explain_unavailable(context: &Context, message: &mut String, required: u32, alive: u32) {
    const NAMED_MAX: usize = 5;
    let Some(cluster) =
        context.cluster_state().filter(|_| message.starts_with("Cannot achieve") && !message.contains(':'))
    else {
        return;
    };
    let is_down = |host| cluster.topology().index_of(host).is_some_and(|index| !cluster.is_alive(index));
    let down: Vec<_> = cluster.metadata.members.iter().filter(|member| is_down(member.host_id)).collect();
    let named: Vec<String> = down.iter().take(NAMED_MAX).map(|member| member.listen_address.to_string()).collect();
    let cause = match down.len() {
        0 => "No node is down, so check the keyspace's replication factor".to_owned(),
        1..=NAMED_MAX => format!("Down: {}", named.join(", ")),
        count => format!("Down: {} and {} more", named.join(", "), count - NAMED_MAX),
    };
    let (noun, verb) = (if required == 1 { "replica" } else { "replicas" }, if alive == 1 { "is" } else { "are" });
    *message += &format!(": it needs {required} {noun}, and {alive} {verb} available. {cause}");
}

impl Drop for ClientCall {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            let message = "The request was lost by a failure within the node; a write may be applied or not";
            ticket.respond(ClientResponse::Error(CqlError::Server(message.into())));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::shared::client::ClientSink;

    #[derive(Default)]
    struct Answers(Mutex<Vec<(u64, bool)>>);

    impl ClientSink for Answers {
        fn respond(&self, request: u64, response: ClientResponse) {
            self.0.lock().push((request, matches!(response, ClientResponse::Error(CqlError::Server(_)))));
        }
    }

    #[test]
    fn a_request_that_is_lost_is_answered_once() {
        let answers = Arc::new(Answers::default());
        let prepare = ClientRequest::Prepare { text: String::new(), keyspace: None };
        let ticket = ClientTicket { sink: answers.clone(), request: 7 };
        let mut call = ClientCall::new(ticket, &prepare, 0);
        let taken = call.take();
        drop(call);
        assert!(answers.0.lock().is_empty(), "it was handed on");
        drop(taken);
        assert_eq!(*answers.0.lock(), [(7, true)]);
    }
}
