//! The steps of one restore, and of one verification.

use std::path::PathBuf;
use std::sync::Arc;

use starling_assembly::restore::Selection;
use starling_assembly::{Node, stored_stamp};
use starling_catalog::schema::{Schema, Table, TableOptions};
use starling_cluster::{ChangeRequest, Metadata};
use starling_storage::store::Store;
use uuid::Uuid;

use super::backup::Backup;
use super::progress::Tracker;
use super::reader::{Wanted, delete_downloads};
use super::resume::Unfinished;
use super::until::{self, Rewind};
use super::writer::Writer;
use super::{RestoreRequest, roles};
use crate::server::platform::archive::on_thread;
use crate::server::platform::archive::source::Source;
use crate::server::platform::operations::changes::change;
use crate::server::platform::world::World;

/// Subdirectories of the data directory for the downloads of restores and of verifications.
const RESTORING_DIRECTORY: &str = "restoring";
const VERIFYING_DIRECTORY: &str = "verifying";
/// The same for the later backup from which a restore to a point in time takes the changes.
pub(super) const CHANGES_DIRECTORY: &str = "restoring-changes";

pub(super) struct Job {
    pub node: Arc<Node>,
    pub world: Arc<World>,
    pub tracker: Tracker,
    pub request: RestoreRequest,
}

impl Job {
    /// Verifies every file of a snapshot. Fails if any file is damaged, even if the other checkpoints are enough.
    pub async fn verify(self, source: Source) -> Result<(), String> {
        let staging = self.world.disk.folder().join(VERIFYING_DIRECTORY);
        let backup =
            Backup::open(source, staging, self.world.clone(), self.tracker.clone(), &Wanted::Everything, false);
        let backup = backup.await?;
        let selection = Selection::of(&backup.metadata.schema, &self.request.table_choice())?;
        self.tracker.update(|progress| {
            (progress.checkpoints, progress.tables) = (backup.checkpoints(), selection.table_ids().len());
            progress.notes = backup.notes();
        });
        backup.check_coverage(&selection).map_err(|error| format!("{error}. A restore would refuse this snapshot"))?;
        if backup.damage.is_empty() {
            return Ok(());
        }
        Err(format!(
            "{}. A restore would skip the damaged checkpoints, and use the other replicas",
            backup.damage.join("; ")
        ))
    }

    /// Restores a snapshot. After a failure the downloaded files stay, so that the next attempt need not fetch them again.
    /// `changes` is the backup of `--changes-from`.
    pub async fn restore(self, source: Source, changes: Option<Source>) -> Result<(), String> {
        let staging = self.world.disk.folder().join(RESTORING_DIRECTORY);
        let restored = self.restore_from(source, changes, staging.clone()).await;
        delete_downloads(self.world.disk.folder().join(CHANGES_DIRECTORY)).await;
        if restored.is_ok() {
            delete_downloads(staging.clone()).await;
        }
        restored.map_err(|error| match staging.exists() {
            true => format!("{error}. The downloaded files stay in {} until the next restore", staging.display()),
            false => error,
        })
    }

    async fn restore_from(&self, source: Source, changes: Option<Source>, staging: PathBuf) -> Result<(), String> {
        let (metadata_only, is_forced) = (Wanted::Tables(Vec::new()), self.request.is_forced);
        let backup = Backup::open(source, staging, self.world.clone(), self.tracker.clone(), &metadata_only, is_forced);
        let mut backup = backup.await?;
        let selection = Selection::of(&backup.metadata.schema, &self.request.table_choice())?;
        if selection.is_empty() && !self.request.has_roles {
            return Err("the snapshot has no tables".into());
        }
        if self.request.has_roles && backup.is_partial() {
            return Err("--roles needs a snapshot of all tables: a snapshot of some tables has no roles".into());
        }
        // Refuse as early as possible: the rows are not downloaded yet.
        self.check_coverage(&backup, &selection)?;
        let now = self.metadata()?;
        let (record, is_resumed) = self.record(&backup, &now).await?;
        let log = match self.request.until {
            Some(until) => Some((self.open_log(&backup.metadata, &selection, changes).await?, until)),
            None => self.check_obstacles(&selection, record.uuid, None).map(|()| None)?,
        };
        let stores = backup.load(selection.table_ids()).await?;
        self.check_coverage(&backup, &selection)?;
        if now.can_accept_clocks() {
            // The backup's cluster may have run on accepted clocks, and its nodes have stored their latest timestamps.
            let followed = backup.metadata.accepted_clocks.line().stamp_us(self.node.clock().now_us()).unsigned_abs();
            self.node.clock().check_restorable(stores.iter().map(stored_stamp).fold(followed, u64::max))?;
        }
        let mut notes = self.notes(&backup, &selection, is_resumed);
        let (stores, selection, rewind) = match log {
            Some((log, until)) => {
                let (rewind, stores, note) =
                    until::rewind(&self.node, (&mut backup, stores), &selection, log, until).await?;
                if !self.request.undo.is_empty() {
                    self.tracker.update(|progress| progress.notes.extend(notes));
                    return self.undo(stores, rewind, record).await;
                }
                notes.push(note);
                let selection = Selection::of(&rewind.filling_schema(), &self.request.table_choice())?;
                // Only now, so that nobody drops a table for a time that cannot be restored.
                self.check_obstacles(&selection, record.uuid, Some(&rewind.source))?;
                (stores, selection, Some(rewind))
            }
            None => (stores, selection, None),
        };
        self.tracker.update(|progress| {
            progress.notes.extend(notes);
            progress.checkpoints = backup.checkpoints();
            progress.missing = backup.missing().iter().map(ToString::to_string).collect();
        });
        let (store, saved) = (self.world.store.clone(), record.clone());
        on_thread(move || saved.save(&store)).await??;
        let written = self.write((stores, rewind), &selection, &backup.metadata, record).await;
        written.map_err(|error| format!("{error}. Run the same command again to resume the restore"))
    }

    pub fn metadata(&self) -> Result<Arc<Metadata>, String> {
        Ok(self.node.cluster_state().ok_or("this node belongs to no cluster yet")?.metadata.clone())
    }

    pub fn check_coverage(&self, backup: &Backup, selection: &Selection) -> Result<(), String> {
        match backup.check_coverage(selection) {
            Err(error) if !self.request.is_forced => Err(format!(
                "{error}. Nothing was written: add intact checkpoints, or use --force to restore what is there"
            )),
            _ => Ok(()),
        }
    }

    /// The record of the unfinished restore that this request continues, or else a new record. Also returns which it is.
    async fn record(&self, backup: &Backup, now: &Metadata) -> Result<(Unfinished, bool), String> {
        let saved = &backup.metadata;
        let snapshot =
            backup.id().map_or_else(|| format!("{} {}", saved.cluster_id, saved.position), ToString::to_string);
        let (store, request) = (self.world.store.clone(), self.request.key());
        let is_same =
            |one: &Unfinished| one.request == request && one.snapshot == snapshot && one.has_tables_in(&now.schema);
        match on_thread(move || Unfinished::all(&store)).await??.into_iter().rfind(is_same) {
            Some(record) => Ok((record, true)),
            None => Ok((Unfinished { request, snapshot, uuid: Uuid::new_v4(), tables: Default::default() }, false)),
        }
    }

    fn notes(&self, backup: &Backup, selection: &Selection, is_resumed: bool) -> Vec<String> {
        let mut notes: Vec<String> =
            backup.damage.iter().map(|what| format!("Skipping a checkpoint: {what}.")).collect();
        notes.extend(backup.notes());
        if backup.check_coverage(selection).is_err() {
            notes.push("Because of --force, writes that a quorum had acknowledged may be missing.".into());
        }
        if is_resumed {
            notes.push("Resuming an interrupted restore.".into());
        }
        let roles = backup.metadata.roles.by_name.len();
        if roles > 0 && !self.request.has_roles && self.request.undo.is_empty() {
            notes.push(format!("The snapshot's {roles} roles and their grants are left out: --roles restores them."));
        }
        notes
    }

    /// Creates the tables, fills them, and adds the roles.
    async fn write(
        &self,
        (stores, rewind): (Vec<Store>, Option<Rewind>),
        selection: &Selection,
        saved: &Metadata,
        record: Unfinished,
    ) -> Result<(), String> {
        let (to_add, uuid) = (selection.clone(), record.uuid);
        let create = ChangeRequest::schema(&format!("restore {}", selection.summary()), move |metadata| {
            to_add.add_to(metadata, uuid).map(|schema| (schema != metadata.schema).then_some(schema))
        });
        let tables = selection.tables(&change(&self.node, create).await.map_err(|refused| refused.error)?.schema);
        if tables.len() != selection.table_ids().len() {
            return Err("a table was dropped right after the restore had created it".into());
        }
        self.tracker.update(|progress| {
            progress.tables = tables.len();
            progress.notes.extend(tables.iter().filter_map(|(source, target)| renamed_indexes(source, target)));
            progress.names = tables.iter().map(|(_, table)| format!("{}.{}", table.keyspace, table.name)).collect();
        });
        let (node, store, tracker) = (self.node.clone(), self.world.store.clone(), self.tracker.clone());
        let recorded = record.clone();
        let (filled, options) = (tables.clone(), rewind.as_ref().map(Rewind::options));
        let fill = move || match (Writer::new(&node, &store, &tracker, recorded), rewind) {
            (writer, Some(rewind)) => writer.write_until(&stores, &rewind, &filled[0].1),
            (writer, None) => writer.write_all(&stores, &filled),
        };
        on_thread(fill).await??;
        if options.is_some() || tables.iter().any(|(source, _)| source.stream.is_some()) {
            let note = "A restored table has a new change stream, without the restored rows and without consumer groups. Empty the \
                        copies that were made from its old stream, and build them again with an initial scan.";
            // A restore into another keyspace leaves the original table and its stream as they are.
            if tables.iter().any(|(source, target)| source.keyspace == target.keyspace) {
                self.tracker.update(|progress| progress.notes.push(note.into()));
            }
            let ids = Vec::from_iter(
                tables
                    .iter()
                    .filter(|(source, _)| options.is_some() || source.stream.is_some())
                    .map(|(_, target)| target.table.id),
            );
            let finish = move |metadata: &Metadata| Ok(finished(metadata, &tables, options.as_ref()));
            change(&self.node, ChangeRequest::schema("finish a restore", finish))
                .await
                .map_err(|refused| refused.error)?;
            let now = self.metadata()?;
            let warnings = ids.into_iter().filter_map(|id| missing_stream(&now, now.schema.table_by_id(id)?));
            self.tracker.update(|progress| progress.notes.extend(warnings));
        }
        if self.request.has_roles {
            self.add_roles(selection, saved).await?;
        }
        let store = self.world.store.clone();
        on_thread(move || record.forget(&store)).await?
    }

    async fn add_roles(&self, selection: &Selection, saved: &Metadata) -> Result<(), String> {
        let now = self.node.cluster_state().map(|cluster| cluster.metadata.roles.clone()).unwrap_or_default();
        let (kept, new): (Vec<&str>, Vec<&str>) =
            saved.roles.by_name.keys().map(String::as_str).partition(|name| now.get(name).is_some());
        let (selection, roles) = (selection.clone(), saved.roles.clone());
        let add = ChangeRequest::roles("restore roles", false, move |metadata| {
            Ok(roles::add_to(metadata, &roles, &selection))
        });
        change(&self.node, add).await.map_err(|refused| format!("the roles were not restored: {}", refused.error))?;
        let mut note = format!("Created {} roles with their grants.", new.len());
        if !kept.is_empty() {
            note += &format!(
                " These roles existed, and got only their grants on the restored tables: {}.",
                kept.join(", ")
            );
        }
        self.tracker.update(|progress| progress.notes.push(note));
        Ok(())
    }
}

/// A note about the indexes whose names were taken.
fn renamed_indexes(source: &Table, target: &Table) -> Option<String> {
    let renamed = target.indexes.iter().map(|index| index.name.as_str()).filter(|name| source.index(name).is_none());
    let renamed = renamed.collect::<Vec<_>>().join(", ");
    (!renamed.is_empty()).then(|| {
        format!(
            "These indexes of {}.{} have new names, because their own names are in use: {renamed}.",
            target.keyspace, target.name
        )
    })
}

/// A warning about a restored table whose stream could not be started.
fn missing_stream(metadata: &Metadata, table: &Table) -> Option<String> {
    let Table { keyspace, name, .. } = table;
    let cause = match metadata.schema.start_stream(table.table.id, metadata.epoch()) {
        _ if table.stream.is_some() => return None,
        None => format!("the name {name}_changes or {name}_cursors is in use"),
        Some(_) if metadata.can_capture() => return None,
        Some(_) => "some nodes may still run an earlier release".into(),
    };
    Some(format!("Warning: {keyspace}.{name} has no change stream, because {cause}."))
}

/// The schema once the tables are filled; `None` if it does not change. A captured table gets a new stream only now, so that the
/// restored rows are not published. A table at a point in time gets its own options back.
fn finished(
    metadata: &Metadata,
    tables: &[(Arc<Table>, Arc<Table>)],
    options: Option<&TableOptions>,
) -> Option<Schema> {
    let mut schema = metadata.schema.clone();
    for (source, target) in tables {
        if let Some((table, options)) = schema.table_by_id(target.table.id).zip(options) {
            schema.replace(Table { options: options.clone(), ..Table::clone(table) });
        }
        if (options.is_some() || source.stream.is_some()) && metadata.can_capture() {
            schema = schema.start_stream(target.table.id, metadata.epoch()).unwrap_or(schema);
        }
    }
    (schema != metadata.schema).then_some(schema)
}
