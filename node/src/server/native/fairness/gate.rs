//! Limits one role's requests in flight. Its connections take turns, and their further requests stay in their backlogs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use starling_assembly::workloads::RoleAccount;
use tokio::sync::oneshot;

/// A request counts for this many ticks at most. So long requests, and those that wait for a dead replica, do not hold up their role.
const COUNTED_TICKS: usize = 3;

/// The smallest window still lets so many requests start in a tick.
const STARTS_MIN: f64 = 0.1;

/// New connections may start so many requests beside the window, so that a driver can connect even if its role has few shares.
const EXTRA_STARTS_MAX: f64 = 48.0;
/// So many of those starts come back in each tick.
const EXTRA_STARTS_PER_TICK: f64 = 0.25;

/// The right to start some requests. Each of them must be [released](Gate::release) when it ends, or if it does not start.
#[derive(Clone, Copy, Debug)]
pub(in crate::server::native) struct Pass {
    pub requests: u32,
    /// The gate's tick in which the pass was issued.
    pub tick: u8,
}

/// What the role's connections have asked for since the last tick.
#[derive(Clone, Copy, Default)]
pub(super) struct Demand {
    pub was_held: bool,
    asks: u64,
    /// The sum over those asks of the requests that were queued or in flight.
    open_sum: u64,
}

impl Demand {
    pub fn mean_open_requests(&self) -> f64 {
        self.open_sum as f64 / self.asks.max(1) as f64
    }
}

pub(in crate::server::native) struct Gate {
    pub account: Arc<RoleAccount>,
    /// The memory that the role's connections have reserved for large frames.
    pub frame_bytes: Arc<AtomicUsize>,
    has_window: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    window: Option<u32>,
    /// The number of requests that may still start in this tick, if the window is less than one request.
    starts: Option<f64>,
    /// The fraction of a request that the last window has left for the next tick.
    remainder: f64,
    /// The recent starts of new connections beside the window.
    extra_starts: f64,
    tick: u8,
    /// The requests in flight, by their age in ticks.
    in_flight: [u32; COUNTED_TICKS],
    /// At most one entry for each connection, with the length of its backlog.
    waiting: VecDeque<(u32, oneshot::Sender<Pass>)>,
    waiting_requests: u64,
    demand: Demand,
}

impl Gate {
    pub(super) fn new(account: Arc<RoleAccount>) -> Self {
        Gate { account, frame_bytes: Arc::default(), has_window: AtomicBool::new(false), state: Mutex::default() }
    }

    /// Whether requests need a pass.
    pub fn has_window(&self) -> bool {
        self.has_window.load(Ordering::Relaxed)
    }

    /// Asks for a pass for up to `wanted` requests. The receiver gets it when the connections before it have got theirs.
    /// A connection that `is_new` goes first, so that an operator with the same role can connect.
    pub fn ask(&self, wanted: u32, is_new: bool) -> oneshot::Receiver<Pass> {
        let ((sender, receiver), mut state) = (oneshot::channel(), self.state.lock());
        if is_new && state.extra_starts < EXTRA_STARTS_MAX {
            state.extra_starts += 1.0;
            state.in_flight[0] += u32::from(sender.send(Pass { requests: 1, tick: state.tick }).is_ok());
            return receiver;
        }
        let place = if is_new { 0 } else { state.waiting.len() };
        state.waiting.insert(place, (wanted, sender));
        state.waiting_requests += u64::from(wanted);
        state.issue_passes();
        state.note_demand();
        receiver
    }

    pub fn release(&self, Pass { requests, tick }: Pass) {
        let mut state = self.state.lock();
        let age = usize::from(state.tick.wrapping_sub(tick));
        if let Some(in_flight) = state.in_flight.get_mut(age) {
            *in_flight = in_flight.saturating_sub(requests);
            state.issue_passes();
        }
    }

    pub(super) fn take_demand(&self) -> Demand {
        let mut state = self.state.lock();
        state.note_demand();
        std::mem::take(&mut state.demand)
    }

    /// Begins the next tick with this limit of requests in flight. `latency_ticks` is the mean duration of a request.
    pub(super) fn tick(&self, window: Option<f64>, latency_ticks: f64) {
        let mut state = self.state.lock();
        self.has_window.store(window.is_some(), Ordering::Relaxed);
        let starts =
            window.filter(|window| *window < 1.0).map(|window| (window / latency_ticks.max(1e-6)).max(STARTS_MIN));
        state.starts = starts.map(|starts| starts + state.starts.unwrap_or(0.0).min(1.0));
        let window = window.map(|window| window.max(1.0) + state.remainder);
        state.remainder = window.map_or(0.0, f64::fract);
        (state.window, state.tick) = (window.map(|window| window as u32), state.tick.wrapping_add(1));
        state.extra_starts = (state.extra_starts - EXTRA_STARTS_PER_TICK).max(0.0);
        state.in_flight.rotate_right(1);
        state.in_flight[0] = 0;
        state.waiting.retain(|(_, sender)| !sender.is_closed());
        state.waiting_requests = state.waiting.iter().map(|(wanted, _)| u64::from(*wanted)).sum();
        state.issue_passes();
    }
}

impl State {
    fn note_demand(&mut self) {
        self.demand.asks += 1;
        self.demand.open_sum += self.waiting_requests + u64::from(self.in_flight.iter().sum::<u32>());
        self.demand.was_held |= !self.waiting.is_empty();
    }

    /// A pass is for a quarter to a half of the window, so that requests are still sent and answered in batches.
    fn issue_passes(&mut self) {
        let window = self.window.unwrap_or(u32::MAX);
        while self.starts.is_none_or(|starts| starts >= 1.0) {
            let room = window.saturating_sub(self.in_flight.iter().sum());
            if self.waiting.front().is_some_and(|(wanted, _)| room < window.div_ceil(4).min(*wanted)) {
                return;
            }
            let Some((wanted, sender)) = self.waiting.pop_front() else { return };
            self.waiting_requests -= u64::from(wanted);
            let requests = wanted.min(room).min(window.div_ceil(2));
            self.demand.was_held |= requests < wanted;
            if sender.send(Pass { requests, tick: self.tick }).is_ok() {
                self.in_flight[0] += requests;
                self.starts = self.starts.map(|starts| starts - 1.0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate_with(window: u32) -> Gate {
        let gate = Gate::new(Arc::default());
        gate.tick(Some(window.into()), 1.0);
        gate
    }

    #[test]
    fn connections_share_one_window_in_the_order_of_their_asks() {
        let gate = gate_with(8);
        let [mut first, mut second, closed, mut fourth, mut fifth] =
            [100, 100, 100, 100, 1].map(|wanted| gate.ask(wanted, false));
        let pass = first.try_recv().unwrap();
        assert_eq!((pass.requests, second.try_recv().unwrap().requests), (4, 4));
        drop(closed);
        assert!(fourth.try_recv().is_err() && gate.take_demand().was_held);
        gate.release(pass);
        assert_eq!(fourth.try_recv().unwrap().requests, 4);
        assert!(fifth.try_recv().is_err());
        gate.tick(None, 1.0);
        assert!(fifth.try_recv().is_ok() && !gate.has_window());
    }

    #[test]
    fn a_request_that_hangs_stops_counting_once() {
        let gate = gate_with(1);
        let [mut hanging, mut second, mut third] = [1; 3].map(|wanted| gate.ask(wanted, false));
        for _ in 0..COUNTED_TICKS {
            assert!(second.try_recv().is_err());
            gate.tick(Some(1.0), 1.0);
        }
        gate.release(hanging.try_recv().unwrap());
        assert!(second.try_recv().is_ok() && third.try_recv().is_err());
    }

    #[test]
    fn new_connections_start_a_limited_number_of_requests_beside_a_full_window() {
        let gate = gate_with(1);
        let _flood = [gate.ask(100, false), gate.ask(100, false)];
        assert_eq!((0..100).filter(|_| gate.ask(1, true).try_recv().is_ok()).count(), 48);
        gate.tick(Some(1.0), 1.0);
        assert_eq!((0..100).filter(|_| gate.ask(1, true).try_recv().is_ok()).count(), 1);
    }

    #[test]
    fn a_part_of_a_window_is_a_part_of_the_time() {
        let (gate, mut started) = (gate_with(1), 0);
        for _ in 0..100 {
            gate.tick(Some(0.25), 0.1);
            while let Ok(pass) = gate.ask(5, false).try_recv() {
                started += pass.requests;
                gate.release(pass);
            }
        }
        assert_eq!(started, 250);
    }
}
