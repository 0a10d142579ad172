//! Reads and converts the records of one file, chunk by chunk.

use std::collections::VecDeque;
use std::ops::Range;

use indicatif::ProgressBar;
use starling_driver::{Uuid, Value};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::convert::Converter;
use super::writes::{Write, Writes};
use crate::copy::keys::{self, KEYS_MAX, KeySet};
use crate::copy::options::Options;
use crate::copy::read::{self, Origin, Record, Source};
use crate::copy::rows_text;
use crate::copy::table::Table;

/// A chunk ends after CHUNKSIZE rows, or about this many bytes of memory.
const CHUNK_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Chunk {
    /// The line of each record, and its place in `raw`.
    pub records: Vec<(u64, Range<usize>)>,
    pub raw: String,
    /// The indices of the records that could not be converted, with the reasons.
    pub unreadable: Vec<(usize, String)>,
    /// The number of the file's records up to the end of this chunk.
    pub end: u64,
}

/// The rows of an import that have the primary key of an earlier row.
#[derive(Default)]
pub(super) struct Repeats {
    keys: KeySet,
    count: u64,
    /// The file and the line of the first such row.
    first: Option<String>,
}

impl Repeats {
    pub fn warn(&self) {
        if let Some(place) = &self.first {
            let (at_least, rows) = (if self.keys.is_full() { "at least " } else { "" }, rows_text(self.count));
            eprintln!(
                "Warning: {at_least}{rows} had the same primary key as an earlier row, and replaced it. The first is at {place}."
            );
        } else if self.keys.is_full() {
            eprintln!("Note: only the keys of the first {KEYS_MAX} rows were checked for duplicates.");
        }
    }
}

pub(super) struct Rows<'a> {
    name: String,
    pub source: Box<dyn Source + 'a>,
    /// The first records, which have been read already.
    sample: VecDeque<Record>,
    converter: Converter<'a>,
    /// The fields of the primary key. It is empty if repeated keys replace nothing, or cannot occur.
    key_fields: Vec<usize>,
    /// The field that gets generated keys, and a hash of the file's path.
    generated_key: Option<(usize, u64)>,
    decisions: Vec<String>,
    record: Record,
    count: u64,
    /// Why the rest of the file cannot be read.
    pub unreadable: Option<String>,
}

impl<'a> Rows<'a> {
    pub fn open<'o: 'a>(
        origin: Origin<'o>,
        table: &'a Table,
        options: &'a Options,
        bar: &ProgressBar,
    ) -> Result<Self, String> {
        let name = origin.name();
        let mut source = read::open(origin, options, Some(table), bar)?;
        let sample = read::sample(source.as_mut())?;
        let converter =
            Converter::new(table, options, source.as_ref(), &sample).map_err(|problem| format!("{name}{problem}"))?;
        let seed = xxh3_64(std::fs::canonicalize(&name).unwrap_or(name.clone().into()).as_os_str().as_encoded_bytes());
        let generated_key = converter.generated_key().map(|index| (index, seed));
        let is_watched =
            |index: &usize| table.fields[*index].role.is_key() && generated_key.is_none() && !table.has_counters();
        let generated = generated_key.map(|(index, _)| {
            format!("{}: the file has no such field, so each row gets a key of its own", table.fields[index].name)
        });
        Ok(Rows {
            name,
            source,
            sample: sample.into(),
            converter,
            key_fields: (0..table.fields.len()).filter(is_watched).collect(),
            generated_key,
            decisions: generated.into_iter().collect(),
            record: Record::default(),
            count: 0,
            unreadable: None,
        })
    }

    /// The decisions about the file since the last call, one line for each.
    pub fn take_decisions(&mut self) -> Vec<String> {
        [self.source.take_decisions(), std::mem::take(&mut self.decisions), self.converter.take_decisions()].concat()
    }

    fn advance(&mut self) -> bool {
        let read = match self.sample.pop_front() {
            Some(record) => {
                self.record = record;
                Ok(true)
            }
            None if self.unreadable.is_some() => Ok(false),
            None => self.source.read(&mut self.record),
        };
        read.unwrap_or_else(|problem| {
            self.unreadable = Some(problem);
            false
        })
    }

    /// Converts the next records, but not those before the record with the index `first`. The chunk is empty at the end.
    pub fn next_chunk(
        &mut self,
        first: u64,
        options: &Options,
        writes: &mut Writes,
        repeats: &mut Repeats,
    ) -> (Chunk, Vec<Write>) {
        let (mut chunk, mut planned) = (Chunk::default(), Vec::new());
        let end = options.rows_max.map_or(u64::MAX, |rows| rows.saturating_add(options.skipped_rows));
        let rows_max =
            options.chunk_rows.unwrap_or(5_000).min(options.rows_per_second.map_or(u64::MAX, |rate| rate.div_ceil(10)));
        let mut bytes = 0;
        writes.follow_clock();
        while (chunk.records.len() as u64) < rows_max && bytes < CHUNK_BYTES && self.count < end && self.advance() {
            self.count += 1;
            if self.count <= first {
                continue;
            }
            let (index, start) = (chunk.records.len(), chunk.raw.len());
            chunk.raw.push_str(&self.record.raw);
            chunk.records.push((self.record.line, start..chunk.raw.len()));
            // Values take several times the memory of their text.
            bytes += 4 * self.record.raw.len() + 48 * self.converter.width();
            if let Err(reason) = self.plan(index, writes, repeats, &mut planned) {
                chunk.unreadable.push((index, reason));
            }
        }
        (Chunk { end: self.count, ..chunk }, planned)
    }

    /// Appends the writes for the current record, which has this index in its chunk. The error is the reason for rejecting it.
    fn plan(
        &mut self,
        index: usize,
        writes: &mut Writes,
        repeats: &mut Repeats,
        planned: &mut Vec<Write>,
    ) -> Result<(), String> {
        let mut values = self.converter.convert(&self.record, self.source.names())?;
        if let Some((field, seed)) = self.generated_key.filter(|(field, _)| values[*field] == Value::Unset) {
            values[field] = generated_key(&self.record.raw, seed.wrapping_add(self.count)).into();
        }
        let key = keys::hash(0, self.key_fields.iter().map(|field| &values[*field]));
        writes.plan(values, index, self.record.raw.len(), planned)?;
        if !self.key_fields.is_empty() && !repeats.keys.insert(key) {
            repeats.count += 1;
            repeats.first.get_or_insert_with(|| format!("{}:{}", self.name, self.record.line));
        }
        Ok(())
    }
}

/// A UUID of version 8 that depends only on the row and its place. So a repeated or resumed import adds no row twice.
fn generated_key(raw: &str, place: u64) -> Uuid {
    const VERSION_AND_VARIANT: u128 = 0xf << 76 | 0b11 << 62;
    Uuid::from_u128(xxh3_128_with_seed(raw.as_bytes(), place) & !VERSION_AND_VARIANT | 8 << 76 | 0b10 << 62)
}
