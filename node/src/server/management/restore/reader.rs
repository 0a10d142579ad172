//! Downloads, verifies and opens single checkpoints.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_assembly::LAST_COPY_PREFIX;
use starling_storage::engine::{CopyMode, Engine, EngineError, Space};
use starling_storage::key;
use starling_storage::model::TableId;
use starling_storage::store::Store;

use super::progress::Tracker;
use crate::server::platform::archive::checkpoint::{self, Contents};
use crate::server::platform::archive::manifest::{
    CURRENT_FILE, MANIFEST_FILE, MARKER_FILE, Manifest, ManifestFile, SnapshotId, file_names, no_manifest, sha256_of,
};
use crate::server::platform::archive::on_thread;
use crate::server::platform::archive::source::Source;
use crate::server::platform::world::World;

/// How long a failing request is retried. The first request gives up sooner, because the location may simply be wrong.
const PATIENCE: Duration = Duration::from_secs(120);
const FIRST_PATIENCE: Duration = Duration::from_secs(20);
/// The shortest and the longest pause before a retry.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The data of a checkpoint that is to be read.
#[derive(Clone)]
pub(super) enum Wanted {
    /// These tables and the metadata. The list may be empty.
    Tables(Vec<TableId>),
    Everything,
}

impl Wanted {
    fn includes(&self, file: &ManifestFile) -> bool {
        match self {
            Wanted::Tables(tables) => file.is_needed_for(tables),
            Wanted::Everything => true,
        }
    }
}

/// Why a checkpoint cannot be loaded.
pub(super) enum Failure {
    /// The checkpoint is unusable. The message names the file.
    Damaged(String),
    /// The source or this node has failed. That says nothing about the checkpoint.
    Interrupted(String),
}

/// One node's checkpoint.
pub(super) struct Checkpoint {
    name: String,
    /// The checkpoint's path or URL, for messages.
    pub label: String,
    /// `None` for a plain copy of an earlier release's checkpoint, and for a node's last copy.
    pub manifest: Option<Manifest>,
    /// The local directory that has the files, or that they are downloaded into.
    directory: PathBuf,
    is_remote: bool,
    verified: BTreeSet<String>,
}

impl Checkpoint {
    pub fn snapshot(&self) -> Option<&SnapshotId> {
        self.manifest.as_ref()?.snapshot()
    }

    pub fn is_last_copy(&self) -> bool {
        is_last_copy(&self.directory)
    }

    fn unverified<'a>(&'a self, wanted: &'a Wanted) -> impl Iterator<Item = &'a ManifestFile> {
        let files = self.manifest.iter().flat_map(|manifest| &manifest.files);
        files.filter(|file| wanted.includes(file) && !self.verified.contains(&file.name))
    }
}

pub(super) struct Reader {
    pub source: Source,
    /// The directory for downloads.
    pub staging: PathBuf,
    pub world: Arc<World>,
    pub tracker: Tracker,
    /// Accept an earlier release's checkpoint whose log ends within a record.
    pub is_forced: bool,
}

impl Reader {
    /// Reads the manifests. Returns the checkpoints, and what is wrong with the checkpoints that have no usable manifest.
    pub async fn list(&self) -> Result<(Vec<Checkpoint>, Vec<String>), String> {
        let (mut checkpoints, mut damage) = (Vec::new(), Vec::new());
        for name in self.retry(FIRST_PATIENCE, || self.source.list()).await? {
            let (label, local) = (self.source.label(&name), self.source.local_directory(&name));
            let manifest = match self.retry(PATIENCE, || self.source.manifest(&name)).await? {
                Ok(manifest) => manifest,
                Err(what) => {
                    damage.push(what);
                    continue;
                }
            };
            if manifest.as_ref().and_then(Manifest::snapshot).is_none() && !local.as_deref().is_some_and(is_last_copy) {
                let is_new = self.retry(PATIENCE, || self.source.size(&name, MARKER_FILE)).await?.is_some();
                let has_data = self.retry(PATIENCE, || self.source.size(&name, CURRENT_FILE)).await?.is_some();
                if manifest.is_some() && is_new {
                    damage.push(format!("{label}/{MANIFEST_FILE} belongs to an older backup"));
                    continue;
                }
                // Only a local directory of an earlier release can be read without a manifest.
                if manifest.is_none() && (is_new || local.is_none() || !has_data) {
                    damage.extend((is_new || has_data).then(|| no_manifest(&label)));
                    continue;
                }
            }
            // A download is resumed only for exactly the same manifest.
            let encoded = manifest.as_ref().map(Manifest::encode).transpose()?.unwrap_or_default();
            let is_remote = local.is_none();
            let directory =
                local.unwrap_or_else(|| self.staging.join(sha256_of(&[name.as_bytes(), &encoded].concat())));
            checkpoints.push(Checkpoint { name, label, manifest, directory, is_remote, verified: BTreeSet::new() });
        }
        // Without checksums, a file of an earlier attempt cannot be trusted.
        let resumable = checkpoints.iter().filter(|checkpoint| checkpoint.snapshot().is_some());
        let (staging, kept): (_, Vec<PathBuf>) =
            (self.staging.clone(), resumable.map(|one| one.directory.clone()).collect());
        on_thread(move || {
            let found = file_names(&staging).unwrap_or_default().into_iter().map(|name| staging.join(name));
            found.filter(|path| !kept.contains(path)).for_each(|path| delete(&path));
        })
        .await?;
        Ok((checkpoints, damage))
    }

    /// Checks that the files that remain to be downloaded fit on this node's disk.
    pub fn check_space<'a>(&self, all: impl Iterator<Item = &'a Checkpoint>, wanted: &Wanted) -> Result<(), String> {
        let mut needed_bytes = 0u64;
        for checkpoint in all.filter(|checkpoint| checkpoint.is_remote) {
            let absent = checkpoint.unverified(wanted).filter(|file| !checkpoint.directory.join(&file.name).exists());
            needed_bytes = absent.fold(needed_bytes, |sum, file| sum.saturating_add(file.bytes));
        }
        self.world.disk.adjust(&**self.world.store.engine());
        let spare_bytes = self.world.disk.spare_bytes();
        if needed_bytes <= spare_bytes {
            return Ok(());
        }
        Err(format!(
            "the snapshot needs {needed_bytes} bytes, but this node's disk has room for only {spare_bytes}: use a node \
             with more free space, restore one table at a time, or start each node from its own checkpoint"
        ))
    }

    /// Fetches and verifies the wanted files, opens the checkpoint, and reads the wanted data once.
    pub async fn load(&self, checkpoint: &mut Checkpoint, wanted: &Wanted) -> Result<(Store, Contents), Failure> {
        self.check_space([&*checkpoint].into_iter(), wanted).map_err(Failure::Interrupted)?;
        for file in checkpoint.unverified(wanted).cloned().collect::<Vec<_>>() {
            self.tracker.update(|progress| progress.table = format!("checking {}/{}", checkpoint.label, file.name));
            match checkpoint.is_remote {
                true => self.fetch(checkpoint, &file).await?,
                false => verify(&file, checkpoint.directory.join(&file.name), &checkpoint.label).await?,
            }
            self.tracker.update(|progress| progress.checked_bytes += file.bytes);
            checkpoint.verified.insert(file.name);
        }
        let mode = match (&checkpoint.manifest, checkpoint.snapshot()) {
            (_, Some(_)) => Some(CopyMode::Partial),
            // Without a manifest, only an incomplete last record shows that the log was cut.
            (None, _) if !self.is_forced => Some(CopyMode::Strict),
            _ => None,
        };
        let (engine, wanted) = (self.world.store.engine().clone(), wanted.clone());
        let (directory, manifest, label) =
            (checkpoint.directory.clone(), checkpoint.manifest.clone(), checkpoint.label.clone());
        let open = move || {
            check_logs(&directory, manifest.as_ref())?;
            let engine =
                mode.map_or_else(|| engine.open_copy(&directory), |mode| engine.open_copy_as(&directory, mode));
            let engine = engine.and_then(|engine| scan(&*engine, &wanted).map(|()| engine));
            let opened = engine.map_err(|error| error.to_string()).and_then(checkpoint::open);
            opened.map_err(|error| format!("{label}: {}", error.replace(&directory.display().to_string(), &label)))
        };
        on_thread(open).await.map_err(Failure::Interrupted)?.map_err(Failure::Damaged)
    }

    /// Downloads a file. Continues where an earlier attempt has stopped.
    async fn fetch(&self, checkpoint: &Checkpoint, file: &ManifestFile) -> Result<(), Failure> {
        let (path, label) = (checkpoint.directory.join(&file.name), &checkpoint.label);
        if path.exists() && verify(file, path.clone(), label).await.is_ok() {
            return Ok(());
        }
        let size = self.retry(PATIENCE, || self.source.size(&checkpoint.name, &file.name)).await;
        file.check_size(size.map_err(Failure::Interrupted)?, label).map_err(Failure::Damaged)?;
        let partial = checkpoint.directory.join(format!("{}.partial", file.name));
        let local = |error: std::io::Error| Failure::Interrupted(format!("{}: {error}", partial.display()));
        // The cause of a first mismatch may be the earlier attempt or the transfer, and not the backup.
        let mut verified = Ok(());
        for _ in 0..2 {
            self.download(checkpoint, file, &partial).await.map_err(Failure::Interrupted)?;
            verified = verify(file, partial.clone(), label).await;
            match verified {
                Ok(()) => return fs::rename(&partial, &path).map_err(local),
                Err(_) => fs::remove_file(&partial).map_err(local)?,
            }
        }
        verified
    }

    async fn download(&self, checkpoint: &Checkpoint, file: &ManifestFile, into: &Path) -> Result<(), String> {
        let local = |error: std::io::Error| format!("{}: {error}", into.display());
        fs::create_dir_all(&checkpoint.directory).map_err(local)?;
        let output = Arc::new(OpenOptions::new().create(true).append(true).open(into).map_err(local)?);
        let mut at = output.metadata().map_err(local)?.len();
        while at < file.bytes {
            let chunk = self.retry(PATIENCE, || self.source.read(&checkpoint.name, &file.name, at..file.bytes)).await;
            let chunk =
                chunk.map_err(|error| format!("cannot download {}/{}: {error}", checkpoint.label, file.name))?;
            at += chunk.len() as u64;
            self.tracker.update(|progress| progress.downloaded_bytes += chunk.len() as u64);
            let output = output.clone();
            let written = tokio::task::spawn_blocking(move || (&*output).write_all(&chunk)).await;
            written.map_err(|error| error.to_string())?.map_err(local)?;
        }
        Ok(())
    }

    /// Repeats a request to the source until it succeeds, for at most `patience`. A local directory is asked only once.
    async fn retry<T, F>(&self, patience: Duration, request: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let (began, mut backoff) = (Instant::now(), BACKOFF_MIN);
        loop {
            let error = match request().await {
                Err(error) if began.elapsed() < patience && !matches!(self.source, Source::Directory(_)) => error,
                outcome => {
                    self.tracker.update(|progress| progress.retrying = None);
                    return outcome;
                }
            };
            tracing::warn!("cannot read the snapshot, will retry: {error}");
            self.tracker.update(|progress| progress.retrying = Some(error));
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    pub async fn delete_downloads(&self) {
        delete_downloads(self.staging.clone()).await;
    }
}

fn is_last_copy(directory: &Path) -> bool {
    directory.file_name().is_some_and(|name| name.to_string_lossy().starts_with(LAST_COPY_PREFIX))
}

pub(super) async fn delete_downloads(staging: PathBuf) {
    if let Err(error) = on_thread(move || delete(&staging)).await {
        tracing::warn!("cannot delete the downloaded copy of a snapshot: {error}");
    }
}

fn delete(directory: &Path) {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            tracing::warn!("cannot delete the download {}: {error}", directory.display());
        }
        _ => {}
    }
}

async fn verify(file: &ManifestFile, path: PathBuf, label: &str) -> Result<(), Failure> {
    let (file, label) = (file.clone(), label.to_owned());
    on_thread(move || file.check(&path, &label)).await.map_err(Failure::Interrupted)?.map_err(Failure::Damaged)
}

/// RocksDB replays whichever write-ahead logs it finds, and does not miss the newest one.
fn check_logs(directory: &Path, manifest: Option<&Manifest>) -> Result<(), String> {
    match manifest {
        Some(manifest) => manifest.check_no_other_logs(directory),
        None if file_names(directory)?.iter().any(|name| name.ends_with(".log")) => Ok(()),
        None => Err(format!("{}/*.log is missing: every checkpoint has a write-ahead log", directory.display())),
    }
}

/// Reads all wanted keys, which makes RocksDB verify its block checksums. This finds damage that is older than the
/// manifest, and damage in a backup that has no checksums.
fn scan(engine: &dyn Engine, wanted: &Wanted) -> Result<(), EngineError> {
    let (spaces, ranges) = match wanted {
        Wanted::Tables(tables) => {
            (&[Space::Rows, Space::Headers][..], tables.iter().map(|id| key::whole_table(*id)).collect())
        }
        Wanted::Everything => (&Space::ALL[..], vec![(Vec::new(), vec![0xFF; 64])]),
    };
    let snapshot = engine.snapshot()?;
    for space in spaces {
        for (start, end) in &ranges {
            let mut cursor = snapshot.cursor_uncached(*space, start, end)?;
            while cursor.advance()? {}
        }
    }
    Ok(())
}
