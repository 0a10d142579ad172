//! The questions to a text index, and the formula that ranks its rows.
//!
//! [`Lookup`] is a released type that cannot get new variants. So a question travels encoded in the bytes of a
//! [`Lookup::Containing`] if it selects rows, and of a [`Lookup::Nearest`] otherwise.
//!
//! # Format
//!
//! A question has 1 byte (0 all words, 1 any word, 2 statistics, 3 ranking), a `varint` count of words, and each word as `bytes`. A
//! ranking then has each word's weight, and the factor of the length. These are doubles, whose bytes are reversed and written as a
//! `varint`. Statistics are answered with one candidate, whose partition key has such doubles: tokens, texts, words, and the texts with
//! each word.

use bytes::Bytes;
use starling_ring::Token;

use super::{Lookup, Similarity, Terms, nomination};
use crate::format::FormatError;
use crate::format::wire::{Reader, check_ascending, put_bytes, put_varint};
use crate::model::{Partition, ReadResult};

/// Maximum number of different words in a question.
pub const WORDS_MAX: usize = 1_024;

/// The parameters of BM25, as in Lucene.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// A rank is a score times this factor. Ranks are integers, so their sum does not depend on the order of the words.
const RANK_PER_SCORE: f64 = (1_u64 << 32) as f64;
/// The highest weight of a word. The weights of all words must fit into a rank.
const WEIGHT_MAX: f64 = (1_u64 << 52) as f64;

const ALL: u8 = 0;
const ANY: u8 = 1;
const STATISTICS: u8 = 2;
const RANKING: u8 = 3;

/// A question to a text index. Its words are sorted and distinct.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum TextQuestion {
    /// Selects the rows that have all these words. Without words, it selects no row.
    All(Vec<Bytes>),
    /// Selects the rows that have any of these words.
    Any(Vec<Bytes>),
    /// Asks for the statistics of these words. [`Bm25::new`] takes the answer.
    Statistics(Vec<Bytes>),
    /// Asks for the rows with the highest ranks.
    Ranking(Bm25),
}

impl TextQuestion {
    /// The lookup that carries this question.
    pub fn lookup(&self) -> Lookup {
        let (kind, words) = match self {
            TextQuestion::All(words) => (ALL, words),
            TextQuestion::Any(words) => (ANY, words),
            TextQuestion::Statistics(words) => (STATISTICS, words),
            TextQuestion::Ranking(formula) => (RANKING, &formula.words),
        };
        let mut out = vec![kind];
        put_varint(&mut out, words.len() as u64);
        words.iter().for_each(|word| put_bytes(&mut out, word));
        if let TextQuestion::Ranking(formula) = self {
            formula.weights.iter().chain([&formula.length_factor]).for_each(|number| put_float(&mut out, *number));
        }
        match kind {
            ALL | ANY => Lookup::Containing(out.into()),
            _ => Lookup::Nearest { vector: out.into(), similarity: Similarity::DotProduct },
        }
    }

    /// The inverse of [`TextQuestion::lookup`].
    #[doc(hidden)]
    pub fn of(lookup: &Lookup) -> Result<TextQuestion, FormatError> {
        let malformed = FormatError::Malformed("the question to a text index");
        let (Lookup::Containing(bytes) | Lookup::Nearest { vector: bytes, .. }) = lookup else { return Err(malformed) };
        let mut reader = Reader::new(bytes);
        let (kind, count, mut words) = (reader.byte()?, reader.count(1)?, Vec::<Bytes>::new());
        if count > WORDS_MAX {
            return Err(malformed);
        }
        for _ in 0..count {
            let word = reader.bytes()?;
            check_ascending(words.last(), &word)?;
            words.push(word);
        }
        let question = match kind {
            ALL => TextQuestion::All(words),
            ANY => TextQuestion::Any(words),
            STATISTICS => TextQuestion::Statistics(words),
            RANKING => {
                let weights = (0..count).map(|_| float(&mut reader, WEIGHT_MAX)).collect::<Result<_, _>>()?;
                TextQuestion::Ranking(Bm25 { words, weights, length_factor: float(&mut reader, f64::MAX)? })
            }
            _ => return Err(malformed),
        };
        reader.finish().map(|()| question)
    }
}

fn put_float(out: &mut Vec<u8>, number: f64) {
    put_varint(out, number.to_bits().swap_bytes());
}

/// Reads a number from 0 to `max`.
fn float(reader: &mut Reader<'_>, max: f64) -> Result<f64, FormatError> {
    let number = f64::from_bits(reader.varint()?.swap_bytes());
    if (0.0..=max).contains(&number) { Ok(number) } else { Err(FormatError::Malformed("a number of a text search")) }
}

/// How often a text has each of these sorted words, and its number of words.
pub fn frequencies(terms: &dyn Terms, text: &[u8], words: &[Bytes]) -> (Vec<u32>, u32) {
    let (mut counts, mut length) = (vec![0; words.len()], 0);
    terms.terms(None, text, &mut |word| {
        length += 1;
        if let Ok(at) = words.binary_search_by(|wanted| wanted[..].cmp(word)) {
            counts[at] += 1;
        }
    });
    (counts, length)
}

/// A replica's estimated counts of the texts and words in some token ranges.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Statistics {
    /// Number of tokens in the ranges.
    pub tokens: f64,
    /// Number of texts that have words, and of all their words.
    pub texts: f64,
    pub words: f64,
    /// For each word of the question, the number of texts that have it.
    pub texts_by_word: Vec<f64>,
}

impl Statistics {
    /// The answer of a replica: the nomination of a partition whose key has the numbers. `token` must be in the replica's ranges.
    pub fn answer(&self, token: Token) -> ReadResult {
        let mut key = Vec::new();
        let numbers = [&self.tokens, &self.texts, &self.words].into_iter().chain(&self.texts_by_word);
        numbers.for_each(|number| put_float(&mut key, *number));
        let partition = Partition { static_row: Some(nomination(0)), ..Partition::empty(token, key.into()) };
        ReadResult { partitions: vec![partition], ..ReadResult::default() }
    }

    /// The sum of the replicas' answers to a question with so many words.
    fn sum(answers: &ReadResult, words: usize) -> Result<Statistics, FormatError> {
        let mut sum = Statistics { texts_by_word: vec![0.0; words], ..Statistics::default() };
        for partition in &answers.partitions {
            let mut reader = Reader::new(&partition.key);
            for number in [&mut sum.tokens, &mut sum.texts, &mut sum.words].into_iter().chain(&mut sum.texts_by_word) {
                *number += float(&mut reader, f64::from(f32::MAX))?;
            }
            reader.finish()?;
        }
        Ok(sum)
    }
}

/// The BM25 formula for one query. The coordinator sends it to all replicas, so they compute the same rank for the same text.
#[derive(Clone, Debug, PartialEq)]
pub struct Bm25 {
    #[doc(hidden)]
    pub words: Vec<Bytes>,
    /// For each word, the rank that it adds to a text which has it infinitely often.
    weights: Vec<f64>,
    /// `K1 * B`, divided by the average number of words in a text.
    length_factor: f64,
}

impl Bm25 {
    /// The formula for sorted words, each with the number of times that the query has it. `answers` are the united answers to
    /// [`TextQuestion::Statistics`], and `tokens` is the number of tokens that the query reads.
    ///
    /// # Errors
    /// If an answer is malformed.
    pub fn new(words: &[(Bytes, u32)], answers: &ReadResult, tokens: f64) -> Result<Bm25, FormatError> {
        let sum = Statistics::sum(answers, words.len())?;
        // Several replicas may have answered for a range, and none for another range.
        let scale = if sum.tokens > 0.0 { tokens / sum.tokens } else { 1.0 };
        let weight = |((_, repeats), with_word): (&(Bytes, u32), &f64)| {
            let idf = ((sum.texts * scale + 1.0) / (with_word.min(sum.texts) * scale + 0.5)).ln();
            (idf * f64::from(*repeats) * RANK_PER_SCORE).clamp(0.0, WEIGHT_MAX)
        };
        let average_length = if sum.texts > 0.0 { (sum.words / sum.texts).max(1.0) } else { 1.0 };
        Ok(Bm25 {
            words: words.iter().map(|(word, _)| word.clone()).collect(),
            weights: words.iter().zip(&sum.texts_by_word).map(weight).collect(),
            length_factor: K1 * B / average_length,
        })
    }

    /// Estimates from the same arguments as [`Bm25::new`] how many texts there are, and how many of them have a word of the query.
    #[doc(hidden)]
    pub fn texts(words: usize, answers: &ReadResult, tokens: f64) -> Result<(f64, f64), FormatError> {
        let sum = Statistics::sum(answers, words)?;
        let scale = if sum.tokens > 0.0 { tokens / sum.tokens } else { 1.0 };
        Ok((sum.texts * scale, sum.texts_by_word.iter().sum::<f64>().min(sum.texts) * scale))
    }

    /// The rank of a text; `None` if it has none of the words. A higher rank is better.
    pub fn rank(&self, terms: &dyn Terms, text: &[u8]) -> Option<i64> {
        let (counts, length) = frequencies(terms, text, &self.words);
        let found = counts.into_iter().enumerate().filter(|(_, count)| *count > 0);
        found.map(|(word, count)| self.part(word, count, length)).reduce(|sum, part| sum + part)
    }

    /// The score of a rank.
    pub fn score(rank: i64) -> f32 {
        (rank as f64 / RANK_PER_SCORE) as f32
    }

    /// What the word with this number adds to the rank of a text. It is at least 1.
    #[doc(hidden)]
    #[inline]
    pub fn part(&self, word: usize, frequency: u32, length: u32) -> i64 {
        let frequency = f64::from(frequency);
        let saturation = frequency / (frequency + K1 * (1.0 - B) + self.length_factor * f64::from(length));
        (self.weights[word] * saturation) as i64 + 1
    }

    /// An upper bound of [`Bm25::part`].
    #[doc(hidden)]
    pub fn part_max(&self, word: usize) -> i64 {
        self.weights[word] as i64 + 1
    }
}
