//! Reads the large files of a checkpoint where they are, so that a restore needs no disk space for them.
//!
//! RocksDB asks for single blocks. The longer it reads a file from start to end, the larger are the chunks that are fetched ahead of it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_storage::engine::row_files::RemoteFiles;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::fetcher::{Failure, Fetcher};
use crate::server::platform::archive::manifest::ManifestFile;

/// The size of all chunks of one restore on one node. Beyond it, the chunk that was used longest ago is dropped.
const CACHE_BYTES: u64 = 48 << 20;
const CHUNK_BYTES: Range<u64> = 64 << 10..4 << 20;
/// A chunk has this fraction of the bytes that were read before it, which limits the bytes that are fetched in vain.
const AHEAD_SHARE: u64 = 8;
/// An unused chunk is dropped after this time.
const IDLE: Duration = Duration::from_secs(10);

type Fetched = Result<Bytes, Failure>;

/// A part of a file that has arrived or is on its way.
struct Chunk {
    /// The number of the checkpoint, and the name of the file.
    file: (usize, String),
    range: Range<u64>,
    /// Where the sequential read has begun.
    origin: u64,
    content: OnceLock<Fetched>,
    arrival: Mutex<mpsc::Receiver<Fetched>>,
    request: AbortHandle,
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.request.abort();
    }
}

/// The chunks in the order of their last use.
#[derive(Default)]
pub(super) struct ChunkCache(Mutex<Vec<(Instant, Arc<Chunk>)>>);

/// Never read it on a thread of the runtime, because a read waits for a task.
pub(super) struct RemoteCheckpoint {
    pub fetcher: Arc<Fetcher>,
    pub cache: Arc<ChunkCache>,
    pub runtime: Handle,
    pub number: usize,
    pub name: String,
    pub files: BTreeMap<String, ManifestFile>,
    /// Set once the source has failed for too long. RocksDB's errors cannot tell that from damage.
    pub interruption: Arc<OnceLock<String>>,
}

impl RemoteCheckpoint {
    fn request(&self, file: &ManifestFile, origin: u64, range: Range<u64>) -> Arc<Chunk> {
        let (range, (sender, arrival)) = (range.start..range.end.min(file.bytes), mpsc::sync_channel(1));
        let (fetcher, name, listed, wanted) = (self.fetcher.clone(), self.name.clone(), file.clone(), range.clone());
        let request = self
            .runtime
            .spawn(async move { _ = sender.send(fetcher.read(&name, &listed, wanted).await) })
            .abort_handle();
        Arc::new(Chunk {
            file: (self.number, file.name.clone()),
            range,
            origin,
            content: OnceLock::new(),
            arrival: arrival.into(),
            request,
        })
    }

    /// The chunk that has the start of `wanted`.
    fn chunk_at(&self, file: &ManifestFile, wanted: Range<u64>) -> Arc<Chunk> {
        let (mut chunks, now) = (self.cache.0.lock(), Instant::now());
        let is_of_file = |chunk: &Chunk| (chunk.file.0, &chunk.file.1) == (self.number, &file.name);
        let mut take = |test: &dyn Fn(&Range<u64>) -> bool| {
            let place = chunks.iter().rposition(|(_, chunk)| test(&chunk.range) && is_of_file(chunk))?;
            Some(chunks.remove(place).1)
        };
        let (found, passed) = (take(&|range| range.contains(&wanted.start)), take(&|range| range.end == wanted.start));
        let chunk = found.unwrap_or_else(|| {
            let length = (wanted.end - wanted.start).clamp(CHUNK_BYTES.start, CHUNK_BYTES.end);
            self.request(file, passed.map_or(wanted.start, |passed| passed.origin), wanted.start..wanted.start + length)
        });
        let (end, next) = (chunk.range.end, take(&|range| range.contains(&chunk.range.end)));
        chunks.retain(|(used, _)| now - *used < IDLE);
        // A merge of time windows reads many files at once.
        let fair_bytes =
            CACHE_BYTES / (2 + chunks.iter().filter(|(_, chunk)| chunk.origin < chunk.range.start).count() as u64);
        let length = ((end - chunk.origin) / AHEAD_SHARE).min(fair_bytes).clamp(CHUNK_BYTES.start, CHUNK_BYTES.end);
        let is_sequential = chunk.origin < chunk.range.start && end < file.bytes;
        let next = next.or_else(|| is_sequential.then(|| self.request(file, chunk.origin, end..end + length)));
        chunks.extend(next.into_iter().chain([chunk.clone()]).map(|chunk| (now, chunk)));
        while chunks.iter().map(|(_, chunk)| (chunk.range.end - chunk.range.start).max(CHUNK_BYTES.start)).sum::<u64>()
            > CACHE_BYTES
        {
            chunks.remove(0);
        }
        chunk
    }
}

impl RemoteFiles for RemoteCheckpoint {
    fn sizes(&self) -> BTreeMap<String, u64> {
        self.files.values().map(|file| (file.name.clone(), file.bytes)).collect()
    }

    fn read(&self, name: &str, mut offset: u64, mut data: &mut [u8]) -> Result<(), String> {
        let file = self
            .files
            .get(name)
            .filter(|file| offset + data.len() as u64 <= file.bytes)
            .ok_or("a read beyond the manifest")?;
        self.interruption.get().cloned().map_or(Ok(()), Err)?;
        while !data.is_empty() {
            let chunk = self.chunk_at(file, offset..offset + data.len() as u64);
            let stopping = |_| Err(Failure::Interrupted("the node is stopping".into()));
            let content = match chunk.content.get_or_init(|| chunk.arrival.lock().recv().unwrap_or_else(stopping)) {
                Ok(content) => &content[(offset - chunk.range.start) as usize..],
                Err(Failure::Damaged(what)) => return Err(what.clone()),
                Err(Failure::Interrupted(error)) => {
                    return Err(self.interruption.get_or_init(|| error.clone()).clone());
                }
            };
            let length = content.len().min(data.len());
            data[..length].copy_from_slice(&content[..length]);
            (offset, data) = (offset + length as u64, &mut data[length..]);
        }
        Ok(())
    }
}
