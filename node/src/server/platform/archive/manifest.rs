//! The manifest of a checkpoint: which snapshot it belongs to, which token ranges it holds, and its files' checksums.

use std::fmt::{self, Write};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use ring::digest::{Context, Digest, SHA256, digest};
use serde::{Deserialize, Serialize};
use starling_cluster::snapshots::ClusterSnapshot;
use starling_cluster::{LogPosition, Metadata};
use starling_ring::HostId;
use starling_storage::model::TableId;
use uuid::Uuid;

use super::coverage::Ranges;
use crate::server::machine::process::clock::moment;

/// The manifest's file name. The manifest is written last, so a checkpoint that has it is complete.
pub const MANIFEST_FILE: &str = "part.json";
/// A file that the storage engine puts into every new checkpoint. A checkpoint that has it must have a manifest too.
pub const MARKER_FILE: &str = "CHECKPOINT";
/// A RocksDB file that every checkpoint contains, including those of earlier releases.
pub const CURRENT_FILE: &str = "CURRENT";
/// Maximum size of a manifest, in bytes.
pub const MANIFEST_BYTES_MAX: u64 = 64 << 20;
/// A manifest ends with these two texts. Between them is the checksum of all bytes before the first.
const TRAILER: (&str, &str) = (",\"manifest_sha256\":\"", "\"}\n");
const SHA256_DIGITS: usize = 64;

/// Identifies a snapshot among the snapshots of all clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotId {
    pub cluster_id: Uuid,
    pub name: String,
    pub position: LogPosition,
    /// A cluster that was rolled back uses positions again, so the time is part of the identity.
    pub taken_at_ms: i64,
}

impl SnapshotId {
    pub fn of(metadata: &Metadata, snapshot: &ClusterSnapshot) -> Self {
        let (name, position) = (snapshot.name.clone(), snapshot.position);
        SnapshotId { cluster_id: metadata.cluster_id, name, position, taken_at_ms: snapshot.at_ms }
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot {} of cluster {}, taken {}", self.name, self.cluster_id, moment(self.taken_at_ms))
    }
}

/// Where a checkpoint comes from, and what it holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub snapshot: SnapshotId,
    pub host_id: HostId,
    /// The keyspaces and tables that the snapshot names; empty means all tables.
    pub of: Vec<String>,
    /// The token ranges that the checkpoint is a complete replica of.
    pub ranges: Ranges,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// `None` in the manifests of earlier releases, which list only names and sizes.
    #[serde(default)]
    pub origin: Option<Origin>,
    pub files: Vec<ManifestFile>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestFile {
    pub name: String,
    pub bytes: u64,
    #[serde(default)]
    pub sha256: Option<String>,
    /// Only the tables with ids in `first..end` need the file. `None`: the checkpoint cannot be read without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables: Option<(u32, u32)>,
    /// In an uploaded manifest, the object store's tag for the uploaded file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
}

/// The manifest of an earlier release. Unknown fields are refused, so that a newer manifest with a damaged trailer
/// cannot pass as an old one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OldManifest {
    files: Vec<ManifestFile>,
}

impl Manifest {
    /// Encodes the manifest as JSON. Earlier releases can read the names and sizes in it.
    pub fn encode(&self) -> Result<Vec<u8>, String> {
        let mut json = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        // The trailer has the closing brace.
        json.pop();
        let trailer = format!("{}{}{}", TRAILER.0, sha256_of(&json), TRAILER.1);
        json.extend(trailer.into_bytes());
        Ok(json)
    }

    /// Decodes a manifest and verifies its checksum. `directory` is used in error messages.
    pub fn decode(json: &[u8], directory: &str) -> Result<Manifest, String> {
        let damaged = |why: &str| format!("{directory}/{MANIFEST_FILE} is damaged: {why}");
        let mut manifest = match split_trailer(json) {
            Some((body, sum)) if sha256_of(body).as_bytes() == sum => {
                serde_json::from_slice(json).map_err(|error| damaged(&error.to_string()))?
            }
            Some(_) => return Err(damaged("its checksum does not match")),
            None => {
                let old = serde_json::from_slice::<OldManifest>(json);
                Manifest { origin: None, files: old.map_err(|_| damaged("it does not end with its checksum"))?.files }
            }
        };
        // Write access to the backup location must not allow writing files elsewhere on this machine.
        if let Some(file) = manifest.files.iter().find(|file| !is_plain_name(&file.name)) {
            return Err(damaged(&format!("{:?} is not a plain file name", file.name)));
        }
        // An earlier release that uploads a sealed checkpoint lists the manifest, and then overwrites it.
        manifest.files.retain(|file| file.name != MANIFEST_FILE);
        Ok(manifest)
    }

    /// Reads the manifest in a local directory, if there is one.
    pub fn read(directory: &Path) -> Result<Option<Manifest>, String> {
        let (path, mut json) = (directory.join(MANIFEST_FILE), Vec::new());
        match File::open(&path).and_then(|file| file.take(MANIFEST_BYTES_MAX).read_to_end(&mut json)) {
            Ok(_) => Manifest::decode(&json, &directory.display().to_string()).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    pub fn snapshot(&self) -> Option<&SnapshotId> {
        self.origin.as_ref().map(|origin| &origin.snapshot)
    }

    /// Refuses a directory with a write-ahead log that the manifest does not list, because RocksDB would replay that log.
    pub fn check_no_other_logs(&self, directory: &Path) -> Result<(), String> {
        let is_listed = |name: &String| self.files.iter().any(|file| file.name == *name);
        match file_names(directory)?.iter().find(|name| name.ends_with(".log") && !is_listed(name)) {
            Some(name) => Err(format!(
                "{} does not belong to this backup: {MANIFEST_FILE} does not list it",
                directory.join(name).display()
            )),
            None => Ok(()),
        }
    }
}

impl ManifestFile {
    /// Whether a reader of these tables needs the file.
    pub fn is_needed_for(&self, tables: &[TableId]) -> bool {
        self.tables.is_none_or(|(first, end)| tables.iter().any(|table| (first..end).contains(&table.0)))
    }

    /// Compares the size of the file, `None` if it is missing, with the manifest. `directory` is used in error messages.
    pub fn check_size(&self, found: Option<u64>, directory: &str) -> Result<(), String> {
        let ManifestFile { name, bytes, .. } = self;
        match found {
            None => Err(format!("{directory}/{name} is missing, although {MANIFEST_FILE} lists it")),
            Some(found) if found == *bytes => Ok(()),
            Some(found) => {
                Err(format!("{directory}/{name} is damaged: it has {found} bytes, and {MANIFEST_FILE} says {bytes}"))
            }
        }
    }

    /// Compares the checksum of the file with the manifest, if the manifest has a checksum.
    pub fn check_sum(&self, found: &str, directory: &str) -> Result<(), String> {
        if self.sha256.as_ref().is_none_or(|sum| sum == found) {
            return Ok(());
        }
        Err(format!("{directory}/{} is damaged: its checksum differs from the one in {MANIFEST_FILE}", self.name))
    }

    /// Compares the local file at `path` with the manifest.
    pub fn check(&self, path: &Path, directory: &str) -> Result<(), String> {
        let unreadable = |error: std::io::Error| format!("{directory}/{} cannot be read: {error}", self.name);
        let size = match std::fs::metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found.map_err(unreadable)?.len()),
        };
        self.check_size(size, directory)?;
        self.check_sum(&sha256_of_file(path).map_err(unreadable)?, directory)
    }
}

/// The error for a checkpoint that must have a manifest, and has none.
pub fn no_manifest(directory: &str) -> String {
    format!("{directory}/{MANIFEST_FILE} is missing: the checkpoint is incomplete, or was not copied completely")
}

fn split_trailer(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let json = json.strip_suffix(TRAILER.1.as_bytes())?;
    let (json, sum) = json.split_at(json.len().checked_sub(SHA256_DIGITS)?);
    Some((json.strip_suffix(TRAILER.0.as_bytes())?, sum))
}

/// Whether `name` has no directory in it.
pub fn is_plain_name(name: &str) -> bool {
    Path::new(name).file_name().is_some_and(|plain| plain == name)
}

/// The names in a directory, sorted.
pub fn file_names(directory: &Path) -> Result<Vec<String>, String> {
    let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let names = std::fs::read_dir(directory).and_then(|entries| entries.map(|entry| entry.map(name)).collect());
    let mut names: Vec<String> = names.map_err(|error| format!("{}: {error}", directory.display()))?;
    names.sort_unstable();
    Ok(names)
}

pub fn sha256_of(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes))
}

pub fn sha256_of_file(path: &Path) -> std::io::Result<String> {
    let (mut file, mut sum, mut buffer) = (File::open(path)?, Context::new(&SHA256), vec![0; 256 << 10]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex(sum.finish())),
            count => sum.update(&buffer[..count]),
        }
    }
}

pub fn hex(sum: Digest) -> String {
    sum.as_ref().iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_every_cut_of_a_manifest_is_detected() {
        let position = LogPosition::FIRST;
        let snapshot = SnapshotId { cluster_id: Uuid::nil(), name: "nightly".into(), position, taken_at_ms: 1 };
        let origin = Origin { snapshot, host_id: HostId(Uuid::nil()), of: Vec::new(), ranges: Ranges::new() };
        let file =
            ManifestFile { name: "CURRENT".into(), bytes: 1, sha256: Some(sha256_of(b"x")), ..Default::default() };
        let manifest = Manifest { origin: Some(origin), files: vec![file] };
        let json = manifest.encode().expect("it is plain data");
        assert_eq!(Manifest::decode(&json, "dir"), Ok(manifest));
        for at in 0..json.len() {
            assert!(Manifest::decode(&json[..at], "dir").is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = json.clone();
                flipped[at] ^= 1 << bit;
                assert!(Manifest::decode(&flipped, "dir").is_err(), "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn a_manifest_cannot_name_files_in_other_directories() {
        assert!(Manifest::decode(br#"{"files":[{"name":"CURRENT","bytes":16}]}"#, "dir").is_ok());
        assert!(Manifest::decode(br#"{"files":[{"name":"../CURRENT","bytes":16}]}"#, "dir").is_err());
    }
}
