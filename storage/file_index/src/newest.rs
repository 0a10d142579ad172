//! Lets a read skip the rows that a deletion shadows, without reading them.
//!
//! # Format
//!
//! For each partition with at least 1 MiB in a file, the file has the property `starling.newest.`, followed by the partition's prefix. Its value is
//! the newest write timestamp of the partition's rows in that file, in decimal. A file without the property may have any timestamps.

use rocksdb::{AsColumnFamilyRef, AsRawPtr, ColumnFamily, DB, Options};

pub use bridge::Probe;

#[cxx::bridge(namespace = "starling")]
mod bridge {
    /// The keys `start..end` of one partition, which a deletion with this timestamp covers.
    struct Probe<'a> {
        partition: &'a [u8],
        start: &'a [u8],
        end: &'a [u8],
        timestamp_us: i64,
        is_reversed: bool,
        /// The sequence number of an open snapshot.
        sequence: u64,
    }

    unsafe extern "C++" {
        include!("starling-file-index/src/newest.h");

        #[namespace = ""]
        #[cxx_name = "rocksdb_options_t"]
        type RawOptions = crate::bridge::RawOptions;
        #[namespace = ""]
        #[cxx_name = "rocksdb_t"]
        type RawDb = crate::single_file::bridge::RawDb;
        #[namespace = ""]
        #[cxx_name = "rocksdb_column_family_handle_t"]
        type RawFamily = crate::single_file::bridge::RawFamily;

        /// # Safety
        /// The options must exist.
        unsafe fn record_newest(options: *mut RawOptions, timestamp_of: fn(&[u8]) -> i64);
        /// # Safety
        /// The database must be open, and the family must belong to it.
        unsafe fn find_newer(db: *mut RawDb, family: *mut RawFamily, probe: &Probe<'_>, found: &mut Vec<u8>) -> bool;
    }
}

/// Makes new files record their timestamps. `timestamp_of` returns the newest timestamp in a stored row.
pub fn record(options: &mut Options, timestamp_of: fn(&[u8]) -> i64) {
    // SAFETY: the options are borrowed for the call, which keeps no pointer to them.
    unsafe { bridge::record_newest(options.as_raw_ptr().cast(), timestamp_of) }
}

impl Probe<'_> {
    /// The key that a cursor may seek, because the deletion shadows all rows before it.
    pub fn skip_to(&self, db: &DB, family: &ColumnFamily) -> Option<Vec<u8>> {
        let mut found = Vec::new();
        // SAFETY: the database is borrowed, and the caller has got the family from it.
        let is_sure = unsafe { bridge::find_newer(db.as_raw_ptr().cast(), family.inner().cast(), self, &mut found) };
        is_sure.then(|| match (found.is_empty(), self.is_reversed) {
            (true, false) => self.end.to_vec(),
            (true, true) => self.start.to_vec(),
            (false, false) => found,
            (false, true) => [&found[..], &[0]].concat(),
        })
    }
}
