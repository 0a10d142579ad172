//! A checkpoint that is open for reading, with the cluster metadata that it contains.

use std::sync::Arc;

use starling_assembly::LOST_TAIL_KEY;
use starling_cluster::{Change, LogPosition, Metadata, StoredLog, journal};
use starling_ring::HostId;
use starling_storage::engine::Engine;
use starling_storage::model::TableId;
use starling_storage::store::{Store, StoreError, StoreSettings};

use super::coverage::{Ranges, ranges_of};
use crate::server::machine::identity;

/// What a checkpoint says about itself.
pub struct Contents {
    pub host: HostId,
    /// Schema and members as the node knew them just before the snapshot.
    pub metadata: Metadata,
    /// The tables that the checkpoint was trimmed to; `None` if it has all tables.
    pub only: Option<Vec<TableId>>,
    /// The token ranges that the checkpoint is a complete replica of.
    pub ranges: Ranges,
    /// The last entries of the epoch log: the position of each, and whether it took a snapshot.
    entries: Vec<(LogPosition, bool)>,
}

/// Reads the contents of a checkpoint's engine.
pub fn open(engine: Arc<dyn Engine>) -> Result<(Store, Contents), String> {
    let text = |error: StoreError| error.to_string();
    // Scans need no filter of headers, and a large filter takes long to fill.
    let store = Store::open(
        engine,
        StoreSettings { is_read_only: true, header_filter_bytes: 4 << 10, ..StoreSettings::default() },
    )
    .map_err(text)?;
    let (host, metadata) = identity::look(&store).map_err(|error| format!("{error:#}"))?;
    // A node that has lost the end of its commit log may lack writes that it had acknowledged.
    let has_lost_writes = store.meta().get(LOST_TAIL_KEY).map_err(text)?.is_some();
    let ranges = if has_lost_writes { Ranges::new() } else { ranges_of(&metadata, host)? };
    let log = StoredLog::load(store.meta().scan(journal::PREFIX, None, usize::MAX).map_err(text)?);
    let log = log.map_err(|error| error.to_string())?;
    let entries = log.journal.entries().map(|entry| (entry.position, matches!(entry.change, Change::SnapshotTaken(_))));
    let only = store.checkpointer().tables().map_err(text)?;
    Ok((store, Contents { host, metadata, only, ranges, entries: entries.collect() }))
}

impl Contents {
    /// Whether a checkpoint whose log ends at `position` may belong to an earlier snapshot than this checkpoint. Only
    /// this can tell two snapshots apart if their checkpoints have no manifests.
    pub fn may_have_snapshot_after(&self, position: LogPosition) -> bool {
        if position >= self.metadata.position {
            return false;
        }
        let knows_all_entries = self.entries.first().is_some_and(|(first, _)| *first <= position.next());
        !knows_all_entries || self.entries.iter().any(|(at, is_snapshot)| *is_snapshot && *at > position)
    }
}
