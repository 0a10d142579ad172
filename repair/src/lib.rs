//! Read repair, hinted handoff and anti-entropy: what differs between replicas, what to send, and how fast. Pure: no
//! clock, no randomness, no IO.

pub mod delivery;
mod difference;
mod payload;
pub mod reconcile;
pub mod schedule;
#[doc(hidden)]
pub mod streaming_share;
pub mod sync;
mod truncate;

pub use difference::difference;
pub use payload::Payload;
pub use reconcile::{Reconciled, reconcile};
