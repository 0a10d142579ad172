//! The scenario `transactions`: conditional writes, serial reads, counters and logged batches under faults.
//!
//! `load` draws the requests, `clients` sends them, and [`calls`] records every attempt and its reply. At the end of a run the
//! oracles check that record: [`linearizability`] against the sequential [`model`], and [`counters`] and [`batches`]. `wiretap`
//! loses and delays single protocol messages and kills nodes at them. [`Script`] runs a cluster step by step for named tests.

pub mod batches;
pub mod calls;
mod clients;
pub mod counters;
mod ending;
pub mod linearizability;
mod load;
pub mod model;
mod partitions;
mod profile;
mod reply;
mod request;
mod restores;
mod rollback;
mod script;
mod wiretap;

pub(crate) use clients::Transactions;
pub(crate) use profile::Profile;
pub use reply::Reply;
pub use request::{Increment, Request, Work};
pub(crate) use rollback::RolledBack;
pub use script::{Layout, Script, Ticket};
pub(crate) use wiretap::Wiretap;
pub use wiretap::{Envelope, Step, Treatment};

/// What the clients of the scenario `transactions` have completed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Conditional writes that were answered as applied or as not applied. Retries do not count.
    pub conditional_writes: u64,
    /// The conditional writes that were applied.
    pub applied: u64,
    /// Conditional writes whose outcome their client never learnt.
    pub unknown: u64,
    /// Serial reads that were answered with rows.
    pub serial_reads: u64,
    /// Counter updates that were acknowledged.
    pub counter_updates: u64,
    /// Logged batches that were acknowledged.
    pub batches: u64,
    /// Requests that were sent again with the same request id.
    pub retries: u64,
    /// Statements that were refused because the cluster was not upgraded yet.
    pub refused_before_upgrade: u64,
}
