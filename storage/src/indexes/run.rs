//! The build of a large table gathers the entries of many steps, and ingests them as one sorted file.

use std::ops::Range;

use bytes::Bytes;
use starling_model::key;
use starling_model::model::TableRef;
use starling_ring::Token;

use super::state::KeyRange;
use crate::engine::{Batch, EngineError, Space};
use crate::shared::Shared;

/// A run ends at this size in bytes, or after so many steps. A restart loses the unfinished run.
const BYTES_MAX: usize = 12 << 20;
const STEPS_MAX: usize = 2_048;
/// Fewer entries go through the commit log, in bytes.
const FILE_BYTES_MIN: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Run {
    /// The rows that have all their entries in this run.
    pub rows: KeyRange,
    bytes: Vec<u8>,
    entries: Vec<Range<u32>>,
    steps: usize,
}

impl Run {
    pub fn new(start: &[u8]) -> Self {
        Run { rows: (start.to_vec(), start.to_vec()), bytes: Vec::new(), entries: Vec::new(), steps: 0 }
    }

    /// Adds the entries of the rows before `end`. Returns whether the run has room for more.
    pub fn add(&mut self, entries: &[Vec<u8>], end: Vec<u8>) -> bool {
        for entry in entries {
            self.entries.push(self.bytes.len() as u32..(self.bytes.len() + entry.len()) as u32);
            self.bytes.extend_from_slice(entry);
        }
        (self.rows.1, self.steps) = (end, self.steps + 1);
        self.bytes.len() < BYTES_MAX && self.steps < STEPS_MAX
    }

    pub fn overlaps(&self, (start, end): &KeyRange) -> bool {
        *start < self.rows.1 && self.rows.0 < *end
    }

    /// Ingests the entries, or else returns the batch that writes them.
    pub fn store(mut self, shared: &Shared, table: TableRef) -> Result<Batch, EngineError> {
        // The caching engine would empty the row cache at each ingestion.
        let engine = shared.windows.stored();
        let (bytes, mut batch) = (Bytes::from(self.bytes), Batch::new());
        let entry = |at: &Range<u32>| &bytes[at.start as usize..at.end as usize];
        let Some(files) =
            engine.row_files().filter(|files| self.steps > 1 && bytes.len() >= FILE_BYTES_MIN && files.room() > 0)
        else {
            self.entries.iter().for_each(|at| batch.put(Space::Indexes, bytes.slice_ref(entry(at)), Bytes::new()));
            return Ok(batch);
        };
        files.check_fits(bytes.len())?;
        self.entries.sort_unstable_by_key(entry);
        // Long terms are cut, so two terms of a row can have the same entry.
        self.entries.dedup_by_key(|at| entry(at));
        let factory = files.factory(Space::Indexes, false)?;
        let mut writer = factory.create()?;
        self.entries.iter().try_for_each(|at| writer.add(entry(at), &[]).map(drop))?;
        let commit = engine.begin_ingest(vec![writer.finish()?])?;
        let bounds = self.entries.first().zip(self.entries.last());
        let keys =
            bounds.map(|(first, last)| (Space::Indexes, entry(first).to_vec()..key::successor(entry(last)).to_vec()));
        // A write to any row can add an entry between those of the file.
        let _deferral = shared.defer_and_flush(vec![(table, (Token::MIN, Token::MAX))], keys.as_slice())?;
        commit().map(|()| batch)
    }
}
