//! Builds the answer to a lookup from engine keys in ascending order. The answer consists of *nominations*: the keys of
//! the rows or partitions that match on this replica.

use bytes::Bytes;

use super::state::KeyRange;
use super::values::{is_by_partition, key_after};
use crate::format::FormatError;
use crate::index::{Source, nomination};
use crate::key;
use crate::model::{Partition, Position, ReadCommand, ReadResult, ReadTarget};
use crate::store::StoreError;

/// Approximate size of a nomination in the answer besides its key, in bytes.
const NOMINATION_BYTES: usize = 16;

pub(super) struct Nominations<'a> {
    command: &'a ReadCommand,
    source: Source,
    result: ReadResult,
    count: u32,
    size_bytes: usize,
}

impl<'a> Nominations<'a> {
    pub fn new(command: &'a ReadCommand, source: Source) -> Self {
        Nominations { command, source, result: ReadResult::default(), count: 0, size_bytes: 0 }
    }

    /// The engine keys that the command covers after its resume position. The range may be empty.
    pub fn key_range(&self) -> Result<KeyRange, StoreError> {
        let command = self.command;
        let (ReadTarget::TokenRange { start, end }, false) = (&command.target, command.reversed) else {
            return Err(FormatError::Malformed("an index lookup needs a token range in ascending order").into());
        };
        let (first, last) = key::token_range(command.table, *start, *end);
        let Some(resume) = &command.resume else { return Ok((first, last)) };
        let prefix = key::partition_prefix(command.table, resume.token, &resume.key);
        let resumed = match &resume.clustering {
            None => key::partition_end(&prefix),
            // The rest of the partition has yet to be read.
            Some(_) if is_by_partition(self.source) => prefix,
            Some(clustering) => key_after(self.source, &[&prefix, &clustering[..]].concat()),
        };
        Ok((first.max(resumed), last))
    }

    /// Whether the command's slices allow this row or partition.
    pub fn allows(&self, engine_key: &[u8]) -> Result<bool, StoreError> {
        let slices = &self.command.slices;
        if slices.is_empty() || is_by_partition(self.source) {
            return Ok(true);
        }
        let clustering = &engine_key[key::partition_length(engine_key)?..];
        let after = slices.partition_point(|slice| *slice.start <= *clustering);
        Ok(slices[..after].last().is_some_and(|slice| slice.contains(clustering)))
    }

    pub fn add(&mut self, engine_key: &[u8], rank: i64) -> Result<(), StoreError> {
        let parsed = key::parse_engine_key(engine_key)?;
        let partitions = &mut self.result.partitions;
        let known = partitions.pop_if(|last| last.token == parsed.token && last.key == parsed.key);
        let mut partition = known.unwrap_or_else(|| Partition::empty(parsed.token, parsed.key));
        if is_by_partition(self.source) {
            partition.static_row = Some(nomination(rank));
        } else {
            if partition.rows.is_empty() {
                partition.rows.reserve_exact(1);
            }
            partition.rows.push((Bytes::copy_from_slice(&engine_key[parsed.prefix_length..]), nomination(rank)));
        }
        partitions.push(partition);
        self.count += 1;
        self.size_bytes += NOMINATION_BYTES + engine_key.len();
        Ok(())
    }

    /// Whether a limit of the command is reached.
    pub fn is_full(&self) -> bool {
        let ReadCommand { row_limit, size_limit_bytes, .. } = *self.command;
        self.count > 0 && (self.count >= row_limit || self.size_bytes >= size_limit_bytes as usize)
    }

    /// Ends the answer after this row or partition.
    pub fn truncate_at(&mut self, engine_key: &[u8]) -> Result<(), StoreError> {
        let key::EngineKey { token, key, prefix_length, .. } = key::parse_engine_key(engine_key)?;
        let is_inside = self.command.has_clustering && !is_by_partition(self.source);
        let clustering = is_inside.then(|| Bytes::copy_from_slice(&engine_key[prefix_length..]));
        self.result.truncated_at = Some(Position { token, key, clustering });
        Ok(())
    }

    pub fn is_truncated(&self) -> bool {
        self.result.truncated_at.is_some()
    }

    pub fn finish(self) -> ReadResult {
        self.result
    }
}
