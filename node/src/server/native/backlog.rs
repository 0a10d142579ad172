//! The queue of one connection's requests that have not started yet, and the load shedding for that queue.
//!
//! The backlog measures how fast the connection's requests are answered, and estimates from that rate how long a
//! request will wait. This module does no I/O and reads no clock.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use starling_cql_lite::protocol::frame::{Header, Opcode};
use tokio::time::Instant;

/// A new request is refused on arrival if the requests ahead of it are expected to take longer than this. Drivers give
/// up after 2 s or more, so with a higher limit the node would work on requests that their clients have abandoned. A
/// lower limit would refuse bursts that the node could still serve.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A request that is already queued is shed if its expected latency, counted from its arrival, exceeds this deadline.
/// That happens to requests that were queued before the response rate was measured, or before the rate dropped. The
/// deadline is below the read timeout of 5 s. A shorter deadline would shed the end of a burst that clients with long
/// timeouts would have waited for.
pub(super) const DEADLINE: Duration = Duration::from_secs(4);
/// Length of the window over which a connection's response rate is measured. With a shorter window, a disk stall looks
/// like overload. With a longer window, more requests are accepted before the first refusal. Sensible range: 0.5 s to 2
/// s.
const WINDOW: Duration = Duration::from_secs(1);
/// A window with fewer responses than this counts as a stall. A stall may end at any moment, so during a stall a queued
/// request is shed only after its deadline has passed.
const STALL_RESPONSES: u32 = 16;
/// A request is never refused if fewer than this many requests are ahead of it. A few slow requests are not overload.
const SHED_THRESHOLD: u32 = 256;
/// Replaces `SHED_THRESHOLD` while the node is at its limit of in-flight requests. With many connections, the node can
/// be full although each connection has only a few requests.
const SHED_THRESHOLD_IF_FULL: u32 = 16;
/// Memory that a queued request takes in addition to its body, in bytes.
const ENTRY_BYTES: usize = 80;

/// Queue capacity that an idle connection keeps allocated, in requests.
const IDLE_ENTRIES: usize = 16;

/// A request that was received and has not started yet.
pub(super) struct QueuedRequest {
    pub header: Header,
    pub body: Bytes,
    pub arrived_at: Instant,
}

impl QueuedRequest {
    /// Whether the request may be refused under overload. The other kinds of request are cheap, and drivers close the
    /// connection if such a request fails.
    pub fn can_be_shed(&self) -> bool {
        matches!(self.header.opcode, Opcode::Query | Opcode::Prepare | Opcode::Execute | Opcode::Batch)
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.body.len()
    }
}

/// The queued requests of one connection, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<QueuedRequest>,
    bytes: usize,
    /// The current measurement window; `None` while the number of requests is below the shed threshold.
    window: Option<Window>,
    /// Average time between two responses in the last complete window.
    response_interval: Option<Duration>,
    /// Whether the node's limit of in-flight requests has blocked this connection since the queue was last empty.
    is_node_full: bool,
}

struct Window {
    began: Instant,
    /// Requests that have started in this window, plus the requests that were in flight when it began.
    started: u32,
}

impl Backlog {
    pub fn push(&mut self, request: QueuedRequest) {
        self.bytes += request.bytes();
        self.waiting.push_back(request);
    }

    /// Puts a request that could not start yet back at the front of the queue.
    pub fn put_back(&mut self, request: QueuedRequest) {
        self.bytes += request.bytes();
        self.waiting.push_front(request);
        if let Some(window) = &mut self.window {
            window.started = window.started.saturating_sub(1);
        }
    }

    /// Records that the next request is blocked by the node's limit of in-flight requests.
    pub fn note_full_node(&mut self) {
        self.is_node_full = true;
    }

    fn shed_threshold(&self) -> u32 {
        if self.is_node_full { SHED_THRESHOLD_IF_FULL } else { SHED_THRESHOLD }
    }

    pub fn pop(&mut self) -> Option<QueuedRequest> {
        let next = self.waiting.pop_front()?;
        self.bytes -= next.bytes();
        if let Some(window) = &mut self.window {
            window.started += 1;
        }
        Some(next)
    }

    /// Frees the queue capacity that a burst has left behind, so that an idle connection uses little memory.
    pub fn shrink(&mut self) {
        self.waiting.shrink_to(IDLE_ENTRIES);
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Memory used by all queued requests, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Updates the response rate, which is measured only at or above the shed threshold. Call this regularly, with the
    /// number of the connection's requests that have started and are not answered yet.
    ///
    /// Removes the requests that would miss their deadline at the measured rate, and returns their headers.
    #[must_use]
    pub fn measure(&mut self, now: Instant, in_flight: usize) -> Vec<Header> {
        self.is_node_full &= !self.waiting.is_empty();
        let in_flight = count(in_flight);
        if in_flight.saturating_add(count(self.waiting.len())) < self.shed_threshold() {
            (self.window, self.response_interval) = (None, None);
            return Vec::new();
        }
        let window = self.window.get_or_insert(Window { began: now, started: in_flight });
        let lasted = now.saturating_duration_since(window.began);
        if lasted < WINDOW {
            return Vec::new();
        }
        let responses = window.started.saturating_sub(in_flight);
        let response_interval = lasted / responses.max(1);
        (self.window, self.response_interval) =
            (Some(Window { began: now, started: in_flight }), Some(response_interval));
        self.shed(now, if responses < STALL_RESPONSES { Duration::ZERO } else { response_interval }, in_flight)
    }

    /// Removes the requests that would miss their deadline, and returns their headers.
    fn shed(&mut self, now: Instant, response_interval: Duration, in_flight: u32) -> Vec<Header> {
        let (shed_threshold, mut ahead, mut late) = (self.shed_threshold(), in_flight, Vec::new());
        self.waiting.retain(|request| {
            let remaining = response_interval.saturating_mul(ahead.saturating_add(1));
            let latency = now.saturating_duration_since(request.arrived_at).saturating_add(remaining);
            let is_late = ahead >= shed_threshold && latency > DEADLINE && request.can_be_shed();
            if is_late {
                self.bytes -= request.bytes();
                late.push(request.header);
            } else {
                ahead = ahead.saturating_add(1);
            }
            !is_late
        });
        late
    }

    /// Whether the connection has so many requests that a new request would wait longer than `WAIT_MAX`.
    pub fn is_too_long(&self, in_flight: usize) -> bool {
        let ahead = count(in_flight).saturating_add(count(self.waiting.len()));
        ahead >= self.shed_threshold()
            && self
                .response_interval
                .is_some_and(|response_interval| response_interval.saturating_mul(ahead) > WAIT_MAX)
    }
}

fn count(requests: usize) -> u32 {
    u32::try_from(requests).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(opcode: Opcode, arrived_at: Instant) -> QueuedRequest {
        let header = Header { version: 4, flags: 0, stream: 1, opcode, body_length_bytes: 10 };
        QueuedRequest { header, body: Bytes::from_static(&[0; 10]), arrived_at }
    }

    fn push(backlog: &mut Backlog, count: usize, now: Instant) {
        (0..count).for_each(|_| backlog.push(request(Opcode::Query, now)));
    }

    /// Calls [`Backlog::measure`] and asserts that no request is shed.
    fn measure(backlog: &mut Backlog, now: Instant, in_flight: usize) {
        assert_eq!(backlog.measure(now, in_flight).len(), 0);
    }

    /// Starts one request per millisecond for `lasts_ms`, and returns the time at the end.
    fn work(backlog: &mut Backlog, from: Instant, lasts_ms: u64) -> Instant {
        for passed_ms in 0..lasts_ms {
            measure(backlog, from + Duration::from_millis(passed_ms), 0);
            backlog.pop();
        }
        from + Duration::from_millis(lasts_ms)
    }

    #[test]
    fn backlog_is_too_long_if_the_expected_wait_exceeds_a_second() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 3_900, start);
        let now = work(&mut backlog, start, 900);
        assert!(!backlog.is_too_long(0), "the response rate is not measured yet");
        let now = work(&mut backlog, now, 1_900);
        assert!(backlog.is_too_long(0));
        work(&mut backlog, now, 200);
        assert!(!backlog.is_too_long(0), "{} requests are queued", backlog.waiting.len());
        assert_eq!(backlog.bytes(), backlog.waiting.len() * (ENTRY_BYTES + 10));
    }

    #[test]
    fn idle_time_does_not_lower_the_response_rate() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 300, start);
        let now = work(&mut backlog, start, 301);
        backlog.shrink();
        assert!(backlog.is_empty() && backlog.waiting.capacity() < 2 * IDLE_ENTRIES);
        let later = now + Duration::from_secs(100);
        measure(&mut backlog, later, 0);
        push(&mut backlog, 1_900, later);
        let now = work(&mut backlog, later, 10);
        assert!(!backlog.is_too_long(0));
        work(&mut backlog, now, 1_100);
        assert!(!backlog.is_too_long(0), "{} queued requests take 1 ms each", backlog.waiting.len());
    }

    #[test]
    fn in_flight_requests_count_towards_the_wait() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 300, start);
        measure(&mut backlog, start, 4_000);
        (0..100).for_each(|_| _ = backlog.pop());
        // 2,000 requests were answered in one second.
        measure(&mut backlog, start + WINDOW, 2_100);
        assert!(backlog.is_too_long(2_100));
        assert!(!backlog.is_too_long(1_700));
    }

    #[test]
    fn a_few_slow_requests_are_not_overload() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 6, start);
        for second in 0..5 {
            measure(&mut backlog, start + WINDOW * second, 200);
            assert!(!backlog.is_too_long(200));
        }
        push(&mut backlog, 100, start + WINDOW * 5);
        measure(&mut backlog, start + WINDOW * 6, 200);
        measure(&mut backlog, start + WINDOW * 7, 200);
        assert!(backlog.is_too_long(200), "no request was answered for a second");
    }

    #[test]
    fn requests_queued_before_the_first_measurement_are_shed_if_they_would_miss_their_deadline() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 10_000, start);
        backlog.push(request(Opcode::Options, start));
        let now = work(&mut backlog, start, 1_000);
        // One second has passed. Another 3,000 requests can be answered in the 3 s that remain until the deadline.
        assert_eq!(backlog.measure(now, 0).len(), 9_000 - 3_000);
        assert_eq!(backlog.bytes(), 3_001 * (ENTRY_BYTES + 10));
        assert!(backlog.waiting.back().is_some_and(|last| !last.can_be_shed()), "heartbeats are never shed");
    }

    #[test]
    fn in_a_stall_requests_wait_until_their_deadline() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 1_000, start);
        (0..=4).for_each(|second| measure(&mut backlog, start + WINDOW * second, 0));
        assert_eq!(backlog.measure(start + WINDOW * 5, 0).len(), 1_000 - 256);
    }

    /// Three requests arrive per millisecond. The node answers one request per millisecond at first, and later only one
    /// every 8 ms.
    #[test]
    fn no_request_starts_after_its_deadline_when_the_node_slows_down() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let (mut slowest, mut answered) = (Duration::ZERO, 0);
        for passed_ms in 0..20_000 {
            let now = start + Duration::from_millis(passed_ms);
            if !backlog.is_too_long(0) {
                push(&mut backlog, 3, now);
            }
            if passed_ms < 1_000 || passed_ms % 8 == 0 {
                slowest = slowest.max(now - backlog.pop().expect("the queue is never empty").arrived_at);
                answered += 1;
            }
            let _refused = backlog.measure(now, 0);
        }
        assert_eq!(answered, 1_000 + 19_000 / 8);
        assert!(slowest <= DEADLINE, "{slowest:?}");
    }
}
