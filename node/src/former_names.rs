//! Names from earlier releases, kept so that programs still compile.

use std::time::Duration;

use crate::server::machine::process::background::{BackgroundThread, Stop};
use crate::server::native::budget::Budget;

#[doc(hidden)]
impl Budget {
    pub fn under_way_limit_bytes(&self) -> usize {
        self.in_flight_limit_bytes()
    }

    pub fn under_way_bytes(&self) -> usize {
        self.in_flight_bytes()
    }
}

#[doc(hidden)]
impl BackgroundThread {
    pub fn start_for_clients(name: &str, work: impl FnOnce(&Stop) + Send + 'static) -> std::io::Result<Self> {
        Self::start(name, work)
    }

    pub fn repeat(name: &str, mut turn: impl FnMut() -> Duration + Send + 'static) -> std::io::Result<Self> {
        Self::start(name, move |stop| while !stop.comes_within(turn()) {})
    }
}
