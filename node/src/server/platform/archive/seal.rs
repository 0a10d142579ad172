//! Seals a checkpoint: removes what the snapshot must not contain, syncs the files, and writes the manifest.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use starling_cluster::snapshots::tables_of;
use starling_cluster::{Metadata, journal};
use starling_format::record;
use starling_storage::engine::{SortedFile, Space};
use starling_storage::store::Store;

use super::checkpoint::{self, Contents};
use super::manifest::{MANIFEST_FILE, Manifest, ManifestFile, Origin, SnapshotId, file_names, sha256_of_file};

/// The manifest is written to this file in the data directory, and then moved into the checkpoint.
const NEW_MANIFEST_FILE: &str = "part.json.new";
/// Prefix of the metadata keys that describe the node itself.
const NODE_PREFIX: &[u8] = b"node/";

/// The checksums of the SST files in the checkpoint that was sealed last, by name, inode, size and modification time.
/// Successive checkpoints share most of their files, so only the new files have to be read.
pub type KnownSums = HashMap<(String, u64, u64, i64, i64), String>;

/// Seals the checkpoint in `directory`, unless it is sealed already. `of` lists the snapshot's keyspaces and tables.
pub fn seal(
    store: &Store,
    directory: &Path,
    id: &SnapshotId,
    of: &[String],
    sums: &mut KnownSums,
) -> Result<(), String> {
    if Manifest::read(directory)?.is_some_and(|manifest| manifest.snapshot() == Some(id)) {
        return Ok(());
    }
    let (mut sorted, contents) = inspect(store, directory)?;
    if contents.metadata.position >= id.position {
        return Err(format!("{} belongs to a later snapshot of the same name", directory.display()));
    }
    if !of.is_empty() {
        strip(store, &id.name, of, &contents)?;
        sorted = inspect(store, directory)?.0;
        // Only the outboxes of kept streams are left in this space. A restore fetches each file that is not in this list.
        sorted.retain(|file| file.space != Space::Indexes);
    }
    let Contents { host, mut ranges, .. } = contents;
    ranges.retain(|keyspace, _| of.is_empty() || of.iter().any(|name| name.split('.').next() == Some(keyspace)));
    let origin = Origin { snapshot: id.clone(), host_id: host, of: of.to_vec(), ranges };
    let manifest = Manifest { origin: Some(origin), files: list_files(directory, &sorted, sums)? };
    write(directory, &manifest.encode()?).map_err(|error| format!("{}/{MANIFEST_FILE}: {error}", directory.display()))
}

fn inspect(store: &Store, directory: &Path) -> Result<(Vec<SortedFile>, Contents), String> {
    let engine = store.engine().open_copy(directory).map_err(|error| error.to_string())?;
    let sorted = engine.sorted_files().map_err(|error| error.to_string())?;
    Ok((sorted, checkpoint::open(engine)?.1))
}

/// Removes the bytes of other tables, the hints, and the roles with their password hashes.
fn strip(store: &Store, name: &str, of: &[String], contents: &Contents) -> Result<(), String> {
    // The list of tables is missing if the node was stopped before it had trimmed the checkpoint.
    let tables = contents.only.clone().unwrap_or_else(|| tables_of(&contents.metadata.schema, of));
    let metadata = Metadata { roles: Default::default(), ..contents.metadata.clone() };
    let metadata = record::encode(metadata.format_version, &metadata).map_err(|error| error.to_string())?;
    let meta = [(journal::SNAPSHOT_KEY, &metadata[..])];
    store.checkpointer().strip(name, &tables, NODE_PREFIX, &meta).map_err(|error| error.to_string())
}

/// Whether a file never changes, so that later checkpoints may have it too.
pub(crate) fn is_data_file(name: &str) -> bool {
    name.ends_with(".sst") || name.ends_with(".blob")
}

fn list_files(directory: &Path, sorted: &[SortedFile], sums: &mut KnownSums) -> Result<Vec<ManifestFile>, String> {
    let tables: HashMap<&str, _> = sorted.iter().map(|file| (file.name.as_str(), tables_that_need(file))).collect();
    let (mut files, mut new_sums) = (Vec::new(), KnownSums::new());
    for name in file_names(directory)?.into_iter().filter(|name| name != MANIFEST_FILE) {
        let path = directory.join(&name);
        let failed = |error: std::io::Error| format!("{}: {error}", path.display());
        let found =
            File::open(&path).and_then(|file| file.sync_all().and_then(|()| file.metadata())).map_err(failed)?;
        let key = (name.clone(), found.ino(), found.len(), found.mtime(), found.mtime_nsec());
        let sha256 = sums.get(&key).cloned().map_or_else(|| sha256_of_file(&path), Ok).map_err(failed)?;
        if is_data_file(&name) {
            new_sums.insert(key, sha256.clone());
        }
        let tables = tables.get(name.as_str()).copied().flatten();
        files.push(ManifestFile { name, bytes: found.len(), sha256: Some(sha256), tables, etag: None });
    }
    *sums = new_sums;
    Ok(files)
}

/// The value of [`ManifestFile::tables`] for an SST file.
fn tables_that_need(file: &SortedFile) -> Option<(u32, u32)> {
    // A key of a row begins with the id of its table.
    let table = |key: &[u8]| u32::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)));
    match (file.space, &file.opened_for) {
        (Space::Meta | Space::Headers, _) => None,
        (Space::Hints | Space::Trees | Space::Indexes, _) => Some((0, 0)),
        (Space::Rows, None) => Some((0, u32::MAX)),
        (Space::Rows, Some((first, last))) => Some((table(first), table(last).saturating_add(1))),
    }
}

fn write(directory: &Path, manifest: &[u8]) -> std::io::Result<()> {
    // Not inside the checkpoint: an operator's copy of the checkpoint must not pick up a temporary file.
    let new = directory.ancestors().nth(2).unwrap_or(directory).join(NEW_MANIFEST_FILE);
    let mut file = File::create(&new)?;
    file.write_all(manifest)?;
    file.sync_all()?;
    std::fs::rename(&new, directory.join(MANIFEST_FILE))?;
    File::open(directory)?.sync_all()
}
