//! Reads and writes the files of one snapshot at its location outside the cluster. Each file is named by its checkpoint's
//! directory and its own name.

use std::fs::File;
use std::future::poll_fn;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use object_store::{Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectStore, ObjectStoreExt};
use reqwest::Url;
use ring::digest::{Context, SHA256};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::attempts::{pause_after, twice};
use super::manifest::{ManifestFile, hex};
use super::{StoredFile, directory_calls};

/// Size of the chunks in which files are uploaded, in bytes. Object stores require chunks of at least 5 MiB, and accept
/// at most 10,000 chunks per file. Sensible range: 8 to 64 MiB.
const CHUNK_BYTES: u64 = 8 << 20;
/// Maximum number of chunks in flight during an upload.
const CHUNKS_IN_FLIGHT_MAX: usize = 2;
/// Time limit for a request without a body, and for the next bytes of a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request without a body gets a second attempt if it has no response after this time. It is well below `probe::SILENT_AFTER`.
const LATE_AFTER: Duration = Duration::from_secs(2);
/// The client does not report how far it has sent a request, so a request's time limit grows with its size, at this
/// rate. The kernel ends a connection that makes no progress for 30 s, because reqwest sets `TCP_USER_TIMEOUT`.
const SENT_BYTES_PER_S_MIN: u64 = 8 << 10;
/// For its time limit, a copy inside the location counts as this many times faster than the slowest upload.
const COPY_SPEEDUP: u64 = 512;
/// Replaces the client's default limit of 30 s for a whole request, which a chunk exceeds on a slow link.
const CLIENT_TIMEOUT: (&str, &str) = ("timeout", "24h");
/// Prefixes of the environment variables that configure the object stores.
const ENV_PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];

type Store = Arc<dyn ObjectStore>;

pub(crate) struct Archive {
    store: Store,
    root: Key,
    place: String,
    is_directory: bool,
}

impl Archive {
    /// Opens the snapshot at a URL or an absolute path.
    pub fn open(place: &str) -> Result<Archive, String> {
        let settings = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok().filter(|name| ENV_PREFIXES.iter().any(|own| name.starts_with(own)))?;
            Some((name, value.into_string().ok()?))
        });
        Self::open_with(place, settings)
    }

    fn open_with(place: &str, settings: impl Iterator<Item = (String, String)>) -> Result<Archive, String> {
        let (mut store, root): (Box<dyn ObjectStore>, Key) = if place.starts_with('/') {
            (Box::new(LocalFileSystem::new()), Key::from_absolute_path(place).map_err(text)?)
        } else {
            // The HTTP client uses the process-wide TLS crypto provider. An error only means that a provider is already
            // installed.
            #[expect(deprecated, reason = "decision 2 keeps the provider `ring`")]
            let _ = rustls::crypto::ring::default_provider().install_default();
            let url = Url::parse(place).map_err(|error| format!("{place}: {error}"))?;
            let timeout = (CLIENT_TIMEOUT.0.to_owned(), CLIENT_TIMEOUT.1.to_owned());
            object_store::parse_url_opts(&url, [timeout].into_iter().chain(settings)).map_err(text)?
        };
        let is_directory = place.starts_with('/') || place.starts_with("file:");
        if is_directory {
            // By default it syncs neither files nor directories.
            store = Box::new(LocalFileSystem::new().with_fsync(true));
        }
        Ok(Archive { store: store.into(), root, place: place.trim_end_matches('/').to_owned(), is_directory })
    }

    /// The snapshot's URL or path.
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Whether the location is in a file system, and not in an object store.
    pub fn is_directory(&self) -> bool {
        self.is_directory
    }

    /// Whether the snapshot's location holds no files.
    pub async fn is_empty(&self) -> Result<bool, String> {
        let found = self.list_root().await?;
        Ok(found.objects.is_empty() && found.common_prefixes.is_empty())
    }

    /// The names of the checkpoints' directories.
    pub async fn list(&self) -> Result<Vec<String>, String> {
        let found = self.list_root().await?;
        Ok(found.common_prefixes.iter().filter_map(|directory| directory.filename().map(str::to_owned)).collect())
    }

    /// Looks a file up. Returns `None` if it does not exist.
    pub async fn find(&self, directory: &str, name: &str) -> Result<Option<StoredFile>, String> {
        let key = self.key(directory, name);
        let found = |store: Store, key: Key| async move {
            match store.head(&key).await {
                Err(Error::NotFound { .. }) => Ok(None),
                found => found.map(|found| Some(StoredFile { bytes: found.size, etag: found.e_tag })),
            }
        };
        self.call(0, &key, found).await
    }

    /// Reads a range of a file that is not empty. If the transfer breaks off, returns the bytes that have arrived.
    pub async fn read(&self, directory: &str, name: &str, range: Range<u64>) -> Result<Bytes, String> {
        let (key, Range { start, end }) = (self.key(directory, name), range);
        let get = |store: Store, key: Key| async move {
            store.get_opts(&key, GetOptions { range: Some((start..end).into()), ..GetOptions::default() }).await
        };
        match Self::receive(self.call(0, &key, get).await?).await {
            Err(error) => pause_after(&error).await,
            received => return received,
        }
        Self::receive(self.call(0, &key, get).await?).await
    }

    /// Receives a response's body, as far as it arrives. Fails if nothing does.
    async fn receive(response: GetResult) -> Result<Bytes, String> {
        let (mut body, mut received) = (response.into_stream(), BytesMut::new());
        loop {
            let next = async { poll_fn(|context| body.as_mut().poll_next(context)).await.transpose() };
            match request(0, next).await {
                Ok(Some(bytes)) => received.extend_from_slice(&bytes),
                _ if !received.is_empty() => return Ok(received.freeze()),
                Ok(None) => return Err("the response is empty".into()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Writes a small file.
    pub async fn write(&self, directory: &str, name: &str, content: Bytes) -> Result<(), String> {
        let put = |store: Store, key: Key| {
            let content = content.clone();
            async move { store.put(&key, content.into()).await }
        };
        self.call(content.len() as u64, &self.key(directory, name), put).await.map(|_| ())
    }

    /// Copies a file from another snapshot in the same location, without sending its content. In a file system, the copy
    /// is a hard link.
    pub async fn copy(&self, directory: &str, file: &ManifestFile, from: (&Archive, &str)) -> Result<(), String> {
        let copy = |store: Store, to: Key| {
            let from = from.0.key(directory, from.1);
            async move { store.copy(&from, &to).await }
        };
        self.call(file.bytes / COPY_SPEEDUP, &self.key(directory, &file.name), copy).await
    }

    /// Uploads a file of the local checkpoint `from`, unless its content differs from the manifest. Calls `on_chunk` with
    /// the size of each chunk.
    pub async fn send(
        &self,
        directory: &str,
        file: &ManifestFile,
        from: &Path,
        mut on_chunk: impl FnMut(u64),
    ) -> Result<(), String> {
        let (path, shown) = (from.join(&file.name), from.display().to_string());
        if file.bytes <= CHUNK_BYTES {
            let (content, sum) = read_chunk(path, 0..file.bytes, Context::new(&SHA256)).await?;
            file.check_sum(&hex(sum.finish()), &shown)?;
            self.write(directory, &file.name, content).await?;
            on_chunk(file.bytes);
            return Ok(());
        }
        // The client numbers the chunks itself, so a failed chunk cannot be sent again alone.
        let mut reported_bytes = 0;
        let mut on_reached = |bytes: u64| {
            on_chunk(bytes.saturating_sub(reported_bytes));
            reported_bytes = reported_bytes.max(bytes);
        };
        match self.send_chunks(directory, file, from, &mut on_reached).await {
            Err(error) => pause_after(&error).await,
            sent => return sent,
        }
        self.send_chunks(directory, file, from, &mut on_reached).await
    }

    /// Uploads a large file. Calls `on_reached` with the end of each chunk.
    async fn send_chunks(
        &self,
        directory: &str,
        file: &ManifestFile,
        from: &Path,
        on_reached: &mut impl FnMut(u64),
    ) -> Result<(), String> {
        let (path, shown, name) = (from.join(&file.name), from.display().to_string(), self.key(directory, &file.name));
        let upload =
            self.call(0, &name, |store: Store, key: Key| async move { store.put_multipart(&key).await }).await?;
        let mut upload = OpenUpload { upload: Some(upload), chunks: JoinSet::new(), name };
        let mut sum = Context::new(&SHA256);
        for start in (0..file.bytes).step_by(CHUNK_BYTES as usize) {
            upload.wait_for_chunks(CHUNKS_IN_FLIGHT_MAX - 1).await?;
            let chunk;
            (chunk, sum) = read_chunk(path.clone(), start..file.bytes.min(start + CHUNK_BYTES), sum).await?;
            on_reached(start + chunk.len() as u64);
            upload.put(chunk);
        }
        file.check_sum(&hex(sum.finish()), &shown)?;
        upload.complete().await
    }

    async fn list_root(&self) -> Result<ListResult, String> {
        self.call(0, &self.root, |store: Store, root: Key| async move { store.list_with_delimiter(Some(&root)).await })
            .await
    }

    /// Makes a request that sends `size_bytes`. It is made [`twice`] if need be, so a repetition must do no harm.
    async fn call<T, F>(&self, size_bytes: u64, key: &Key, call: impl Fn(Store, Key) -> F) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let call = || call(self.store.clone(), key.clone());
        if !self.is_directory {
            return twice(Some(LATE_AFTER + sending_time(size_bytes)), || request(size_bytes, call())).await;
        }
        // All snapshots of a location hang together.
        let place = Path::new(&self.place);
        twice(None, || request(size_bytes, directory_calls::run(place.parent().unwrap_or(place), call()))).await
    }

    fn key(&self, directory: &str, name: &str) -> Key {
        self.root.clone().join(directory).join(name)
    }
}

/// A multipart upload that is aborted if it fails or is cancelled. Without an abort, the object store keeps the uploaded chunks
/// and charges for them.
struct OpenUpload {
    /// `None` once the upload is complete.
    upload: Option<Box<dyn MultipartUpload>>,
    chunks: JoinSet<Result<(), Error>>,
    name: Key,
}

impl OpenUpload {
    /// The size by which the time limit of each wait is chosen.
    const IN_FLIGHT_BYTES: u64 = CHUNKS_IN_FLIGHT_MAX as u64 * CHUNK_BYTES;

    fn put(&mut self, chunk: Bytes) {
        self.chunks.spawn(self.upload.as_mut().expect("`complete` consumes the upload").put_part(chunk.into()));
    }

    /// Waits until at most `count` chunks are in flight.
    async fn wait_for_chunks(&mut self, count: usize) -> Result<(), String> {
        while self.chunks.len() > count {
            request(Self::IN_FLIGHT_BYTES, async { self.chunks.join_next().await.unwrap_or(Ok(Ok(())))? }).await?;
        }
        Ok(())
    }

    async fn complete(mut self) -> Result<(), String> {
        self.wait_for_chunks(0).await?;
        request(Self::IN_FLIGHT_BYTES, self.upload.as_mut().expect("`complete` consumes the upload").complete())
            .await?;
        self.upload = None;
        Ok(())
    }
}

impl Drop for OpenUpload {
    fn drop(&mut self) {
        let (Some(mut upload), Ok(runtime)) = (self.upload.take(), Handle::try_current()) else { return };
        let (mut chunks, name) = (std::mem::take(&mut self.chunks), self.name.to_string());
        runtime.spawn(async move {
            chunks.shutdown().await;
            if let Err(error) = request(0, upload.abort()).await {
                tracing::warn!("cannot abort the upload of {name}, so its chunks may remain in the location: {error}");
            }
        });
    }
}

fn sending_time(size_bytes: u64) -> Duration {
    Duration::from_secs(size_bytes / SENT_BYTES_PER_S_MIN)
}

/// Waits for a request that sends `size_bytes`.
async fn request<T>(size_bytes: u64, response: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    let limit = IDLE_TIMEOUT + sending_time(size_bytes);
    match tokio::time::timeout(limit, response).await {
        Ok(response) => response.map_err(text),
        Err(_) => Err(format!("the backup location did not respond within {} s", limit.as_secs())),
    }
}

/// Reads a range of a local file, and adds it to the checksum.
async fn read_chunk(path: PathBuf, range: Range<u64>, mut sum: Context) -> Result<(Bytes, Context), String> {
    let read = move || {
        let mut chunk = vec![0; (range.end - range.start) as usize];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut chunk, range.start));
        read.map_err(|error| format!("{}: {error}", path.display()))?;
        sum.update(&chunk);
        Ok((Bytes::from(chunk), sum))
    };
    tokio::task::spawn_blocking(read).await.map_err(text)?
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

#[cfg(test)]
mod tests {
    use starling_cluster::snapshots::check_location;

    use super::*;

    /// Only parses the URL: opening an archive sends no request.
    #[test]
    fn an_azure_url_can_name_the_container_and_the_account() {
        let place = "abfss://backups@company.dfs.core.windows.net/starling/nightly";
        assert_eq!(check_location(place), Ok(()));
        let settings = [("AZURE_STORAGE_ACCOUNT_KEY".to_owned(), "a2V5".to_owned())];
        let archive = Archive::open_with(place, settings.into_iter()).expect("the URL is valid");
        assert_eq!(archive.root.as_ref(), "starling/nightly");
        let store = archive.store.to_string();
        assert!(store.contains("company") && store.contains("backups"), "{store}");
    }
}
