//! Patterns of LIKE. As in Cassandra, `%` is a wildcard only at the start and at the end, and `_` is an ordinary character.

use starling_catalog::schema::Analyzer;
use starling_cql_lite::protocol::error::CqlError;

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

/// Analysed texts, of which one must be found in a token of the value.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub anchor: Anchor,
    /// Sorted and distinct.
    pub texts: Vec<String>,
    analyzer: Analyzer,
}

impl Pattern {
    /// Parses the right-hand side of LIKE. If the analyser splits it, any of its tokens may match, as in SASI.
    pub fn like(wire: &[u8], analyzer: Option<&Analyzer>) -> Result<Pattern, CqlError> {
        let (anchor, text) = match wire {
            [b'%', text @ .., b'%'] => (Anchor::Anywhere, text),
            [text @ .., b'%'] => (Anchor::Start, text),
            [b'%', text @ ..] => (Anchor::End, text),
            text => (Anchor::Whole, text),
        };
        if text.is_empty() {
            return Err(invalid("LIKE value can't be empty."));
        }
        Ok(Pattern::new(anchor, [text], analyzer.cloned().unwrap_or_default()))
    }

    /// The pattern that finds any of these texts.
    pub fn new<'a>(anchor: Anchor, texts: impl IntoIterator<Item = &'a [u8]>, analyzer: Analyzer) -> Pattern {
        let mut texts: Vec<String> =
            texts.into_iter().flat_map(|text| analyzer.tokens(&String::from_utf8_lossy(text))).collect();
        texts.sort_unstable();
        texts.dedup();
        Pattern { anchor, texts, analyzer }
    }

    /// Whether a text in wire format matches.
    pub fn matches(&self, wire: &[u8]) -> bool {
        self.analyzer.tokens(&String::from_utf8_lossy(wire)).iter().any(|token| match self.anchor {
            Anchor::Whole => self.texts.binary_search(token).is_ok(),
            Anchor::Start => self.texts.iter().any(|text| token.starts_with(text)),
            Anchor::End => self.texts.iter().any(|text| token.ends_with(text)),
            Anchor::Anywhere => self.texts.iter().any(|text| token.contains(text)),
        })
    }
}
