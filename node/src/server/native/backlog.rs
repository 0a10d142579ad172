//! Requests of one connection that wait for their turn, and how long one more would take. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use starling_cql_lite::protocol::frame::{Header, Opcode};
use tokio::time::Instant;

/// A request that would be answered later than this, as there are so many before it, is refused. A longer time outlasts the patience
/// of drivers, which give up after 2 s or more, so that the node would work for nobody; a shorter one refuses what a burst of requests
/// could still get.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A request that waits already is refused if its answer would come later than this after its arrival. That happens to those that
/// came before the speed was known, or before it fell. Below the 5 s after which a read has timed out; a shorter time refuses the end of
/// a burst that patient clients would have waited for.
const DEADLINE: Duration = Duration::from_secs(4);
/// For so long the speed of a connection is measured. Shorter, and a stall of the disk looks like an overload; longer, and more is
/// taken before the first refusal. 0.5 s to 2 s.
const WINDOW: Duration = Duration::from_secs(1);
/// A window with fewer answers was a stall, which may end at any moment: what waits is then refused only once its deadline has passed.
const STALL_ANSWERS: u32 = 16;
/// With fewer requests before it none is refused: those may take long by themselves.
const MANY: u32 = 256;
/// The same while the node has all the requests that it takes, of which each of many connections may have few.
const MANY_IF_FULL: u32 = 16;
/// Memory of a request besides its body, in bytes.
const ENTRY_BYTES: usize = 80;

/// Requests that an idle connection keeps memory for.
const IDLE_ENTRIES: usize = 16;

/// A request that waits for its turn.
pub(super) struct Waiting {
    pub header: Header,
    pub body: Bytes,
    pub came: Instant,
}

impl Waiting {
    /// Whether it may be refused. The others cost little, and drivers close a connection on which one of them fails.
    pub fn is_work(&self) -> bool {
        matches!(self.header.opcode, Opcode::Query | Opcode::Prepare | Opcode::Execute | Opcode::Batch)
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.body.len()
    }
}

/// The requests that wait, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<Waiting>,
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
    pub fn push(&mut self, request: Waiting) {
        self.bytes += request.bytes();
        self.waiting.push_back(request);
    }

    /// Returns a request that could not be carried out yet.
    pub fn put_back(&mut self, request: Waiting) {
        self.bytes += request.bytes();
        self.waiting.push_front(request);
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

    pub fn pop(&mut self) -> Option<Waiting> {
        let next = self.waiting.pop_front()?;
        self.bytes -= next.bytes();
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
    /// have begun and are not answered. Returns the requests that would miss their deadline at that speed, which wait no longer.
    #[must_use]
    pub fn measure(&mut self, now: Instant, under_way: usize) -> Vec<Header> {
        self.is_node_full &= !self.waiting.is_empty();
        let under_way = count(under_way);
        if under_way.saturating_add(count(self.waiting.len())) < self.many() {
            (self.window, self.pace) = (None, None);
            return Vec::new();
        }
        let window = self.window.get_or_insert(Window { began: now, taken: under_way });
        let lasted = now.saturating_duration_since(window.began);
        if lasted < WINDOW {
            return Vec::new();
        }
        let answers = window.taken.saturating_sub(under_way);
        let pace = lasted / answers.max(1);
        (self.window, self.pace) = (Some(Window { began: now, taken: under_way }), Some(pace));
        self.shed(now, if answers < STALL_ANSWERS { Duration::ZERO } else { pace }, under_way)
    }

    /// Takes out the requests that would miss their deadline.
    fn shed(&mut self, now: Instant, pace: Duration, under_way: u32) -> Vec<Header> {
        let (many, mut before, mut late) = (self.many(), under_way, Vec::new());
        self.waiting.retain(|request| {
            let to_come = pace.saturating_mul(before.saturating_add(1));
            let latency = now.saturating_duration_since(request.came).saturating_add(to_come);
            let is_late = before >= many && latency > DEADLINE && request.is_work();
            if is_late {
                self.bytes -= request.bytes();
                late.push(request.header);
            } else {
                before = before.saturating_add(1);
            }
            !is_late
        });
        late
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
    use super::*;

    fn request(opcode: Opcode, came: Instant) -> Waiting {
        let header = Header { version: 4, flags: 0, stream: 1, opcode, body_length_bytes: 10 };
        Waiting { header, body: Bytes::from_static(&[0; 10]), came }
    }

    fn push(backlog: &mut Backlog, count: usize, now: Instant) {
        (0..count).for_each(|_| backlog.push(request(Opcode::Query, now)));
    }

    /// Measures, and expects that nothing is refused.
    fn measure(backlog: &mut Backlog, now: Instant, under_way: usize) {
        assert_eq!(backlog.measure(now, under_way).len(), 0);
    }

    /// Lets a request go every millisecond for so long.
    fn work(backlog: &mut Backlog, from: Instant, lasts_ms: u64) -> Instant {
        for passed_ms in 0..lasts_ms {
            measure(backlog, from + Duration::from_millis(passed_ms), 0);
            backlog.pop();
        }
        from + Duration::from_millis(lasts_ms)
    }

    #[test]
    fn what_would_wait_longer_than_a_second_is_too_much() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 3_900, start);
        let now = work(&mut backlog, start, 900);
        assert!(!backlog.is_too_long(0), "nothing is known yet");
        let now = work(&mut backlog, now, 1_900);
        assert!(backlog.is_too_long(0));
        work(&mut backlog, now, 200);
        assert!(!backlog.is_too_long(0), "{} wait", backlog.waiting.len());
        assert_eq!(backlog.bytes(), backlog.waiting.len() * (ENTRY_BYTES + 10));
    }

    #[test]
    fn idle_times_do_not_count() {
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
        assert!(!backlog.is_too_long(0), "{} wait a millisecond each", backlog.waiting.len());
    }

    #[test]
    fn requests_under_way_count_as_well() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 300, start);
        measure(&mut backlog, start, 4_000);
        (0..100).for_each(|_| _ = backlog.pop());
        // 2,000 are answered in a second.
        measure(&mut backlog, start + WINDOW, 2_100);
        assert!(backlog.is_too_long(2_100));
        assert!(!backlog.is_too_long(1_700));
    }

    #[test]
    fn few_slow_requests_are_no_overload() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 6, start);
        for second in 0..5 {
            measure(&mut backlog, start + WINDOW * second, 200);
            assert!(!backlog.is_too_long(200));
        }
        push(&mut backlog, 100, start + WINDOW * 5);
        measure(&mut backlog, start + WINDOW * 6, 200);
        measure(&mut backlog, start + WINDOW * 7, 200);
        assert!(backlog.is_too_long(200), "no answer in a second");
    }

    #[test]
    fn what_came_before_the_speed_was_known_is_refused_if_it_would_miss_its_deadline() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 10_000, start);
        backlog.push(request(Opcode::Options, start));
        let now = work(&mut backlog, start, 1_000);
        // A second has passed; 3,000 more are answered in the three that are left.
        assert_eq!(backlog.measure(now, 0).len(), 9_000 - 3_000);
        assert_eq!(backlog.bytes(), 3_001 * (ENTRY_BYTES + 10));
        assert!(backlog.waiting.back().is_some_and(|last| !last.is_work()), "a heartbeat is answered");
    }

    #[test]
    fn in_a_stall_requests_wait_until_their_deadline() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        push(&mut backlog, 1_000, start);
        (0..=4).for_each(|second| measure(&mut backlog, start + WINDOW * second, 0));
        assert_eq!(backlog.measure(start + WINDOW * 5, 0).len(), 1_000 - 256);
    }

    /// Three requests come in every millisecond, while the node answers one, and later only one in 8 ms.
    #[test]
    fn a_node_that_becomes_slower_does_not_work_for_clients_that_have_given_up() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let (mut slowest, mut answered) = (Duration::ZERO, 0);
        for passed_ms in 0..20_000 {
            let now = start + Duration::from_millis(passed_ms);
            if !backlog.is_too_long(0) {
                push(&mut backlog, 3, now);
            }
            if passed_ms < 1_000 || passed_ms % 8 == 0 {
                slowest = slowest.max(now - backlog.pop().expect("there is always work").came);
                answered += 1;
            }
            let _refused = backlog.measure(now, 0);
        }
        assert_eq!(answered, 1_000 + 19_000 / 8);
        assert!(slowest <= DEADLINE, "{slowest:?}");
    }
}
