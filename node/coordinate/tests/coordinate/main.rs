//! Coordination of writes and reads: every level, over one to three datacenters, with replicas dead, slow, failing
//! or behind; against a naive model.

#![allow(clippy::unwrap_used)]

mod busy;
mod bytes;
mod candidates;
mod counters;
mod dead_rows;
mod hints;
mod latencies;
mod layout;
mod logged;
mod random_reads;
mod random_writes;
mod ranges;
mod reads;
mod repairs;
mod turns;
mod writes;
