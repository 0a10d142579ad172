//! The outboxes of change streams: the captured writes that a publisher has yet to append to the log.
//!
//! An entry is written in the batch of its write. An outbox is local: it is never streamed or repaired.
//!
//! - [`capture`] adds the entries of writes, and the touches of purges.
//! - [`listing`] answers publishers.
//! - [`buckets`] remembers where the entries are.

mod buckets;
mod capture;
mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_model::changes::EntryId;
use starling_model::format::FormatError;
use starling_model::model::TableId;
use starling_sharded_lock::ShardedLock;

pub(crate) use capture::Captures;

use crate::engine::{Batch, Direction, Durability, Space};
use crate::reclaim::Reclaimer;
use crate::shared::{Shared, StoreError};
use buckets::Buckets;

/// The outboxes share the space of the indexes, under a table id that is never given out.
const SPACE: Space = Space::Indexes;
pub(crate) const PREFIX: [u8; 4] = [0xFF; 4];
/// The index of the ceiling for streamed rows. It follows the ceilings of the committers, of which there are at most 64.
const STREAMED_CEILING: usize = 64;
/// Length of an entry's key: the prefix, the stream, the shard and the id.
const KEY_BYTES: usize = 4 + 4 + 2 + 16;
/// Prefix of the metadata keys with an upper bound of the captured stamps. The number of a committer follows.
/// That number has 1 byte, and 64 stands for streamed rows. The bound is a u64, big-endian, and is written with the mutation.
const CEILING_PREFIX: &[u8] = b"node/captured/";

/// A table whose writes are captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CapturedTable {
    /// The table.
    pub table: TableId,
    /// The id of its stream's log. It is new each time that capture is enabled.
    pub stream: TableId,
    /// The stream's number of shards.
    pub shards: u16,
}

/// The entries of one stream at this node.
#[derive(Debug)]
pub struct Outbox {
    stream: TableId,
    shards: Vec<Mutex<Buckets>>,
    /// Whether the stored entries are in `shards`, and all commits that began without this outbox have ended.
    is_loaded: AtomicBool,
    /// Whether this node may have lost entries, which makes it write a barrier into each shard.
    needs_barrier: bool,
    /// The lowest stamps of the range deletions whose rows have no touches yet: of those that the next purge handles, and of those
    /// that the running purge handles.
    deletions: Mutex<[u64; 2]>,
    /// The stamp of the last change of the columns that `deletions` has taken note of.
    altered_at: AtomicU64,
    /// The node's time when the last purge began.
    purge_began_at: AtomicU64,
    /// The node's time, for touches of repaired rows.
    now_stamp: AtomicU64,
    /// The last second that has passed by the clocks of all nodes; `i64::MIN` while this node's clock is not confirmed.
    expired_s: AtomicI64,
    /// The number of touches of repaired rows. It makes their ids unique.
    repairs: AtomicU64,
}

impl Outbox {
    /// The id of the stream's log.
    pub fn stream(&self) -> TableId {
        self.stream
    }

    /// Whether the outbox knows its entries. See [`Outboxes::maintain`].
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// The approximate size of the entries, in bytes. It is 0 only if there are none.
    pub fn size_bytes(&self) -> u64 {
        self.shards.iter().map(|buckets| buckets.lock().size_bytes()).sum()
    }

    /// Whether a shard has an entry or a barrier.
    #[doc(hidden)]
    pub fn has_entries(&self, shard: u16) -> bool {
        self.shards.get(usize::from(shard)).is_some_and(|buckets| buckets.lock().size_bytes() > 0)
    }

    /// The second of the lowest stamp of an entry.
    pub fn oldest_second(&self) -> Option<u64> {
        self.shards.iter().filter_map(|buckets| buckets.lock().oldest()).min()
    }

    /// The lowest stamp of a range or partition deletion whose rows have no touches yet; `u64::MAX` if there is none.
    pub fn unexpanded_deletion(&self) -> u64 {
        let [next, running] = *self.deletions.lock();
        next.min(running)
    }

    /// Notes a change of the table's columns that the store knows of. A dropped column counts as a deletion, because rows that had
    /// no other value get their touches from the next purge.
    pub fn note_alteration(&self, stamp: u64) {
        if self.altered_at.fetch_max(stamp, Ordering::Relaxed) < stamp {
            let mut deletions = self.deletions.lock();
            deletions[0] = deletions[0].min(stamp);
        }
    }

    /// Notes that the running purge has found an expired value. Its start counts as a deletion until the next purge has ended, because
    /// further values expire while it runs. So the stream does not claim to be complete while the purge is behind.
    fn note_expiry(&self) {
        let began_at = self.purge_began_at.load(Ordering::Relaxed);
        self.deletions.lock().iter_mut().for_each(|stamp| *stamp = began_at.min(*stamp));
    }

    /// Tells the outbox the node's stamp time, and the last second that has passed by the clocks of all nodes.
    pub fn set_time(&self, now_stamp: u64, expired_s: Option<i64>) {
        self.now_stamp.store(now_stamp, Ordering::Relaxed);
        self.expired_s.store(expired_s.unwrap_or(i64::MIN), Ordering::Relaxed);
    }

    pub(crate) fn expired_s(&self) -> Option<i64> {
        Some(self.expired_s.load(Ordering::Relaxed)).filter(|expired_s| *expired_s != i64::MIN)
    }

    /// Notes that a purge begins, which touches the rows under all deletions so far.
    pub(crate) fn begin_purge(&self) {
        self.purge_began_at.store(self.now_stamp.load(Ordering::Relaxed), Ordering::Relaxed);
        let mut deletions = self.deletions.lock();
        *deletions = [u64::MAX, deletions[0].min(deletions[1])];
    }

    /// Notes that the purge has run to its end.
    pub(crate) fn end_purge(&self) {
        self.deletions.lock()[1] = u64::MAX;
    }

    fn key(&self, shard: u16, id: EntryId) -> Vec<u8> {
        [&stream_start(self.stream.0)[..], &shard.to_be_bytes(), &id.to_bytes()].concat()
    }
}

fn stream_start(stream: u32) -> [u8; 8] {
    ((u64::from(u32::MAX) << 32) | u64::from(stream)).to_be_bytes()
}

/// The range of the keys of a stream's outbox.
pub(crate) fn key_range(stream: TableId) -> (Vec<u8>, Vec<u8>) {
    (stream_start(stream.0).to_vec(), stream_start(stream.0.saturating_add(1)).to_vec())
}

/// The shard and the id in an entry's key.
fn parse_key(key: &[u8]) -> Result<(u16, EntryId), FormatError> {
    let [_, _, _, _, _, _, _, _, high, low, id @ ..] =
        <[u8; KEY_BYTES]>::try_from(key).map_err(|_| FormatError::Malformed("key of an outbox entry"))?;
    Ok((u16::from_be_bytes([high, low]), EntryId::from_bytes(id)))
}

/// The outboxes of a store.
pub struct Outboxes {
    shared: Arc<Shared>,
    /// The outbox of each captured table. Lock it after `Shared::tables` and the indexes.
    pub(crate) by_table: ShardedLock<BTreeMap<TableId, Arc<Outbox>>>,
    /// Whether [`Outboxes::set_captured`] has been called.
    is_configured: AtomicBool,
    /// Whether the engine may have entries of streams that are gone.
    has_orphans: AtomicBool,
    /// The stored upper bound of the stamps that each committer has captured, and of the streamed rows.
    ceilings: Vec<AtomicU64>,
    /// An upper bound of the stamps of the writes that repairs have copied, or are about to commit.
    repaired_up_to: AtomicU64,
}

impl Outboxes {
    pub(crate) fn open(shared: Arc<Shared>) -> Result<Self, StoreError> {
        let mut ceilings = Vec::new();
        for committer in 0..=STREAMED_CEILING {
            let stored = shared.engine.get(Space::Meta, &ceiling_key(committer))?;
            ceilings.push(stored.and_then(|value| value.first_chunk().copied()).map_or(0, u64::from_be_bytes).into());
        }
        Ok(Outboxes {
            shared,
            by_table: ShardedLock::default(),
            is_configured: false.into(),
            has_orphans: true.into(),
            ceilings,
            repaired_up_to: 0.into(),
        })
    }

    /// Sets the tables whose writes are captured. `has_lost_tail` says that this node may have lost the end of its commit log.
    pub fn set_captured(&self, captured: impl Iterator<Item = CapturedTable>, has_lost_tail: bool, now_stamp: u64) {
        // After a restart, any deletion may lack its touches until the first purge has ended.
        let deletions = if self.is_configured.swap(true, Ordering::Relaxed) { u64::MAX } else { 0 };
        let mut outboxes = self.by_table.write();
        let mut before = std::mem::take(&mut *outboxes);
        for CapturedTable { table, stream, shards } in captured {
            let is_same = before.get(&table).is_some_and(|outbox| outbox.stream == stream);
            let outbox = is_same.then(|| before.remove(&table)).flatten().unwrap_or_else(|| {
                Arc::new(Outbox {
                    stream,
                    shards: (0..shards.max(1)).map(|_| Mutex::default()).collect(),
                    is_loaded: false.into(),
                    needs_barrier: has_lost_tail,
                    deletions: Mutex::new([deletions, u64::MAX]),
                    altered_at: 0.into(),
                    purge_began_at: now_stamp.into(),
                    now_stamp: now_stamp.into(),
                    expired_s: i64::MIN.into(),
                    repairs: 0.into(),
                })
            });
            outboxes.insert(table, outbox);
        }
        self.has_orphans.fetch_or(!before.is_empty(), Ordering::Relaxed);
    }

    /// Has [`Outboxes::maintain`] look for the entries of streams that are neither captured nor kept.
    pub(crate) fn look_for_orphans(&self) {
        self.has_orphans.store(true, Ordering::Relaxed);
    }

    /// The outbox of a captured table.
    pub fn of(&self, table: TableId) -> Option<Arc<Outbox>> {
        self.by_table.read().get(&table).cloned()
    }

    /// The outbox of each captured table.
    pub fn all(&self) -> BTreeMap<TableId, Arc<Outbox>> {
        self.by_table.read().clone()
    }

    /// Call this before repaired rows are committed. They carry no stamps, so they count as writes at `latest_stamp`, the latest stamp
    /// that the node has received.
    pub fn before_repair(&self, latest_stamp: u64) {
        self.repaired_up_to.fetch_max(latest_stamp, Ordering::Relaxed);
    }

    /// Like [`Outboxes::before_repair`], before streamed rows of a captured table are ingested. Only one thread may call it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn before_ingest(&self, latest_stamp: u64) -> Result<(), StoreError> {
        let ceiling = &self.ceilings[STREAMED_CEILING];
        if latest_stamp > ceiling.load(Ordering::Relaxed) {
            let mut batch = Batch::new();
            batch.put(Space::Meta, ceiling_key(STREAMED_CEILING), latest_stamp.to_be_bytes().to_vec());
            self.shared.engine.write(batch, Durability::Sync)?;
            ceiling.store(latest_stamp, Ordering::Relaxed);
        }
        Ok(())
    }

    /// An upper bound of the stamps of all writes that this store has captured, and of the rows that were copied into captured tables.
    pub fn highest_stamp(&self) -> u64 {
        self.ceilings.iter().map(|ceiling| ceiling.load(Ordering::Relaxed)).max().unwrap_or(0)
    }

    /// Loads the new outboxes, and deletes the entries of streams that are gone. It may wait for the disk.
    ///
    /// # Errors
    /// If the disk fails. The next call tries again.
    pub fn maintain(&self) -> Result<(), StoreError> {
        self.all().values().filter(|outbox| !outbox.is_loaded()).try_for_each(|outbox| self.load(outbox))?;
        if self.is_configured.load(Ordering::Relaxed) && self.has_orphans.swap(false, Ordering::Relaxed) {
            self.delete_orphans().inspect_err(|_| self.has_orphans.store(true, Ordering::Relaxed))?;
        }
        Ok(())
    }

    fn load(&self, outbox: &Outbox) -> Result<(), StoreError> {
        self.shared.shards.wait_for_commits();
        if outbox.needs_barrier {
            let mut batch = Batch::new();
            for shard in 0..outbox.shards.len() {
                batch.put(SPACE, outbox.key(shard as u16, EntryId::BARRIER), Vec::new());
            }
            self.shared.engine.write(batch, Durability::Sync)?;
        }
        let snapshot = self.shared.engine.snapshot()?;
        let (start, end) = (stream_start(outbox.stream.0), stream_start(outbox.stream.0 + 1));
        let mut entries = snapshot.cursor_uncached(SPACE, &start, &end)?;
        while entries.advance()? {
            let (shard, id) = parse_key(entries.key())?;
            let buckets = outbox.shards.get(usize::from(shard)).ok_or(FormatError::Malformed("shard of an outbox"))?;
            buckets.lock().add(id.second(), (KEY_BYTES + entries.value().len()) as u64);
        }
        outbox.is_loaded.store(true, Ordering::Release);
        Ok(())
    }

    fn delete_orphans(&self) -> Result<(), StoreError> {
        self.shared.shards.wait_for_commits();
        let engine = &*self.shared.engine;
        let (snapshot, mut batch) = (engine.snapshot()?, Batch::new());
        // After the snapshot, so that each current stream in the snapshot is known.
        let needed: BTreeSet<TableId> = {
            let (tables, outboxes) = (self.shared.tables.read(), self.by_table.read());
            outboxes.values().map(|outbox| outbox.stream).chain(tables.kept.iter().map(|log| log.id)).collect()
        };
        let mut entries = snapshot.cursor(SPACE, &PREFIX, &stream_start(u32::MAX), Direction::Forward)?;
        let mut deleted = Vec::new();
        while entries.advance()? {
            let stream = entries.key().get(PREFIX.len()..).and_then(<[u8]>::first_chunk);
            let stream = u32::from_be_bytes(*stream.ok_or(FormatError::Malformed("key of an outbox entry"))?);
            let (start, end) = (stream_start(stream), stream_start(stream + 1));
            if !needed.contains(&TableId(stream)) {
                batch.delete_range(SPACE, start.to_vec(), end.to_vec());
                deleted.push((start, end));
            }
            entries.seek(&end);
        }
        drop(entries);
        drop(snapshot);
        if !batch.is_empty() {
            engine.write(batch, Durability::NoSync)?;
        }
        Ok(deleted.iter().try_for_each(|(start, end)| Reclaimer::free_now(engine, SPACE, (start, end), true))?)
    }
}

fn ceiling_key(committer: usize) -> Vec<u8> {
    [CEILING_PREFIX, &[committer as u8]].concat()
}
