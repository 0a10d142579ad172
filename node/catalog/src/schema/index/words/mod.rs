//! Splits a text into words, and reduces them to the form that an index stores and a query compares.
//!
//! The output is a stored format. A change to it, also by a new version of a crate, needs a new [`ANALYZER_VERSION`], and
//! the indexes of earlier versions must keep their output.

mod accents;
mod options;

use std::fmt;

use frostem::Algorithm;
use icu_normalizer::ComposingNormalizerBorrowed;
use unicode_segmentation::UnicodeSegmentation;
use xxhash_rust::xxh3::xxh3_64;

use super::analyzer::{lower_case, to_ascii};
use accents::PlainStemmer;

pub(super) use options::ANALYZER_OPTION;

/// The version of the output that a new index gets. The schema records it for each index.
///
/// Version 2 needs format version 9. It ignores accents, removes elisions and contractions before it looks for stop words, finds
/// emoji, and has a [term for texts without words](WordAnalyzer::term_without_words).
pub(super) const ANALYZER_VERSION: u8 = 2;

/// What English attaches to a word, as in `it's` and `isn't`.
const CONTRACTIONS: [&str; 7] = ["'s", "'re", "'ll", "'ve", "'d", "'m", "n't"];

/// A longer word is not stemmed, and is stored as its first bytes and a hash. In bytes.
const WORD_BYTES_MAX: usize = 255;
const HASHED_WORD_START_BYTES: usize = 200;

/// How an index finds the words of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WordAnalyzer {
    tokenizer: Tokenizer,
    filters: Vec<WordFilter>,
    pub(super) version: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tokenizer {
    /// Unicode's word boundaries (UAX #29).
    Standard,
    Whitespace,
    /// The whole text is one word.
    Keyword,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum WordFilter {
    LowerCase,
    /// Lower case with the two kinds of the letter I that Turkish and Azerbaijani have.
    TurkishLowerCase,
    /// Removes Catalan's elided articles and pronouns, as in `l'home`. The French and Italian stemmers do that themselves.
    CatalanElision,
    /// Removes one of these words and its apostrophe from the start of a word, so that the rest can be a stop word.
    Elision(&'static [&'static str]),
    /// Removes one of the [`CONTRACTIONS`].
    Contraction,
    AsciiFolding,
    /// Drops these sorted words.
    Stop(Vec<String>),
    Stem(Algorithm),
    PlainStem(PlainStemmer),
}

impl WordAnalyzer {
    /// Calls `found` with each word of a text, in their order. No word is empty.
    pub fn for_each_word(&self, text: &str, mut found: impl FnMut(&str)) {
        let mut word = String::new();
        self.for_each_token(text, |token| {
            if self.reduce(token, &mut word) {
                found(&word);
            }
        });
    }

    /// Calls `found` with each term under which a search finds a text. Besides the words of the text, these are the words that a query
    /// has if it leaves out the accents: `María` has the stem `mar`, and `maria` has `mari`.
    #[doc(hidden)]
    pub fn for_each_term(&self, text: &str, mut found: impl FnMut(&str)) {
        let stemmer = self
            .filters
            .iter()
            .find_map(|filter| if let WordFilter::PlainStem(one) = filter { Some(one) } else { None });
        let (mut word, mut plain) = (String::new(), String::new());
        self.for_each_token(text, |token| {
            if !self.reduce(token, &mut word) {
                return;
            }
            found(&word);
            if let Some(stemmer) = stemmer.filter(|_| !token.is_ascii())
                && self.reduce(&stemmer.without_accents(&composed(token)), &mut plain)
                && plain != word
            {
                found(&plain);
            }
        });
    }

    fn for_each_token(&self, text: &str, mut take: impl FnMut(&str)) {
        match self.tokenizer {
            Tokenizer::Standard if self.version == 1 || text.is_ascii() => text.unicode_words().for_each(take),
            Tokenizer::Standard => {
                for segment in text.split_word_bounds() {
                    match segment.chars().next() {
                        Some(first) if is_pictograph(first) => take(&plain_emoji(segment)),
                        Some(first) if first.is_ascii_alphanumeric() => take(segment),
                        _ if segment.unicode_words().next().is_some() => take(segment),
                        _ => {}
                    }
                }
            }
            Tokenizer::Whitespace => text.split_whitespace().for_each(take),
            Tokenizer::Keyword => take(text),
        }
    }

    /// The term under which an index lists the texts that have no words, such as `It` in English, so that `=` finds them without a
    /// scan. `None` if the index does not list them.
    #[doc(hidden)]
    pub fn term_without_words(&self) -> Option<&'static str> {
        (self.version > 1).then_some(" ")
    }

    /// Writes the stored form of a token into `word`. Returns false if the token is dropped.
    fn reduce(&self, token: &str, word: &mut String) -> bool {
        token.clone_into(word);
        if !word.is_ascii() {
            *word = composed(token);
        }
        for filter in &self.filters {
            match filter {
                WordFilter::LowerCase if word.is_ascii() => word.make_ascii_lowercase(),
                WordFilter::LowerCase => *word = lower_case(&word.replace('İ', "i")),
                WordFilter::CatalanElision => {
                    if let [b'd' | b'l' | b'm' | b'n' | b's' | b't', b'\'', _, ..] = word.as_bytes() {
                        word.drain(..2);
                    }
                }
                WordFilter::Elision(elided) => {
                    if let Some((first, _)) = word.split_once('\'').filter(|(first, _)| elided.contains(first)) {
                        word.drain(..=first.len());
                    }
                }
                WordFilter::Contraction => remove_contraction(word),
                WordFilter::TurkishLowerCase => *word = lower_case(&word.replace('I', "ı").replace('İ', "i")),
                WordFilter::AsciiFolding if word.is_ascii() => {}
                WordFilter::AsciiFolding => *word = to_ascii(word),
                WordFilter::Stop(words) if words.binary_search(word).is_ok() => return false,
                WordFilter::Stop(_) => {}
                WordFilter::Stem(_) | WordFilter::PlainStem(_) if word.len() > WORD_BYTES_MAX => {}
                WordFilter::Stem(algorithm) => accents::stem(*algorithm, word),
                WordFilter::PlainStem(stemmer) => stemmer.stem(word),
            }
        }
        if word.len() > WORD_BYTES_MAX {
            let hash = xxh3_64(word.as_bytes());
            word.truncate(word.floor_char_boundary(HASHED_WORD_START_BYTES));
            word.push_str(&format!("{hash:016x}"));
        }
        !word.is_empty()
    }
}

/// Keyboards and editors differ in how they write accents and apostrophes.
fn composed(token: &str) -> String {
    ComposingNormalizerBorrowed::new_nfc().normalize(token).replace('’', "'")
}

/// Whether a character is in one of Unicode's blocks of emoji. Whole blocks keep the output the same when Unicode adds emoji to them.
fn is_pictograph(character: char) -> bool {
    matches!(
        u32::from(character),
        0x203c | 0x2049 | 0x2194..=0x21aa | 0x231a..=0x23ff | 0x25aa..=0x27bf | 0x2934 | 0x2935 | 0x2b00..=0x2b55 | 0x3030 | 0x303d
            | 0x3297 | 0x3299 | 0x1f000..=0x1faff
    )
}

/// An emoji without its skin tone, and without the selector that only some keyboards add.
fn plain_emoji(emoji: &str) -> String {
    let plain = emoji.replace(|part| matches!(part, '\u{fe0e}' | '\u{fe0f}' | '\u{1f3fb}'..='\u{1f3ff}'), "");
    if plain.is_empty() { emoji.to_owned() } else { plain }
}

fn remove_contraction(word: &mut String) {
    match word.as_str() {
        "can't" => "can".clone_into(word),
        "won't" => "will".clone_into(word),
        whole => {
            let rest = CONTRACTIONS.iter().find_map(|contraction| whole.strip_suffix(contraction));
            word.truncate(rest.map_or(whole.len(), str::len));
        }
    }
}

impl fmt::Display for WordAnalyzer {
    /// Names the tokenizer and the filters.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.tokenizer {
            Tokenizer::Standard => "standard",
            Tokenizer::Whitespace => "whitespace",
            Tokenizer::Keyword => "keyword",
        })?;
        self.filters.iter().try_for_each(|filter| match filter {
            WordFilter::LowerCase | WordFilter::TurkishLowerCase => formatter.write_str(", lowercase"),
            WordFilter::CatalanElision | WordFilter::Elision(_) => formatter.write_str(", elision"),
            WordFilter::Contraction => formatter.write_str(", contractions"),
            WordFilter::AsciiFolding => formatter.write_str(", asciifolding"),
            WordFilter::Stop(_) => formatter.write_str(", stop"),
            WordFilter::Stem(algorithm) => write!(formatter, ", {} stems", algorithm.name()),
            WordFilter::PlainStem(stemmer) => write!(formatter, ", {} stems without accents", stemmer.algorithm.name()),
        })
    }
}
