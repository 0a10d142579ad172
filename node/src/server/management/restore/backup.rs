//! A snapshot's checkpoints as a restore sees them: which are intact, and whether those are enough.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use starling_assembly::restore::Selection;
use starling_cluster::Metadata;
use starling_ring::HostId;
use starling_storage::model::TableId;
use starling_storage::store::Store;

use super::progress::Tracker;
use super::reader::{Checkpoint, Failure, Reader, Wanted};
use crate::server::management::snapshots::wait_until_sealed;
use crate::server::platform::archive::checkpoint::Contents;
use crate::server::platform::archive::coverage;
use crate::server::platform::archive::manifest::{MANIFEST_FILE, SnapshotId};
use crate::server::platform::archive::source::Source;
use crate::server::platform::world::World;

/// The checkpoints of one snapshot.
pub(super) struct Backup {
    reader: Reader,
    /// The checkpoints in which no damage was found so far.
    intact: Vec<(Checkpoint, Contents)>,
    /// What is wrong with each of the other checkpoints.
    pub damage: Vec<String>,
    /// Schema and members as of the snapshot. The schema has only the tables that the snapshot contains.
    pub metadata: Metadata,
}

impl Backup {
    /// Reads the manifests and the metadata of all checkpoints. With [`Wanted::Everything`] it verifies every file, and
    /// keeps no download. Files are downloaded into `staging`.
    pub async fn open(
        source: Source,
        staging: PathBuf,
        world: Arc<World>,
        tracker: Tracker,
        wanted: &Wanted,
        is_forced: bool,
    ) -> Result<Backup, String> {
        if let Source::Cluster { node, snapshot, .. } = &source {
            wait_until_sealed(node, &world, snapshot).await;
        }
        let reader = Reader { source, staging, world, tracker, is_forced };
        let (checkpoints, mut damage) = reader.list().await?;
        check_manifests_agree(&checkpoints)?;
        let mut intact = Vec::new();
        for mut checkpoint in checkpoints {
            let loaded = reader.load(&mut checkpoint, wanted).await.map(|(_, contents)| contents);
            if matches!(wanted, Wanted::Everything) {
                reader.delete_downloads().await;
            }
            match loaded {
                Ok(contents) => intact.push((checkpoint, contents)),
                Err(Failure::Damaged(what)) => damage.push(what),
                Err(Failure::Interrupted(error)) => return Err(error),
            }
        }
        let Some(newest) = intact.iter().max_by_key(|(_, contents)| contents.metadata.position) else {
            return Err(match damage.is_empty() {
                true => format!(
                    "no snapshot in {}: expected a copy of one node's directory snapshots/NAME, or a directory with one \
                     such copy per node",
                    reader.source.place()
                ),
                false => format!("the snapshot has no intact checkpoint: {}", damage.join("; ")),
            });
        };
        check_logs_agree(&intact, newest)?;
        let mut metadata = newest.1.metadata.clone();
        let only: Vec<&Vec<TableId>> = intact.iter().filter_map(|(_, contents)| contents.only.as_ref()).collect();
        for keyspace in metadata.schema.keyspaces.values_mut().filter(|_| !only.is_empty()) {
            Arc::make_mut(keyspace).tables.retain(|_, table| only.iter().any(|only| only.contains(&table.table.id)));
        }
        metadata.schema.keyspaces.retain(|_, keyspace| only.is_empty() || !keyspace.tables.is_empty());
        Ok(Backup { reader, intact, damage, metadata })
    }

    /// Fetches and verifies the files that these tables need, and opens the checkpoints that are still intact.
    pub async fn load(&mut self, tables: Vec<TableId>) -> Result<Vec<Store>, String> {
        let wanted = Wanted::Tables(tables);
        self.reader.check_space(self.intact.iter().map(|(checkpoint, _)| checkpoint), &wanted)?;
        let keyspaces = self.metadata.schema.keyspaces.values();
        let current: Vec<_> = keyspaces.flat_map(|keyspace| keyspace.stored_tables()).collect();
        let mut stores = Vec::new();
        for (mut checkpoint, contents) in std::mem::take(&mut self.intact) {
            match self.reader.load(&mut checkpoint, &wanted).await {
                Ok((store, _)) => {
                    store.set_tables(&current, self.metadata.schema.next_table_id);
                    stores.push(store);
                    self.intact.push((checkpoint, contents));
                }
                Err(Failure::Damaged(what)) => self.damage.push(what),
                Err(Failure::Interrupted(error)) => return Err(error),
            }
        }
        match stores.is_empty() {
            true => Err(format!("the snapshot has no intact checkpoint: {}", self.damage.join("; "))),
            false => Ok(stores),
        }
    }

    /// Checks that the intact checkpoints contain every write to the selected tables that a quorum had acknowledged.
    pub fn check_coverage(&self, selection: &Selection) -> Result<(), String> {
        self.check_coverage_by(selection, self.intact.iter().map(|(_, contents)| contents))
    }

    /// The earliest stamp for which enough checkpoints have no later write, given the latest write of each. If no checkpoints are
    /// enough, as with `--force`, it is the stamp from which on all are used.
    pub fn earliest_restorable(&self, selection: &Selection, latest_writes: &[u64]) -> u64 {
        let up_to = |stamp: u64| {
            self.intact.iter().zip(latest_writes).filter(move |(_, latest)| **latest <= stamp).map(|(one, _)| &one.1)
        };
        let enough =
            latest_writes.iter().filter(|stamp| self.check_coverage_by(selection, up_to(**stamp)).is_ok()).min();
        enough.or(latest_writes.iter().max()).copied().unwrap_or(0)
    }

    /// Keeps only the checkpoints whose flag is set.
    pub fn skip_later_checkpoints(&mut self, is_kept: &[bool]) {
        let mut flags = is_kept.iter();
        self.intact.retain(|_| flags.next() != Some(&false));
    }

    fn check_coverage_by<'a>(
        &self,
        selection: &Selection,
        checkpoints: impl Iterator<Item = &'a Contents>,
    ) -> Result<(), String> {
        let mut held = BTreeMap::new();
        for contents in checkpoints {
            let mut ranges = contents.ranges.clone();
            let lacks = |id: TableId| contents.only.as_ref().is_some_and(|only| !only.contains(&id));
            for keyspace in selection.keyspaces().filter(|one| one.tables.values().any(|table| lacks(table.table.id))) {
                ranges.remove(&keyspace.name);
            }
            held.insert(contents.host, ranges);
        }
        coverage::check(&self.metadata, selection.keyspaces(), &held)
            .map_err(|gap| self.damage.iter().chain([&gap]).cloned().collect::<Vec<_>>().join("; "))
    }

    /// The members that have no intact checkpoint.
    pub fn missing(&self) -> Vec<HostId> {
        let present: BTreeSet<HostId> = self.intact.iter().map(|(_, contents)| contents.host).collect();
        self.metadata.members.iter().map(|member| member.host_id).filter(|host| !present.contains(host)).collect()
    }

    /// The snapshot's identity; `None` if an earlier release has written all checkpoints.
    pub fn id(&self) -> Option<&SnapshotId> {
        self.intact.iter().find_map(|(checkpoint, _)| checkpoint.snapshot())
    }

    /// Whether the snapshot has only some tables, and therefore no roles.
    pub fn is_partial(&self) -> bool {
        self.intact.iter().any(|(_, contents)| contents.only.is_some())
    }

    /// Whether the snapshot was not limited to other tables.
    pub fn has_table(&self, id: TableId) -> bool {
        self.intact.iter().all(|(_, contents)| contents.only.as_ref().is_none_or(|only| only.contains(&id)))
    }

    pub fn checkpoints(&self) -> usize {
        self.intact.len()
    }

    /// Warnings for the operator about checkpoints that are missing or could not be verified completely.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (checkpoint, _) in self.intact.iter().filter(|(checkpoint, _)| checkpoint.snapshot().is_none()) {
            let origin = if checkpoint.is_last_copy() { "is a last copy" } else { "was written by an earlier release" };
            let checked = if checkpoint.manifest.is_some() { "the sizes of its files and " } else { "" };
            notes.push(format!(
                "{} {origin} and has no checksums: only {checked}the storage engine's own checksums were verified.",
                checkpoint.label
            ));
        }
        let missing: Vec<String> =
            self.missing().into_iter().map(|host| coverage::describe(&self.metadata, host)).collect();
        if !missing.is_empty() {
            notes.push(format!(
                "The snapshot has no intact checkpoint of {}. A write that only these nodes had, such as one at \
                 consistency level ONE, is not in the other checkpoints.",
                missing.join(", ")
            ));
        }
        notes
    }
}

fn mixed(one: &str, other: &str) -> String {
    format!("the backup mixes different snapshots: {one}, but {other}. Remove the directory that does not belong there")
}

fn check_manifests_agree(checkpoints: &[Checkpoint]) -> Result<(), String> {
    let mut named = checkpoints.iter().filter_map(|checkpoint| Some((&checkpoint.label, checkpoint.snapshot()?)));
    let describe = |(label, id): (&String, &SnapshotId)| format!("{label}/{MANIFEST_FILE} belongs to {id}");
    let Some(first) = named.next() else { return Ok(()) };
    named.find(|other| other.1 != first.1).map_or(Ok(()), |other| Err(mixed(&describe(first), &describe(other))))
}

/// Compares the checkpoints by their epoch logs. This matters for checkpoints of earlier releases, which do not name their
/// snapshot.
fn check_logs_agree(all: &[(Checkpoint, Contents)], (newest, latest): &(Checkpoint, Contents)) -> Result<(), String> {
    for (checkpoint, contents) in all {
        if contents.metadata.cluster_id != latest.metadata.cluster_id {
            return Err(format!("{} is from a different cluster than {}", checkpoint.label, newest.label));
        }
        let is_earlier = match checkpoint.snapshot() {
            Some(id) => id.position <= latest.metadata.position,
            None => latest.may_have_snapshot_after(contents.metadata.position),
        };
        if is_earlier {
            let at =
                |label: &str, contents: &Contents| format!("{label} is from log entry {}", contents.metadata.position);
            return Err(mixed(&at(&checkpoint.label, contents), &at(&newest.label, latest)));
        }
    }
    Ok(())
}
