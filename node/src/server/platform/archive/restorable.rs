//! Decides from the manifests whether a restore would accept a snapshot or its backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use starling_assembly::Node;
use starling_cluster::Metadata;
use starling_cluster::snapshots::{ClusterSnapshot, tables_of};
use starling_ring::HostId;
use starling_storage::store::Store;

use super::coverage::{self, Ranges, ranges_of};
use super::manifest::SnapshotId;
use super::source::Source;
use super::{Archive, checkpoint, on_thread};

/// Interval between looks at the other nodes' uploads.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for reading the manifests of a backup.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of attempts to read them, and the pause after a failure.
const ATTEMPTS_MAX: u32 = 30;
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The metadata in this node's checkpoint in `directory`.
pub async fn metadata_in(store: &Store, directory: PathBuf) -> Result<Metadata, String> {
    let engine = store.engine().clone();
    on_thread(move || {
        Ok(checkpoint::open(engine.open_copy(&directory).map_err(|error| error.to_string())?)?.1.metadata)
    })
    .await?
}

/// Checks that the checkpoints with the ranges `held` are enough. `then` is the metadata in the snapshot.
pub fn check(then: &Metadata, snapshot: &ClusterSnapshot, held: &BTreeMap<HostId, Ranges>) -> Result<(), String> {
    let named = tables_of(&then.schema, &snapshot.of);
    let tables = then.schema.tables().filter(|table| snapshot.of.is_empty() || named.contains(&table.table.id));
    let keyspaces: BTreeSet<&str> = tables.map(|table| table.keyspace.as_str()).collect();
    let keyspaces =
        then.schema.keyspaces.values().filter(|one| !one.is_virtual && keyspaces.contains(one.name.as_str()));
    coverage::check(then, keyspaces.map(Arc::as_ref), held)
}

/// The ranges of the complete checkpoints in `source`.
pub async fn held_in(source: &Source, metadata: &Metadata, id: SnapshotId) -> Result<BTreeMap<HostId, Ranges>, String> {
    let mut held = BTreeMap::new();
    for name in source.list().await? {
        let Some(manifest) = source.manifest(&name).await?? else { continue };
        match (manifest.origin, name.parse().map(HostId)) {
            (Some(origin), _) if origin.snapshot == id => _ = held.insert(origin.host_id, origin.ranges),
            (Some(origin), _) => return Err(format!("{} belongs to {}", source.label(&name), origin.snapshot)),
            // A node of an earlier release has uploaded this checkpoint.
            (None, Ok(host)) => _ = held.insert(host, ranges_of(metadata, host)?),
            (None, Err(_)) => {}
        }
    }
    Ok(held)
}

/// Waits until the backup at `place` could be restored, and returns true. Returns false if the snapshot is dropped before that.
///
/// # Errors
/// If the manifests cannot be read.
pub async fn wait_for_backup(
    node: &Node,
    then: &Metadata,
    snapshot: &ClusterSnapshot,
    place: &str,
) -> Result<bool, String> {
    let mut announced = BTreeMap::new();
    loop {
        let stored = node.cluster_state().and_then(|cluster| {
            Some(cluster.metadata.snapshots.iter().find(|kept| kept.position == snapshot.position)?.stored.clone())
        });
        let known = announced.len();
        for host in stored.iter().flatten() {
            if !announced.contains_key(host) {
                announced.insert(*host, ranges_of(then, *host)?);
            }
        }
        // `snapshot --drop` may drop the snapshot before this node has seen the last uploads.
        if stored.is_none() || announced.len() > known && check(then, snapshot, &announced).is_ok() {
            let is_restorable = check(then, snapshot, &held_at(place, then, snapshot).await?).is_ok();
            if is_restorable || stored.is_none() {
                return Ok(is_restorable);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn held_at(place: &str, then: &Metadata, snapshot: &ClusterSnapshot) -> Result<BTreeMap<HostId, Ranges>, String> {
    let (source, mut attempts) = (Source::Archive(Archive::open(place)?), 1..ATTEMPTS_MAX);
    loop {
        let read = tokio::time::timeout(READ_TIMEOUT, held_in(&source, then, SnapshotId::of(then, snapshot))).await;
        match read.unwrap_or_else(|_| Err(format!("{place} does not respond"))) {
            Err(_) if attempts.next().is_some() => tokio::time::sleep(RETRY_PAUSE).await,
            held => return held,
        }
    }
}
