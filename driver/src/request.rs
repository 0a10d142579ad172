//! Sending a request: tries the nodes of the query plan one after the other, and decides what may be retried.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::{CqlError, Request};
use starling_ring::Token;
use tokio::time::{Instant, timeout_at};

use crate::builder::Speculation;
use crate::connection::{Connection, Failure, OpenError, Reply};
use crate::error::{leaves_outcome_unknown, reasons};
use crate::host::Host;
use crate::query_plan::{ClusterState, Plan};
use crate::request_id::AttachedId;
use crate::retry::{Retries, Sent};
use crate::retry_policy::{FailedAttempt, RetryDecision};
use crate::session::Inner;
use crate::statement::is_use;
use crate::{DriverError, Session};

/// How often a retry policy can have one message sent again.
const POLICY_RETRIES_MAX: u32 = 10;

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
    pub fn hosts(self, state: &'a ClusterState, rotation: Option<usize>) -> Plan<'a> {
        state.plan(self.partition, rotation).starting_with(self.first)
    }
}

/// A node and the connection to it that a request was sent on.
pub(crate) struct NodeConnection {
    pub host: Arc<Host>,
    pub connection: Arc<Connection>,
}

/// How sending a message to one node has ended.
enum Attempt {
    Answered(NodeConnection, Reply),
    /// The node has not executed the message, for this reason.
    NotRun(String),
    /// The connection broke after the message was sent.
    Broken(String),
    /// The request's time was up before a connection was open.
    NotConnected,
    /// The request must not be tried again.
    GiveUp(DriverError),
}

/// Sends the messages of one request: usually a single one, but more if a statement has to be prepared again.
pub(crate) struct Sender<'a> {
    inner: &'a Inner,
    kind: RequestKind,
    is_traced: bool,
    began: Instant,
    deadline: Instant,
    /// The time limit in milliseconds, for error messages.
    timeout_ms: u64,
    /// The first node that may have executed the request although it gave no answer.
    may_have_run: Option<SocketAddr>,
    /// Present while the request carries a request id. Boxed, to keep the futures of other requests small.
    retries: Option<Box<Retries>>,
    /// The statement's text; `None` for a batch.
    cql: Option<&'a str>,
}

impl<'a> Sender<'a> {
    pub fn new(session: &'a Session, timeout_ms: u64, kind: RequestKind) -> Sender<'a> {
        let (inner, is_traced, began) = (&*session.inner, session.is_traced, Instant::now());
        let deadline = began + Duration::from_millis(timeout_ms);
        Sender { inner, kind, is_traced, began, deadline, timeout_ms, may_have_run: None, retries: None, cql: None }
    }

    /// Marks the request as a single statement.
    pub fn with_cql(self, cql: &'a str) -> Sender<'a> {
        Sender { cql: Some(cql), ..self }
    }

    /// Gives the request an id, with which it is retried until its outcome is known.
    pub fn with_id(self, id: Option<AttachedId>) -> Sender<'a> {
        Sender { retries: id.map(|id| Box::new(Retries::new(id, self.deadline, self.is_traced))), ..self }
    }

    /// Ends the request with the result of its last step, and counts it in the metrics.
    pub fn conclude<T>(&self, result: Result<T, DriverError>) -> Result<T, DriverError> {
        self.inner.counters.record(self.began.elapsed(), result.is_err());
        result.map_err(|error| match (&self.retries, self.may_have_run) {
            (Some(retries), _) => retries.conclude(error),
            // A refusal speaks only for the last attempt.
            (None, Some(host)) if self.has_policy() && !error.is_outcome_unknown() => {
                DriverError::OutcomeUnknown { host, reason: format!("a retry failed: {error}") }
            }
            (None, _) => error,
        })
    }

    /// Waits for another request's work on a node, but only until this request's time is up.
    pub async fn wait_for<T>(&self, host: SocketAddr, work: impl Future<Output = T>) -> Result<T, DriverError> {
        timeout_at(self.deadline, work).await.map_err(|_| DriverError::Timeout { host, timeout_ms: self.timeout_ms })
    }

    fn has_policy(&self) -> bool {
        self.inner.connection_settings.tuning.retry_policy.is_some()
    }

    /// Sends a message until a node answers, as far as the message may be repeated.
    pub async fn send(
        &mut self,
        message: &Request<'_>,
        to: Destination<'_>,
    ) -> Result<(NodeConnection, Reply), DriverError> {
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

    /// Sends a message to the nodes of the query plan, one after the other, until one gives an answer that is not retried.
    async fn send_without_id(
        &mut self,
        message: &Request<'_>,
        to: Destination<'_>,
    ) -> Result<(NodeConnection, Reply), DriverError> {
        let mut attempts: Vec<(SocketAddr, String)> = Vec::new();
        // The latest error of a server that the policy has retried, and the number of such retries.
        let (mut retried, mut retries) = (None, 0);
        let state = self.inner.cluster_state();
        let mut plan = to.hosts(&state, Some(self.inner.next_rotation()));
        let speculation = self.inner.connection_settings.tuning.speculation.filter(|_| self.kind == RequestKind::Read);
        let mut next = plan.next();
        while let Some(first) = next {
            let (host, attempt) = match speculation {
                Some(speculation) => Box::pin(self.race(first, &mut plan, speculation, message, to.keyspace)).await,
                None => (first, self.attempt(first, message, to.keyspace).await),
            };
            let mut decision = RetryDecision::NextNode;
            match attempt {
                Attempt::Answered(node, frame) => {
                    let may_be_partial = self.may_be_partial(&node, &frame.response);
                    decision = self.ask_policy(host.address, &frame.response, may_be_partial, retries);
                    match frame.response {
                        Response::Error(error) if decision != RetryDecision::Stop => retried = Some(error),
                        Response::Error(error) if may_be_partial => {
                            let reason =
                                format!("a part of the write may have been applied before this error: {error}");
                            return Err(DriverError::OutcomeUnknown { host: host.address, reason });
                        }
                        _ => return Ok((node, frame)),
                    }
                    retries += 1;
                }
                Attempt::NotRun(reason) => attempts.push((host.address, reason)),
                Attempt::Broken(reason) => {
                    self.note_broken(host.address, message, &reason)?;
                    attempts.push((host.address, reason));
                }
                Attempt::NotConnected => {
                    attempts.push((host.address, "not connected in time".to_owned()));
                    break;
                }
                Attempt::GiveUp(error) => return Err(error),
            }
            next = if decision == RetryDecision::SameNode { Some(host) } else { plan.next() };
            if next.is_some() {
                tracing::debug!(node = %host.address, "an attempt has failed, and the request is retried");
                self.inner.counters.retries.fetch_add(1, Ordering::Relaxed);
            }
        }
        Err(match (retried, self.may_have_run) {
            (Some(error), _) => error.into(),
            (None, Some(host)) => DriverError::OutcomeUnknown { host, reason: reasons(&attempts) },
            (None, None) => DriverError::NoHostAvailable { attempts },
        })
    }

    /// Whether the answer is a refusal that can follow a part of the write. Starling refuses before it writes. Cassandra checks
    /// each partition of a batch or an IN, and each phase of a conditional write, only when it gets there. It can also find itself
    /// overloaded after it has added to a counter.
    fn may_be_partial(&self, node: &NodeConnection, response: &Response) -> bool {
        let steps: &[&str] = match response {
            Response::Error(CqlError::Unavailable { .. }) => &["begin", "in", "if"],
            Response::Error(CqlError::Overloaded(_)) => &["begin", "in", "if", "update"],
            _ => return false,
        };
        let has_steps = |cql: &str| {
            let mut words = cql.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            words.any(|word| steps.iter().any(|step| word.eq_ignore_ascii_case(step)))
        };
        self.kind != RequestKind::Read && !node.connection.is_to_starling() && self.cql.is_none_or(has_steps)
    }

    /// Asks the retry policy about an answer, if that is an error after which a retry is safe.
    fn ask_policy(
        &mut self,
        host: SocketAddr,
        response: &Response,
        may_be_partial: bool,
        retries: u32,
    ) -> RetryDecision {
        let (Response::Error(error), Some(policy)) = (response, &self.inner.connection_settings.tuning.retry_policy)
        else {
            return RetryDecision::Stop;
        };
        let is_unknown = may_be_partial || leaves_outcome_unknown(error);
        let is_refusal = !may_be_partial && matches!(error, CqlError::Unavailable { .. } | CqlError::Overloaded(_));
        if !(is_refusal || is_unknown && self.kind != RequestKind::Write) || retries >= POLICY_RETRIES_MAX {
            return RetryDecision::Stop;
        }
        if is_unknown && self.kind == RequestKind::IdempotentWrite {
            self.may_have_run.get_or_insert(host);
        }
        policy.decide(FailedAttempt { error, retries })
    }

    /// Records that a connection broke after the message was sent. Fails if the message must not be sent again.
    fn note_broken(&mut self, host: SocketAddr, message: &Request<'_>, reason: &str) -> Result<(), DriverError> {
        match self.kind {
            RequestKind::Read => {}
            _ if matches!(message, Request::Prepare { .. }) => {}
            RequestKind::IdempotentWrite => self.may_have_run = self.may_have_run.or(Some(host)),
            RequestKind::Write => return Err(DriverError::broken(host, reason)),
        }
        Ok(())
    }

    /// Sends a read to `first`, and to a further node of the plan after each delay. Returns the first result, or else the
    /// attempt that has ended last.
    async fn race<'p>(
        &self,
        first: &'p Arc<Host>,
        plan: &mut Plan<'p>,
        speculation: Speculation,
        message: &Request<'_>,
        keyspace: Option<&str>,
    ) -> (&'p Arc<Host>, Attempt) {
        let mut running = vec![(first, Box::pin(self.attempt(first, message, keyspace)))];
        let mut further_nodes = speculation.further_nodes;
        let mut timer = pin!(tokio::time::sleep(speculation.delay));
        poll_fn(|context| {
            while further_nodes > 0 && timer.as_mut().poll(context).is_ready() {
                further_nodes -= 1;
                timer.as_mut().reset(Instant::now() + speculation.delay);
                let Some(host) = plan.next() else { break };
                self.inner.counters.speculative_executions.fetch_add(1, Ordering::Relaxed);
                running.push((host, Box::pin(self.attempt(host, message, keyspace))));
            }
            for index in (0..running.len()).rev() {
                let Poll::Ready(attempt) = running[index].1.as_mut().poll(context) else { continue };
                let (host, _) = running.swap_remove(index);
                if running.is_empty() || matches!(&attempt, Attempt::Answered(_, frame) if is_final(&frame.response)) {
                    return Poll::Ready((host, attempt));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Sends a message to one node.
    async fn attempt(&self, host: &Arc<Host>, message: &Request<'_>, keyspace: Option<&str>) -> Attempt {
        let connection = match timeout_at(self.deadline, connection(self.inner, host, message, keyspace)).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(OpenError::Refused(error))) => return Attempt::GiveUp(error.into()),
            Ok(Err(OpenError::Unavailable(reason))) => return Attempt::NotRun(reason),
            Err(_) => return Attempt::NotConnected,
        };
        let answer = connection.request_after(message, &self.inner.stamp, None, self.is_traced);
        match timeout_at(self.deadline, answer).await {
            Ok(Ok(frame)) => match frame.response {
                // The node is joining, or its clock is wrong or behind the session's stamp.
                Response::Error(CqlError::IsBootstrapping(reason)) => Attempt::NotRun(reason),
                _ => Attempt::Answered(NodeConnection { host: host.clone(), connection }, frame),
            },
            Ok(Err(Failure::NotSent(reason))) => Attempt::NotRun(reason),
            Ok(Err(Failure::Broken(reason))) => Attempt::Broken(reason),
            Err(_) => {
                connection.note_silence();
                Attempt::GiveUp(DriverError::Timeout { host: host.address, timeout_ms: self.timeout_ms })
            }
        }
    }
}

/// Whether it is pointless to wait for the answer of another node.
fn is_final(response: &Response) -> bool {
    let Response::Error(error) = response else { return true };
    !leaves_outcome_unknown(error) && !matches!(error, CqlError::Unavailable { .. } | CqlError::Overloaded(_))
}

/// A connection for a request. Connections never change their keyspace, so `USE` gets a new one. So does what is meant
/// for another keyspace than the session's of now, which is rare.
pub(crate) async fn connection(
    inner: &Inner,
    host: &Arc<Host>,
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
