//! The epoch log on a node's disk: a snapshot of the metadata, the entries after it, older entries for nodes that have
//! to catch up, and this node's Paxos promises as a voter. Pure: it returns keys and values, which the caller writes
//! atomically and synced.

use std::collections::VecDeque;
use std::sync::Arc;

use starling_format::{FormatError, FormatVersion, record};
use starling_ordering::paxos::Acceptance;
use starling_ring::HostId;

use super::entry::{Change, Entry};
use super::{LogPosition, Metadata};

/// Prefix of all keys of the log.
pub const PREFIX: &[u8] = b"log/";
/// Key of the metadata snapshot. Its encoding shows the format version in which the disk was written.
pub const SNAPSHOT_KEY: &[u8] = b"log/snapshot";
/// Key of a record: what this node promised and accepted as a voter: position, the highest ballot promised, the ballot and entry
/// accepted last.
const ACCEPTANCE_KEY: &[u8] = b"log/acceptance";
/// Prefix of the records of entries. The position follows it: generation and epoch, each u64 big-endian. The generation has its number
/// in the upper 32 bits, and random bits in the lower ones.
const ENTRY_PREFIX: &[u8] = b"log/entry/";
/// Key that exists while this node may have forgotten Paxos promises, because its disk lost the end of the commit log.
/// Its value has no meaning.
pub const FORGETFUL_KEY: &[u8] = b"log/forgetful";

/// Maximum number of entries that are kept for nodes that have to catch up and for `starling admin log`. A node that
/// lacks more gets a snapshot.
const ENTRIES_MAX: usize = 256;
/// Maximum size of these entries, encoded, in bytes.
const BYTES_MAX: usize = 4 << 20;
/// Number and size in bytes of entries after which a snapshot is written. Higher values write the snapshot, which may
/// be large, less often, and make a start apply more entries. 1 to `ENTRIES_MAX`.
const SNAPSHOT_EVERY: usize = 64;
const SNAPSHOT_EVERY_BYTES: usize = 1 << 20;

/// Keys to put, or to remove if they have no value; to be written atomically.
pub type Records = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// What this node has promised and accepted as a voter, and for which position.
pub type Accepted = (LogPosition, Acceptance<Entry>);

/// The epoch log as read from disk.
#[derive(Clone, Debug, Default)]
pub struct StoredLog {
    /// The newest metadata; `None` if the node belongs to no cluster yet.
    pub metadata: Option<Metadata>,
    /// The last promise and acceptance as a voter.
    pub acceptance: Option<Accepted>,
    /// Whether the latest promises may be missing from the disk.
    pub is_forgetful: bool,
    /// Its last entries.
    pub journal: Journal,
}

/// Why the stored log cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoredLogError {
    /// A record cannot be decoded, or contradicts the others.
    #[error("the stored log of membership and schema is damaged at {key}: {why}")]
    Damaged {
        /// Key of the record, or position of the entry.
        key: String,
        /// What is wrong with it.
        why: String,
    },
    /// The log was written by a newer release.
    #[error(
        "this data directory was written by a newer release, in format version {found}, and this release knows versions up \
         to {newest}: start the newer release again"
    )]
    Newer {
        /// The format version that it was written in.
        found: FormatVersion,
        /// The newest format version that this release knows.
        newest: FormatVersion,
    },
}

impl StoredLogError {
    fn damaged(key: &[u8], why: String) -> Self {
        StoredLogError::Damaged { key: String::from_utf8_lossy(key).into_owned(), why }
    }

    fn unreadable(key: &[u8], error: FormatError) -> Self {
        match error {
            FormatError::Newer { found, newest } => StoredLogError::Newer { found, newest },
            error => StoredLogError::damaged(key, error.to_string()),
        }
    }
}

/// The entries that are kept, and how many have come since the last snapshot.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    entries: VecDeque<(Arc<Entry>, usize)>,
    bytes: usize,
    since_snapshot: usize,
    since_snapshot_bytes: usize,
}

fn entry_key(position: LogPosition) -> Vec<u8> {
    [ENTRY_PREFIX, &position.to_bytes()].concat()
}

impl StoredLog {
    /// Reads the records whose keys start with [`PREFIX`], given in ascending order of keys.
    ///
    /// # Errors
    /// If a record cannot be decoded, or contradicts the others.
    pub fn load<B: AsRef<[u8]>>(stored: impl IntoIterator<Item = (B, B)>) -> Result<StoredLog, StoredLogError> {
        let mut log = StoredLog::default();
        let mut entries: Vec<(Entry, usize)> = Vec::new();
        for (key, value) in stored {
            let (key, value) = (key.as_ref(), value.as_ref());
            let damaged = |why: String| StoredLogError::damaged(key, why);
            let unreadable = |error: FormatError| StoredLogError::unreadable(key, error);
            if key == SNAPSHOT_KEY {
                log.metadata = Some(record::decode(value).map_err(unreadable)?);
            } else if key == ACCEPTANCE_KEY {
                log.acceptance = Some(record::decode(value).map_err(unreadable)?);
            } else if key == FORGETFUL_KEY {
                log.is_forgetful = true;
            } else if key.starts_with(ENTRY_PREFIX) {
                let entry: Entry = record::decode(value).map_err(unreadable)?;
                if entry_key(entry.position) != key {
                    return Err(damaged(format!("it holds entry {}", entry.position)));
                }
                entries.push((entry, value.len()));
            } else {
                return Err(damaged("no such key is known".into()));
            }
        }
        let damaged = |entry: &Entry, why: String| StoredLogError::Damaged { key: entry.position.to_string(), why };
        for (entry, size_bytes) in entries {
            let Some(metadata) = &mut log.metadata else {
                return Err(damaged(&entry, "there is no snapshot before it".into()));
            };
            let is_later = entry.position > metadata.position;
            if is_later {
                *metadata = metadata.apply(&entry).map_err(|error| damaged(&entry, error.to_string()))?;
            }
            log.journal.keep(Arc::new(entry), size_bytes, is_later);
        }
        Ok(log)
    }
}

impl Journal {
    /// Whether a node has taken itself out of the cluster, after it had handed over its data: then nothing on its disk is needed
    /// any more. One that was removed because it was down may have what nobody else has.
    pub fn has_left_in_order(&self, host: HostId) -> bool {
        self.entries().any(|entry| entry.change == Change::Left(host) && entry.id.proposer == host)
    }

    /// The entries that are kept, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.iter().map(|(entry, _)| entry)
    }

    fn keep(&mut self, entry: Arc<Entry>, size_bytes: usize, is_after_snapshot: bool) {
        self.bytes += size_bytes;
        self.entries.push_back((entry, size_bytes));
        if is_after_snapshot {
            self.since_snapshot += 1;
            self.since_snapshot_bytes += size_bytes;
        }
    }

    /// Appends a decided entry, which results in `metadata`. Returns the records to write.
    ///
    /// # Errors
    /// If a record would exceed the size limit.
    pub fn append(&mut self, entry: Arc<Entry>, metadata: &Metadata) -> Result<Records, FormatError> {
        debug_assert_eq!(entry.position, metadata.position, "the metadata is the result of the appended entry");
        debug_assert!(
            self.entries.back().is_none_or(|(last, _)| last.position <= entry.position),
            "positions in the journal never go back"
        );
        let bytes = record::encode(metadata.format_version, &*entry)?;
        let mut records = vec![(entry_key(entry.position), Some(bytes.clone()))];
        self.keep(entry.clone(), bytes.len(), true);
        // After a raised format version, the snapshot tells an older release that it cannot read this disk.
        let is_raised = matches!(entry.change, Change::FormatVersion(_));
        let is_due = self.since_snapshot >= SNAPSHOT_EVERY || self.since_snapshot_bytes >= SNAPSHOT_EVERY_BYTES;
        if is_due || is_raised {
            records.push(self.snapshot(metadata)?);
        }
        // Entries after the snapshot are always kept; the snapshot thresholds limit their size.
        while self.entries.len() > self.since_snapshot.max(1)
            && (self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX)
        {
            let (oldest, size_bytes) = self.entries.pop_front().expect("the journal has more than one entry");
            self.bytes -= size_bytes;
            records.push((entry_key(oldest.position), None));
        }
        debug_assert!(self.entries.len() >= self.since_snapshot, "all entries after the snapshot are kept");
        debug_assert_eq!(
            self.bytes,
            self.entries.iter().map(|(_, size)| size).sum::<usize>(),
            "every entry is counted once"
        );
        Ok(records)
    }

    /// Replaces all entries by a metadata snapshot. Returns the records to write.
    ///
    /// # Errors
    /// If the record would exceed the size limit.
    pub fn restart(&mut self, metadata: &Metadata) -> Result<Records, FormatError> {
        let gone = std::mem::take(&mut self.entries);
        self.bytes = 0;
        let mut records: Records = gone.iter().map(|(entry, _)| (entry_key(entry.position), None)).collect();
        records.push(self.snapshot(metadata)?);
        Ok(records)
    }

    fn snapshot(&mut self, metadata: &Metadata) -> Result<(Vec<u8>, Option<Vec<u8>>), FormatError> {
        self.since_snapshot = 0;
        self.since_snapshot_bytes = 0;
        Ok((SNAPSHOT_KEY.to_vec(), Some(record::encode(metadata.format_version, metadata)?)))
    }

    /// The entries after the position `have`, oldest first; `None` if some are not kept any more. Also `None` if there
    /// is a recovery among them: the other node then has to compare a snapshot with its own log.
    pub fn after(&self, have: LogPosition) -> Option<Vec<Entry>> {
        let missing: Vec<Entry> = self.entries().filter(|e| e.position > have).map(|e| (**e).clone()).collect();
        let is_gapless = missing.first().is_some_and(|first| first.position == have.next());
        let is_plain = missing.iter().all(|entry| !matches!(entry.change, Change::Recovered { .. }));
        (is_gapless && is_plain).then_some(missing)
    }
}

/// The records that mark this node's promises as complete again.
pub fn remembers() -> Records {
    vec![(FORGETFUL_KEY.to_vec(), None)]
}

/// The record of a promise or acceptance. `format` is the log's present format version.
///
/// # Errors
/// If the record would exceed the size limit.
pub fn acceptance(
    format: FormatVersion,
    position: LogPosition,
    acceptance: &Acceptance<Entry>,
) -> Result<Records, FormatError> {
    let accepted = acceptance.accepted.as_ref().map(|(_, entry)| entry.change.format_version(format));
    let record = record::encode(accepted.unwrap_or(format), &(position, acceptance))?;
    Ok(vec![(ACCEPTANCE_KEY.to_vec(), Some(record))])
}
