//! Opens the checkpoints of a snapshot, one per node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_cluster::Metadata;
use starling_ring::HostId;
use starling_storage::engine::Engine;
use starling_storage::store::{Store, StoreSettings};

use super::schema::Selection;
use crate::server::identity;

/// A RocksDB file that every checkpoint contains. It identifies a directory as a checkpoint.
const MARKER_FILE: &str = "CURRENT";

/// The checkpoints of a snapshot that are available for a restore.
pub(super) struct Checkpoints {
    pub stores: Vec<Store>,
    /// Schema and members as of the snapshot.
    pub metadata: Metadata,
    hosts: BTreeSet<HostId>,
}

impl Checkpoints {
    /// Opens `directory` if it is a checkpoint, or else all checkpoints in its subdirectories. Uses the encryption keys
    /// of the node's engine.
    pub fn open(directory: &Path, engine: &dyn Engine) -> Result<Checkpoints, String> {
        let (mut stores, mut hosts, mut newest) = (Vec::new(), BTreeSet::new(), None::<Metadata>);
        let mut only = None;
        for directory in checkpoint_directories(directory)? {
            let store = open_checkpoint(&directory, engine)?;
            store.set_tables(&[], 0);
            let (host, metadata) =
                identity::look(&store).map_err(|error| format!("{}: {error:#}", directory.display()))?;
            if newest.as_ref().is_some_and(|newest| newest.cluster_id != metadata.cluster_id) {
                return Err(format!("{} is from a different cluster than the other checkpoints", directory.display()));
            }
            if newest.as_ref().is_none_or(|newest| newest.position < metadata.position) {
                newest = Some(metadata);
            }
            hosts.insert(host);
            only = only.or(store.checkpoint_tables().map_err(|error| error.to_string())?);
            stores.push(store);
        }
        let mut metadata = newest.ok_or_else(|| {
            format!(
                "no snapshot in {}: expected a copy of one node's directory snapshots/NAME, or a directory with one \
                 such copy per node",
                directory.display()
            )
        })?;
        for store in &stores {
            let tables: Vec<_> = metadata.schema.tables().map(|table| table.table).collect();
            store.set_tables(&tables, metadata.schema.next_table_id);
        }
        if let Some(only) = only {
            for keyspace in metadata.schema.keyspaces.values_mut() {
                Arc::make_mut(keyspace).tables.retain(|_, table| only.contains(&table.table.id));
            }
        }
        Ok(Checkpoints { stores, metadata, hosts })
    }

    /// The members whose checkpoints are missing.
    pub fn missing(&self) -> Vec<HostId> {
        let members = self.metadata.members.iter().map(|member| member.host_id);
        members.filter(|host| !self.hosts.contains(host)).collect()
    }

    /// Whether acknowledged writes could be lost: true if, for any token range, the checkpoints of half or more of the
    /// replicas are missing.
    pub fn may_lack_acknowledged_writes(&self, selection: &Selection) -> bool {
        let Ok(topology) = self.metadata.topology() else { return true };
        selection.keyspaces().any(|keyspace| {
            let ranges = self.metadata.range_replicas(&topology, &keyspace.name, &keyspace.replication);
            let is_here = |index: &&u16| topology.member(**index).is_some_and(|m| self.hosts.contains(&m.host_id));
            ranges.read.ranges().any(|(.., replicas)| 2 * replicas.iter().filter(is_here).count() <= replicas.len())
        })
    }
}

fn checkpoint_directories(directory: &Path) -> Result<Vec<PathBuf>, String> {
    if directory.join(MARKER_FILE).is_file() {
        return Ok(vec![directory.to_owned()]);
    }
    let entries = std::fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut found: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    found.retain(|path| path.join(MARKER_FILE).is_file());
    found.sort_unstable();
    Ok(found)
}

fn open_checkpoint(directory: &Path, engine: &dyn Engine) -> Result<Store, String> {
    let engine = engine.open_copy(directory).map_err(|error| error.to_string())?;
    let settings = StoreSettings { is_read_only: true, ..StoreSettings::default() };
    Store::open(engine, settings).map_err(|error| format!("{}: {error}", directory.display()))
}
