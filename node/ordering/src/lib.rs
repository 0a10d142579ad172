//! Puts events in order: single-decree Paxos, the hybrid clock, and positions in the epoch log. Pure.

pub mod paxos;
mod position;
pub mod time;

pub use position::{Generation, LogPosition};
