//! The changes of a captured table that its log may lack.
//!
//! The schema has the last changes of the definition, and the last truncations. After a DROP, the last writes stay in the outboxes
//! of the automatic snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_catalog::schema::{ChangeStream, Schema, Table};
use starling_cluster::Metadata;
use starling_storage::changes::EntryId;
use starling_storage::changes::block::Head;
use starling_storage::changes::pull::Listed;
use starling_storage::model::TableId;
use starling_storage::store::Store;

use super::definition::decode;
use crate::replica::epoch_log::definitions::replaced_since;

pub(super) struct Unpublished {
    /// The metadata at the end of the log, and the table and its stream in that metadata.
    metadata: Arc<Metadata>,
    pub table: Arc<Table>,
    pub stream: ChangeStream,
    /// The stamp of the DROP, if the table was dropped.
    dropped_at: Option<u64>,
    /// The checkpoints of the DROP's automatic snapshot. They cover a majority of each range's replicas.
    checkpoints: Arc<[Store]>,
}

impl Unpublished {
    pub fn new(metadata: Arc<Metadata>, stream: TableId) -> Option<Self> {
        let is_captured = |table: &&Arc<Table>| table.stream.as_ref().is_some_and(|own| own.id() == stream);
        let table = metadata.schema.tables().find(is_captured)?.clone();
        Some(Unpublished {
            stream: table.stream.clone()?,
            table,
            metadata,
            dropped_at: None,
            checkpoints: Arc::new([]),
        })
    }

    pub fn dropped(self, stamp: u64, checkpoints: Arc<[Store]>) -> Self {
        Unpublished { dropped_at: Some(stamp), checkpoints, ..self }
    }

    /// The known definitions of the table, in any order.
    pub fn definitions(&self) -> impl Iterator<Item = Result<Schema, String>> {
        let replaced = self.checkpoints.iter().flat_map(|checkpoint| replaced_since(checkpoint, &self.stream, 0));
        replaced.map(|(_, encoded)| decode(&encoded)).chain([Ok(self.metadata.schema.only(&self.table))])
    }

    /// The stamp of the DROP, if a shard's log and outboxes together have each write that a quorum had acknowledged.
    pub fn complete_until(&self, shard: u16, head: &Head) -> Result<Option<u64>, String> {
        if head.mark == 0 && self.stream.created_in_epoch.is_none() {
            return Ok(None);
        }
        if self.checkpoints.len() >= self.metadata.admitted().count() {
            return Ok(self.dropped_at);
        }
        // A former replica keeps its outbox, so a majority of the present replicas is enough only if no range has moved.
        let drained_epoch = head.drained.map(|drained| drained.epoch).or(self.stream.created_in_epoch);
        let moved_epoch = self.metadata.ownership.get(&self.table.keyspace).map(|ranges| ranges.last_change().epoch);
        let has_barrier = self.visit(shard, &mut |_| false)?;
        Ok(self.dropped_at.filter(|_| drained_epoch >= moved_epoch && !has_barrier))
    }

    /// The ids of the mutations up to a stamp in a shard's outboxes. The log may have some of these mutations too.
    pub fn mutation_ids(&self, shard: u16, until: u64) -> Result<BTreeSet<EntryId>, String> {
        let mut ids = BTreeSet::new();
        self.visit(shard, &mut |entry| {
            ids.extend((entry.kind.is_mutation() && entry.id.stamp <= until).then_some(entry.id));
            entry.id.stamp <= until
        })?;
        Ok(ids)
    }

    /// Calls `write` once with the encoded mutation of each id.
    pub fn replay(
        &self,
        shard: u16,
        mut ids: BTreeSet<EntryId>,
        write: &mut dyn FnMut(&bytes::Bytes) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut written = Ok(());
        self.visit(shard, &mut |entry| {
            if written.is_ok() && ids.remove(&entry.id) {
                written = write(&entry.content.unwrap_or_default());
            }
            written.is_ok() && !ids.is_empty()
        })?;
        written
    }

    /// Visits a shard in each checkpoint while the visitor returns true. Returns whether a node may have lost entries.
    fn visit(&self, shard: u16, visit: &mut dyn FnMut(Listed) -> bool) -> Result<bool, String> {
        self.checkpoints.iter().try_fold(false, |has_barrier, checkpoint| {
            let visited = checkpoint.outboxes().visit_stored(self.stream.id(), shard, visit);
            Ok(visited.map_err(|error| format!("the last changes before the DROP cannot be read: {error}"))?
                || has_barrier)
        })
    }
}
