//! A snapshot's checkpoints as a restore sees them: which are intact, and whether those are enough.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use starling_assembly::restore::locked_parts::Locks;
use starling_assembly::restore::logged_parts::{self, Found, LoggedParts};
use starling_assembly::restore::{Selection, TableChoice};
use starling_assembly::stored_stamp;
use starling_cluster::Metadata;
use starling_ring::HostId;
use starling_storage::model::TableId;
use starling_storage::store::Store;

use super::fetcher::{Failure, Fetcher};
use super::missing_keys;
use super::reader::{Checkpoint, Reader, Wanted, scan};
use crate::server::management::snapshots::wait_until_sealed;
use crate::server::platform::archive::checkpoint::Contents;
use crate::server::platform::archive::manifest::{MANIFEST_FILE, SnapshotId};
use crate::server::platform::archive::source::Source;
use crate::server::platform::archive::{coverage, on_thread};

/// The checkpoints of one snapshot.
pub(super) struct Backup {
    pub reader: Arc<Reader>,
    /// The checkpoints in which no damage was found so far.
    intact: Vec<(Checkpoint, Contents)>,
    /// By the number of its checkpoint: the latest timestamp that a node has stored, and its unfinished batches.
    stamps: BTreeMap<usize, u64>,
    batches: BTreeMap<usize, Found>,
    /// What is wrong with each of the other checkpoints.
    pub damage: Vec<String>,
    /// Schema and members as of the snapshot. The schema has only the tables that the snapshot contains.
    pub metadata: Metadata,
}

impl Backup {
    /// Reads the manifests and the metadata of all checkpoints, and the batches of the chosen tables. Without a choice it verifies every file, and
    /// keeps no download.
    pub async fn open(source: Source, reader: Arc<Reader>, choice: Option<TableChoice>) -> Result<Backup, String> {
        if let Source::Cluster { node, snapshot, .. } = &source {
            wait_until_sealed(node, &reader.world, snapshot).await;
        }
        let fetcher = Arc::new(Fetcher::new(source, reader.tracker.clone()));
        let (checkpoints, mut damage) = reader.list(&fetcher).await?;
        check_manifests_agree(&checkpoints)?;
        let (mut intact, mut stamps, mut batches) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for checkpoint in checkpoints {
            let inspected = inspect(&reader, &checkpoint, choice.clone()).await;
            if choice.is_none() {
                reader.delete_downloads().await;
            }
            match inspected {
                Ok((contents, stamp, mut found)) => {
                    // The two copies of a batch share their memory.
                    for (key, part) in &mut found {
                        batches
                            .values()
                            .find_map(|earlier: &Found| earlier.get(key))
                            .inspect(|same| part.clone_from(same));
                    }
                    stamps.insert(checkpoint.number, stamp);
                    batches.insert(checkpoint.number, found);
                    intact.push((checkpoint, contents));
                }
                Err(Failure::Damaged(what)) => damage.push(what),
                Err(Failure::Interrupted(error)) => return Err(error),
            }
        }
        let Some(newest) = intact.iter().max_by_key(|(_, contents)| contents.metadata.position) else {
            return Err(match damage.is_empty() {
                true => no_snapshot(&fetcher.source).await,
                false => no_intact_checkpoint(&reader, &damage),
            });
        };
        check_logs_agree(&intact, newest)?;
        let mut metadata = newest.1.metadata.clone();
        let only: Vec<&Vec<TableId>> = intact.iter().filter_map(|(_, contents)| contents.only.as_ref()).collect();
        for keyspace in metadata.schema.keyspaces.values_mut().filter(|_| !only.is_empty()) {
            Arc::make_mut(keyspace).tables.retain(|_, table| only.iter().any(|only| only.contains(&table.table.id)));
        }
        metadata.schema.keyspaces.retain(|_, keyspace| only.is_empty() || !keyspace.tables.is_empty());
        Ok(Backup { reader, intact, stamps, batches, damage, metadata })
    }

    /// Opens the checkpoints that are still intact. Unless `is_verified`, it reads these tables once.
    pub async fn load(&mut self, mut tables: Vec<TableId>, is_verified: bool) -> Result<Vec<Store>, String> {
        tables.extend(self.transaction_state(&tables));
        let scanned = Wanted::Tables(if is_verified { Vec::new() } else { tables.clone() });
        let (wanted, mut stores) = (Wanted::Tables(tables), Vec::new());
        let keyspaces = self.metadata.schema.keyspaces.values();
        let current: Vec<_> = keyspaces.flat_map(|keyspace| keyspace.stored_tables()).collect();
        for checkpoint in Vec::from_iter(self.intact().cloned()) {
            let scanned = scanned.clone();
            let read = move |store: Store, _| {
                scan(&**store.engine(), &scanned).map(|()| store).map_err(|error| error.to_string())
            };
            match open_and(&self.reader, &checkpoint, &wanted, read).await {
                Ok(store) => {
                    store.set_tables(&current, self.metadata.schema.next_table_id);
                    stores.push(store);
                }
                Err(failure) => self.skip(checkpoint.number, failure)?,
            }
        }
        Ok(stores)
    }

    /// The hidden tables with the locks and the decisions of these tables.
    fn transaction_state(&self, tables: &[TableId]) -> BTreeSet<TableId> {
        let named = self.metadata.schema.tables().filter(|table| tables.contains(&table.table.id));
        named.filter_map(|table| table.transaction_state()).flatten().map(|state| state.id).collect()
    }

    /// Adds the writes of committed transactions that were not applied yet to the batches. It reads each checkpoint for its locks, and
    /// then for the decisions of all those locks.
    pub async fn add_locked_parts(&mut self, ids: &[TableId]) -> Result<(), String> {
        let tables = Vec::from_iter(
            self.metadata
                .schema
                .tables()
                .filter(|table| table.is_transactional() && ids.contains(&table.table.id))
                .cloned(),
        );
        let (wanted, mut locks) = (Wanted::Tables(self.transaction_state(ids).into_iter().collect()), Locks::default());
        for checkpoint in Vec::from_iter(self.intact().filter(|_| !tables.is_empty()).cloned()) {
            let (tables, mut more) = (tables.clone(), locks.clone());
            let read =
                move |store: Store, _| tables.iter().try_for_each(|table| more.add(&store, table)).map(|()| more);
            match open_and(&self.reader, &checkpoint, &wanted, read).await {
                Ok(more) => locks = more,
                Err(failure) => self.skip(checkpoint.number, failure)?,
            }
        }
        for checkpoint in Vec::from_iter(self.intact().filter(|_| !locks.is_empty()).cloned()) {
            let mut more = locks.clone();
            let read = move |store: Store, _| {
                more.add_proposals(&store)?;
                more.committed_in(&store).map(|found| (found, more))
            };
            match open_and(&self.reader, &checkpoint, &wanted, read).await {
                Ok((found, more)) => {
                    self.batches.entry(checkpoint.number).or_default().extend(found);
                    locks = more;
                }
                Err(failure) => self.skip(checkpoint.number, failure)?,
            }
        }
        // These writes are needed whichever checkpoint is skipped later.
        let proposed = locks.proposed()?;
        for number in Vec::from_iter(self.intact().map(|checkpoint| checkpoint.number)) {
            self.batches.entry(number).or_default().extend(proposed.clone());
        }
        Ok(())
    }

    /// Leaves out a checkpoint that has turned out to be damaged. Fails if the restore cannot go on.
    pub fn skip(&mut self, number: usize, failure: Failure) -> Result<(), String> {
        match failure {
            Failure::Interrupted(error) => return Err(error),
            Failure::Damaged(what) => {
                self.damage.extend(self.intact.extract_if(.., |(one, _)| one.number == number).map(|_| what.clone()))
            }
        }
        match self.intact.is_empty() {
            true => Err(no_intact_checkpoint(&self.reader, &self.damage)),
            false => Ok(()),
        }
    }

    /// The error for the checkpoints that were skipped because their keys are missing, if there are any.
    pub fn missing_keys(&self) -> Option<String> {
        missing_keys::error(&self.damage, self.reader.world.key_ring.can_decrypt())
    }

    pub fn intact(&self) -> impl Iterator<Item = &Checkpoint> {
        self.intact.iter().map(|(checkpoint, _)| checkpoint)
    }

    /// The latest timestamp that the intact checkpoints record.
    pub fn stamp(&self) -> u64 {
        self.intact().map(|checkpoint| self.stamps[&checkpoint.number]).max().unwrap_or(0)
    }

    /// Takes out the batches of the intact checkpoints.
    pub fn take_batches(&mut self) -> LoggedParts {
        let mut batches = std::mem::take(&mut self.batches);
        LoggedParts::new(self.intact().filter_map(|checkpoint| batches.remove(&checkpoint.number)))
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

fn no_intact_checkpoint(reader: &Reader, damage: &[String]) -> String {
    missing_keys::error(damage, reader.world.key_ring.can_decrypt())
        .unwrap_or_else(|| format!("the snapshot has no intact checkpoint: {}", damage.join("; ")))
}

/// The error for a place without checkpoints. The operator may have named the backup location instead of a backup in it.
async fn no_snapshot(source: &Source) -> String {
    let (place, backups) = (source.place(), source.backups_within().await);
    if backups.is_empty() {
        return format!(
            "no snapshot in {place}: expected a copy of one node's directory snapshots/NAME, or a directory with one such copy \
             per node"
        );
    }
    format!(
        "no snapshot in {place}, but there are snapshots one level below.\nName one of them, such as {}",
        backups.join(" or ")
    )
}

/// Opens a checkpoint, and reads it on a thread that may wait.
async fn open_and<T: Send + 'static>(
    reader: &Reader,
    checkpoint: &Checkpoint,
    wanted: &Wanted,
    read: impl FnOnce(Store, Contents) -> Result<T, String> + Send + 'static,
) -> Result<T, Failure> {
    let (store, contents) = reader.open(checkpoint, wanted).await?;
    on_thread(move || read(store, contents))
        .await
        .map_err(Failure::Interrupted)?
        .map_err(|error| checkpoint.failure(&error))
}

async fn inspect(
    reader: &Reader,
    checkpoint: &Checkpoint,
    choice: Option<TableChoice>,
) -> Result<(Contents, u64, Found), Failure> {
    let wanted = if choice.is_some() { Wanted::Tables(Vec::new()) } else { Wanted::Everything };
    let scanned = wanted.clone();
    let read = move |store: Store, contents: Contents| {
        scan(&**store.engine(), &scanned).map_err(|error| error.to_string())?;
        // The caller reports a wrong choice.
        let selection = choice
            .and_then(|choice| Selection::of(&contents.metadata.schema, &TableChoice { into: None, ..choice }).ok());
        let tables = selection.map(|selection| selection.table_ids()).unwrap_or_default();
        Ok((contents, stored_stamp(&store), logged_parts::find(&store, &tables)?))
    };
    open_and(reader, checkpoint, &wanted, read).await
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
