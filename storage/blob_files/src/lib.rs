//! Adds a column family with blob files to an open RocksDB, lists those files, and moves their live blobs. The `rocksdb` crate offers none
//! of that, except with a lock around every use of a column family. Only `starling-storage` is meant to use this crate.
#![doc(hidden)]
#![allow(unsafe_code)]

use std::ops::Deref;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicPtr, Ordering};

pub use bridge::{Blob, BlobFile, FilesOfPrefix};
pub use cxx::Exception as Error;
use librocksdb_sys::{rocksdb_column_family_handle_destroy, rocksdb_column_family_handle_t as Handle};
use rocksdb::{AsColumnFamilyRef, AsRawPtr, DB, Options};

#[allow(clippy::missing_safety_doc, reason = "all functions need the same: valid pointers, of one database")]
#[cxx::bridge(namespace = "starling::blobs")]
mod bridge {
    /// A blob file. A blob counts as garbage once a compaction has dropped its key.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct BlobFile {
        number: u64,
        live_bytes: u64,
        garbage_bytes: u64,
    }

    /// A blob, with the number of its file.
    struct Blob {
        key: Vec<u8>,
        file: u64,
        size_bytes: u64,
    }

    /// The lowest and the highest number of the blob files to which one sorted file's keys with a prefix refer.
    struct FilesOfPrefix {
        prefix: Vec<u8>,
        first: u64,
        last: u64,
    }

    unsafe extern "C++" {
        include!("starling-blob-files/src/blobs.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_t"]
        type RawDb;
        #[namespace = ""]
        #[cxx_name = "rocksdb_options_t"]
        type RawOptions;
        #[namespace = ""]
        #[cxx_name = "rocksdb_column_family_handle_t"]
        type RawFamily;

        unsafe fn create_family(db: *mut RawDb, options: *const RawOptions, name: &str) -> Result<*mut RawFamily>;
        unsafe fn list_files(db: *mut RawDb, family: *mut RawFamily) -> Vec<BlobFile>;
        unsafe fn list_blobs(
            db: *mut RawDb,
            family: *mut RawFamily,
            first: &[u8],
            last: &[u8],
            files: &[u64],
        ) -> Result<Vec<Blob>>;
        unsafe fn has_keys_in(db: *mut RawDb, name: &str, start: &[u8], end: &[u8]) -> Result<bool>;
        unsafe fn files_of_prefixes(db: *mut RawDb, family: *mut RawFamily) -> Result<Vec<FilesOfPrefix>>;
        unsafe fn compact(
            db: *mut RawDb,
            family: *mut RawFamily,
            first: &[u8],
            last: &[u8],
            moved: &[Blob],
        ) -> Result<bool>;
        unsafe fn prepare(options: *mut RawOptions, prefix_bytes: usize);
        unsafe fn bytes_of_prefix(db: *mut RawDb, family: *mut RawFamily, prefix: &[u8], end: &[u8]) -> Result<u64>;
    }
}

/// The name of the column family with blob files.
pub const BLOB_FAMILY: &str = "large";

/// Prepares a family's options for moving blobs, and for [`Family::blob_bytes_of`] with prefixes of this length.
pub fn prepare(options: &mut Options, prefix_bytes: usize) {
    // SAFETY: the options are borrowed for the whole call, which keeps no pointer to them.
    unsafe { bridge::prepare(options.as_raw_ptr().cast(), prefix_bytes) }
}

/// A database that has the [`BLOB_FAMILY`], or can get it.
pub struct Database {
    db: DB,
    /// Null while there is no such family.
    blob_family: AtomicPtr<Handle>,
    /// Whether `db` owns that handle.
    was_opened_with_it: bool,
    /// RocksDB only borrows some parts of a new family's options. They are dropped after `db`.
    options: OnceLock<Options>,
}

/// A column family of a [`Database`].
#[derive(Clone, Copy)]
pub struct Family<'a> {
    db: &'a DB,
    handle: *mut Handle,
}

impl Database {
    pub fn new(db: DB) -> Self {
        let handle = db.cf_handle(BLOB_FAMILY).map_or(std::ptr::null_mut(), AsColumnFamilyRef::inner);
        Database { db, blob_family: handle.into(), was_opened_with_it: !handle.is_null(), options: OnceLock::new() }
    }

    #[inline]
    pub fn blob_family(&self) -> Option<Family<'_>> {
        let handle = self.blob_family.load(Ordering::Acquire);
        (!handle.is_null()).then_some(Family { db: &self.db, handle })
    }

    pub fn family(&self, name: &str) -> Option<Family<'_>> {
        if name == BLOB_FAMILY {
            return self.blob_family();
        }
        self.db.cf_handle(name).map(|family| Family { db: &self.db, handle: family.inner() })
    }

    /// Fails if the family exists. A second attempt uses the first attempt's options.
    pub fn create_blob_family(&self, options: &Options) -> Result<(), Error> {
        let options = self.options.get_or_init(|| options.clone());
        // SAFETY: the database is borrowed for the whole call, and the options outlive it.
        let handle =
            unsafe { bridge::create_family(self.db.as_raw_ptr().cast(), options.as_raw_ptr().cast(), BLOB_FAMILY) }?;
        self.blob_family.store(handle.cast(), Ordering::Release);
        Ok(())
    }
}

impl Deref for Database {
    type Target = DB;

    #[inline]
    fn deref(&self) -> &DB {
        &self.db
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if let Some(family) = self.blob_family().filter(|_| !self.was_opened_with_it) {
            // SAFETY: this value owns the handle, nothing borrows it any more, and the database is still open.
            unsafe { rocksdb_column_family_handle_destroy(family.handle) }
        }
    }
}

impl AsColumnFamilyRef for Family<'_> {
    fn inner(&self) -> *mut Handle {
        self.handle
    }
}

impl Family<'_> {
    /// The blob files, oldest first.
    pub fn blob_files(self) -> Vec<BlobFile> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::list_files(self.db.as_raw_ptr().cast(), self.handle.cast()) }
    }

    /// The blobs of the keys from `first` to `last` that lie in these ascending files. A concurrent compaction may hide some.
    pub fn blobs(self, (first, last): (&[u8], &[u8]), files: &[u64]) -> Result<Vec<Blob>, Error> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::list_blobs(self.db.as_raw_ptr().cast(), self.handle.cast(), first, last, files) }
    }

    /// Whether a file has any blob of the keys `start..end`, live or not.
    pub fn has_keys_in(self, file: &BlobFile, start: &[u8], end: &[u8]) -> Result<bool, Error> {
        // SAFETY: the database is borrowed for the whole call.
        unsafe { bridge::has_keys_in(self.db.as_raw_ptr().cast(), &file.name(), start, end) }
    }

    pub fn files_of_prefixes(self) -> Result<Vec<FilesOfPrefix>, Error> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::files_of_prefixes(self.db.as_raw_ptr().cast(), self.handle.cast()) }
    }

    /// Compacts the keys from `first` to `last`; an empty key is no limit. The `moved` blobs go to
    /// new files. Returns false if the disk has no room for the sorted files.
    pub fn compact(self, (first, last): (&[u8], &[u8]), moved: &[Blob]) -> Result<bool, Error> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::compact(self.db.as_raw_ptr().cast(), self.handle.cast(), first, last, moved) }
    }

    /// The size of the blobs whose keys have this prefix, in bytes. `end` is above all those keys.
    pub fn blob_bytes_of(self, prefix: &[u8], end: &[u8]) -> Result<u64, Error> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::bytes_of_prefix(self.db.as_raw_ptr().cast(), self.handle.cast(), prefix, end) }
    }
}

impl BlobFile {
    /// The file's name in the database's directory.
    pub fn name(&self) -> String {
        format!("{:06}.blob", self.number)
    }
}
