//! The calls to RocksDB.
#![allow(unsafe_code)]

pub use bridge::{Outcome, SortedFile};
pub use cxx::Exception as Error;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, DB};

#[allow(clippy::missing_safety_doc, reason = "all functions need the same: valid pointers, of one database")]
#[allow(missing_docs, reason = "cxx adds a field to each enum")]
#[cxx::bridge(namespace = "starling::tiers")]
mod bridge {
    /// An SST file. Times are in seconds since 1970. A time or a count is 0 if RocksDB does not know it.
    #[derive(Clone, Debug, Default)]
    struct SortedFile {
        number: u64,
        level: usize,
        size_bytes: u64,
        first: Vec<u8>,
        last: Vec<u8>,
        entries: u64,
        deletions: u64,
        /// When its oldest entry was flushed.
        oldest_data_s: u64,
        created_s: u64,
        /// It has a meaning only in level 0.
        is_ingested: bool,
        /// Whether a compaction is reading it.
        is_busy: bool,
        /// Whether reads seek in it without a filter. The caller sets this.
        is_sliced: bool,
    }

    /// How a compaction has ended.
    #[derive(Debug)]
    enum Outcome {
        Rewritten,
        /// The files have only changed their level. RocksDB has kept its reservation of their size.
        Moved,
        /// Another compaction has taken one of the files, or all compactions were aborted.
        NotRun,
        /// The disk has no room for a copy of the files.
        NoRoom,
    }

    unsafe extern "C++" {
        include!("starling-tiers/src/family.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_t"]
        type RawDb;
        #[namespace = ""]
        #[cxx_name = "rocksdb_column_family_handle_t"]
        type RawFamily;

        unsafe fn list_files(db: *mut RawDb, family: *mut RawFamily) -> Vec<SortedFile>;
        unsafe fn compact(
            db: *mut RawDb,
            family: *mut RawFamily,
            files: &[u64],
            level: usize,
            file_bytes: u64,
        ) -> Result<Outcome>;
        unsafe fn release_reservation(db: *mut RawDb, bytes: u64) -> bool;
        unsafe fn abort_compactions(db: *mut RawDb);
        unsafe fn resume_compactions(db: *mut RawDb);
        unsafe fn set_background_jobs(db: *mut RawDb, jobs: i32) -> Result<()>;
        unsafe fn reserved_bytes(db: *mut RawDb) -> u64;
    }
}

/// A column family of an open database.
#[derive(Clone, Copy)]
pub struct Family<'a> {
    db: &'a DB,
    handle: &'a rocksdb::ColumnFamily,
}

impl<'a> Family<'a> {
    /// `None` if the database has no such family.
    pub fn of(db: &'a DB, name: &str) -> Option<Self> {
        Some(Family { db, handle: db.cf_handle(name)? })
    }

    fn raw_db(self) -> *mut bridge::RawDb {
        // SAFETY: each caller uses the pointer only while the database is borrowed.
        unsafe { self.db.as_raw_ptr() }.cast()
    }

    /// The files by level. Level 0 has the newest file first, and the other levels are in the order of their keys.
    pub fn files(self) -> Vec<SortedFile> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::list_files(self.raw_db(), self.handle.inner().cast()) }
    }

    /// Compacts these files into a level, on the calling thread. RocksDB adds any file that must not be left out.
    pub fn compact(self, files: &[u64], level: usize, file_bytes: u64) -> Result<Outcome, Error> {
        // SAFETY: the handle belongs to the database, which is borrowed.
        unsafe { bridge::compact(self.raw_db(), self.handle.inner().cast(), files, level, file_bytes) }
    }

    /// Gives back the disk space that RocksDB has reserved for [moved](Outcome::Moved) files. Without this, it would in time refuse
    /// all compactions. Returns false if the call has to be repeated, because the disk is full.
    pub fn release_reservation(self, bytes: u64) -> bool {
        // SAFETY: the database is borrowed.
        unsafe { bridge::release_reservation(self.raw_db(), bytes) }
    }

    /// The disk space that RocksDB has reserved for compactions, in bytes.
    pub fn reserved_bytes(self) -> u64 {
        // SAFETY: the database is borrowed.
        unsafe { bridge::reserved_bytes(self.raw_db()) }
    }

    /// Ends the running compactions of all families, and refuses new ones until `meanwhile` has returned.
    pub fn abort_compactions(self, meanwhile: impl FnOnce()) {
        // SAFETY: the database is borrowed.
        unsafe { bridge::abort_compactions(self.raw_db()) };
        meanwhile();
        // SAFETY: the database is borrowed.
        unsafe { bridge::resume_compactions(self.raw_db()) };
    }

    /// Changes the database's `max_background_jobs`.
    pub fn set_background_jobs(self, jobs: i32) -> Result<(), Error> {
        // SAFETY: the database is borrowed.
        unsafe { bridge::set_background_jobs(self.raw_db(), jobs) }
    }
}
