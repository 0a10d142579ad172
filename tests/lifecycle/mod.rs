//! The life of real processes: how they start, stop, die, come back and are turned away.

mod admin_side;
mod cores;
mod data;
mod demo;
mod encryption_at_rest;
mod first_select;
mod leaving;
mod liveness;
mod log_lines;
mod refusals;
mod renewal;
mod settings;
mod shutdown;
mod time_slices;
