//! Clocks: the hybrid logical clock that issues timestamps, and the comparison of wall clocks between nodes. Pure.

mod hybrid_clock;
mod peer_clocks;

pub use hybrid_clock::{ClockError, ClockSettings, HybridClock, Stamp};
pub use peer_clocks::{PeerClocks, Verdict};
