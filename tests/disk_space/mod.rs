//! Disk space comes back after DROP, TRUNCATE, range movements and deletions.

mod freed;
mod full;
mod reported;
mod rows;
mod volume;
