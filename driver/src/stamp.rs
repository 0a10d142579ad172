//! Causal consistency: the highest clock value (stamp) that a session has received from any node.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::payload::{STAMP_OPTION, STAMP_VERSION};
use starling_cql_lite::protocol::{CqlError, Request};

use crate::connection::Reply;

/// The lowest `max_clock_skew`, in microseconds.
const SKEW_US_MIN: u64 = 100_000;

/// A stamp in microseconds since 1970 that grows unless the nodes' time goes back; 0 before the first one was received. Relaxed memory ordering
/// suffices: passing work to another task synchronises by itself.
#[derive(Debug, Default)]
pub(crate) struct HighestStamp(AtomicU64);

impl HighestStamp {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn observe(&self, stamp: u64) {
        self.0.fetch_max(stamp, Ordering::Relaxed);
    }

    /// Raises the stamp to that of an answer. Ignores refusals (IS_BOOTSTRAPPING): the clock of a node that refuses may
    /// be far ahead.
    pub fn follow(&self, answer: &Reply) {
        if let Some(stamp) = answer.stamp
            && !matches!(answer.response, Response::Error(CqlError::IsBootstrapping(_)))
        {
            self.observe(stamp);
        }
    }

    /// Gives up the stamp that was `sent` with a write, if the node has not adopted it. That stamp is from the future, and would hide
    /// all later stamps.
    pub fn forget_if_rejected(&self, sent: u64, answer: &Reply) {
        let is_rejected = |stamp: &u64| sent.saturating_sub(*stamp) >= SKEW_US_MIN;
        if let Some(stamp) = answer.stamp.filter(is_rejected)
            && matches!(answer.response, Response::Void)
        {
            let _ = self.0.compare_exchange(sent, stamp, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Whether the server supports stamps, by its answer to OPTIONS.
pub(crate) fn takes_stamps(options: &[(String, Vec<String>)]) -> bool {
    options.iter().any(|(name, versions)| name == STAMP_OPTION && versions.iter().any(|known| known == STAMP_VERSION))
}

/// Whether a request carries a stamp: only those that read or write data do.
pub(crate) fn is_stamped(request: &Request<'_>) -> bool {
    matches!(request, Request::Query { .. } | Request::Execute { .. } | Request::Batch(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(stamp: Option<u64>, response: Response) -> Reply {
        Reply { tracing_id: None, warnings: Vec::new(), stamp, is_applied: None, response }
    }

    #[test]
    fn it_only_grows_and_refusals_do_not_count() {
        let highest = HighestStamp::default();
        assert_eq!(highest.get(), 0);
        for (stamp, expected) in [(Some(5), 5), (Some(3), 5), (None, 5), (Some(7), 7)] {
            highest.follow(&answer(stamp, Response::Void));
            assert_eq!(highest.get(), expected);
        }
        highest.follow(&answer(Some(9), Response::Error(CqlError::IsBootstrapping("its clock is wrong".into()))));
        assert_eq!(highest.get(), 7);
        highest.follow(&answer(Some(9), Response::Error(CqlError::invalid("no such table"))));
        assert_eq!(highest.get(), 9);
        highest.observe(8);
        assert_eq!(highest.get(), 9);
    }

    #[test]
    fn stamps_are_taken_by_who_says_so() {
        let options = |name: &str, versions: &[&str]| {
            vec![("CQL_VERSION".to_owned(), vec!["3.4.7".to_owned()]), (name.to_owned(), strings(versions))]
        };
        assert!(takes_stamps(&options("STARLING_STAMP", &["1"])));
        assert!(takes_stamps(&options("STARLING_STAMP", &["2", "1"])));
        assert!(!takes_stamps(&options("STARLING_STAMP", &["2"])), "another form of it");
        assert!(!takes_stamps(&options("COMPRESSION", &["1"])));
        assert!(!takes_stamps(&[]));
    }

    fn strings(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }
}
