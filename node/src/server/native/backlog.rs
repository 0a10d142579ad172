//! Requests of one connection that wait for their turn, and how long one more would take. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use starling_cql_lite::protocol::frame::Header;
use tokio::time::Instant;

/// A request that would be answered later than this, as there are so many before it, is refused. A longer time outlasts the patience
/// of drivers, which give up after 2 s or more, so that the node would work for nobody; a shorter one refuses what a burst of requests
/// could still get.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// For so long the speed of a connection is measured. Shorter, and a stall of the disk looks like an overload; longer, and more is
/// taken before the first refusal. 0.5 s to 2 s.
const WINDOW: Duration = Duration::from_secs(1);
/// With fewer requests before it none is refused: those may take long by themselves.
const MANY: u32 = 256;
/// The same while the node has all the requests that it takes, of which each of many connections may have few.
const MANY_IF_FULL: u32 = 16;
/// Memory of a request besides its body, in bytes.
const ENTRY_BYTES: usize = 64;

/// Requests that an idle connection keeps memory for.
const IDLE_ENTRIES: usize = 16;

/// The requests that wait, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<(Header, Bytes)>,
    bytes: usize,
    /// The present window; none while there are few requests.
    window: Option<Window>,
    /// Time from one answer to the next in the last window, on average.
    pace: Option<Duration>,
    /// Whether requests have waited ever since the node had all that it takes.
    is_node_full: bool,
}

struct Window {
    began: Instant,
    /// Requests that have begun since, and those that were under way before.
    taken: u32,
}

impl Backlog {
    pub fn push(&mut self, header: Header, body: Bytes) {
        self.bytes += ENTRY_BYTES + body.len();
        self.waiting.push_back((header, body));
    }

    /// Returns a request that could not be carried out yet.
    pub fn put_back(&mut self, header: Header, body: Bytes) {
        self.bytes += ENTRY_BYTES + body.len();
        self.waiting.push_front((header, body));
        if let Some(window) = &mut self.window {
            window.taken = window.taken.saturating_sub(1);
        }
    }

    /// The next request waits because the node has all that it takes.
    pub fn note_full_node(&mut self) {
        self.is_node_full = true;
    }

    fn many(&self) -> u32 {
        if self.is_node_full { MANY_IF_FULL } else { MANY }
    }

    pub fn pop(&mut self) -> Option<(Header, Bytes)> {
        let next = self.waiting.pop_front()?;
        self.bytes -= ENTRY_BYTES + next.1.len();
        if let Some(window) = &mut self.window {
            window.taken += 1;
        }
        Some(next)
    }

    /// Frees the memory that a burst has left, so that an idle connection takes little.
    pub fn shrink(&mut self) {
        self.waiting.shrink_to(IDLE_ENTRIES);
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Memory of all, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Measures how fast requests are answered, as long as there are many. To be called now and then, with the number of those that
    /// have begun and are not answered.
    pub fn measure(&mut self, now: Instant, under_way: usize) {
        self.is_node_full &= !self.waiting.is_empty();
        let under_way = count(under_way);
        if under_way.saturating_add(count(self.waiting.len())) < self.many() {
            (self.window, self.pace) = (None, None);
            return;
        }
        let window = self.window.get_or_insert(Window { began: now, taken: under_way });
        let lasted = now.saturating_duration_since(window.began);
        if lasted >= WINDOW {
            self.pace = Some(lasted / window.taken.saturating_sub(under_way).max(1));
            self.window = Some(Window { began: now, taken: under_way });
        }
    }

    /// Whether there are so many requests already that one more would take too long.
    pub fn is_too_long(&self, under_way: usize) -> bool {
        let before = count(under_way).saturating_add(count(self.waiting.len()));
        before >= self.many() && self.pace.is_some_and(|pace| pace.saturating_mul(before) > WAIT_MAX)
    }
}

fn count(requests: usize) -> u32 {
    u32::try_from(requests).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use starling_cql_lite::protocol::frame::Opcode;

    use super::*;

    fn push(backlog: &mut Backlog, count: usize) {
        let header = Header { version: 4, flags: 0, stream: 1, opcode: Opcode::Query, body_length_bytes: 10 };
        (0..count).for_each(|_| backlog.push(header, Bytes::from_static(&[0; 10])));
    }

    /// Lets a request go every millisecond for so long.
    fn work(backlog: &mut Backlog, from: Instant, lasts_ms: u64) -> Instant {
        for passed_ms in 0..lasts_ms {
            backlog.measure(from + Duration::from_millis(passed_ms), 0);
            backlog.pop();
        }
        from + Duration::from_millis(lasts_ms)
    }

    #[test]
    fn what_would_wait_longer_than_a_second_is_too_much() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 5_000);
        let now = work(&mut backlog, start, 900);
        assert!(!backlog.is_too_long(0), "nothing is known yet");
        let now = work(&mut backlog, now, 3_000);
        assert!(backlog.is_too_long(0));
        work(&mut backlog, now, 200);
        assert!(!backlog.is_too_long(0), "{} wait", backlog.waiting.len());
        assert_eq!(backlog.bytes(), backlog.waiting.len() * (ENTRY_BYTES + 10));
    }

    #[test]
    fn idle_times_do_not_count() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 300);
        let now = work(&mut backlog, start, 301);
        backlog.shrink();
        assert!(backlog.is_empty() && backlog.waiting.capacity() < 2 * IDLE_ENTRIES);
        let later = now + Duration::from_secs(100);
        backlog.measure(later, 0);
        push(&mut backlog, 1_900);
        let now = work(&mut backlog, later, 10);
        assert!(!backlog.is_too_long(0));
        work(&mut backlog, now, 1_100);
        assert!(!backlog.is_too_long(0), "{} wait a millisecond each", backlog.waiting.len());
    }

    #[test]
    fn requests_under_way_count_as_well() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 300);
        backlog.measure(start, 4_000);
        (0..100).for_each(|_| _ = backlog.pop());
        // 2,000 are answered in a second.
        backlog.measure(start + WINDOW, 2_100);
        assert!(backlog.is_too_long(2_100));
        assert!(!backlog.is_too_long(1_700));
    }

    #[test]
    fn few_slow_requests_are_no_overload() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 6);
        for second in 0..5 {
            backlog.measure(start + WINDOW * second, 200);
            assert!(!backlog.is_too_long(200));
        }
        push(&mut backlog, 100);
        backlog.measure(start + WINDOW * 6, 200);
        backlog.measure(start + WINDOW * 7, 200);
        assert!(backlog.is_too_long(200), "no answer in a second");
    }
}
