//! Sending a request: tries the nodes of the query plan one after the other, and decides what may be retried.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use starling_cql_lite::protocol::client::{Response, ResponseFrame};
use starling_cql_lite::protocol::{CqlError, Request};
use starling_ring::Token;
use tokio::time::Instant;

use crate::DriverError;
use crate::connection::{Connection, Failure, OpenError};
use crate::error::reasons;
use crate::host::Host;
use crate::query_plan::ClusterState;
use crate::request_id::AttachedId;
use crate::retry::{Retries, Sent};
use crate::session::Inner;
use crate::statement::is_use;

/// What it means if a request is executed twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// Nothing: it only reads.
    Read,
    /// The same as once, as the application says.
    IdempotentWrite,
    /// Possibly something else than once.
    Write,
}

impl RequestKind {
    pub fn new(is_read: bool, is_idempotent: bool) -> RequestKind {
        match (is_read, is_idempotent) {
            (true, _) => RequestKind::Read,
            (false, true) => RequestKind::IdempotentWrite,
            (false, false) => RequestKind::Write,
        }
    }
}

/// Where a request is to go.
#[derive(Clone, Copy, Default)]
pub(crate) struct Destination<'a> {
    /// The node to try before those of the query plan.
    pub first: Option<&'a Arc<Host>>,
    /// Keyspace and token of the request's partition, if they are known.
    pub partition: Option<(&'a str, Token)>,
    /// The default keyspace that the request is meant for; `None` if it needs none.
    pub keyspace: Option<&'a str>,
}

impl<'a> Destination<'a> {
    /// The nodes to try, each once: `first`, and then those of the query plan.
    pub fn hosts(self, state: &'a ClusterState, rotation: usize) -> impl Iterator<Item = Arc<Host>> + 'a {
        let is_other = move |host: &Arc<Host>| self.first.is_none_or(|first| first.address != host.address);
        self.first.cloned().into_iter().chain(state.plan(self.partition, rotation).filter(is_other))
    }
}

/// A node and the connection to it that a request was sent on.
pub(crate) struct NodeConnection {
    pub host: Arc<Host>,
    pub connection: Arc<Connection>,
}

/// Why one node gave no answer.
enum Failed {
    /// The request can be tried on the next node; with the reason.
    TryNext(String),
    /// The request must not be tried again.
    GiveUp(DriverError),
}

/// Sends the messages of one request: usually a single one, but more if a statement has to be prepared again.
pub(crate) struct Sender<'a> {
    inner: &'a Inner,
    kind: RequestKind,
    deadline: Instant,
    /// The time limit in milliseconds, for error messages.
    timeout_ms: u64,
    /// The first node that may have executed the request although it gave no answer.
    may_have_run: Option<SocketAddr>,
    /// Present while the request carries a request id. Boxed, to keep the futures of other requests small.
    retries: Option<Box<Retries>>,
}

impl<'a> Sender<'a> {
    pub fn new(inner: &'a Inner, timeout_ms: u64, kind: RequestKind) -> Sender<'a> {
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        Sender { inner, kind, deadline, timeout_ms, may_have_run: None, retries: None }
    }

    /// Gives the request an id, with which it is retried until its outcome is known.
    pub fn with_id(self, id: Option<AttachedId>) -> Sender<'a> {
        Sender { retries: id.map(|id| Box::new(Retries::new(id, self.deadline))), ..self }
    }

    /// The error to report for the whole request, if its last step has failed with this one.
    pub fn conclude(&self, error: DriverError) -> DriverError {
        match &self.retries {
            Some(retries) => retries.conclude(error),
            None => error,
        }
    }

    /// Sends a message until a node answers, as far as the message may be repeated.
    pub async fn send(
        &mut self,
        message: &Request<'_>,
        to: Destination<'_>,
    ) -> Result<(NodeConnection, ResponseFrame), DriverError> {
        let mut unsupported = None;
        if let Some(retries) = &mut self.retries {
            match Box::pin(retries.send(self.inner, message, to)).await? {
                Sent::Answered(node, frame) => return Ok((node, *frame)),
                Sent::Unsupported(host) => unsupported = Some(host),
            }
            self.retries = None;
        }
        self.send_without_id(message, Destination { first: unsupported.as_ref().or(to.first), ..to }).await
    }

    /// Sends a message to the nodes of the query plan, one after the other, until one answers.
    async fn send_without_id(
        &mut self,
        message: &Request<'_>,
        to: Destination<'_>,
    ) -> Result<(NodeConnection, ResponseFrame), DriverError> {
        let mut attempts: Vec<(SocketAddr, String)> = Vec::new();
        let state = self.inner.cluster_state();
        for host in to.hosts(&state, self.inner.next_rotation()) {
            let address = host.address;
            let opened =
                tokio::time::timeout_at(self.deadline, connection(self.inner, &host, message, to.keyspace)).await;
            let connection = match opened {
                Ok(Ok(connection)) => connection,
                Ok(Err(OpenError::Refused(error))) => return Err(DriverError::Server(error)),
                Ok(Err(OpenError::Unavailable(reason))) => {
                    attempts.push((address, reason));
                    continue;
                }
                Err(_) => {
                    attempts.push((address, "not connected in time".to_owned()));
                    break;
                }
            };
            let node = NodeConnection { host, connection };
            match self.send_to(&node, message).await {
                Ok(frame) => return Ok((node, frame)),
                Err(Failed::TryNext(reason)) => attempts.push((address, reason)),
                Err(Failed::GiveUp(error)) => return Err(error),
            }
        }
        match self.may_have_run {
            Some(host) => Err(DriverError::OutcomeUnknown { host, reason: reasons(&attempts) }),
            None => Err(DriverError::NoHostAvailable { attempts }),
        }
    }

    /// Sends a message to one node.
    async fn send_to(&mut self, node: &NodeConnection, message: &Request<'_>) -> Result<ResponseFrame, Failed> {
        let host = node.host.address;
        let answer = node.connection.request_after(message, &self.inner.stamp, None);
        match tokio::time::timeout_at(self.deadline, answer).await {
            Ok(Ok(frame)) => match frame.response {
                // The node has not executed the request: it is joining, or its clock is wrong or behind the session's
                // stamp.
                Response::Error(CqlError::IsBootstrapping(reason)) => Err(Failed::TryNext(reason)),
                _ => Ok(frame),
            },
            Ok(Err(Failure::NotSent(reason))) => Err(Failed::TryNext(reason)),
            Ok(Err(Failure::Broken(reason))) => {
                match self.kind {
                    RequestKind::Read => {}
                    _ if matches!(message, Request::Prepare { .. }) => {}
                    RequestKind::IdempotentWrite => self.may_have_run = self.may_have_run.or(Some(host)),
                    RequestKind::Write => return Err(Failed::GiveUp(DriverError::broken(host, &reason))),
                }
                Err(Failed::TryNext(reason))
            }
            Err(_) => {
                node.connection.note_silence();
                Err(Failed::GiveUp(DriverError::Timeout { host, timeout_ms: self.timeout_ms }))
            }
        }
    }
}

/// A connection for a request. Connections never change their keyspace, so `USE` gets a new one. So does what is meant
/// for another keyspace than the session's of now, which is rare.
pub(crate) async fn connection(
    inner: &Inner,
    host: &Host,
    request: &Request<'_>,
    keyspace: Option<&str>,
) -> Result<Arc<Connection>, OpenError> {
    if matches!(request, Request::Query { query, .. } if is_use(query)) {
        return host.connect(None).await;
    }
    match host.open_connection(keyspace) {
        Some(connection) => Ok(connection),
        None if keyspace.is_some() && inner.keyspace().as_deref() != keyspace => host.connect(keyspace).await,
        None => host.connection(keyspace).await,
    }
}
