//! The latest requests that took longer than `slow_query_log_timeout`.

use std::collections::VecDeque;
use std::sync::Arc;

use starling_ring::ConsistencyLevel;

use super::StatementStats;
use crate::shared::client::ClientName;

/// Number of requests that are kept. The oldest is dropped for a new one.
const SLOW_REQUESTS_MAX: usize = 256;

/// A request that was slow.
#[derive(Clone, Debug)]
pub struct SlowRequest {
    /// Its place among the slow requests since the node's start, from 1.
    pub number: u64,
    /// Its statement.
    pub statement: Arc<StatementStats>,
    /// When it ended, in milliseconds since 1970.
    pub ended_at_ms: u64,
    /// Its duration in microseconds.
    pub duration_us: u64,
    /// Its consistency level.
    pub level: Option<ConsistencyLevel>,
    /// How it ended, as in the metric `starling_requests_total`.
    pub outcome: &'static str,
    /// Number of rows in its response.
    pub rows: u64,
    /// Who sent it.
    pub client: ClientName,
}

#[derive(Default)]
pub(crate) struct SlowRequests {
    pub latest: VecDeque<SlowRequest>,
    pub count: u64,
}

impl SlowRequests {
    /// Keeps the request, and gives it its number.
    pub fn add(&mut self, request: SlowRequest) {
        self.count += 1;
        if self.latest.len() >= SLOW_REQUESTS_MAX {
            self.latest.pop_front();
        }
        self.latest.push_back(SlowRequest { number: self.count, ..request });
    }
}
