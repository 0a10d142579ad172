//! Reads or rewrites one sorted file, which the `rocksdb` crate cannot do.

use std::path::Path;

pub use bridge::Scanned;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, DB, LiveFile};

#[allow(clippy::missing_safety_doc, reason = "both functions need the same: valid pointers, of one database")]
#[cxx::bridge(namespace = "starling")]
pub(crate) mod bridge {
    /// How far a file could be read. The keys end with RocksDB's sequence number and type.
    struct Scanned {
        /// Empty if no entry was read.
        first: Vec<u8>,
        /// Where the next scan goes on.
        last: Vec<u8>,
        /// Empty at the end of the file.
        error: String,
    }

    unsafe extern "C++" {
        include!("starling-file-index/src/single_file.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_t"]
        type RawDb;
        #[namespace = ""]
        #[cxx_name = "rocksdb_column_family_handle_t"]
        type RawFamily;

        unsafe fn scan_file(db: *mut RawDb, family: *mut RawFamily, path: &[u8], after: &[u8]) -> Result<Scanned>;
        unsafe fn rewrite_file(db: *mut RawDb, family: *mut RawFamily, name: &str, level: i32) -> Result<()>;
    }
}

/// Reads a copy of a file, from its start or after an earlier scan.
pub fn scan(db: &DB, file: &LiveFile, copy: &Path, earlier: Option<&Scanned>) -> Result<Scanned, String> {
    let (path, after) = (copy.as_os_str().as_encoded_bytes(), earlier.map_or(&[][..], |earlier| &earlier.last));
    // SAFETY: the handle belongs to the database, which is borrowed.
    let scanned = unsafe { bridge::scan_file(db.as_raw_ptr().cast(), family_of(db, file)?, path, after) };
    scanned.map_err(|error| error.to_string())
}

/// Compacts a file within its level.
pub fn rewrite(db: &DB, file: &LiveFile) -> Result<(), String> {
    // SAFETY: the handle belongs to the database, which is borrowed.
    let rewritten =
        unsafe { bridge::rewrite_file(db.as_raw_ptr().cast(), family_of(db, file)?, &file.name, file.level) };
    rewritten.map_err(|error| error.to_string())
}

fn family_of(db: &DB, file: &LiveFile) -> Result<*mut bridge::RawFamily, String> {
    Ok(db.cf_handle(&file.column_family_name).ok_or("the file's column family is not open")?.inner().cast())
}
