//! The options of a table that decide how its rows are stored. A store gets none before format version 8.

/// How a table is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageOptions {
    pub blocks: BlockOptions,
    /// The table's `gc_grace_seconds`, if its expired cells go as soon as they are [settled](crate::expiry).
    pub grace_s: Option<u32>,
    /// The wanted length of a time window in seconds, if the first clustering column is a time. It needs `grace_s`.
    pub window_s: Option<u32>,
    /// Windows are made longer until each gets so many bytes. If that is not enough, the table gets no windows.
    #[doc(hidden)]
    pub window_bytes_min: u32,
}

/// How a table's rows are put into the blocks of data files. The default is the way of format version 7.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockOptions {
    /// Whether a partition can have many rows.
    pub has_clustering: bool,
    pub is_uncompressed: bool,
    /// Compress all blocks with Zstandard at this level.
    pub zstandard_level: Option<i8>,
    /// The size of the blocks of wide partitions, and of all blocks with Zstandard.
    pub chunk_kib: Option<u16>,
}

impl BlockOptions {
    pub fn to_bytes(self) -> Vec<u8> {
        let head = [self.has_clustering.into(), self.is_uncompressed.into()];
        let level = self.zstandard_level.map(i8::cast_unsigned);
        head.into_iter().chain(self.chunk_kib.unwrap_or(0).to_be_bytes()).chain(level).collect()
    }
}
