//! The parts of a snapshot, each the checkpoint of one node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_cluster::Metadata;
use starling_ring::HostId;
use starling_storage::engine::Engine;
use starling_storage::store::{Store, StoreSettings};

use super::schema::Wanted;
use crate::server::identity;

/// File that each part has.
const MARK: &str = "CURRENT";

/// The parts of a snapshot that are there.
pub(super) struct Parts {
    pub stores: Vec<Store>,
    /// Schema and members as of the snapshot.
    pub metadata: Metadata,
    hosts: BTreeSet<HostId>,
}

impl Parts {
    /// Opens a part, or all parts in the subfolders of a folder, with the keys of the node's engine.
    pub fn open(folder: &Path, engine: &dyn Engine) -> Result<Parts, String> {
        let (mut stores, mut hosts, mut newest) = (Vec::new(), BTreeSet::new(), None::<Metadata>);
        let mut only = None;
        for folder in folders(folder)? {
            let store = open_part(&folder, engine)?;
            store.set_tables(&[], 0);
            let (host, metadata) =
                identity::look(&store).map_err(|error| format!("{}: {error:#}", folder.display()))?;
            if newest.as_ref().is_some_and(|newest| newest.cluster_id != metadata.cluster_id) {
                return Err(format!("{} is of another cluster than the parts beside it", folder.display()));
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
                "no snapshot in {}: it has to be the copy of a node's folder snapshots/NAME, or a folder with one such copy for \
                 each node",
                folder.display()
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
        Ok(Parts { stores, metadata, hosts })
    }

    /// The members whose parts are not there.
    pub fn missing(&self) -> Vec<HostId> {
        let members = self.metadata.members.iter().map(|member| member.host_id);
        members.filter(|host| !self.hosts.contains(host)).collect()
    }

    /// Whether for some range the parts of half of the replicas or more are missing.
    pub fn may_lack_acknowledged(&self, wanted: &Wanted) -> bool {
        let Ok(topology) = self.metadata.topology() else { return true };
        wanted.keyspaces().any(|keyspace| {
            let ranges = self.metadata.range_replicas(&topology, &keyspace.name, &keyspace.replication);
            let is_here = |index: &&u16| topology.member(**index).is_some_and(|m| self.hosts.contains(&m.host_id));
            ranges.read.ranges().any(|(.., replicas)| 2 * replicas.iter().filter(is_here).count() <= replicas.len())
        })
    }
}

fn folders(folder: &Path) -> Result<Vec<PathBuf>, String> {
    if folder.join(MARK).is_file() {
        return Ok(vec![folder.to_owned()]);
    }
    let entries = std::fs::read_dir(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let mut found: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    found.retain(|path| path.join(MARK).is_file());
    found.sort_unstable();
    Ok(found)
}

fn open_part(folder: &Path, engine: &dyn Engine) -> Result<Store, String> {
    let engine = engine.open_copy(folder).map_err(|error| error.to_string())?;
    let settings = StoreSettings { is_read_only: true, ..StoreSettings::default() };
    Store::open(engine, settings).map_err(|error| format!("{}: {error}", folder.display()))
}
