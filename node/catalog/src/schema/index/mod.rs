//! Secondary indexes: their definitions, and the terms under which they list a row.
//!
//! Cassandra has three implementations. Starling has one, and keeps the class only to accept the same options and queries.

mod analyzer;
mod terms;

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_storage::index::{IndexId, Similarity};
use starling_storage::model::ColumnId;

use super::Table;

pub use analyzer::Analyzer;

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

/// The meaning of an index's options.
#[derive(Clone, Debug, Default, PartialEq)]
struct Settings {
    analyzer: Option<Analyzer>,
    similarity: Option<Similarity>,
    mode: Option<SasiMode>,
}

/// The part of a column that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

impl Index {
    /// The analyser of a text index; `None` if the index compares values exactly.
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
