//! The requests for blocks that are in flight. A range has at most one, because each block says where the next one begins.

use std::collections::BTreeMap;

use starling_ring::HostId;

use super::RESPONSE_TIMEOUT_US;
use super::range::TransferredRange;
use crate::replica::anti_entropy::replicas::is_alive;
use crate::replica::anti_entropy::tick::Tick;

/// The most requests in flight, in all and to one source. A source's blocks must fit into the queue of its link.
const IN_FLIGHT_MAX: usize = 10;
const PER_SOURCE_MAX: usize = 5;
const FIRST_WINDOW: usize = 2;
/// A slower response halves the window, in microseconds. So a slow link causes no timeouts, and hints do not wait long behind blocks.
const SLOW_RESPONSE_US: u64 = 1_500_000;

#[derive(Debug)]
pub(super) struct BlockRequest {
    pub range: TransferredRange,
    pub source: HostId,
    /// Monotonic time, in microseconds.
    pub sent_us: u64,
}

#[derive(Debug)]
pub(super) struct Requests {
    pub by_number: BTreeMap<u64, BlockRequest>,
    /// How many may be in flight now.
    window: usize,
}

impl Default for Requests {
    fn default() -> Self {
        Requests { by_number: BTreeMap::new(), window: FIRST_WINDOW }
    }
}

impl Requests {
    /// The blocks in flight stay within one second of the byte rate.
    pub fn has_room(&self, blocks_per_s: usize) -> bool {
        self.by_number.len() < self.window.min(blocks_per_s).max(1)
    }

    pub fn has_room_for(&self, source: HostId) -> bool {
        self.by_number.values().filter(|request| request.source == source).count() < PER_SOURCE_MAX
    }

    pub fn has(&self, range: &TransferredRange) -> bool {
        self.by_number.values().any(|request| request.range == *range)
    }

    /// Takes the request that a response is for.
    pub fn take(&mut self, number: u64, arrived_us: u64) -> Option<BlockRequest> {
        let request = self.by_number.remove(&number)?;
        let is_slow = arrived_us > request.sent_us + SLOW_RESPONSE_US;
        self.window = if is_slow { self.window / 2 } else { self.window + 1 }.clamp(1, IN_FLIGHT_MAX);
        Some(request)
    }

    /// Takes a request that will get no response. Call it only while no response waits.
    pub fn take_lost(&mut self, tick: &Tick) -> Option<BlockRequest> {
        let (number, _) = self.by_number.iter().find(|(_, BlockRequest { source, sent_us, .. })| {
            tick.began_us > sent_us + RESPONSE_TIMEOUT_US
                || !is_alive(tick.cluster, *source)
                || tick.shared.has_restarted(*source, *sent_us)
        })?;
        self.take(*number, tick.began_us)
    }
}
