//! Columns of byte strings. Strings of one short length become series of numbers, repeated strings get a dictionary, and other
//! strings go into the block's text.

use std::ops::Range;

use crate::bits::width;
use crate::numbers::{NumberReader, NumberWriter, Plan};

/// The kinds of columns, as they are stored.
const PLAIN: u64 = 0;
const DICTIONARY: u64 = 1;
const WORDS: u64 = 2;
const CONSTANT: u64 = 3;
/// Strings up to this length can be split into words of eight bytes, from their end.
const WORDS_BYTES_MAX: usize = 32;
/// Words that take at most this many bits for each string are taken without trying the other kinds.
const CHEAP_BITS: usize = 5;
/// A dictionary is given up after this many collisions for one string, which bounds its time for any input.
const PROBES_MAX: usize = 32;

/// The *forms* in which the first word becomes a number. Form 0 takes the word as it is, and this form orders the time of a timeuuid.
const TIME_UUID: usize = 1;
/// This and the following forms are numbers with 0, 1, 2 and more decimal places.
const DECIMAL: usize = 2;
const POWERS: [f64; 9] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8];

fn word_ranges(length: usize) -> impl Iterator<Item = Range<usize>> {
    (0..length.div_ceil(8)).rev().map(move |index| length.saturating_sub(8 * index + 8)..length - 8 * index)
}

/// A big-endian number with its sign.
#[inline]
fn word(bytes: &[u8]) -> i64 {
    match bytes.first_chunk() {
        Some(all) => i64::from_be_bytes(*all),
        None => bytes[1..].iter().fold(bytes[0].cast_signed().into(), |word: i64, byte| word << 8 | i64::from(*byte)),
    }
}

#[inline]
fn to_number(word: i64, form: usize, length: usize) -> i64 {
    let bits = word.cast_unsigned();
    match form {
        0 => word,
        TIME_UUID => (bits >> 32 | u64::from((bits as u32).rotate_left(16)) << 32).cast_signed(),
        _ => {
            let scaled = POWERS[form - DECIMAL]
                * if length == 4 { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) };
            (scaled + 0.5f64.copysign(scaled)) as i64
        }
    }
}

#[inline]
fn to_word(number: i64, form: usize, length: usize) -> i64 {
    match form {
        0 => number,
        TIME_UUID => number << 32 | i64::from(((number >> 32) as u32).rotate_left(16)),
        _ if length == 4 => ((number as f64 / POWERS[form - DECIMAL]) as f32).to_bits().cast_signed().into(),
        _ => (number as f64 / POWERS[form - DECIMAL]).to_bits().cast_signed(),
    }
}

/// The form for the first words of strings with this length.
fn form_of(words: &[i64], length: usize) -> usize {
    let fits = |form: &usize| words.iter().all(|word| to_word(to_number(*word, *form, length), *form, length) == *word);
    match length {
        4 | 8 => (DECIMAL..DECIMAL + POWERS.len()).find(fits).unwrap_or(0),
        16 if words.iter().all(|word| word & 0xF000 == 0x1000) => TIME_UUID,
        _ => 0,
    }
}

/// The distinct strings, and each string's index among them. `None` if more than half of the strings are distinct.
fn dictionary<'a>(strings: &[&'a [u8]]) -> Option<(Vec<&'a [u8]>, Vec<i64>)> {
    let hash = |string: &[u8]| {
        let mix =
            |hash: u64, chunk| (hash.rotate_left(23) ^ word(chunk).cast_unsigned()).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        (string.chunks(8).fold(0, mix) >> 40) as usize
    };
    let mut slots = vec![u32::MAX; (2 * strings.len()).next_power_of_two()];
    let (mut distinct, mut indices) = (Vec::<&[u8]>::new(), Vec::with_capacity(strings.len()));
    for run in strings.chunk_by(|a, b| a == b) {
        let mut probes = (hash(run[0])..).take(PROBES_MAX).map(|slot| slot & (slots.len() - 1));
        let slot = probes.find(|slot| distinct.get(slots[*slot] as usize).is_none_or(|known| *known == run[0]))?;
        if slots[slot] == u32::MAX {
            slots[slot] = (2 * distinct.len() < strings.len()).then_some(distinct.len() as u32)?;
            distinct.push(run[0]);
        }
        indices.resize(indices.len() + run.len(), slots[slot].into());
    }
    Some((distinct, indices))
}

/// About the bits that these strings take in the compressed text, by the number of different bytes in some of them.
fn text_bits(strings: &[&[u8]]) -> usize {
    let mut is_used = [false; 256];
    strings.iter().copied().flatten().take(512).for_each(|byte| is_used[usize::from(*byte)] = true);
    let bits_per_byte = width(is_used.iter().filter(|is_used| **is_used).count() as u64) as usize;
    strings.iter().map(|string| string.len() * bits_per_byte).sum()
}

#[derive(Default)]
pub(crate) struct StringWriter {
    pub numbers: NumberWriter,
    pub text: Vec<u8>,
}

impl StringWriter {
    /// Writes a length and bytes.
    pub fn put_string(&mut self, string: &[u8]) {
        self.numbers.bits.put_small(string.len());
        self.text.extend_from_slice(string);
    }

    /// Writes at least one string, without their number.
    pub fn put_column(&mut self, strings: &[&[u8]]) {
        self.put_strings(strings, true);
    }

    fn put_strings(&mut self, strings: &[&[u8]], may_repeat: bool) {
        if strings.iter().all(|string| *string == strings[0]) {
            self.numbers.bits.put(CONSTANT, 2);
            return self.put_string(strings[0]);
        }
        let words = self.plan_words(strings);
        let word_bits = words.as_ref().map_or(usize::MAX, |(_, plans)| plans.iter().map(|plan| plan.bits).sum());
        let is_cheap = word_bits <= CHEAP_BITS * strings.len();
        if may_repeat
            && !is_cheap
            && let Some((distinct, indices)) = dictionary(strings)
        {
            let indices = self.numbers.plan(indices);
            if indices.bits + text_bits(&distinct).min((word_bits / strings.len() + 1).saturating_mul(distinct.len()))
                < word_bits
            {
                self.numbers.bits.put(DICTIONARY, 2);
                self.numbers.bits.put_small(distinct.len());
                self.put_strings(&distinct, false);
                return self.numbers.put(indices);
            }
        }
        if let Some((form, plans)) = words.filter(|_| is_cheap || word_bits < text_bits(strings)) {
            self.numbers.bits.put(WORDS, 2);
            [strings[0].len(), form].into_iter().for_each(|number| self.numbers.bits.put_small(number));
            return plans.into_iter().for_each(|plan| self.numbers.put(plan));
        }
        self.numbers.bits.put(PLAIN, 2);
        self.numbers.put_series(strings.iter().map(|string| string.len() as i64).collect());
        strings.iter().for_each(|string| self.text.extend_from_slice(string));
    }

    /// The form of the first word, and the series of each word.
    fn plan_words(&self, strings: &[&[u8]]) -> Option<(usize, Vec<Plan>)> {
        let (length, mut form) = (strings[0].len(), 0);
        if length > WORDS_BYTES_MAX || strings.iter().any(|string| string.len() != length) {
            return None;
        }
        let plans = Vec::from_iter(word_ranges(length).map(|range| {
            let mut words = Vec::from_iter(strings.iter().map(|string| word(&string[range.clone()])));
            if range.start == 0 {
                form = form_of(&words, length);
                words.iter_mut().for_each(|word| *word = to_number(*word, form, length));
            }
            self.numbers.plan(words)
        }));
        Some((form, plans))
    }
}

/// Where a string is in [`StringReader::bytes`].
pub(crate) type Span = Range<u32>;

pub(crate) struct StringReader<'a> {
    pub numbers: NumberReader<'a>,
    /// The block's text, followed by the strings that were made from words.
    pub bytes: Vec<u8>,
    /// The part of the text that is left.
    pub text: Span,
}

fn take_span(text: &mut Span, length: i64) -> Option<Span> {
    let end = text.start.checked_add(length.try_into().ok()?).filter(|end| *end <= text.end)?;
    Some(std::mem::replace(&mut text.start, end)..end)
}

impl StringReader<'_> {
    pub fn take_string(&mut self) -> Option<Span> {
        let length = self.numbers.bits.take_small(self.text.len())?;
        take_span(&mut self.text, length as i64)
    }

    pub fn take_column(&mut self, count: usize) -> Option<Vec<Span>> {
        self.take_strings(count, true)
    }

    fn take_strings(&mut self, count: usize, may_repeat: bool) -> Option<Vec<Span>> {
        self.numbers.numbers_left = self.numbers.numbers_left.checked_sub(count)?;
        let mut spans = Vec::with_capacity(count);
        match self.numbers.bits.take(2) {
            CONSTANT => spans.resize(count, self.take_string()?),
            PLAIN => {
                for length in self.numbers.take_series(count)? {
                    spans.push(take_span(&mut self.text, *length)?);
                }
            }
            DICTIONARY if may_repeat => {
                let distinct = self.numbers.bits.take_small(count)?;
                let distinct = self.take_strings(distinct, false)?;
                for index in self.numbers.take_series(count)? {
                    spans.push(distinct.get(*index as usize)?.clone());
                }
            }
            WORDS => {
                let (start, length) = (self.bytes.len() as u32, self.take_words(count)? as u32);
                spans.extend((0..count as u32).map(|index| start + index * length..start + (index + 1) * length));
            }
            _ => return None,
        }
        Some(spans)
    }

    /// Appends strings that are stored as words. Returns the length of each.
    fn take_words(&mut self, count: usize) -> Option<usize> {
        let length = self.numbers.bits.take_small(WORDS_BYTES_MAX).filter(|length| *length > 0)?;
        let form = self.numbers.bits.take_small(DECIMAL + POWERS.len() - 1)?;
        let (first, first_bytes) = (self.numbers.series.len(), (length - 1) % 8 + 1);
        word_ranges(length).try_for_each(|_| self.numbers.take_series(count).map(drop))?;
        let (first, others) = self.numbers.series[first..].split_first()?;
        self.bytes.reserve(count * length + 8);
        for (index, number) in first.iter().enumerate() {
            // A copy of eight bytes is faster than a copy of any length.
            self.bytes.extend_from_slice(&(to_word(*number, form, length) << (64 - 8 * first_bytes)).to_be_bytes());
            self.bytes.truncate(self.bytes.len() + first_bytes - 8);
            others.iter().for_each(|series| self.bytes.extend_from_slice(&series[index].to_be_bytes()));
        }
        Some(length)
    }
}
