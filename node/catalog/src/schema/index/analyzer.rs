//! Text analysis: turns a text into the tokens that an index stores and a query compares.
//!
//! Indexes store the output on disk, so a change to it needs a rebuild of the indexes that have an analyser.

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// How an index transforms text before it compares it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Analyzer {
    /// Whether upper and lower case are the same.
    pub ignores_case: bool,
    /// Whether text is brought into Unicode's composed form (NFC).
    pub normalizes: bool,
    /// Whether Latin letters, digits and punctuation are replaced with their ASCII counterparts.
    pub folds_to_ascii: bool,
    /// The character that separates tokens; `None` if the whole text is one token.
    pub delimiter: Option<char>,
}

impl Analyzer {
    /// The tokens of a text. Without a delimiter there is exactly one token; with a delimiter, no token is empty.
    pub fn tokens(&self, text: &str) -> Vec<String> {
        self.split(text).map(|part| self.fold(part)).collect()
    }

    /// The tokens of a text before they are [folded](Analyzer::fold).
    pub fn split<'a>(&self, text: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let parts = self.delimiter.map(|delimiter| text.split(delimiter).filter(|part| !part.is_empty()));
        let whole = parts.is_none().then_some(text);
        parts.into_iter().flatten().chain(whole)
    }

    /// Applies the case, normalisation and ASCII options to a text, without splitting it.
    pub fn fold(&self, text: &str) -> String {
        if text.is_ascii() {
            return if self.ignores_case { text.to_ascii_lowercase() } else { text.to_owned() };
        }
        let mut text = if self.ignores_case { lower_case(text) } else { text.to_owned() };
        if self.normalizes {
            text = ComposingNormalizerBorrowed::new_nfc().normalize(&text).into_owned();
        }
        if self.folds_to_ascii {
            text = to_ascii(&text);
            if self.ignores_case {
                text.make_ascii_lowercase();
            }
        }
        text
    }
}

/// Converts each character on its own, so that a prefix stays a prefix. For that, Greek's final sigma becomes a plain sigma.
pub(super) fn lower_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).map(|letter| if letter == 'ς' { 'σ' } else { letter }).collect()
}

/// Replaces the characters that have an ASCII counterpart, and keeps the others.
pub(super) fn to_ascii(text: &str) -> String {
    let decomposer = DecomposingNormalizerBorrowed::new_nfkd();
    let is_accent = |part: &char| ('\u{300}'..='\u{36f}').contains(part);
    let mut folded = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii() || character.is_whitespace() {
            folded.push(character);
            continue;
        }
        let mut plain = String::new();
        for part in decomposer.normalize_iter(std::iter::once(character)).filter(|part| !is_accent(part)) {
            match counterpart(part) {
                Some(letters) => plain.push_str(letters),
                None => plain.push(part),
            }
        }
        // An accent on its own decomposes into nothing or a space.
        if plain.is_ascii() && !plain.trim().is_empty() {
            folded.push_str(&plain);
        } else {
            folded.push(character);
        }
    }
    folded
}

/// ASCII counterparts of the characters that Unicode does not decompose.
fn counterpart(character: char) -> Option<&'static str> {
    Some(match character {
        'Æ' => "AE",
        'æ' => "ae",
        'Œ' => "OE",
        'œ' => "oe",
        'ẞ' => "SS",
        'ß' => "ss",
        'Þ' => "TH",
        'þ' => "th",
        'Ɓ' => "B",
        'ɓ' => "b",
        'Ð' | 'Đ' | 'Ɗ' | 'Ɖ' => "D",
        'ð' | 'đ' | 'ɗ' | 'ɖ' => "d",
        'Ɛ' => "E",
        'ɛ' => "e",
        'Ə' => "A",
        'ə' => "a",
        'Ƒ' => "F",
        'ƒ' => "f",
        'Ħ' => "H",
        'ħ' => "h",
        'ı' => "i",
        'Ƙ' => "K",
        'ƙ' => "k",
        'Ł' => "L",
        'ł' => "l",
        'Ŋ' => "N",
        'ŋ' => "n",
        'Ø' | 'Ɔ' => "O",
        'ø' | 'ɔ' => "o",
        'Ŧ' => "T",
        'ŧ' => "t",
        '‘' | '’' | '‚' | '‛' | '‹' | '›' | '′' => "'",
        '“' | '”' | '„' | '«' | '»' => "\"",
        '‐' | '‒' | '–' | '—' => "-",
        _ => return None,
    })
}
