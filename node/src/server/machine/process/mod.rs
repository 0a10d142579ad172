//! Services of the operating system: threads, clocks, file descriptors and the log.

pub mod background;
pub mod clock;
pub mod descriptors;
pub mod idle_time;
pub mod logging;
mod moved_modules;
pub mod supervision;
pub mod threads;
pub mod time_slices;
pub(crate) mod usage;
