//! Memory budget of the client connections.
//!
//! The budget is divided into three pools: partly received frames, in-flight requests, and responses that clients have
//! not read yet. A connection may hold at most twice as much of a pool as is still free. A single connection can
//! therefore use two thirds of a pool, and with any number of connections some memory is left for the next connection.
//! Clients that send half a frame or do not read their responses cannot lock out other clients.
//!
//! A response with a very large row would never fit into its pool. One such oversized response at a time is held beside the pools.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A response of up to this many bytes is sent even if the pool is exhausted, provided that the connection has few
/// unread responses. This is mainly for errors.
pub(super) const SMALL_RESPONSE_BYTES: usize = 16 << 10;
/// A connection has few unread responses if they take at most this many bytes. A higher value spares slow clients
/// OVERLOADED errors, but every connection may exceed the pool by this much.
const LITTLE_UNREAD_BYTES: usize = 64 << 10;

/// A page of up to this many bytes of rows is allowed however small the budget is. That is a full page with a last row of 32 MiB.
const PAGE_BYTES_ALLOWED: usize = 40 << 20;

/// One of the three pools of the budget.
#[derive(Default)]
struct Pool {
    limit_bytes: usize,
    used: AtomicUsize,
}

impl Pool {
    fn new(limit_bytes: usize) -> Self {
        Pool { limit_bytes, used: AtomicUsize::new(0) }
    }

    /// Takes `bytes` for a connection that already holds `held_bytes` of this pool. Fails if the connection would then
    /// hold more than twice the memory that remains free.
    fn try_take(&self, held_bytes: usize, bytes: usize) -> bool {
        let before = self.used.fetch_add(bytes, Ordering::AcqRel);
        let holds = held_bytes.saturating_add(bytes);
        let fits = before.saturating_add(bytes).saturating_add(holds.div_ceil(2)) <= self.limit_bytes;
        if !fits {
            self.release(bytes);
        }
        fits
    }

    fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::AcqRel);
    }

    fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::AcqRel);
    }

    fn used_bytes(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }
}

/// The memory budget, with the current use of each pool.
#[derive(Default)]
pub struct Budget {
    limit_bytes: usize,
    receiving: Pool,
    in_flight: Pool,
    unread: Pool,
    /// Size of the oversized response that is not written yet, in bytes; 0 if there is none.
    oversized_bytes: AtomicUsize,
}

impl Budget {
    /// Divides `limit_bytes`: 3/8 for partly received frames, and 5/16 each for in-flight requests and unread
    /// responses.
    pub(super) fn new(limit_bytes: usize) -> Self {
        let part = limit_bytes / 16;
        Budget {
            limit_bytes,
            receiving: Pool::new(6 * part),
            in_flight: Pool::new(5 * part),
            unread: Pool::new(5 * part),
            oversized_bytes: AtomicUsize::new(0),
        }
    }

    /// The whole budget, in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// Limit for partly received frames, in bytes.
    pub fn receiving_limit_bytes(&self) -> usize {
        self.receiving.limit_bytes
    }

    /// Limit for unread responses, in bytes.
    pub fn unread_limit_bytes(&self) -> usize {
        self.unread.limit_bytes
    }

    /// Limit for in-flight requests, in bytes.
    pub fn in_flight_limit_bytes(&self) -> usize {
        self.in_flight.limit_bytes
    }

    /// Memory reserved for partly received frames, in bytes.
    pub fn receiving_bytes(&self) -> usize {
        self.receiving.used_bytes()
    }

    /// Memory of in-flight requests, in bytes.
    pub fn in_flight_bytes(&self) -> usize {
        self.in_flight.used_bytes()
    }

    /// Memory of unread responses, in bytes.
    pub fn unread_bytes(&self) -> usize {
        self.unread.used_bytes() + self.oversized_bytes.load(Ordering::Acquire)
    }

    /// Maximum size of the rows in one response, in bytes.
    pub(super) fn page_limit_bytes(&self) -> usize {
        (self.limit_bytes / 2).max(PAGE_BYTES_ALLOWED)
    }

    /// A response of more than this many bytes fits into its pool only if the pool is almost empty, or never.
    pub(super) fn oversized_from_bytes(&self) -> usize {
        self.unread.limit_bytes / 2
    }

    /// Takes the place for an oversized response. `false` if the response is not oversized, or another one has the place.
    pub(super) fn try_take_oversized(&self, bytes: usize) -> bool {
        bytes > self.oversized_from_bytes()
            && self.oversized_bytes.compare_exchange(0, bytes, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Takes memory for a request of a connection whose in-flight requests already hold `held_bytes`. `false` if there
    /// is not enough memory.
    pub(super) fn try_begin(&self, held_bytes: usize, bytes: usize) -> bool {
        self.in_flight.try_take(held_bytes, bytes)
    }

    /// Releases the memory of a request that has ended.
    pub(super) fn end(&self, bytes: usize) {
        self.in_flight.release(bytes);
    }

    /// Whether a connection may send more requests, if its unread and expected responses take `held_bytes`.
    pub(super) fn has_room_for_responses(&self, held_bytes: usize) -> bool {
        self.unread.used_bytes().saturating_add(held_bytes) < self.unread.limit_bytes
    }

    /// Takes memory for a response of a connection whose unread responses already hold `held_bytes`. `false` if there
    /// is not enough memory.
    pub(super) fn try_take_for_response(&self, held_bytes: usize, bytes: usize) -> bool {
        if bytes <= SMALL_RESPONSE_BYTES && has_little_unread(held_bytes) {
            self.unread.take(bytes);
            return true;
        }
        self.unread.try_take(held_bytes, bytes)
    }

    /// Takes memory for a response that must be sent even if the pool is exhausted.
    pub(super) fn take_for_response(&self, bytes: usize) {
        self.unread.take(bytes);
    }

    /// Releases the memory of a response that was written to the socket or dropped.
    pub(super) fn written(&self, bytes: usize) {
        self.unread.release(bytes);
    }

    /// As [`Budget::written`], for responses of which `oversized_bytes` belong to an oversized one.
    pub(super) fn written_with(&self, bytes: usize, oversized_bytes: usize) {
        self.written(bytes - oversized_bytes);
        if oversized_bytes > 0 {
            self.oversized_bytes.store(0, Ordering::Release);
        }
    }
}

/// Whether a connection has few unread responses.
pub(super) fn has_little_unread(held_bytes: usize) -> bool {
    held_bytes <= LITTLE_UNREAD_BYTES
}

/// Memory reserved for one connection's partly received frame or queued requests. It is released on drop.
pub(super) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
    /// A sum that includes `bytes`.
    sum_bytes: Option<Arc<AtomicUsize>>,
}

impl Reservation {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Reservation { budget, bytes: 0, sum_bytes: None }
    }

    /// Counts this reservation in a sum from now on. It must be empty.
    pub(super) fn count_in(&mut self, sum_bytes: Arc<AtomicUsize>) {
        debug_assert_eq!(self.bytes, 0);
        self.sum_bytes = Some(sum_bytes);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the reservation to `bytes`. If there is not enough memory, returns `false` and leaves the reservation
    /// unchanged.
    pub(super) fn try_grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let granted = more == 0 || self.budget.receiving.try_take(self.bytes, more);
        if granted {
            self.bytes += more;
            if let Some(sum_bytes) = &self.sum_bytes {
                sum_bytes.fetch_add(more, Ordering::Relaxed);
            }
        }
        granted
    }

    pub(super) fn release(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        if bytes > 0 {
            self.budget.receiving.release(bytes);
            if let Some(sum_bytes) = &self.sum_bytes {
                sum_bytes.fetch_sub(bytes, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A budget with 384 KiB for partly received frames, and 320 KiB for each of the other pools.
    fn budget() -> Arc<Budget> {
        Arc::new(Budget::new(1 << 20))
    }

    #[test]
    fn pool_limits_are_enforced_and_memory_is_released() {
        let budget = budget();
        let (mut one, mut two) = (Reservation::new(budget.clone()), Reservation::new(budget.clone()));
        assert!(!one.try_grow_to(257 << 10), "one connection gets at most two thirds of the pool");
        assert!(one.try_grow_to(256 << 10));
        assert!(one.try_grow_to(100 << 10), "the reservation is already larger");
        assert!(!two.try_grow_to(96 << 10));
        assert!(two.try_grow_to(80 << 10));
        assert!(budget.try_begin(0, 213 << 10), "partly received frames use a different pool");
        assert!(!budget.try_begin(213 << 10, 1 << 10), "the connection already holds twice the free memory");
        drop(one);
        assert!(two.try_grow_to(192 << 10));
        two.release();
        budget.end(213 << 10);
        assert_eq!((budget.receiving_bytes(), budget.in_flight_bytes()), (0, 0));
    }

    #[test]
    fn greedy_connections_cannot_exhaust_a_pool() {
        let budget = budget();
        let mut greedy: Vec<Reservation> = (0..400).map(|_| Reservation::new(budget.clone())).collect();
        for size_bytes in (0..18).rev().map(|bits| 1_usize << bits) {
            for one in &mut greedy {
                let more = one.bytes + size_bytes;
                one.try_grow_to(more);
            }
        }
        let left = budget.receiving_limit_bytes() - budget.receiving_bytes();
        assert!(left > 0);
        assert!(Reservation::new(budget.clone()).try_grow_to(left / 2), "the next connection still gets memory");
    }

    #[test]
    fn small_responses_are_never_refused_to_clients_that_keep_reading() {
        let budget = budget();
        assert!(budget.try_take_for_response(0, 160 << 10));
        assert!(!budget.try_take_for_response(0, 110 << 10));
        assert!(budget.has_room_for_responses(0));
        assert!(!budget.has_room_for_responses(160 << 10));
        assert!(budget.try_take_for_response(0, 100));
        assert!(!budget.try_take_for_response(1 << 20, 100));
        budget.written((160 << 10) + 100);
        assert_eq!(budget.unread_bytes(), 0);
    }
}
