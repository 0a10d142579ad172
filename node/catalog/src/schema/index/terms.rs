//! Terms: the bytes under which an index lists a value.
//!
//! A term is the value's order-preserving encoding, after the analyser if the index has one. Clustering components and the
//! cell paths of sets and maps have that encoding already. The empty value has the empty term.
//!
//! A replica can get a value with a new field before it learns of the ALTER TYPE. Such a value has [`UNKNOWN_TERM`].

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use starling_cql_lite::ordered;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::ValueError;
use starling_model::index::{Approximation, IndexDefinition, Source, Terms, UNKNOWN_TERM};
use starling_model::key::{self, ComponentSpec};

use super::{Analyzer, Index, IndexTarget, VectorSearch, WordAnalyzer};
use crate::schema::{Column, ColumnKind, Table};

impl Index {
    /// The definition that storage needs to maintain this index of `table`. It holds a copy of the column's type, so it must
    /// be replaced when the table changes.
    pub fn definition(&self, table: &Table) -> IndexDefinition {
        let (source, place) = match table.column_by_id(self.column).map(|column| column.kind) {
            Some(ColumnKind::PartitionKey(_)) if table.partition_key().len() == 1 => {
                (Source::PartitionKey, Place::Value)
            }
            Some(ColumnKind::PartitionKey(position)) => (Source::PartitionKey, Place::KeyComponent(position)),
            Some(ColumnKind::Clustering { position, .. }) => {
                (Source::Clustering, Place::Clustering(position, table.clustering().iter().map(spec).collect()))
            }
            Some(ColumnKind::Static) => (Source::StaticColumn(self.column), self.place_in_cell(table)),
            Some(ColumnKind::Regular) | None => (Source::Column(self.column), self.place_in_cell(table)),
        };
        let is_vector = self.similarity().is_some();
        let place = if is_vector { Place::Nowhere } else { place };
        let cql_type = self.term_type(table).clone();
        // Paths and clustering keys are encoded by the coordinator. The type of a partition key cannot get new fields.
        let can_grow = matches!(place, Place::Value | Place::Entry) && has_user_type(&cql_type);
        let approximate =
            self.similarity().zip(self.vector_search()).filter(|(_, search)| *search != VectorSearch::Exact);
        let approximation = approximate
            .map(|(similarity, search)| Approximation { similarity, is_forced: search == VectorSearch::Approximate });
        let (analyzer, words, is_text) = (self.analyzer().cloned(), self.word_analyzer().cloned(), self.is_text());
        let terms = ColumnTerms { place, cql_type, can_grow, analyzer, words, is_text, approximation };
        IndexDefinition { id: self.id, source, terms: Arc::new(terms), is_vector }
    }

    /// The type of the values that [`Index::term`] takes: the type of the column, or of its elements, keys or map values.
    pub fn term_type<'a>(&self, table: &'a Table) -> &'a CqlType {
        self.target.term_type(self.column_type(table))
    }

    /// The term of a value, element or key in wire format. Terms have the order of their values, and equal values have the
    /// same term. An analyser folds the text but does not split it: use [`Analyzer::tokens`] first.
    pub fn term(&self, table: &Table, value: &[u8]) -> Bytes {
        match (self.analyzer(), std::str::from_utf8(value)) {
            (Some(analyzer), Ok(text)) => analyzer.fold(text).into(),
            _ => encoded(self.term_type(table), value).into_owned().into(),
        }
    }

    /// The term of a map's entry. The terms of one key are adjacent, and have the order of their values.
    pub fn entry_term(&self, table: &Table, key: &[u8], value: &[u8]) -> Bytes {
        let key_type = IndexTarget::Keys.term_type(self.column_type(table));
        entry(&encoded(key_type, key), &encoded(self.term_type(table), value)).into()
    }

    fn column_type<'a>(&self, table: &'a Table) -> &'a CqlType {
        let column = table.column_by_id(self.column);
        debug_assert!(column.is_some(), "an indexed column cannot be dropped");
        column.map_or(&CqlType::Blob, |column| &column.cql_type)
    }

    fn place_in_cell(&self, table: &Table) -> Place {
        match (self.target, self.column_type(table)) {
            (IndexTarget::Keys, _) | (IndexTarget::Values, CqlType::Set(_)) => Place::Path,
            (IndexTarget::Entries, _) => Place::Entry,
            (IndexTarget::Value | IndexTarget::Full | IndexTarget::Values, _) => Place::Value,
        }
    }
}

impl IndexTarget {
    /// The type of the indexed values in a column of this type; for entries, the type of the map's values.
    pub(super) fn term_type(self, column_type: &CqlType) -> &CqlType {
        match (self, column_type) {
            (IndexTarget::Keys, CqlType::Map(inner, _))
            | (IndexTarget::Values | IndexTarget::Entries, CqlType::Map(_, inner))
            | (IndexTarget::Values, CqlType::List(inner) | CqlType::Set(inner)) => inner,
            _ => column_type,
        }
    }
}

/// Where the indexed value is in the arguments of [`Terms::terms`].
#[derive(Debug)]
enum Place {
    Value,
    Path,
    /// The path and the value together.
    Entry,
    /// The component of a composite partition key at this position.
    KeyComponent(usize),
    /// The component at this position, in a clustering key with this layout.
    Clustering(usize, Vec<ComponentSpec>),
    /// A vector index has no terms.
    Nowhere,
}

#[derive(Debug)]
struct ColumnTerms {
    approximation: Option<Approximation>,
    place: Place,
    cql_type: CqlType,
    /// Whether ALTER TYPE can add fields to the values that this index has to encode.
    can_grow: bool,
    analyzer: Option<Analyzer>,
    words: Option<Arc<WordAnalyzer>>,
    is_text: bool,
}

impl Terms for ColumnTerms {
    fn approximation(&self) -> Option<Approximation> {
        self.approximation
    }

    fn terms(&self, path: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        let path = path.unwrap_or_default();
        match &self.place {
            Place::Value => match self.encoded_if_known(value) {
                Some(ordered) => self.analyse(&ordered, found),
                None => found(UNKNOWN_TERM),
            },
            Place::Path => self.analyse(path, found),
            Place::Entry => match self.encoded_if_known(value) {
                Some(ordered) => found(&entry(path, &ordered)),
                None => found(UNKNOWN_TERM),
            },
            Place::KeyComponent(position) => {
                if let Some(component) = key_component(value, *position) {
                    self.analyse(&encoded(&self.cql_type, component), found);
                }
            }
            Place::Clustering(position, specs) => {
                // A row that was written to a compact table may lack the last components.
                let mut layouts = (position + 1..=specs.len()).rev().filter_map(|count| specs.get(..count));
                let components = layouts.find_map(|specs| key::decompose(specs, value).ok());
                if let Some(component) = components.as_ref().and_then(|components| components.get(*position)) {
                    self.analyse(component, found);
                }
            }
            Place::Nowhere => {}
        }
    }

    fn may_be_unknown(&self) -> bool {
        self.can_grow
    }

    fn are_words(&self) -> bool {
        self.is_text
    }
}

impl ColumnTerms {
    /// The order-preserving encoding of a value; `None` if the value does not fit this replica's version of the type.
    fn encoded_if_known<'a>(&self, wire: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        match try_encoded(&self.cql_type, wire) {
            Err(ValueError::Invalid(_)) if self.can_grow => None,
            ordered => Some(ordered.unwrap_or(Cow::Borrowed(wire))),
        }
    }

    /// Reports the terms of a value that has the order-preserving encoding. For text, that encoding is the text itself.
    fn analyse(&self, ordered: &[u8], found: &mut dyn FnMut(&[u8])) {
        if let Some(words) = &self.words {
            let mut has_words = false;
            words.for_each_term(&String::from_utf8_lossy(ordered), |word| {
                has_words = true;
                found(word.as_bytes());
            });
            if let Some(term) = words.term_without_words().filter(|_| !has_words) {
                found(term.as_bytes());
            }
        } else if let Some(analyzer) = &self.analyzer
            && let Ok(text) = std::str::from_utf8(ordered)
        {
            analyzer.split(text).for_each(|part| found(analyzer.fold(part).as_bytes()));
        } else {
            found(ordered);
        }
    }
}

/// The order-preserving encoding of a value. A value that has no such encoding is its own term.
fn encoded<'a>(cql_type: &CqlType, wire: &'a [u8]) -> Cow<'a, [u8]> {
    try_encoded(cql_type, wire).unwrap_or(Cow::Borrowed(wire))
}

fn try_encoded<'a>(cql_type: &CqlType, wire: &'a [u8]) -> Result<Cow<'a, [u8]>, ValueError> {
    if wire.is_empty() || matches!(cql_type, CqlType::Text | CqlType::Ascii | CqlType::Blob) {
        return Ok(Cow::Borrowed(wire));
    }
    let mut term = Vec::with_capacity(wire.len() + 1);
    ordered::encode(cql_type, wire, &mut term).map(|()| Cow::Owned(term))
}

fn has_user_type(cql_type: &CqlType) -> bool {
    cql_type.fields().is_some() || cql_type.inner_types().into_iter().any(has_user_type)
}

/// Joins the terms of a key and a value. The key's length comes first, so that different entries have different terms.
fn entry(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&(key.len() as u32).to_be_bytes()[..], key, value].concat()
}

/// A component of a composite partition key. Each component has a length of two bytes before it and a zero after it.
fn key_component(mut key: &[u8], position: usize) -> Option<&[u8]> {
    let mut component = None;
    for _ in 0..=position {
        let (length, rest) = key.split_first_chunk::<2>()?;
        let (value, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        (component, key) = (Some(value), rest.get(1..)?);
    }
    component
}

fn spec(column: &Column) -> ComponentSpec {
    let reversed = matches!(column.kind, ColumnKind::Clustering { reversed: true, .. });
    ComponentSpec { fixed_length: column.cql_type.fixed_length(), reversed }
}
