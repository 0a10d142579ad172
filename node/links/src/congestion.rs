//! Congestion control: Cubic, which on a long path ignores losses that do not look like congestion.
//!
//! Cubic takes every lost packet for congestion. With a round trip of 80 ms and one packet of 1,000 lost, it sends about 1 MB/s,
//! however wide the link is. Like BBR, this controller tolerates a small share of losses as long as no queue builds up.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, Cubic, CubicConfig};
use quinn_proto::RttEstimator;

/// On a path with a shorter round trip, every loss counts. Cubic recovers quickly there.
const LONG_PATH: Duration = Duration::from_millis(10);
/// One lost byte is tolerated for this many delivered bytes.
const DELIVERED_PER_LOST: u64 = 100;
/// The longest burst of losses that is tolerated, in bytes. A queue that overflows drops more.
const BURST_BYTES_MAX: u64 = 16 << 10;

/// Tells random losses from congestion.
#[derive(Clone, Debug)]
struct LossFilter {
    /// The delivered bytes that no loss has used up.
    credit_bytes: u64,
    /// Whether the path is long, and its round trip is near its minimum.
    is_long_and_empty: bool,
}

impl LossFilter {
    const CREDIT_BYTES_MAX: u64 = BURST_BYTES_MAX * DELIVERED_PER_LOST;

    fn new() -> Self {
        LossFilter { credit_bytes: Self::CREDIT_BYTES_MAX, is_long_and_empty: false }
    }

    fn on_delivered(&mut self, bytes: u64, round_trip: Duration, round_trip_min: Duration) {
        self.credit_bytes = (self.credit_bytes + bytes).min(Self::CREDIT_BYTES_MAX);
        self.is_long_and_empty = round_trip_min >= LONG_PATH && round_trip < round_trip_min + round_trip_min / 2;
    }

    /// Takes a loss. `lost_bytes` is 0 if a router has marked a packet instead of dropping it.
    fn is_congestion(&mut self, lost_bytes: u64) -> bool {
        let left_bytes = self.credit_bytes.checked_sub(lost_bytes.saturating_mul(DELIVERED_PER_LOST));
        self.credit_bytes = left_bytes.unwrap_or(0);
        lost_bytes == 0 || left_bytes.is_none() || !self.is_long_and_empty
    }
}

/// Makes the controller of each connection.
pub(super) struct Factory(pub Arc<CubicConfig>);

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu_bytes: u16) -> Box<dyn Controller> {
        Box::new(TolerantCubic { cubic: Cubic::new(self.0.clone(), now, mtu_bytes), losses: LossFilter::new() })
    }
}

#[derive(Clone)]
struct TolerantCubic {
    cubic: Cubic,
    losses: LossFilter,
}

impl Controller for TolerantCubic {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, is_app_limited: bool, round_trip: &RttEstimator) {
        self.losses.on_delivered(bytes, round_trip.get(), round_trip.min());
        self.cubic.on_ack(now, sent, bytes, is_app_limited, round_trip);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        if self.losses.is_congestion(lost_bytes) || is_persistent {
            self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, mtu_bytes: u16) {
        self.cubic.on_mtu_update(mtu_bytes);
    }

    fn window(&self) -> u64 {
        self.cubic.window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKET_BYTES: u64 = 1_400;

    /// Of 100 losses of `burst` packets each, with `delivered` packets between them, the number that count as congestion.
    fn congestions(burst: u64, delivered: u64, round_trip_ms: u64, round_trip_min_ms: u64) -> usize {
        let mut filter = LossFilter::new();
        let (round_trip, round_trip_min) =
            (Duration::from_millis(round_trip_ms), Duration::from_millis(round_trip_min_ms));
        let is_congestion = |_: &u32| {
            filter.on_delivered(delivered * PACKET_BYTES, round_trip, round_trip_min);
            filter.is_congestion(burst * PACKET_BYTES)
        };
        (0..100).filter(is_congestion).count()
    }

    #[test]
    fn only_rare_losses_on_a_long_path_without_a_queue_are_ignored() {
        assert_eq!(congestions(1, 1_000, 85, 80), 0);
        assert_eq!(congestions(3, 400, 85, 80), 0);
        assert_eq!(congestions(1, 1_000, 2, 2), 100, "a short path");
        assert_eq!(congestions(1, 1_000, 130, 80), 100, "a queue");
        assert_eq!(congestions(20, 100_000, 85, 80), 100, "bursts");
        assert_eq!(congestions(0, 1_000, 85, 80), 100, "marks of a router");
        assert!(congestions(1, 50, 85, 80) > 70, "2% are lost");
    }
}
