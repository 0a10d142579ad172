//! A stub of [`Archive`] for builds without RocksDB, which have no snapshots.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use super::StoredFile;
use super::manifest::ManifestFile;

pub(crate) enum Archive {}

impl Archive {
    pub fn open(_: &str) -> Result<Self, String> {
        Err("this build does not support object stores (it needs the feature `rocksdb`)".into())
    }

    pub fn place(&self) -> &str {
        match *self {}
    }

    pub fn is_directory(&self) -> bool {
        match *self {}
    }

    pub async fn is_empty(&self) -> Result<bool, String> {
        match *self {}
    }

    pub async fn list(&self) -> Result<Vec<String>, String> {
        match *self {}
    }

    pub async fn find(&self, _: &str, _: &str) -> Result<Option<StoredFile>, String> {
        match *self {}
    }

    pub async fn read(&self, _: &str, _: &str, _: Range<u64>) -> Result<Bytes, String> {
        match *self {}
    }

    pub async fn write(&self, _: &str, _: &str, _: Bytes) -> Result<(), String> {
        match *self {}
    }

    pub async fn copy(&self, _: &str, _: &ManifestFile, _: (&Archive, &str)) -> Result<(), String> {
        match *self {}
    }

    pub async fn send(&self, _: &str, _: &ManifestFile, _: &Path, _: impl FnMut(u64)) -> Result<(), String> {
        match *self {}
    }
}
