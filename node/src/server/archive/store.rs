//! Uploads and downloads one snapshot at its location outside the cluster.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutPayload, WriteMultipart};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use starling_ring::HostId;

/// The manifest of a checkpoint. It is uploaded last, so its presence means that the upload is complete.
const MANIFEST_FILE: &str = "part.json";
/// Size of the chunks in which files are read, uploaded and downloaded, in bytes. Object stores require chunks of at
/// least 5 MiB, and accept at most 10,000 chunks per file. Sensible range: 8 to 64 MiB.
const CHUNK_BYTES: u64 = 8 << 20;
/// Maximum number of chunks in flight during an upload.
const CHUNKS_IN_FLIGHT_MAX: usize = 2;
/// Maximum size of a manifest, in bytes.
const MANIFEST_BYTES_MAX: u64 = 16 << 20;
/// Prefixes of the environment variables that configure the object stores.
const ENV_PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];

/// The list of files in one node's checkpoint.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    files: Vec<ManifestFile>,
}

#[derive(Debug, Serialize, Deserialize)]
struct ManifestFile {
    name: String,
    bytes: u64,
}

pub(in crate::server) struct Archive {
    store: Box<dyn ObjectStore>,
    folder: Key,
}

impl Archive {
    /// Opens the snapshot at a URL or an absolute path.
    pub fn open(location: &str) -> Result<Archive, String> {
        if location.starts_with('/') {
            let folder = Key::from_absolute_path(location).map_err(text)?;
            return Ok(Archive { store: Box::new(LocalFileSystem::new()), folder });
        }
        // The HTTP client uses the process-wide TLS crypto provider. An error only means that a provider is already
        // installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let url = Url::parse(location).map_err(|error| format!("{location}: {error}"))?;
        let settings = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok().filter(|name| ENV_PREFIXES.iter().any(|own| name.starts_with(own)))?;
            Some((name, value.into_string().ok()?))
        });
        let (store, folder) = object_store::parse_url_opts(&url, settings).map_err(text)?;
        Ok(Archive { store, folder })
    }

    /// Whether the snapshot's location holds no files.
    pub async fn is_empty(&self) -> Result<bool, String> {
        let found = self.store.list_with_delimiter(Some(&self.folder)).await.map_err(text)?;
        Ok(found.objects.is_empty() && found.common_prefixes.is_empty())
    }

    /// Uploads a node's checkpoint. Files that an earlier attempt has uploaded are not sent again.
    pub async fn upload(&self, host: HostId, from: &Path, sent_bytes: &AtomicU64) -> Result<(), String> {
        let folder = self.folder.clone().join(host.to_string());
        let manifest_key = folder.clone().join(MANIFEST_FILE);
        if self.size_of(&manifest_key).await?.is_some() {
            return Ok(());
        }
        let mut manifest = Manifest { files: Vec::new() };
        for entry in std::fs::read_dir(from).map_err(text)? {
            let entry = entry.map_err(text)?;
            let name =
                entry.file_name().into_string().map_err(|name| format!("{} is not valid UTF-8", name.display()))?;
            manifest.files.push(ManifestFile { name, bytes: entry.metadata().map_err(text)?.len() });
        }
        manifest.files.sort_by(|a, b| a.name.cmp(&b.name));
        for ManifestFile { name, bytes } in &manifest.files {
            let key = folder.clone().join(name.as_str());
            if self.size_of(&key).await? != Some(*bytes) {
                let file = File::open(from.join(name)).map_err(text)?;
                self.send(&key, Arc::new(file), *bytes).await.map_err(|error| format!("{name}: {error}"))?;
                sent_bytes.fetch_add(*bytes, Ordering::Relaxed);
            }
        }
        let manifest = serde_json::to_vec(&manifest).map_err(text)?;
        self.store.put(&manifest_key, manifest.into()).await.map_err(text)?;
        Ok(())
    }

    async fn send(&self, key: &Key, file: Arc<File>, size_bytes: u64) -> Result<(), String> {
        if size_bytes <= CHUNK_BYTES {
            let all = read_chunk(file, 0, size_bytes).await?;
            self.store.put(key, PutPayload::from_bytes(all)).await.map_err(text)?;
            return Ok(());
        }
        let upload = self.store.put_multipart(key).await.map_err(text)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, CHUNK_BYTES as usize);
        let sent = async {
            for start in (0..size_bytes).step_by(CHUNK_BYTES as usize) {
                upload.wait_for_capacity(CHUNKS_IN_FLIGHT_MAX).await.map_err(text)?;
                upload.put(read_chunk(file.clone(), start, CHUNK_BYTES.min(size_bytes - start)).await?);
            }
            Ok(())
        };
        match sent.await {
            Ok(()) => upload.finish().await.map(|_| ()).map_err(text),
            Err(error) => {
                // Without an abort, the object store keeps the uploaded chunks and charges for them.
                let _ = upload.abort().await;
                Err(error)
            }
        }
    }

    async fn size_of(&self, key: &Key) -> Result<Option<u64>, String> {
        match self.store.head(key).await {
            Ok(found) => Ok(Some(found.size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(text(error)),
        }
    }

    /// Downloads every completely uploaded checkpoint into its own subdirectory of `into`, which must not exist yet.
    /// Fails if the checkpoints together are larger than `bytes_max`.
    pub async fn download(&self, into: &Path, bytes_max: u64) -> Result<(), String> {
        let found = self.store.list_with_delimiter(Some(&self.folder)).await.map_err(text)?;
        let mut checkpoints = Vec::new();
        for folder in found.common_prefixes {
            match self.manifest(&folder).await? {
                Some(manifest) => checkpoints.push((folder, manifest)),
                None => tracing::warn!(%folder, "skipping a checkpoint whose upload did not finish"),
            }
        }
        let size_bytes: u64 = checkpoints.iter().flat_map(|(_, manifest)| &manifest.files).map(|file| file.bytes).sum();
        if checkpoints.is_empty() {
            return Err(format!("no snapshot in {}", self.folder));
        }
        if size_bytes > bytes_max {
            return Err(format!(
                "the snapshot needs {size_bytes} bytes, but this node's disk has room for only {bytes_max}: run the \
                 restore on a node with more free space, or start each node from its own checkpoint"
            ));
        }
        for (folder, manifest) in checkpoints {
            let into = into.join(folder.filename().unwrap_or_default());
            std::fs::create_dir_all(&into).map_err(text)?;
            for file in manifest.files {
                self.receive(&folder.clone().join(file.name.as_str()), &into.join(&file.name), file.bytes).await?;
            }
        }
        Ok(())
    }

    /// Reads the manifest of a checkpoint. Returns `None` if the upload is incomplete.
    async fn manifest(&self, folder: &Key) -> Result<Option<Manifest>, String> {
        let manifest_key = folder.clone().join(MANIFEST_FILE);
        let Some(size_bytes) = self.size_of(&manifest_key).await? else { return Ok(None) };
        if size_bytes > MANIFEST_BYTES_MAX {
            return Err(format!("{manifest_key} is too large to be a manifest"));
        }
        let json = self.store.get_range(&manifest_key, 0..size_bytes).await.map_err(text)?;
        let manifest: Manifest = serde_json::from_slice(&json).map_err(|error| format!("{manifest_key}: {error}"))?;
        // Prevent path traversal: write access to the object store must not allow writing files elsewhere on this
        // machine.
        let is_name =
            |file: &ManifestFile| Path::new(&file.name).file_name().is_some_and(|name| name == file.name.as_str());
        match manifest.files.iter().find(|file| !is_name(file)) {
            Some(file) => Err(format!("{manifest_key}: {:?} is not a plain file name", file.name)),
            None => Ok(Some(manifest)),
        }
    }

    async fn receive(&self, key: &Key, into: &Path, size_bytes: u64) -> Result<(), String> {
        let file = Arc::new(File::create(into).map_err(text)?);
        for start in (0..size_bytes).step_by(CHUNK_BYTES as usize) {
            let end = size_bytes.min(start + CHUNK_BYTES);
            let chunk = self.store.get_range(key, start..end).await.map_err(text)?;
            if chunk.len() as u64 != end - start {
                return Err(format!("{key} is shorter than its manifest says"));
            }
            let file = file.clone();
            let written = tokio::task::spawn_blocking(move || file.write_all_at(&chunk, start)).await;
            written.map_err(text)?.map_err(text)?;
        }
        Ok(())
    }
}

async fn read_chunk(file: Arc<File>, start: u64, length: u64) -> Result<Bytes, String> {
    let read = move || {
        let mut chunk = vec![0; length as usize];
        file.read_exact_at(&mut chunk, start).map(|()| Bytes::from(chunk))
    };
    tokio::task::spawn_blocking(read).await.map_err(text)?.map_err(text)
}

/// Formats an error with its chain of causes, because the outermost error often says little.
fn text(error: impl std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}
