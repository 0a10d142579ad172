//! This node as a replica. Nothing on this floor waits for a consistency level.
//!
//! - [`epoch_log`]: this node's copy of the members and the schema.
//! - [`serving`] applies mutations and reads data. Steps that read and then write hold a [`partition`] lock.
//! - [`batch_log`] and [`handoff`] keep writes for other nodes.
//! - [`anti_entropy`], [`resync`] and [`bootstrap`] bring this node's data in sync with the other replicas.

pub(crate) mod anti_entropy;
pub(crate) mod batch_log;
pub(crate) mod bootstrap;
pub(crate) mod epoch_log;
pub(crate) mod handoff;
pub(crate) mod indexing;
pub(crate) mod partition;
pub(crate) mod resync;
pub(crate) mod serving;
