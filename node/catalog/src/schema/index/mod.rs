//! Secondary indexes: their definitions, and the terms under which they list a row.
//!
//! Cassandra has three implementations. Starling has one, and keeps the class only to accept the same options and queries.

mod analyzer;
pub(super) mod change;
mod equality;
pub(super) mod record;
mod settings;
mod target;
mod terms;
mod words;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::index::{IndexId, Similarity};
use starling_model::model::ColumnId;

use super::error::config;
use super::name::quote_name;
use super::{Keyspace, Schema, Table};
use settings::{SEARCH_OPTION, Settings};

pub use analyzer::Analyzer;
pub use words::WordAnalyzer;

/// A secondary index on one column.
#[derive(Clone, Debug, PartialEq)]
pub struct Index {
    /// Id of the index. It comes from the same counter as table ids, so it is unique in the cluster and never reused.
    pub id: IndexId,
    /// Name as stored; unique within the keyspace.
    pub name: String,
    /// The indexed column.
    pub column: ColumnId,
    /// The indexed part of the column.
    pub target: IndexTarget,
    /// The implementation that the statement asked for.
    pub class: IndexClass,
    /// The class name after USING, as it was written; `None` for [`IndexClass::Legacy`].
    pub class_name: Option<String>,
    /// The entries of WITH OPTIONS, as they were written.
    pub options: BTreeMap<String, String>,
    settings: Settings,
}

/// The part of a column that an index covers. The schema stores the position of the variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexTarget {
    /// The value of a column that is not a collection.
    Value,
    /// A frozen collection as a whole.
    Full,
    /// The keys of a map that is not frozen.
    Keys,
    /// The elements of a list or set, or the values of a map, that is not frozen.
    Values,
    /// The pairs of key and value of a map that is not frozen.
    Entries,
}

/// Cassandra's index implementations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexClass {
    /// CREATE INDEX without a class.
    Legacy,
    /// A storage-attached index.
    Sai,
    /// An SSTable-attached secondary index.
    Sasi,
}

impl IndexClass {
    /// The class that a name after USING selects.
    fn named(name: Option<&str>) -> Result<Self, CqlError> {
        match name {
            None => Ok(IndexClass::Legacy),
            Some("org.apache.cassandra.index.sai.StorageAttachedIndex") => Ok(IndexClass::Sai),
            Some("org.apache.cassandra.index.sasi.SASIIndex") => Ok(IndexClass::Sasi),
            Some(name) if name.eq_ignore_ascii_case("sai") || name.eq_ignore_ascii_case("StorageAttachedIndex") => {
                Ok(IndexClass::Sai)
            }
            Some(name) => Err(config(format!("Unable to find custom indexer class '{name}'"))),
        }
    }
}

/// The option `mode` of a SASI index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SasiMode {
    /// Equality, ranges and `LIKE 'prefix%'`.
    Prefix,
    /// Also `LIKE '%suffix'` and `LIKE '%part%'`.
    Contains,
    /// Equality and ranges, on a column that is not text.
    Sparse,
}

/// The option `search` of a vector index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VectorSearch {
    /// Always exact. So is every index that was created before format version 7.
    #[default]
    Exact,
    /// Approximate, except in small tables, in small partitions and with selective filters.
    Auto,
    /// Approximate wherever possible.
    Approximate,
}

impl Index {
    /// How a vector index searches; `None` for all other indexes.
    pub fn vector_search(&self) -> Option<VectorSearch> {
        self.settings.similarity.map(|_| self.settings.search)
    }

    /// Whether the index cannot be stored before format version 7.
    pub(super) fn needs_version_7(&self) -> bool {
        self.settings.search != VectorSearch::Exact
            || self.class == IndexClass::Sai && self.options.contains_key(SEARCH_OPTION)
    }

    /// The feature of this index of `table` that cannot be stored before format version 9.
    pub(super) fn feature_of_version_9(&self, table: &Table) -> Option<&'static str> {
        if self.settings.matches_equals.is_some() {
            Some("The option equals_behaviour_when_analyzed")
        } else if self.sai_siblings(table).next().is_some() {
            Some("A second storage-attached index on a column")
        } else {
            (self.settings.analyzer_version() > 1).then_some("This analyzer")
        }
    }

    /// The analyser of an index that lists words: one with the option `index_analyzer`, or with SASI's StandardAnalyzer.
    pub fn word_analyzer(&self) -> Option<&Arc<WordAnalyzer>> {
        self.settings.words.as_ref()
    }

    /// Whether this is a text index, which answers `:` and `BM25 OF`.
    pub fn is_text(&self) -> bool {
        self.class == IndexClass::Sai && self.target == IndexTarget::Value && self.settings.words.is_some()
    }

    /// The analyser of an index that converts text; `None` if the index compares values exactly, or [lists words](Index::word_analyzer).
    pub fn analyzer(&self) -> Option<&Analyzer> {
        self.settings.analyzer.as_ref()
    }

    /// The similarity function of a vector index; `None` for all other indexes.
    pub fn similarity(&self) -> Option<Similarity> {
        self.settings.similarity
    }

    /// The mode of a SASI index; `None` for the other classes.
    pub fn mode(&self) -> Option<SasiMode> {
        self.settings.mode
    }

    /// The indexed part of `table` as CQL, such as `keys(tags)`.
    pub fn target_text(&self, table: &Table) -> String {
        let column = quote_name(self.column_name(table));
        match self.target {
            IndexTarget::Value => column.into_owned(),
            IndexTarget::Full => format!("full({column})"),
            IndexTarget::Keys => format!("keys({column})"),
            IndexTarget::Values => format!("values({column})"),
            IndexTarget::Entries => format!("entries({column})"),
        }
    }

    fn column_name<'a>(&self, table: &'a Table) -> &'a str {
        table.column_by_id(self.column).map_or("", |column| &column.name)
    }
}

impl Schema {
    /// Makes the vector indexes exact that do not have the option `search`, for a cluster that writes a format version below 7.
    pub fn make_default_indexes_exact(&mut self) {
        let is_default = |index: &Arc<Index>| index.needs_version_7() && !index.options.contains_key(SEARCH_OPTION);
        let has_default = |table: &Arc<Table>| table.indexes.iter().any(is_default);
        for keyspace in self.keyspaces.values_mut().filter(|keyspace| keyspace.tables.values().any(has_default)) {
            for table in Arc::make_mut(keyspace).tables.values_mut().filter(|table| has_default(table)) {
                for index in Arc::make_mut(table).indexes.iter_mut().filter(|index| is_default(index)) {
                    Arc::make_mut(index).settings.search = VectorSearch::Exact;
                }
            }
        }
    }

    /// Gives new indexes version 1 of their analyser where that version has it, for a cluster that writes a format version below 9.
    /// Returns the warnings for the client.
    #[doc(hidden)]
    pub fn use_first_analyzers(&mut self) -> Vec<String> {
        let is_newer = |index: &Arc<Index>| index.settings.analyzer_version() > 1;
        let has_newer = |table: &Arc<Table>| table.indexes.iter().any(is_newer);
        let mut warnings = Vec::new();
        for keyspace in self.keyspaces.values_mut().filter(|keyspace| keyspace.tables.values().any(has_newer)) {
            let tables = Arc::make_mut(keyspace).tables.values_mut().filter(|table| has_newer(table));
            for index in tables.flat_map(|table| &mut Arc::make_mut(table).indexes).filter(|index| is_newer(index)) {
                let option = index.options.get(words::ANALYZER_OPTION);
                let Some(first) = option.and_then(|option| WordAnalyzer::of_sai(option, 1).ok()) else { continue };
                Arc::make_mut(index).settings.words = Some(Arc::new(first));
                warnings.push(format!(
                    "Until all nodes are upgraded, a new index gets the analyzer of the previous release, which needs accents and \
                     finds no emoji. To change that after the upgrade, drop the index {} and create it again",
                    index.name
                ));
            }
        }
        warnings
    }
}

impl Keyspace {
    /// The index with this name, and its table.
    pub fn index(&self, name: &str) -> Option<(&Table, &Index)> {
        self.tables.values().find_map(|table| Some((&**table, &**table.index(name)?)))
    }
}

impl Table {
    /// The index with this name.
    pub fn index(&self, name: &str) -> Option<&Arc<Index>> {
        self.indexes.iter().find(|index| index.name == name)
    }

    /// The indexes on a column, in order of name.
    pub fn indexes_on(&self, column: ColumnId) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().filter(move |index| index.column == column)
    }
}
