//! Turns the table options `compression` and `compaction` into the options of the store.

use starling_cql_lite::types::CqlType;
use starling_model::table_options::StorageOptions;

use super::{Table, TableRole};

/// Cassandra's defaults. DESCRIBE shows this chunk length for every table, so it counts as no wish.
const DEFAULT_CHUNK_KIB: i64 = 16;
const DEFAULT_ZSTANDARD_LEVEL: i64 = 3;
/// The files of a window cost about as much as purging so many bytes row by row. `min_sstable_size` can lower it.
const WINDOW_BYTES_MIN: u32 = 256 << 10;

impl Table {
    /// How the table is stored, from format version 8 on.
    #[doc(hidden)]
    pub fn storage_options(&self) -> StorageOptions {
        let mut stored = StorageOptions::default();
        if self.role() == TableRole::User {
            (stored.grace_s, stored.window_s) = (Some(self.tombstone_grace_s()), self.window_s());
            let given = self.sub_option("compaction", "min_sstable_size").and_then(|size| size.trim().parse().ok());
            stored.window_bytes_min = given.unwrap_or(u32::MAX).min(WINDOW_BYTES_MIN);
        } else if self.role() != TableRole::ViewEntries {
            return stored;
        }
        let given = |key: &str| self.sub_option("compression", key);
        let number = |key: &str| given(key)?.trim().parse::<i64>().ok();
        let class = given("class").unwrap_or_default();
        let is_strong = class.ends_with("ZstdCompressor") || class.ends_with("DeflateCompressor");
        stored.blocks.has_clustering = self.has_clustering();
        stored.blocks.is_uncompressed =
            given("enabled").as_deref() == Some("false") || class.ends_with("NoopCompressor");
        stored.blocks.zstandard_level =
            is_strong.then(|| number("compression_level").unwrap_or(DEFAULT_ZSTANDARD_LEVEL).clamp(-100, 22) as i8);
        stored.blocks.chunk_kib = number("chunk_length_in_kb")
            .filter(|kib| *kib != DEFAULT_CHUNK_KIB)
            .map(|kib| kib.clamp(1, u16::MAX.into()) as u16);
        stored
    }

    /// Whether the table has the compaction strategy of time series.
    #[doc(hidden)]
    pub fn asks_for_windows(&self) -> bool {
        self.sub_option("compaction", "class").is_some_and(|class| class.ends_with("TimeWindowCompactionStrategy"))
    }

    /// The wanted length of a time window in seconds, if the table can have windows.
    pub(super) fn window_s(&self) -> Option<u32> {
        use CqlType::{BigInt, Date, Int, TimeUuid, Timestamp, Uuid};
        let given = |key: &str| self.sub_option("compaction", key);
        self.clustering()
            .first()
            .filter(|_| self.asks_for_windows())
            .filter(|first| matches!(first.cql_type, Timestamp | TimeUuid | Uuid | Date | BigInt | Int))?;
        let unit_s: u32 = match given("compaction_window_unit").as_deref() {
            Some("MINUTES") => 60,
            Some("HOURS") => 3_600,
            _ => 86_400,
        };
        Some(unit_s.saturating_mul(
            given("compaction_window_size").and_then(|size| size.trim().parse().ok()).unwrap_or(1).max(1),
        ))
    }

    /// An entry of an option that differs from its default.
    fn sub_option(&self, name: &str, key: &str) -> Option<String> {
        self.options.texts.get(name)?;
        self.options.text_value(name).as_map(name).ok()?.get(key).cloned()
    }
}
