//! Encrypts the paging states of tables with a masked key column, because a paging state holds the key of the last row.
//!
//! Each node makes a key at its first start and gossips it. All nodes take over the oldest key. An encrypted state is the byte 2, a nonce,
//! and the plain state under ChaCha20-Poly1305. Before the encryption, the byte 1 and zeros are appended to hide the state's length.

use bytes::Bytes;
use parking_lot::Mutex;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use starling_catalog::schema::Table;
use starling_cluster::journal;
use starling_cql_lite::protocol::error::CqlError;
use starling_storage::engine::Durability;
use starling_storage::store::Store;

use super::platform::Platform;

/// The stored value is the gossip value 12: the paging key's time of creation (i64) and 32 random bytes.
const STORED_KEY: &[u8] = b"node/paging_key";
const VERSION: u8 = 2;
const PADDED_BYTES_MIN: usize = 128;
/// Plain states are accepted for this long after the last node of an older release was seen, in microseconds.
const PLAIN_GRACE_US: u64 = 3_600_000_000;

/// The time of a key's creation, big-endian, and then the key.
type DatedKey = [u8; 40];

pub(crate) struct PagingKey(Mutex<State>);

struct State {
    key: Option<DatedKey>,
    is_stored: bool,
    /// Whether some member cannot read encrypted states.
    has_old_member: bool,
    /// The monotonic time until which plain states are accepted, in microseconds.
    plain_until_us: u64,
}

fn has_masked_key(table: &Table) -> bool {
    table.columns.iter().take_while(|column| column.kind.is_primary_key()).any(|column| column.mask.is_some())
}

fn cipher(key: Option<DatedKey>) -> Option<LessSafeKey> {
    Some(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key?[8..]).ok()?))
}

impl PagingKey {
    pub fn new(store: &Store, platform: &dyn Platform) -> Self {
        let stored = store.meta().get(STORED_KEY).ok().flatten().and_then(|key| key[..].try_into().ok());
        let new = || [&platform.wall_us().to_be_bytes()[..], &platform.secret()?].concat().try_into().ok();
        // The last node of a rolling upgrade sees no older member.
        let is_upgraded = stored.is_none() && store.meta().get(journal::SNAPSHOT_KEY).is_ok_and(|log| log.is_some());
        let plain_until_us = if is_upgraded { platform.monotonic_us() + PLAIN_GRACE_US } else { 0 };
        PagingKey(Mutex::new(State {
            key: stored.or_else(new),
            is_stored: stored.is_some(),
            has_old_member: false,
            plain_until_us,
        }))
    }

    /// The key to gossip.
    pub fn own(&self) -> Option<DatedKey> {
        self.0.lock().key
    }

    /// Takes the keys that the members gossip. A member of an older release has none.
    pub fn follow<'a>(&self, gossiped: impl Iterator<Item = Option<&'a [u8]>>, now_us: u64) {
        let state = &mut *self.0.lock();
        state.has_old_member = false;
        for key in gossiped.map(|key| DatedKey::try_from(key?).ok()) {
            if key.is_none() {
                (state.has_old_member, state.plain_until_us) = (true, now_us + PLAIN_GRACE_US);
            } else if state.key.is_none() || key < state.key {
                (state.key, state.is_stored) = (key, false);
            }
        }
    }

    /// Stores a new key, so that paging states outlast a restart of all nodes. After a failure the next call tries again.
    pub fn save(&self, store: &Store) {
        let Some(key) = Some(self.0.lock()).filter(|state| !state.is_stored).and_then(|state| state.key) else {
            return;
        };
        let is_stored = store.meta().put_all(&[(STORED_KEY, Some(&key))], Durability::NoSync).is_ok();
        let mut state = self.0.lock();
        state.is_stored = is_stored && state.key == Some(key);
    }

    /// The paging state to send to a client.
    pub fn seal(&self, plain: &Bytes, table: &Table, platform: &dyn Platform) -> Result<Bytes, CqlError> {
        if !has_masked_key(table) || self.0.lock().has_old_member {
            return Ok(plain.clone());
        }
        let mut text = [plain, &[1][..]].concat();
        text.resize(text.len().next_power_of_two().max(PADDED_BYTES_MIN), 0);
        let sealed = cipher(self.own()).and_then(|cipher| {
            let nonce: [u8; NONCE_LEN] = *platform.secret()?.first_chunk()?;
            cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text).ok()?;
            Some([&[VERSION][..], &nonce, &text].concat().into())
        });
        sealed.ok_or_else(|| CqlError::Server("the paging state cannot be encrypted".into()))
    }

    /// The plain form of a client's paging state. A client that could make up states would find masked keys by bisection.
    pub fn open(&self, state: &Bytes, table: Option<&Table>, now_us: u64) -> Result<Bytes, CqlError> {
        let plain = match state.split_first() {
            Some((&VERSION, sealed)) if table.is_some() => self.decrypt(sealed),
            _ if table.is_some_and(has_masked_key) && now_us >= self.0.lock().plain_until_us => None,
            _ => Some(state.clone()),
        };
        plain.ok_or_else(|| CqlError::Protocol("Invalid value for the paging state".into()))
    }

    fn decrypt(&self, sealed: &[u8]) -> Option<Bytes> {
        let (nonce, text) = sealed.split_first_chunk()?;
        let mut text = text.to_vec();
        let padded =
            cipher(self.own())?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut text).ok()?;
        Some(Bytes::copy_from_slice(&padded[..padded.iter().rposition(|byte| *byte != 0)?]))
    }
}
