//! Retry policies, which decide whether a request is sent again after the server has answered with an error.

use starling_cql_lite::protocol::CqlError;

/// An error of the server that a retry could overcome.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FailedAttempt<'a> {
    /// The error.
    pub error: &'a CqlError,
    /// How often the policy has already retried this request.
    pub retries: u32,
}

/// What the driver does after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Returns the error to the application.
    Stop,
    /// Sends the request to the same node again.
    SameNode,
    /// Sends the request to the next node. If no node is left, the error is returned.
    NextNode,
}

/// Decides which errors of the server are retried; see [`SessionBuilder::retry_policy`](crate::SessionBuilder::retry_policy).
/// A closure is a policy too.
///
/// A policy cannot make the driver execute a write twice by accident. It is asked only after `Unavailable` and `Overloaded`,
/// if they mean that nothing was written, and after timeouts and failures of reads and of idempotent writes. A request is
/// retried at most 10 times, and within its time limit. Requests with a [request id](crate::RequestId) have their own retries.
///
/// ```
/// use starling_driver::{CqlError, FailedAttempt, RetryDecision, Session};
///
/// let builder = Session::builder(["127.0.0.1"]).retry_policy(|attempt: FailedAttempt<'_>| match attempt.error {
///     CqlError::Overloaded(_) => RetryDecision::NextNode,
///     _ => RetryDecision::Stop,
/// });
/// ```
pub trait RetryPolicy: Send + Sync {
    /// Decides about one error.
    fn decide(&self, attempt: FailedAttempt<'_>) -> RetryDecision;
}

impl<F: Fn(FailedAttempt<'_>) -> RetryDecision + Send + Sync> RetryPolicy for F {
    fn decide(&self, attempt: FailedAttempt<'_>) -> RetryDecision {
        self(attempt)
    }
}

/// Tries the next node after `Overloaded`, and once after any other error that a policy is asked about.
#[derive(Clone, Copy, Debug, Default)]
pub struct StandardRetries;

impl RetryPolicy for StandardRetries {
    fn decide(&self, attempt: FailedAttempt<'_>) -> RetryDecision {
        let is_retried = attempt.retries == 0 || matches!(attempt.error, CqlError::Overloaded(_));
        if is_retried { RetryDecision::NextNode } else { RetryDecision::Stop }
    }
}
