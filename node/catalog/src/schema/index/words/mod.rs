//! Splits a text into words, and reduces them to the form that an index stores and a query compares.
//!
//! The output is a stored format. A change to it, also by a new version of a crate, needs a new [`ANALYZER_VERSION`], and
//! the indexes of earlier versions must keep their output.

mod options;

use std::borrow::Cow;
use std::fmt;

use frostem::{Algorithm, Stemmer};
use icu_normalizer::ComposingNormalizerBorrowed;
use unicode_segmentation::UnicodeSegmentation;
use xxhash_rust::xxh3::xxh3_64;

use super::analyzer::{lower_case, to_ascii};

pub(super) use options::ANALYZER_OPTION;

/// The version of the output. The schema records it for each index.
pub(super) const ANALYZER_VERSION: u8 = 1;

/// A longer word is not stemmed, and is stored as its first bytes and a hash. In bytes.
const WORD_BYTES_MAX: usize = 255;
const HASHED_WORD_START_BYTES: usize = 200;

/// How an index finds the words of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WordAnalyzer {
    tokenizer: Tokenizer,
    filters: Vec<WordFilter>,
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
    AsciiFolding,
    /// Drops these sorted words.
    Stop(Vec<String>),
    Stem(Algorithm),
}

impl WordAnalyzer {
    /// Calls `found` with each word of a text, in their order. No word is empty.
    pub fn for_each_word(&self, text: &str, mut found: impl FnMut(&str)) {
        let mut word = String::new();
        let mut take = |token: &str| {
            if self.reduce(token, &mut word) {
                found(&word);
            }
        };
        match self.tokenizer {
            Tokenizer::Standard => text.unicode_words().for_each(take),
            Tokenizer::Whitespace => text.split_whitespace().for_each(take),
            Tokenizer::Keyword => take(text),
        }
    }

    /// Writes the stored form of a token into `word`. Returns false if the token is dropped.
    fn reduce(&self, token: &str, word: &mut String) -> bool {
        token.clone_into(word);
        if !word.is_ascii() {
            // Keyboards and editors differ in how they write accents and apostrophes.
            *word = ComposingNormalizerBorrowed::new_nfc().normalize(token).replace('’', "'");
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
                WordFilter::TurkishLowerCase => *word = lower_case(&word.replace('I', "ı").replace('İ', "i")),
                WordFilter::AsciiFolding if word.is_ascii() => {}
                WordFilter::AsciiFolding => *word = to_ascii(word),
                WordFilter::Stop(words) if words.binary_search(word).is_ok() => return false,
                WordFilter::Stop(_) => {}
                WordFilter::Stem(_) if word.len() > WORD_BYTES_MAX => {}
                WordFilter::Stem(algorithm) => {
                    let stem = Stemmer::new(*algorithm).stem(word);
                    if !stem.is_empty() && *stem != **word {
                        *word = Cow::into_owned(stem);
                    }
                }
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
            WordFilter::CatalanElision => formatter.write_str(", elision"),
            WordFilter::AsciiFolding => formatter.write_str(", asciifolding"),
            WordFilter::Stop(_) => formatter.write_str(", stop"),
            WordFilter::Stem(algorithm) => write!(formatter, ", {} stems", algorithm.name()),
        })
    }
}
