//! The parts of the batches that were in a snapshot's batch logs. They make each batch whole.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::{Mutation, TableId, TableRef};
use starling_storage::store::{Store, StoreSettings};

use crate::replica::batch_log::for_each_logged_batch;

/// The encoded mutations of one checkpoint, each with its batch and its place in that batch. Two nodes have a copy of each batch.
pub type Found = BTreeMap<(TableRef, Token, u128, usize), Bytes>;

pub fn find(checkpoint: &Store, tables: &[TableId]) -> Result<Found, String> {
    let mut found = Found::new();
    for_each_logged_batch(checkpoint, |batch, _| {
        for (place, encoded) in batch.mutations.into_iter().enumerate() {
            let mutation = Mutation::decode(&encoded.0).ok().filter(|mutation| tables.contains(&mutation.table.id));
            found.extend(
                mutation.map(|mutation| ((mutation.table, mutation.partition.token, batch.id, place), encoded.0)),
            );
        }
    })?;
    Ok(found)
}

/// The mutations of all checkpoints in the order of tables and tokens, so that a slice needs one run of bytes.
#[derive(Default)]
pub struct LoggedParts {
    /// Each mutation follows its length.
    pub bytes: Bytes,
    offsets: Vec<((TableRef, Token), u64)>,
}

impl LoggedParts {
    pub fn new(found: impl Iterator<Item = Found>) -> Self {
        let (mut bytes, mut offsets) = (Vec::new(), Vec::new());
        for ((table, token, ..), encoded) in Found::from_iter(found.flatten()) {
            offsets.push(((table, token), bytes.len() as u64));
            bytes.extend_from_slice(&(encoded.len() as u32).to_be_bytes());
            bytes.extend_from_slice(&encoded);
        }
        LoggedParts { bytes: bytes.into(), offsets }
    }

    pub fn within(&self, table: TableRef, (start, end): (Token, Token)) -> Range<u64> {
        let after = |token: Token| {
            let next = self
                .offsets
                .partition_point(|(at, _)| *at < (table, token) || *at == (table, token) && token > Token::MIN);
            self.offsets.get(next).map_or(self.bytes.len() as u64, |(_, offset)| *offset)
        };
        after(start)..after(end)
    }
}

/// Makes a run of [`LoggedParts::bytes`] look like one more checkpoint.
pub fn store_of(mut bytes: Bytes) -> Result<Store, String> {
    let settings = StoreSettings { header_filter_bytes: 0, has_trees: false, ..StoreSettings::default() };
    let store = Store::open(Arc::new(MemoryEngine::new(MemorySettings::default())), settings)
        .map_err(|error| error.to_string())?;
    while let Ok(length) = bytes.try_get_u32() {
        let mutation =
            Mutation::decode(&bytes.split_to(bytes.len().min(length as usize))).map_err(|error| error.to_string())?;
        store.commit(&[mutation], Durability::NoSync).map_err(|error| error.to_string())?;
    }
    Ok(store)
}
