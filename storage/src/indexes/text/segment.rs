//! The stored form of segments, and the writer that produces it. [`super::pages`] reads it.
//!
//! # Format
//!
//! Since version 8, a text index has marks, and these keys after its prefix (`indexes/keys.rs`). A segment's id is u64 and the numbers
//! of pages and documents are u32, big-endian. Numbers in values are `varint`s. A *suffix* is the number of bytes shared with the
//! previous position or word of the page, and the rest as `bytes`.
//!
//! | rest of the key | value |
//! | --- | --- |
//! | `02 00` | version `01`; the next id; count of segments, each with id, documents, words, size and `bytes` sampled tokens; count of segments that are not searched, and their ids |
//! | `02 01`, segment, `00`, page | 32 documents, or fewer in the last page: suffix of the position, stamp, number of words. The stamp is the low half of the text's XXH3, with the timestamp as the seed |
//! | `02 01`, segment, `01`, the last word (escaped), its last document or `FFFFFFFF` if the word ends here | runs: suffix of the word, last document, the word's postings up to here, `bytes` postings. A posting has twice the distance from the run's previous document or from 0, plus 1 if the frequency follows; the frequency if above 1; the document's number of words |
//! | `02 01`, segment, `02` | the last page of runs |
//!
//! The words are those of `node/catalog/src/schema/index/words`. A word of more than 255 bytes is stored as its first 200 bytes and its
//! XXH3 in hexadecimal.

use bytes::Bytes;
use starling_model::format::wire::{Reader, put_bytes, put_varint};
use starling_model::format::{FORMAT_VERSION, FormatError};
use starling_model::key;
use starling_ring::Token;

use crate::engine::{Batch, Snapshot, Space};
use crate::indexes::area::TOKEN_BYTES;
use crate::indexes::keys::IndexRef;
use crate::indexes::state::KeyRange;
use crate::shared::StoreError;

/// Number of documents in a page. It is part of the storage format.
pub(super) const PAGE_DOCUMENTS: u32 = 32;
/// Maximum number of postings in a run. A search decodes whole runs.
const RUN_POSTINGS_MAX: usize = 128;
/// Number of tokens that describe where the documents of a segment are.
const SAMPLED_TOKENS: u64 = 32;

/// The kinds of keys.
const ROOT: u8 = 0;
const SEGMENT: u8 = 1;
/// The parts of a segment.
const DOCUMENTS: u8 = 0;
const WORDS: u8 = 1;
const LAST_WORDS: u8 = 2;

/// The text of one row.
#[derive(Clone, Debug, Default)]
pub(super) struct Document {
    pub position: Vec<u8>,
    pub stamp: u32,
    /// Number of words.
    pub length: u32,
}

/// Says that a document has a word.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Posting {
    pub document: u32,
    pub frequency: u32,
    /// Number of all words of the document.
    pub length: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    pub id: u64,
    pub documents: u32,
    /// Number of words in all documents.
    pub words: u64,
    pub size_bytes: u64,
    /// The tokens of evenly spaced documents, as in positions. The first and the last document are among them.
    pub tokens: Vec<[u8; TOKEN_BYTES]>,
}

impl Segment {
    /// Estimates the share of the documents that is in these ascending token ranges. It is never 0.
    pub fn share_in(&self, ranges: &[(Token, Token)]) -> f64 {
        let is_inside = |bytes: &&[u8; TOKEN_BYTES]| {
            let token = Token(i64::from_be_bytes(**bytes) ^ i64::MIN);
            let range = ranges.get(ranges.partition_point(|(_, end)| *end < token));
            range.is_some_and(|(start, _)| *start < token || *start == Token::MIN)
        };
        (self.tokens.iter().filter(is_inside).count() as f64).max(1.0 / 16.0) / self.tokens.len().max(1) as f64
    }
}

/// Lists the segments of an index.
#[derive(Clone, Debug, Default)]
pub(super) struct Root {
    pub next_id: u64,
    pub segments: Vec<Segment>,
    /// The segments that have pages but are not searched: they were merged, or their merge has not ended.
    pub unlisted: Vec<u64>,
}

impl Root {
    pub fn read(snapshot: &dyn Snapshot, index: IndexRef) -> Result<Root, StoreError> {
        let Some(stored) = snapshot.get(Space::Indexes, &index.text_key(ROOT, &[]))? else {
            return Ok(Root::default());
        };
        let mut reader = Reader::versioned(&stored)?;
        let mut root = Root { next_id: reader.varint()?, ..Root::default() };
        for _ in 0..reader.count(5)? {
            root.segments.push(Segment {
                id: reader.varint()?,
                documents: reader.varint_u32()?,
                words: reader.varint()?,
                size_bytes: reader.varint()?,
                tokens: reader.slice()?.as_chunks().0.to_vec(),
            });
        }
        root.unlisted = (0..reader.count(1)?).map(|_| reader.varint()).collect::<Result<_, _>>()?;
        reader.finish()?;
        Ok(root)
    }

    pub fn write(&self, index: IndexRef, batch: &mut Batch) {
        let mut out = vec![FORMAT_VERSION];
        put_varint(&mut out, self.next_id);
        put_varint(&mut out, self.segments.len() as u64);
        for Segment { id, documents, words, size_bytes, tokens } in &self.segments {
            [*id, u64::from(*documents), *words, *size_bytes]
                .into_iter()
                .for_each(|number| put_varint(&mut out, number));
            put_bytes(&mut out, tokens.as_flattened());
        }
        put_varint(&mut out, self.unlisted.len() as u64);
        self.unlisted.iter().for_each(|id| put_varint(&mut out, *id));
        batch.put(Space::Indexes, index.text_key(ROOT, &[]), out);
    }

    pub fn documents(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.documents)).sum()
    }

    pub fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }
}

impl IndexRef {
    /// The keys of all segments.
    pub(super) fn all_segment_keys(self) -> KeyRange {
        (self.text_key(SEGMENT, &[]), self.text_key(SEGMENT + 1, &[]))
    }

    pub(super) fn segment_keys(self, id: u64) -> KeyRange {
        (self.segment_key(id, DOCUMENTS), self.segment_key(id, LAST_WORDS + 1))
    }

    fn segment_key(self, id: u64, part: u8) -> Vec<u8> {
        self.text_key(SEGMENT, &[&id.to_be_bytes(), &[part]])
    }

    pub(super) fn documents_key(self, id: u64, page: u32) -> Vec<u8> {
        self.text_key(SEGMENT, &[&id.to_be_bytes(), &[DOCUMENTS], &page.to_be_bytes()])
    }

    /// The first page at or after this key has the first posting of `word` from `document` on, if there is such a posting.
    pub(super) fn words_key(self, id: u64, word: &[u8], document: u32) -> Vec<u8> {
        let mut key = self.segment_key(id, WORDS);
        key::escape(word, 0x00, &mut key);
        key.extend_from_slice(&document.to_be_bytes());
        key
    }

    pub(super) fn last_words_key(self, id: u64) -> Vec<u8> {
        self.segment_key(id, LAST_WORDS)
    }
}

/// Appends the part of `bytes` that differs from `previous`, and copies `bytes` into `previous`.
fn put_suffix(out: &mut Vec<u8>, previous: &mut Vec<u8>, bytes: &[u8]) {
    let shared = previous.iter().zip(bytes).take_while(|(a, b)| a == b).count();
    put_varint(out, shared as u64);
    put_bytes(out, &bytes[shared..]);
    bytes.clone_into(previous);
}

/// The inverse of [`put_suffix`].
#[inline]
pub(super) fn read_suffix(reader: &mut Reader<'_>, previous: &mut Vec<u8>) -> Result<(), FormatError> {
    previous.truncate(reader.varint_u32()? as usize);
    previous.extend_from_slice(reader.slice()?);
    Ok(())
}

/// Takes the documents of a new segment in token order, and then its postings by word and document.
#[derive(Debug)]
pub(super) struct SegmentWriter {
    index: IndexRef,
    pub segment: Segment,
    /// The segment has at most so many documents.
    documents_max: u64,
    page_bytes: usize,
    /// The unfinished page of documents, and the position of the last document.
    documents: Vec<u8>,
    position: Vec<u8>,
    /// The unfinished page of words, with the word and the last document of its last run.
    page: Vec<u8>,
    page_word: Vec<u8>,
    page_document: u32,
    /// The present word, its number of postings so far, and its unfinished run.
    word: Vec<u8>,
    postings: u32,
    run: Vec<Posting>,
}

impl SegmentWriter {
    pub fn new(index: IndexRef, id: u64, documents_max: u64, page_bytes: usize) -> Self {
        SegmentWriter {
            index,
            segment: Segment { id, ..Segment::default() },
            documents_max: documents_max.max(1),
            page_bytes: page_bytes.max(1),
            documents: Vec::new(),
            position: Vec::new(),
            page: Vec::new(),
            page_word: Vec::new(),
            page_document: 0,
            word: Vec::new(),
            postings: 0,
            run: Vec::new(),
        }
    }

    /// Returns the number of the document.
    pub fn add_document(&mut self, batch: &mut Batch, document: &Document) -> u32 {
        let number = self.segment.documents;
        if number.is_multiple_of(PAGE_DOCUMENTS) {
            self.end_documents(batch);
            self.position.clear();
        }
        put_suffix(&mut self.documents, &mut self.position, &document.position);
        put_varint(&mut self.documents, document.stamp.into());
        put_varint(&mut self.documents, document.length.into());
        if u64::from(number).is_multiple_of(self.documents_max.div_ceil(SAMPLED_TOKENS)) {
            self.segment.tokens.extend(document.position.first_chunk());
        }
        self.segment.documents += 1;
        self.segment.words += u64::from(document.length);
        number
    }

    fn end_documents(&mut self, batch: &mut Batch) {
        if !self.documents.is_empty() {
            let key = self.index.documents_key(self.segment.id, (self.segment.documents - 1) / PAGE_DOCUMENTS);
            let page = std::mem::take(&mut self.documents);
            self.put(batch, key, page);
        }
    }

    #[inline]
    pub fn add_posting(&mut self, batch: &mut Batch, word: &[u8], posting: Posting) {
        if *word != *self.word {
            self.end_run(batch);
            word.clone_into(&mut self.word);
            self.postings = 0;
        } else if self.run.len() >= RUN_POSTINGS_MAX.min(self.page_bytes / 4) {
            self.end_run(batch);
        }
        self.run.push(posting);
        self.postings += 1;
    }

    fn end_run(&mut self, batch: &mut Batch) {
        let Some(last) = self.run.last().map(|posting| posting.document) else { return };
        if self.page.len() >= self.page_bytes {
            let end = if self.page_word == self.word { self.page_document } else { u32::MAX };
            let key = self.index.words_key(self.segment.id, &self.page_word, end);
            let page = std::mem::take(&mut self.page);
            self.put(batch, key, page);
            self.page_word.clear();
        }
        let (mut body, mut previous) = (Vec::with_capacity(4 * self.run.len()), 0);
        for Posting { document, frequency, length } in self.run.drain(..) {
            put_varint(&mut body, u64::from(document - previous) << 1 | u64::from(frequency > 1));
            if frequency > 1 {
                put_varint(&mut body, frequency.into());
            }
            put_varint(&mut body, length.into());
            previous = document;
        }
        put_suffix(&mut self.page, &mut self.page_word, &self.word);
        put_varint(&mut self.page, last.into());
        put_varint(&mut self.page, self.postings.into());
        put_bytes(&mut self.page, &body);
        self.page_document = last;
    }

    fn put(&mut self, batch: &mut Batch, key: Vec<u8>, page: Vec<u8>) {
        self.segment.size_bytes += page.len() as u64;
        batch.put(Space::Indexes, key, Bytes::from(page));
    }

    /// Writes the last pages. `None` if the segment has no documents.
    pub fn finish(mut self, batch: &mut Batch) -> Option<Segment> {
        let last_token = *self.position.first_chunk()?;
        if self.segment.tokens.last() != Some(&last_token) {
            self.segment.tokens.push(last_token);
        }
        self.end_documents(batch);
        self.end_run(batch);
        let (key, page) = (self.index.last_words_key(self.segment.id), std::mem::take(&mut self.page));
        self.put(batch, key, page);
        Some(self.segment)
    }
}
