//! Read repair, hinted handoff and anti-entropy: what differs between replicas, what to send, and how fast. Pure: no
//! clock, no randomness, no IO.

pub mod delivery;
mod difference;
mod former_names;
pub mod pace;
mod payload;
pub mod reconcile;
pub mod schedule;
pub mod sync;
mod truncate;

pub use difference::difference;
#[doc(hidden)]
pub use former_names::streaming_share;
pub use payload::Payload;
pub use reconcile::{Reconciled, reconcile};
