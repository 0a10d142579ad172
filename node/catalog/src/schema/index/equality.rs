//! What `=` means on a column whose index has an analyser, and which SAI indexes can share a column.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::CqlError;

use super::{Index, IndexClass, IndexTarget};
use crate::schema::Table;
use crate::schema::error::invalid;
use crate::schema::name::quote_name;

/// DataStax's option. Since format version 9.
pub(super) const EQUALS_OPTION: &str = "equals_behaviour_when_analyzed";

/// Whether the option makes `=` go through the analyser; `None` without the option.
pub(super) fn equals_option(
    options: &BTreeMap<String, String>,
    has_analyzer: bool,
    target: IndexTarget,
) -> Result<Option<bool>, CqlError> {
    let Some(text) = options.get(EQUALS_OPTION) else { return Ok(None) };
    let problem = match text.to_ascii_lowercase().as_str() {
        _ if !has_analyzer => "needs an index with an analyzer".to_owned(),
        "match" => return Ok(Some(true)),
        "unsupported" if target == IndexTarget::Value => return Ok(Some(false)),
        "unsupported" => "cannot be 'unsupported' for a collection, because the index would answer no query".to_owned(),
        _ => format!("must be 'match' or 'unsupported', not '{text}'"),
    };
    Err(invalid(format!("The option {EQUALS_OPTION} {problem}")))
}

impl Index {
    /// Whether `=` may use this index. A text index leaves `=` to an index of whole values, unless its option says otherwise.
    ///
    /// Before format version 9, a text index took `=` from the other classes of indexes. An index of that time still does, so that
    /// its queries keep their results, and all nodes of a cluster agree during an upgrade.
    #[doc(hidden)]
    pub fn takes_equals(&self, table: &Table) -> bool {
        let is_rival = |other: &Index| {
            other.word_analyzer().is_none()
                && other.analyzer().is_none_or(|analyzer| analyzer.delimiter.is_none())
                && other.settings.matches_equals != Some(false)
                && (other.class == IndexClass::Sai || self.settings.analyzer_version() > 1)
        };
        let by_default = || !self.is_text() || !table.indexes_on(self.column).any(|other| is_rival(other));
        self.settings.matches_equals.unwrap_or_else(by_default)
    }

    /// The warning that `=` matches words; `None` if it does not, or if the index's option asks for that.
    #[doc(hidden)]
    pub fn equals_warning(&self, table: &Table) -> Option<String> {
        (self.is_text() && self.settings.matches_equals.is_none() && self.takes_equals(table)).then(|| {
            let [keyspace, name, column] = [table.keyspace.as_str(), table.name.as_str(), self.column_name(table)].map(quote_name);
            format!(
                "With the text index {}, {column} = 'some words' also selects longer texts that have these words, as {column} : 'some words' \
                 does. To compare whole texts, add an index: CREATE INDEX ON {keyspace}.{name} ({column}) USING 'sai'",
                self.name
            )
        })
    }

    /// The other SAI indexes on the same part of the column.
    pub(super) fn sai_siblings<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Index> {
        let others = table.indexes_on(self.column).map(|other| &**other).filter(|other| other.id != self.id);
        others.filter(|other| [self.class, other.class] == [IndexClass::Sai; 2] && other.target == self.target)
    }

    /// Whether two SAI indexes on one column answer different queries. Cassandra allows only one, so only DataStax's options allow more.
    pub(super) fn complements(&self, other: &Index) -> bool {
        let has_option = self.settings.matches_equals.or(other.settings.matches_equals).is_some();
        match (self.is_text(), other.is_text()) {
            (false, false) => {
                self.target == IndexTarget::Value
                    && has_option
                    && self.analyzer().is_some() != other.analyzer().is_some()
            }
            (own, others) => own != others,
        }
    }
}
