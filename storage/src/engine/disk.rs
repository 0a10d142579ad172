//! The free disk space that an engine needs, and the limit on its disk use.

/// The file system that holds an engine's files. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its total size.
    pub size_bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
}

/// The free space that an engine needs to keep working, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskNeeds {
    /// Size of the data that is only in memtables and in the log. A flush writes it to files, and so does the recovery
    /// at the next start.
    pub unflushed_bytes: u64,
    /// Size of the largest memtable once it is full.
    pub memtable_bytes: u64,
    /// Space that the engine needs to accept more writes: for flushes, a new log and the largest compaction.
    pub working_bytes: u64,
    /// A write has failed for lack of space, and the engine has not recovered yet.
    pub is_out_of_space: bool,
}

/// How much of the disk an engine may use now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskLimit {
    /// Free space in bytes, including space that the owner has reserved and can release at once.
    pub free_bytes: u64,
    /// The part of `free_bytes` that compactions must not use.
    pub kept_bytes: u64,
    /// Size of the new data that still fits, in bytes. With 0 the engine refuses streamed data and large batches of rows
    /// and hints; it still accepts deletions and metadata.
    pub spare_bytes: u64,
}

/// The outcome of one step of a range's compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// The whole range is compacted.
    All,
    /// The keys before this key are compacted.
    UpTo(Vec<u8>),
    /// The compaction did not run, usually for lack of space. It can be tried again.
    Postponed,
}
