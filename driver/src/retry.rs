//! Sending a request that has a request id. The cluster executes it at most once, so the driver repeats it through one
//! node after the other until it learns the outcome or the time is up.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::{CqlError, Request};
use tokio::time::{Instant, timeout_at};

use crate::DriverError;
use crate::connection::{Failure, OpenError, Reply};
use crate::error::{leaves_outcome_unknown, reasons};
use crate::host::Host;
use crate::request::{Destination, NodeConnection, connection};
use crate::request_id::{AttachedId, RequestId};
use crate::session::Inner;

/// Upper bound of a request's time limit. The cluster remembers an id for 10 minutes; the other half is a margin for
/// delayed attempts and for differences between clocks.
const RETRY_TIME_MAX: Duration = Duration::from_secs(300);

/// How long the first attempt waits for an answer before the next node is tried: longer than the server's default
/// `write_request_timeout`, so that a working node answers first. It doubles after each silent attempt.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Lets the connection's own time limit expire first, which marks the node as suspect for other requests too.
const CONNECT_MARGIN: Duration = Duration::from_millis(100);

/// The longest pause after the first pass over all nodes. It doubles after each pass, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How [`Retries::send`] has ended, unless with an error.
pub(crate) enum Sent {
    /// A node has answered with a result, or with an error that a retry would not change.
    Answered(NodeConnection, Box<Reply>),
    /// This node does not support request ids. The request has not been executed, and can be sent without an id.
    Unsupported(Arc<Host>),
}

/// The state of one request with an id across its attempts.
pub(crate) struct Retries {
    id: AttachedId,
    is_traced: bool,
    deadline: Instant,
    answer_timeout: Duration,
    /// The latest failure of each node that was tried.
    failures: BTreeMap<SocketAddr, String>,
    /// The latest UNAVAILABLE or OVERLOADED error.
    refusal: Option<CqlError>,
    /// The first node whose attempt had an unknown outcome.
    may_have_run: Option<SocketAddr>,
}

impl Retries {
    pub fn new(id: AttachedId, deadline: Instant, is_traced: bool) -> Retries {
        Retries {
            id,
            is_traced,
            deadline: deadline.min(Instant::now() + RETRY_TIME_MAX),
            answer_timeout: FIRST_ANSWER_TIMEOUT,
            failures: BTreeMap::new(),
            refusal: None,
            may_have_run: None,
        }
    }

    /// Sends a message of the request: the statement, or a PREPARE that it needs.
    ///
    /// All nodes are tried once, because another coordinator may reach more replicas. Further passes follow only while
    /// the outcome is unknown or a node is overloaded, so an application learns at once that a quorum is unavailable.
    pub async fn send(
        &mut self,
        inner: &Inner,
        message: &Request<'_>,
        to: Destination<'_>,
    ) -> Result<Sent, DriverError> {
        let mut pause_max = PAUSE_MIN;
        loop {
            let mut is_overloaded = false;
            let state = inner.cluster_state();
            // All clients send a partition's requests to the same replica, where they queue instead of competing.
            let rotation = to.partition.is_none().then(|| inner.next_rotation());
            for host in to.hosts(&state, rotation) {
                if !self.failures.is_empty() {
                    inner.counters.retries.fetch_add(1, Ordering::Relaxed);
                }
                if let Some(sent) = self.attempt(inner, host.clone(), message, to.keyspace).await? {
                    return Ok(sent);
                }
                is_overloaded |= matches!(self.refusal, Some(CqlError::Overloaded(_)));
                if Instant::now() >= self.deadline {
                    return Err(self.give_up());
                }
            }
            // A random pause keeps clients that failed together from retrying together.
            let fraction = f64::from(RequestId::random().0 as u16) / f64::from(u16::MAX);
            let resume = Instant::now() + pause_max.mul_f64(0.5 + fraction / 2.0);
            if (self.may_have_run.is_none() && !is_overloaded) || resume >= self.deadline {
                return Err(self.give_up());
            }
            tokio::time::sleep_until(resume).await;
            pause_max = (pause_max * 2).min(PAUSE_MAX);
        }
    }

    /// Sends the message to one node. `None` if the next node is to be tried.
    async fn attempt(
        &mut self,
        inner: &Inner,
        host: Arc<Host>,
        message: &Request<'_>,
        keyspace: Option<&str>,
    ) -> Result<Option<Sent>, DriverError> {
        let address = host.address;
        let limit = self.limit(inner.connection_settings.timeout.saturating_add(CONNECT_MARGIN));
        let connection = match timeout_at(limit, connection(inner, &host, message, keyspace)).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(OpenError::Refused(error))) => return Err(error.into()),
            Ok(Err(OpenError::Unavailable(reason))) => return Ok(self.not_run(address, reason)),
            Err(_) => return Ok(self.not_run(address, "not connected in time".to_owned())),
        };
        if !connection.takes_request_ids() {
            if self.id.is_given || self.may_have_run.is_some() {
                return Ok(self.not_run(address, "it does not support request ids".to_owned()));
            }
            return Ok(Some(Sent::Unsupported(host)));
        }
        let id = (!matches!(message, Request::Prepare { .. })).then_some(self.id.id);
        let answer = connection.request_after(message, &inner.stamp, id, self.is_traced);
        let reason = match timeout_at(self.limit(self.answer_timeout), answer).await {
            Ok(Ok(frame)) => match &frame.response {
                Response::Error(CqlError::IsBootstrapping(reason)) => return Ok(self.not_run(address, reason.clone())),
                Response::Error(error @ (CqlError::Unavailable { .. } | CqlError::Overloaded(_))) => {
                    self.refusal = Some(error.clone());
                    return Ok(self.not_run(address, error.to_string()));
                }
                Response::Error(error) if id.is_some() && leaves_outcome_unknown(error) => error.to_string(),
                _ => return Ok(Some(Sent::Answered(NodeConnection { host, connection }, Box::new(frame)))),
            },
            Ok(Err(Failure::NotSent(reason))) => return Ok(self.not_run(address, reason)),
            Ok(Err(Failure::Broken(reason))) => reason,
            Err(_) => {
                connection.note_silence();
                self.answer_timeout = (self.answer_timeout * 2).min(RETRY_TIME_MAX);
                "no answer in time".to_owned()
            }
        };
        if id.is_some() {
            self.may_have_run.get_or_insert(address);
        }
        self.failures.insert(address, reason);
        Ok(None)
    }

    /// The end of a step that may take this long.
    fn limit(&self, duration: Duration) -> Instant {
        self.deadline.min(Instant::now() + duration.min(RETRY_TIME_MAX))
    }

    /// Records that a node has certainly not executed the message.
    fn not_run(&mut self, address: SocketAddr, reason: String) -> Option<Sent> {
        self.failures.insert(address, reason);
        None
    }

    /// The error of a request that is not retried any more.
    fn give_up(&mut self) -> DriverError {
        let attempts: Vec<_> = std::mem::take(&mut self.failures).into_iter().collect();
        match (self.may_have_run, self.refusal.take()) {
            (Some(host), _) => DriverError::OutcomeUnknown { host, reason: reasons(&attempts) },
            (None, Some(refusal)) => refusal.into(),
            (None, None) => DriverError::NoHostAvailable { attempts },
        }
    }

    /// The error to report for the whole request. After an attempt of unknown outcome, the failure of a later step does
    /// not mean that nothing was written.
    pub fn conclude(&self, error: DriverError) -> DriverError {
        match (self.may_have_run, error) {
            (None, error) | (_, error @ DriverError::OutcomeUnknown { .. }) => error,
            (Some(host), error) => DriverError::OutcomeUnknown { host, reason: format!("a retry failed: {error}") },
        }
    }
}
