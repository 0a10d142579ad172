//! A publisher's request for the entries of a node's outbox, and the node's answer.
//!
//! Since format version 8, a pull that is an empty record asks for an idle report (`idle/report.rs` of the node's change streams).

use bytes::Bytes;
use starling_ring::Token;

use super::{EntryId, EntryKind};
use crate::format::wire::{Reader, put_bytes, put_varint};
use crate::format::{FORMAT_VERSION, FormatError};
use crate::model::TableId;

/// A request for some shards of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pull {
    /// The id of the stream's log.
    pub stream: TableId,
    /// The request for each shard.
    pub shards: Vec<ShardPull>,
}

/// The request for one shard. The node first removes entries, and then lists its oldest entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardPull {
    /// The shard's number.
    pub shard: u16,
    /// The entries to remove, because they are published.
    pub removed: Vec<EntryId>,
    /// The entries to list with their content, in ascending order.
    pub wanted: Vec<EntryId>,
}

/// A node's answer to a [`Pull`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullAnswer {
    /// The lowest stamp of the work at this node that may still add entries: a logged batch, a Paxos proposal, or a range
    /// deletion whose rows have no touches yet. `u64::MAX` if there is no such work.
    pub unfinished: u64,
    /// The entries of each shard.
    pub listings: Vec<Listing>,
}

/// The oldest entries of one shard at one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The shard's number.
    pub shard: u16,
    /// The entries, in ascending order of their ids.
    pub entries: Vec<Listed>,
    /// Whether the node has further entries after these.
    pub is_cut: bool,
    /// Whether the node has a [barrier](EntryKind::Barrier).
    pub has_barrier: bool,
}

/// An entry of an outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The entry's id.
    pub id: EntryId,
    /// The entry's kind.
    pub kind: EntryKind,
    /// The token of its partition.
    pub token: Token,
    /// The incarnation of the table that it was written to.
    pub incarnation: u32,
    /// The number of its [changes](super::changes_of).
    pub changes: u32,
    /// The size of its content, in bytes.
    pub size_bytes: u32,
    /// The encoded mutation, if the request has wanted it.
    pub content: Option<Bytes>,
}

fn put_ids(out: &mut Vec<u8>, ids: &[EntryId]) {
    put_varint(out, ids.len() as u64);
    ids.iter().for_each(|id| out.extend_from_slice(&id.to_bytes()));
}

fn ids(reader: &mut Reader<'_>) -> Result<Vec<EntryId>, FormatError> {
    (0..reader.count(16)?).map(|_| EntryId::read(reader)).collect()
}

fn shard(reader: &mut Reader<'_>) -> Result<u16, FormatError> {
    u16::try_from(reader.varint()?).map_err(|_| FormatError::Malformed("shard number too large"))
}

impl Pull {
    /// Encodes the request.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT_VERSION];
        put_varint(&mut out, self.stream.0.into());
        put_varint(&mut out, self.shards.len() as u64);
        for pull in &self.shards {
            put_varint(&mut out, pull.shard.into());
            put_ids(&mut out, &pull.removed);
            put_ids(&mut out, &pull.wanted);
        }
        out.into()
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// If the bytes are damaged.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let (stream, mut shards) = (TableId(reader.varint_u32()?), Vec::new());
        for _ in 0..reader.count(3)? {
            let reader = &mut reader;
            shards.push(ShardPull { shard: shard(reader)?, removed: ids(reader)?, wanted: ids(reader)? });
        }
        reader.finish().map(|()| Pull { stream, shards })
    }
}

impl PullAnswer {
    /// Encodes the answer.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT_VERSION];
        put_varint(&mut out, self.unfinished);
        put_varint(&mut out, self.listings.len() as u64);
        for listing in &self.listings {
            put_varint(&mut out, listing.shard.into());
            out.push(u8::from(listing.is_cut) | (u8::from(listing.has_barrier) << 1));
            put_varint(&mut out, listing.entries.len() as u64);
            for entry in &listing.entries {
                out.extend_from_slice(&entry.id.to_bytes());
                out.push(entry.kind as u8);
                out.extend_from_slice(&entry.token.0.to_be_bytes());
                for number in [entry.incarnation, entry.changes, entry.size_bytes] {
                    put_varint(&mut out, number.into());
                }
                put_bytes(&mut out, entry.content.as_deref().unwrap_or_default());
            }
        }
        out.into()
    }

    /// Decodes an answer.
    ///
    /// # Errors
    /// If the bytes are damaged.
    pub fn decode(bytes: &Bytes) -> Result<Self, FormatError> {
        let mut reader = Reader::versioned(bytes)?;
        let (unfinished, mut listings) = (reader.varint()?, Vec::new());
        for _ in 0..reader.count(3)? {
            let (shard, flags) = (shard(&mut reader)?, reader.flags(0b11)?);
            let entries = (0..reader.count(29)?).map(|_| listed(&mut reader)).collect::<Result<_, _>>()?;
            listings.push(Listing { shard, entries, is_cut: flags & 1 != 0, has_barrier: flags & 2 != 0 });
        }
        reader.finish().map(|()| PullAnswer { unfinished, listings })
    }
}

fn listed(reader: &mut Reader<'_>) -> Result<Listed, FormatError> {
    Ok(Listed {
        id: EntryId::read(reader)?,
        kind: EntryKind::read(reader)?,
        token: Token(reader.token()?),
        incarnation: reader.varint_u32()?,
        changes: reader.varint_u32()?,
        size_bytes: reader.varint_u32()?,
        content: Some(reader.bytes()?).filter(|content| !content.is_empty()),
    })
}
