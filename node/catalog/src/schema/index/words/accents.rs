//! Stems a word so that its accents make no difference: `informacao` finds `informação`, and the other way round.
//!
//! The accents are removed first, so both spellings have the same stem. But a stemmer knows an ending only with its accents, and would
//! then leave it on the word. So the common endings get their accents back before the stemmer sees the word.

use frostem::{Algorithm, Stemmer};

use crate::schema::index::analyzer::to_ascii;

/// The languages in which people leave out accents, each with its endings. In the other languages, a letter with an accent is a letter
/// of its own, or the stemmer removes the accent.
///
/// The longest ending that fits is used, so an ending without accents is an exception from a shorter one. `plural>singular` also
/// replaces a plural that would get another stem than its singular.
const ENDINGS: [(Algorithm, &str); 8] = [
    (
        Algorithm::Catalan,
        "ació ció ència ències ària àries atòria atòries íssim íssima íssimes íssims ístic arà aràs aré irà iràs iré àvem àveu íem íeu \
         aríem aríeu iríem iríeu àrem àreu írem íreu éssiu íssiu",
    ),
    (Algorithm::Dutch, ""),
    (Algorithm::English, ""),
    (Algorithm::French, "ée ées ité ités ière ières ièrement èrent"),
    (Algorithm::German, ""),
    (Algorithm::Italian, "erà irà irò"),
    (
        Algorithm::Portuguese,
        "ão ões>ão ação ações>ação ução uções>ução ável áveis ível íveis>ível ência ências ância ará erá irá eira arás erás irás eiras \
         ámos ávamos áramos éramos íramos ássemos êssemos íssemos íamos aríamos eríamos iríamos íeis aríeis eríeis iríeis áreis éreis \
         íreis ásseis ésseis ísseis",
    ),
    (
        Algorithm::Spanish,
        "ía ías ían íamos ió ios>ió arán erán irán ábamos áis éis ncia ncias aria arias ario arios eria erias erio erios",
    ),
];

/// A stemmer that ignores accents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlainStemmer {
    pub algorithm: Algorithm,
    /// Each ending without its accents, and what the stemmer gets in its place. The longest comes first.
    endings: Vec<(String, &'static str)>,
}

impl PlainStemmer {
    /// `None` if the language needs its accents.
    pub fn of(algorithm: Algorithm) -> Option<PlainStemmer> {
        let (_, endings) = ENDINGS.iter().find(|(known, _)| *known == algorithm)?;
        let pairs = endings.split_whitespace().map(|ending| ending.split_once('>').unwrap_or((ending, ending)));
        let mut endings = Vec::from_iter(pairs.map(|(typed, stemmed)| (to_ascii(typed), stemmed)));
        endings.sort_by_key(|(plain, _)| std::cmp::Reverse(plain.len()));
        Some(PlainStemmer { algorithm, endings })
    }

    /// Replaces a word by its stem, which has no accents.
    pub fn stem(&self, word: &mut String) {
        self.remove_accents(word);
        if let Some((plain, ending)) = self.endings.iter().find(|(plain, _)| word.ends_with(plain.as_str())) {
            word.replace_range(word.len() - plain.len().., ending);
        }
        stem(self.algorithm, word);
        self.remove_accents(word);
    }

    /// Spanish keeps its `ñ`, which tells `año` from `ano`.
    pub fn remove_accents(&self, word: &mut String) {
        match self.algorithm {
            _ if word.is_ascii() => {}
            Algorithm::Spanish => *word = Vec::from_iter(word.split('ñ').map(to_ascii)).join("ñ"),
            _ => *word = to_ascii(word),
        }
    }
}

/// Replaces a word by its stem, unless that is empty.
pub(super) fn stem(algorithm: Algorithm, word: &mut String) {
    let stem = Stemmer::new(algorithm).stem(word);
    if !stem.is_empty() && *stem != **word {
        *word = stem.into_owned();
    }
}
