//! The configuration of one node: its settings, and limits that are the same for all nodes.

use starling_settings::Settings;

/// A node's settings, and limits that users cannot set.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The settings that users make.
    pub settings: Settings,
    /// Maximum number of operations that one shard coordinates at a time; further requests are refused as OVERLOADED.
    pub operations_per_shard_max: usize,
    /// Maximum number of statements in the prepared-statement cache; clients have to prepare evicted ones again.
    pub prepared_statements_max: usize,
    /// Number of rows that anti-entropy repair hashes without a pause; with a higher number, requests wait longer for
    /// an answer.
    pub anti_entropy_rows_per_step: usize,
    /// Number of rows that the build or the verification of an index reads without a pause, and of entries that a sweep does.
    pub index_rows_per_step: usize,
    /// Maximum size of the blocks in which ranges are streamed to a new replica, in bytes.
    pub stream_part_bytes: usize,
}

impl From<Settings> for NodeConfig {
    fn from(settings: Settings) -> Self {
        NodeConfig {
            settings,
            operations_per_shard_max: 32_768,
            prepared_statements_max: 10_000,
            anti_entropy_rows_per_step: 1_024,
            index_rows_per_step: 1_024,
            stream_part_bytes: 2 << 20,
        }
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        Settings::default().into()
    }
}
