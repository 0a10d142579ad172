//! The life of real processes: how they start, stop, die, come back and are turned away.

#![allow(clippy::unwrap_used)]

#[path = "../harness/certificates.rs"]
#[allow(dead_code, reason = "each test uses a part of it")]
mod certificates;
#[path = "../harness/mod.rs"]
mod harness;

mod admin_side;
mod data;
mod demo;
mod encryption_at_rest;
mod first_select;
mod liveness;
mod refusals;
mod renewal;
mod settings;
mod shutdown;
mod time_slices;
