//! The record of a run: each request with all its attempts. The oracles read it at the end.

use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_ring::ConsistencyLevel;

use super::reply::Reply;
use super::request::Request;

/// One transmission of a request. Times are simulated microseconds.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// When the client sent it.
    pub began: u64,
    /// When and how it ended; `None` while the attempt is in flight.
    pub end: Option<(u64, Reply)>,
}

/// A request and its attempts. Only a request with an id has more than one.
#[derive(Clone, Debug)]
pub struct Call {
    /// What the client asked for.
    pub request: Request,
    /// The attempts, in the order in which they began.
    pub attempts: Vec<Attempt>,
}

impl Call {
    /// The attempts that may have had an effect.
    fn effective(&self) -> impl Iterator<Item = &Attempt> {
        self.attempts.iter().filter(|attempt| !attempt.end.as_ref().is_some_and(|(_, reply)| reply.is_refusal()))
    }

    /// The earliest time at which the request can have had an effect; `None` if all attempts were refused.
    pub fn began(&self) -> Option<u64> {
        self.effective().next().map(|attempt| attempt.began)
    }

    /// The first successful reply, and its time.
    pub fn success(&self) -> Option<&(u64, Reply)> {
        let ends = self.attempts.iter().filter_map(|attempt| attempt.end.as_ref());
        ends.filter(|(_, reply)| reply.is_success()).min_by_key(|(at, _)| *at)
    }

    /// When the request succeeded, or else when the last coordinator stopped working on it.
    pub fn ended(&self) -> Option<u64> {
        if let Some((at, _)) = self.success() {
            return Some(*at);
        }
        let end =
            |attempt: &Attempt| attempt.end.as_ref().filter(|(_, reply)| *reply != Reply::Silence).map(|end| end.0);
        self.effective().try_fold(0, |latest: u64, attempt| Some(latest.max(end(attempt)?)))
    }

    /// Whether an attempt has timed out or failed with this write type.
    pub fn has_failed_as(&self, kind: WriteType) -> bool {
        use CqlError::{WriteFailure, WriteTimeout};
        self.attempts.iter().filter_map(|attempt| attempt.end.as_ref()).any(|(_, reply)| {
            matches!(reply, Reply::Error(WriteTimeout { write_type, .. } | WriteFailure { write_type, .. }) if *write_type == kind)
        })
    }

    /// Whether the level of this request makes it meet every other request with such a level on some replica.
    pub fn has_quorum(&self) -> bool {
        use ConsistencyLevel::{All, EachQuorum, LocalQuorum, Quorum};
        matches!(self.request.level, Quorum | LocalQuorum | EachQuorum | All)
    }

    /// Whether this write was acknowledged at a quorum before `read` began.
    pub fn is_visible_to(&self, read: &Call) -> bool {
        let is_earlier = self.success().zip(read.began()).is_some_and(|((at, _), began)| *at < began);
        is_earlier && self.has_quorum() && read.has_quorum()
    }

    /// Whether this write may have had an effect before `read` ended.
    pub fn may_show_in(&self, read: &Call) -> bool {
        self.began().zip(read.ended()).is_some_and(|(began, ended)| began <= ended)
    }
}
