//! Ingests files into RocksDB in two steps, which the `rocksdb` crate does not offer. The first step links, syncs and checks each
//! file while writes go on. Only the second step, which makes the files visible, holds up writes.
#![doc(hidden)]
#![allow(unsafe_code)]

use std::marker::PhantomData;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cxx::Exception as Error;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, ColumnFamily, DB};

#[allow(clippy::missing_safety_doc, reason = "all functions need the same: valid pointers, of one database")]
#[cxx::bridge(namespace = "starling::ingestion")]
mod bridge {
    unsafe extern "C++" {
        include!("starling-ingestion/src/job.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_t"]
        type RawDb;
        #[namespace = ""]
        #[cxx_name = "rocksdb_column_family_handle_t"]
        type RawFamily;
        type Job;

        unsafe fn new_job(db: *mut RawDb) -> UniquePtr<Job>;
        unsafe fn add_file(self: Pin<&mut Job>, family: *mut RawFamily, path: &[u8]);
        fn prepare(self: Pin<&mut Job>) -> Result<()>;
        fn commit(self: Pin<&mut Job>) -> Result<()>;
        unsafe fn memtable_bytes(db: *mut RawDb, family: *mut RawFamily, start: &[u8], end: &[u8]) -> u64;
    }
}

/// Estimates the size of the keys `start..end` in the memtables. It is 0 only if they have no entry, not even a deletion. The column family
/// must belong to `db`.
pub fn memtable_bytes(db: &DB, family: &ColumnFamily, start: &[u8], end: &[u8]) -> u64 {
    // SAFETY: both are borrowed during the call, which keeps no pointer.
    unsafe { bridge::memtable_bytes(db.as_raw_ptr().cast(), family.inner().cast(), start, end) }
}

/// Files that are linked into a database's directory, and not visible yet. Dropping this removes the links.
pub struct Prepared<'a> {
    job: cxx::UniquePtr<bridge::Job>,
    db: PhantomData<&'a DB>,
}

/// Keeps the database borrowed until the job is destroyed, which may call the database.
impl Drop for Prepared<'_> {
    fn drop(&mut self) {}
}

impl<'a> Prepared<'a> {
    /// Prepares at least one file. The column families must belong to `db`.
    pub fn new(db: &'a DB, files: &[(&'a ColumnFamily, &Path)]) -> Result<Self, Error> {
        // SAFETY: the result borrows the database for as long as the job exists.
        let mut job = unsafe { bridge::new_job(db.as_raw_ptr().cast()) };
        for (family, path) in files {
            // SAFETY: the family is borrowed for as long as the database.
            unsafe { job.pin_mut().add_file(family.inner().cast(), path.as_os_str().as_bytes()) };
        }
        job.pin_mut().prepare()?;
        Ok(Prepared { job, db: PhantomData })
    }

    /// Makes all files visible at once, durably, and removes their original paths. RocksDB first flushes each memtable that has
    /// keys within a file's bounds, and all writes wait for that too.
    pub fn commit(mut self) -> Result<(), Error> {
        self.job.pin_mut().commit()
    }
}
