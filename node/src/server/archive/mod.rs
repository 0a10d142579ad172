//! Backups of snapshots outside the cluster: in an object store, or in a directory that all nodes share, such as a
//! network disk.
//!
//! Each node uploads its own checkpoint to the directory `LOCATION/SNAPSHOT/HOST_ID`. It uploads the manifest
//! `part.json`, which lists the checkpoint's files, last. Each node reads its credentials from its own environment;
//! credentials are never written to the epoch log.

#[cfg(not(feature = "rocksdb"))]
mod no_store;
#[cfg(feature = "rocksdb")]
mod store;
mod uploads;

#[cfg(not(feature = "rocksdb"))]
pub(super) use no_store::Archive;
#[cfg(feature = "rocksdb")]
pub(super) use store::Archive;
pub(super) use uploads::Uploads;
