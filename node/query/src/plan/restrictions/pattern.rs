//! Patterns of LIKE, and of comparisons of analysed text.
//!
//! As in Cassandra, `%` is a wildcard only at the start and at the end, and `_` is an ordinary character.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_catalog::schema::{Analyzer, Index, WordAnalyzer};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::WORDS_MAX;

use crate::plan::errors::invalid;

/// Where the text of a pattern must be found in a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anchor {
    /// `'text'`
    Whole,
    /// `'text%'`
    Start,
    /// `'%text'`
    End,
    /// `'%text%'`
    Anywhere,
}

impl Anchor {
    fn finds(self, text: &str, token: &str) -> bool {
        match self {
            Anchor::Whole => token == text,
            Anchor::Start => token.starts_with(text),
            Anchor::End => token.ends_with(text),
            Anchor::Anywhere => token.contains(text),
        }
    }
}

/// How the index of a column turns text into the tokens that are compared.
#[derive(Clone, Debug)]
pub(crate) enum Analysis {
    Tokens(Analyzer),
    /// A value matches if it has all words of the pattern.
    AllWords(Arc<WordAnalyzer>),
}

impl Analysis {
    /// `None` if the index compares values exactly.
    pub fn of(index: &Index) -> Option<Analysis> {
        match index.word_analyzer().cloned() {
            Some(words) => Some(Analysis::AllWords(words)),
            None => index.analyzer().cloned().map(Analysis::Tokens),
        }
    }
}

/// The words of a query's text, each with the number of times that it occurs.
pub(crate) fn counted_words(analyzer: &WordAnalyzer, wire: &[u8]) -> Result<BTreeMap<String, u32>, CqlError> {
    let mut words = BTreeMap::new();
    analyzer.for_each_word(&String::from_utf8_lossy(wire), |word| {
        if words.len() <= WORDS_MAX {
            *words.entry(word.to_owned()).or_default() += 1;
        }
    });
    if words.len() > WORDS_MAX {
        return Err(invalid(format!("A text search cannot have more than {WORDS_MAX} different words")));
    }
    Ok(words)
}

/// Analysed texts that are sought in the tokens of a value. Without texts, no value matches.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub anchor: Anchor,
    /// Sorted and distinct.
    pub texts: Vec<String>,
    pub analysis: Analysis,
}

impl Pattern {
    /// Parses the right-hand side of LIKE. If a delimiter splits it, all of its tokens must match.
    pub fn like(wire: &[u8], analysis: Option<Analysis>) -> Result<Pattern, CqlError> {
        let (anchor, text) = match wire {
            [b'%', text @ .., b'%'] => (Anchor::Anywhere, text),
            [text @ .., b'%'] => (Anchor::Start, text),
            [b'%', text @ ..] => (Anchor::End, text),
            text => (Anchor::Whole, text),
        };
        if text.is_empty() {
            return Err(invalid("LIKE value can't be empty."));
        }
        Pattern::new(anchor, [text], analysis.unwrap_or(Analysis::Tokens(Analyzer::default())))
    }

    /// The pattern for the tokens of these texts.
    pub fn new<'a>(
        anchor: Anchor,
        wanted: impl IntoIterator<Item = &'a [u8]>,
        analysis: Analysis,
    ) -> Result<Pattern, CqlError> {
        let mut texts = Vec::new();
        for text in wanted {
            match &analysis {
                Analysis::Tokens(analyzer) => texts.extend(analyzer.tokens(&String::from_utf8_lossy(text))),
                Analysis::AllWords(words) => texts.extend(counted_words(words, text)?.into_keys()),
            }
        }
        texts.sort_unstable();
        texts.dedup();
        Ok(Pattern { anchor, texts, analysis })
    }

    /// The pattern for the texts that equal one of these; `None` if they have to be compared exactly. A text must equal itself, even
    /// if it has no words or too many.
    pub fn of_equals<'a>(wanted: impl IntoIterator<Item = &'a [u8]>, analysis: Analysis) -> Option<Pattern> {
        Pattern::new(Anchor::Whole, wanted, analysis).ok().filter(|pattern| !pattern.texts.is_empty())
    }

    /// Whether a text in wire format matches.
    pub fn matches(&self, wire: &[u8]) -> bool {
        let value = String::from_utf8_lossy(wire);
        match &self.analysis {
            Analysis::Tokens(analyzer) if analyzer.delimiter.is_none() => self.is_in(&analyzer.fold(&value)),
            Analysis::Tokens(analyzer) => {
                self.is_all_in(|take| analyzer.tokens(&value).iter().for_each(|token| take(token)))
            }
            Analysis::AllWords(words) => self.is_all_in(|take| words.for_each_term(&value, take)),
        }
    }

    /// Whether each text is in one of the tokens that `for_each_token` passes to its argument.
    fn is_all_in(&self, for_each_token: impl FnOnce(&mut dyn FnMut(&str))) -> bool {
        let mut found = vec![false; self.texts.len()];
        for_each_token(&mut |token| match self.anchor {
            Anchor::Whole => self.place_of(token).into_iter().for_each(|at| found[at] = true),
            anchor => {
                found.iter_mut().zip(&self.texts).for_each(|(found, text)| *found = *found || anchor.finds(text, token))
            }
        });
        !found.is_empty() && !found.contains(&false)
    }

    fn place_of(&self, token: &str) -> Option<usize> {
        self.texts.binary_search_by(|text| text.as_str().cmp(token)).ok()
    }

    fn is_in(&self, token: &str) -> bool {
        match self.anchor {
            Anchor::Whole => self.place_of(token).is_some(),
            anchor => self.texts.iter().any(|text| anchor.finds(text, token)),
        }
    }
}
