//! What a node stores about itself: host id, number of starts, the epoch log, and the clock's ceiling.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use starling_assembly::{CEILING_KEY, ceiling_step_us};
use starling_cluster::{Metadata, StoredLog, StoredLogError, journal};
use starling_format::{FormatVersion, record};
use starling_ordering::time::Stamp;
use starling_ring::HostId;
use starling_storage::store::{Store, StoreError};
use uuid::Uuid;

/// Key of the host id, 16 bytes: a random UUID, or one of version 8 for a node with a `node_name`, whose first half is the name's xxh3.
const HOST_ID_KEY: &[u8] = b"node/host_id";
/// Key of the number of the node's starts, u64 big-endian.
const GENERATION_KEY: &[u8] = b"node/generation";
/// Key of the metadata in versions before the epoch log.
const OLD_METADATA_KEY: &[u8] = b"cluster/metadata";
/// Number of keys to read at a time.
const KEYS_PER_SCAN: usize = 1_000;

/// The node's identity as read from the store.
pub struct Stored {
    /// Host id of the node, created at its first start.
    pub host_id: HostId,
    /// Number of this start (generation).
    pub generation: u64,
    /// The epoch log.
    pub log: StoredLog,
    /// An upper bound of all timestamps issued before this start; 0 if there is none.
    pub clock_ceiling: Stamp,
}

impl Stored {
    /// How long to wait before this node may begin. Each start begins up to one step of the ceiling above the timestamps
    /// of the one before. After several starts in a row, the node would take itself for one whose clock is wrong.
    pub fn pause_before_start(&self, wall_us: i64, max_skew_us: u64) -> Duration {
        let line = self.log.metadata.as_ref().map(|metadata| metadata.accepted_clocks.line()).unwrap_or_default();
        let ahead_us = self.clock_ceiling.saturating_sub(line.stamp_us(wall_us) as u64);
        // If the clock was set back, waiting does not help.
        let allowed_us = max_skew_us - ceiling_step_us(max_skew_us);
        if ahead_us > 2 * max_skew_us || ahead_us <= allowed_us {
            return Duration::ZERO;
        }
        Duration::from_micros(line.wall_us((self.clock_ceiling - allowed_us).cast_signed()).abs_diff(wall_us))
    }
}

/// Refuses a data directory that was written by a newer release, according to the log's snapshot. Must be called before
/// anything is written there.
pub fn check_format(snapshot: Option<&[u8]>) -> Result<(), StoredLogError> {
    let (found, newest) = (snapshot.map_or(FormatVersion::OLDEST, record::version), FormatVersion::NEWEST);
    if found > newest { Err(StoredLogError::Newer { found, newest }) } else { Ok(()) }
}

/// An identity for a node that starts first.
pub fn new_host_id(node_name: Option<&str>) -> Uuid {
    let random = Uuid::new_v4();
    node_name.map_or(random, |name| HostId::named(name, random).0)
}

/// Reads the identity, or creates it at the first start, and increments the number of starts.
pub fn load(store: &Store, new_host_id: Uuid) -> Result<Stored> {
    let host_id = match store.meta().get(HOST_ID_KEY)? {
        Some(bytes) => Uuid::from_slice(&bytes).context("the stored host id is damaged")?,
        None => {
            store.meta().put(HOST_ID_KEY, new_host_id.as_bytes())?;
            new_host_id
        }
    };
    let before = match store.meta().get(GENERATION_KEY)? {
        Some(bytes) => u64::from_be_bytes(bytes[..].try_into().context("the stored generation is damaged")?),
        None => 0,
    };
    let generation = before + 1;
    store.meta().put(GENERATION_KEY, &generation.to_be_bytes())?;
    if store.checkpointer().tables()?.is_some() {
        bail!(
            "this data directory is a snapshot of only some tables; have a cluster read it with `starling admin restore`"
        );
    }
    if store.meta().get(OLD_METADATA_KEY)?.is_some() {
        bail!(
            "this data directory was written by a version before the log of membership and schema; it cannot be read"
        );
    }
    let clock_ceiling = match store.meta().get(CEILING_KEY)? {
        Some(bytes) => {
            Stamp::from_be_bytes(bytes[..].try_into().context("the stored ceiling of the clock is damaged")?)
        }
        None => 0,
    };
    Ok(Stored { host_id: HostId(host_id), generation, log: load_log(store)?, clock_ceiling })
}

/// How far the number of starts is advanced if the end of the commit log was damaged. More than the starts whose
/// numbers could have been in its last block.
const GENERATIONS_SKIPPED: u64 = 1_024;

/// Advances the number of starts, so that lost numbers are not used again.
pub fn skip_generations(store: &Store) -> Result<(), StoreError> {
    let stored =
        store.meta().get(GENERATION_KEY)?.and_then(|bytes| bytes[..].try_into().ok()).map_or(0, u64::from_be_bytes);
    store.meta().put(GENERATION_KEY, &(stored + GENERATIONS_SKIPPED).to_be_bytes())
}

/// The host id, and the newest metadata, of a store that is only looked at.
pub fn look(store: &Store) -> Result<(HostId, Metadata)> {
    check_format(store.meta().get(journal::SNAPSHOT_KEY)?.as_deref())?;
    let host_id = store.meta().get(HOST_ID_KEY)?.context("it is not the data of a node")?;
    let host_id = HostId(Uuid::from_slice(&host_id).context("the stored host id is damaged")?);
    Ok((host_id, load_log(store)?.metadata.context("its node was no member of a cluster")?))
}

/// Reads the epoch log.
pub fn load_log(store: &Store) -> Result<StoredLog> {
    let mut stored: Vec<(Bytes, Bytes)> = Vec::new();
    loop {
        let after = stored.last().map(|(key, _)| key.clone());
        let more = store.meta().scan(journal::PREFIX, after.as_deref(), KEYS_PER_SCAN)?;
        let is_all = more.len() < KEYS_PER_SCAN;
        stored.extend(more);
        if is_all {
            return Ok(StoredLog::load(stored)?);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_only_after_several_starts_in_a_row() {
        let pause_with = |ahead_us: u64, max_skew_us: u64| {
            let stored = Stored {
                host_id: HostId(Uuid::nil()),
                generation: 1,
                log: StoredLog::default(),
                clock_ceiling: 5_000_000 + ahead_us,
            };
            stored.pause_before_start(5_000_000, max_skew_us).as_millis()
        };
        let pause_ms = |ahead_us: u64| pause_with(ahead_us, 2_000_000);
        assert_eq!(pause_with(600_000_000, 602_000_000), 0, "max_clock_skew covers the ceiling");
        assert_eq!([0, 1_000_000, 1_300_000, 2_000_000].map(pause_ms), [0, 0, 300, 1_000]);
        assert_eq!(pause_ms(60_000_000), 0, "the clock was set back");
    }
}
