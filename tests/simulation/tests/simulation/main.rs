//! Runs seeds of the simulation, with and without planted bugs.

mod indexes;
mod log;
mod movement_pace;
#[cfg(feature = "planted")]
mod planted;
mod seeds;
mod strikes;
mod transactions;
