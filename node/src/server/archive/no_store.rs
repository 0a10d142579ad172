//! A stub of [`Archive`] for builds without RocksDB, which have no snapshots.

use std::path::Path;
use std::sync::atomic::AtomicU64;

use starling_ring::HostId;

pub(in crate::server) enum Archive {}

impl Archive {
    pub fn open(_: &str) -> Result<Self, String> {
        Err("this build does not support object stores (it needs the feature `rocksdb`)".into())
    }

    pub async fn is_empty(&self) -> Result<bool, String> {
        match *self {}
    }

    pub async fn upload(&self, _: HostId, _: &Path, _: &AtomicU64) -> Result<(), String> {
        match *self {}
    }

    pub async fn download(&self, _: &Path, _: u64) -> Result<(), String> {
        match *self {}
    }
}
