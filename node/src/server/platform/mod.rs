//! The [`world`] that a real node runs in, and the services that the world owns.

pub(crate) mod archive;
pub(crate) mod headroom;
pub(crate) mod job_runner;
#[cfg_attr(not(feature = "rocksdb"), path = "no_key_ring.rs")]
pub(crate) mod key_ring;
pub(crate) mod operations;
mod otlp;
pub(crate) mod refused;
pub(crate) mod relay;
pub(crate) mod world;
