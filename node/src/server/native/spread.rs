//! Spreads the reads of a busy connection over all cores.
//!
//! A connection's reader normally executes each request itself, which is the shortest path. But most drivers open one connection to
//! each node, and that would limit a client to one core. So a reader with a backlog of expensive requests puts its SELECTs into a
//! queue, and helper tasks execute them on all threads of the runtime. If the queue is full, the reader executes the request itself.
//!
//! Other statements stay with the reader. So the writes of a connection get their timestamps in the order in which they arrived.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use starling_assembly::client::{ClientRequest, ClientTicket};
use starling_assembly::traces::TraceKey;
use starling_links::wakeups;
use tokio::runtime::Handle;

use super::NativeServer;
use super::connection::Connection;

/// Requests that take less time on average stay with the reader. Handing one over costs about a microsecond. 10 to 50 us.
const EXPENSIVE_REQUEST_NS: u32 = 15_000;
/// A backlog that takes less time stays with the reader, which is done before a sleeping thread could help much. 0.1 to 1 ms.
const BACKLOG_NS_MIN: u64 = 200_000;
/// A longer request counts as this long, so that one pause of a thread does not make cheap requests look expensive.
const COUNTED_NS_MAX: u32 = 150_000;
/// Number of requests over which the average moves.
const AVERAGED_REQUESTS: u32 = 32;
/// Maximum number of queued requests for each thread of the runtime. They can no longer be refused for overload.
const QUEUED_PER_THREAD: usize = 32;
/// A helper sends its responses and yields to other tasks after this time.
const TURN: Duration = Duration::from_micros(500);

/// A moving average of the time that starting one of a connection's requests takes. Threads may overwrite each other's updates.
#[derive(Default)]
pub(super) struct RequestCost {
    sum_ns: AtomicU32,
}

impl RequestCost {
    pub fn record(&self, elapsed: Duration) {
        let elapsed_ns = u32::try_from(elapsed.as_nanos()).unwrap_or(u32::MAX).min(COUNTED_NS_MAX);
        let sum_ns = self.sum_ns.load(Ordering::Relaxed);
        self.sum_ns.store(sum_ns - sum_ns / AVERAGED_REQUESTS + elapsed_ns, Ordering::Relaxed);
    }

    /// Whether other cores should help with this many requests.
    pub fn is_worth_spreading(&self, requests: usize) -> bool {
        let mean_ns = self.sum_ns.load(Ordering::Relaxed) / AVERAGED_REQUESTS;
        mean_ns >= EXPENSIVE_REQUEST_NS && u64::from(mean_ns) * requests as u64 >= BACKLOG_NS_MIN
    }
}

/// A decoded request that its connection has admitted.
pub(super) struct Job {
    pub ticket: ClientTicket,
    pub request: ClientRequest,
    pub trace: Option<TraceKey>,
}

impl Job {
    /// Passes the request to the node, which responds at once or later.
    pub fn start(self, server: &NativeServer, connection: &Connection) {
        server.node.queries.process_traced(self.ticket, &connection.session, self.request, self.trace);
    }
}

/// The reads that wait for a helper, from all connections.
#[derive(Default)]
pub(super) struct SpreadQueue(Mutex<State>);

#[derive(Default)]
struct State {
    jobs: VecDeque<(Arc<Connection>, Job)>,
    /// Number of helper tasks. There is at least one while jobs are queued.
    helpers: usize,
}

impl NativeServer {
    /// Queues a SELECT for the helpers. Returns any other request, and a SELECT if the queue is full.
    pub(super) fn spread(self: &Arc<Self>, connection: &Arc<Connection>, mut job: Job) -> Option<Job> {
        let threads = Handle::current().metrics().num_workers();
        if threads == 1 || !self.node.queries.is_select(&job.request) {
            return Some(job);
        }
        if let ClientRequest::Query { parameters, .. } = &mut job.request {
            // A USE that follows the SELECT may be executed first.
            parameters.keyspace = parameters.keyspace.take().or_else(|| connection.session.keyspace());
        }
        let mut state = self.spread_queue.0.lock();
        if state.jobs.len() >= QUEUED_PER_THREAD * threads {
            drop(state);
            self.figures.reads_not_spread.fetch_add(1, Ordering::Relaxed);
            return Some(job);
        }
        state.jobs.push_back((Arc::clone(connection), job));
        let needs_helper = state.helpers < threads.min(state.jobs.len());
        state.helpers += usize::from(needs_helper);
        drop(state);
        self.figures.reads_spread.fetch_add(1, Ordering::Relaxed);
        if needs_helper {
            tokio::spawn(Arc::clone(self).help());
        }
        None
    }

    /// Executes queued requests until there are none.
    async fn help(self: Arc<Self>) {
        while wakeups::gather(|| self.help_for_a_turn()) {
            tokio::task::yield_now().await;
        }
    }

    /// Returns whether the helper has to go on.
    fn help_for_a_turn(&self) -> bool {
        let mut now = Instant::now();
        let end = now + TURN;
        while now < end {
            let mut state = self.spread_queue.0.lock();
            let Some((connection, job)) = state.jobs.pop_front() else {
                state.helpers -= 1;
                return false;
            };
            drop(state);
            // After a panic the client gets an error, and the other queued requests still need this helper.
            let _ = catch_unwind(AssertUnwindSafe(|| job.start(self, &connection)));
            let began = std::mem::replace(&mut now, Instant::now());
            connection.request_cost.record(now - began);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(durations_us: impl IntoIterator<Item = u64>) -> RequestCost {
        let cost = RequestCost::default();
        durations_us.into_iter().for_each(|us| cost.record(Duration::from_micros(us)));
        cost
    }

    #[test]
    fn only_a_backlog_of_expensive_requests_is_spread() {
        assert!(!after([6; 200]).is_worth_spreading(4_000));
        assert!(after([60; 200]).is_worth_spreading(8));
        assert!(!after([60; 200]).is_worth_spreading(2));
    }

    #[test]
    fn one_pause_does_not_make_requests_expensive() {
        assert!(!after([6; 200].into_iter().chain([10_000_000])).is_worth_spreading(4_000));
    }
}
