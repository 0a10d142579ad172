//! Regular expressions of REGEXP constraints. Matching takes linear time, so no value can make it backtrack.

use std::sync::Arc;

use regex_lite::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// Maximum size of a compiled expression, in bytes. The time to match one character grows with it.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// A compiled regular expression that must match a whole text. It is stored as its source.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(Arc<(String, Regex)>);

impl Pattern {
    pub(super) fn as_str(&self) -> &str {
        &self.0.0
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        self.0.1.is_match(text)
    }
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(source: String) -> Result<Self, String> {
        let compile = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
        // The source is compiled alone first, because unbalanced parentheses could escape from the anchors.
        match compile(&source).and_then(|_| compile(&format!(r"\A(?:{source})\z"))) {
            Ok(whole) => Ok(Pattern(Arc::new((source, whole)))),
            Err(error) => Err(format!("String '{source}' is not a valid regular expression: {error}")),
        }
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> String {
        pattern.as_str().to_owned()
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}
