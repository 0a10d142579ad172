//! Deletes old commit logs early.
//!
//! All spaces share one log, and RocksDB deletes a log file only when every space has flushed its writes from that file. The small
//! spaces seldom fill a memtable. So a few bytes of metadata would keep the logs of rows that were flushed long ago.

use rocksdb::{FlushOptions, properties};

use super::RocksEngine;
use crate::engine::{EngineError, Space};

/// The logs may be this much larger than the memtables before the small spaces are flushed, in bytes. 1 to 64 MiB.
const NEEDLESS_BYTES_MAX: u64 = 4 << 20;

impl RocksEngine {
    /// A write takes more room in a memtable than in the log. So if the logs are larger than all memtables, the excess is flushed data.
    pub(super) fn flush_small_spaces_if_logs_are_stale(&self) -> Result<(), EngineError> {
        self.check()?;
        let is_flushing = self.sum_of(properties::NUM_IMMUTABLE_MEM_TABLE) > 0;
        let needless_bytes = self.wal_bytes().saturating_sub(self.sum_of(properties::CUR_SIZE_ALL_MEM_TABLES));
        if is_flushing || needless_bytes <= NEEDLESS_BYTES_MAX {
            return Ok(());
        }
        self.check_space()?;
        for space in Space::ALL.into_iter().filter(|space| *space != Space::Rows) {
            self.stop_on(self.db.flush_cf_opt(self.family(space)?, &FlushOptions::default()))?;
        }
        // With large values, either kind of rows may be the one that is seldom written.
        for family in self.db.blob_family().zip(self.db.family(Space::Rows.name())).into_iter().flat_map(<[_; 2]>::from)
        {
            let size_bytes = self.db.property_int_value_cf(&family, properties::CUR_SIZE_ALL_MEM_TABLES).ok().flatten();
            if size_bytes < Some(needless_bytes / 8) {
                self.stop_on(self.db.flush_cf_opt(&family, &FlushOptions::default()))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::engine::rocks::RocksSettings;
    use crate::engine::{Batch, Durability, Engine};

    #[test]
    fn a_little_metadata_does_not_keep_the_log_of_flushed_rows() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), &RocksSettings::default()).unwrap();
        let mut batch = Batch::new();
        batch.put(Space::Meta, &b"key"[..], &b"value"[..]);
        batch.put(Space::Rows, &b"key"[..], vec![7; 3 * NEEDLESS_BYTES_MAX as usize]);
        engine.write(batch, Durability::Sync).unwrap();
        engine.release_logs().unwrap();
        assert_eq!(engine.size().disk_bytes, 0, "nothing is flushed while the rows need the log");
        engine.db.flush_cf(engine.family(Space::Rows).unwrap()).unwrap();
        assert!(engine.wal_bytes() > 3 * NEEDLESS_BYTES_MAX);
        engine.release_logs().unwrap();
        // RocksDB deletes the file on the thread of the flush, after the flush has ended.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while engine.wal_bytes() > 0 {
            assert!(std::time::Instant::now() < deadline, "{} bytes of logs are left", engine.wal_bytes());
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        assert_eq!(engine.get(Space::Meta, b"key").unwrap().as_deref(), Some(&b"value"[..]));
    }
}
