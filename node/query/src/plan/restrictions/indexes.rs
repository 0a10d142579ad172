//! Which index answers a restriction, and what it is asked.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::name::quote_name;
use starling_catalog::schema::{Index, IndexClass, IndexTarget, Table};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_model::index::{IndexLookup, Lookup, TermRange, TextQuestion};
use starling_model::key;

use super::operand::AcceptedValues;
use super::pattern::{Analysis, Anchor, Pattern};
use super::predicate::{Bound, Predicate, Wanted};
use super::relation::{Condition, Restriction};
use crate::plan::errors::invalid;
use crate::plan::names::TableInfo;

/// The index of a column that answers a condition. An index with an analyser comes first, because it defines what the
/// condition means.
fn index_for<'a>(info: &'a TableInfo, column: usize, condition: &Condition) -> Option<&'a Index> {
    let indexes = info.table.indexes_on(info.column(column).id).map(|index| &**index);
    indexes
        .filter(|index| answers(index, &info.table, condition))
        .min_by_key(|index| (!index.is_text(), is_exact(index)))
}

fn is_exact(index: &Index) -> bool {
    index.analyzer().is_none() && index.word_analyzer().is_none()
}

/// Whether an index answers `:`. One that only ignores case or accents compares the whole text, as in DataStax Enterprise.
fn answers_words(index: &Index) -> bool {
    index.is_text()
        || index.class == IndexClass::Sai && index.target == IndexTarget::Value && index.analyzer().is_some()
}

/// Checks that `:` can be used on a column.
pub(crate) fn check_words(info: &TableInfo, column: usize) -> Result<(), CqlError> {
    match info.table.indexes_on(info.column(column).id).any(|index| answers_words(index)) {
        true => Ok(()),
        false => text_index(info, column, "The operator :").map(drop),
    }
}

/// The warning for a restriction with `=` or `!=` that a text index turns into a search for words.
pub(crate) fn equals_warning(info: &TableInfo, restriction: &Restriction) -> Option<String> {
    let (&[column], condition @ Condition::AcceptedValues(_)) =
        (&restriction.columns[..], restriction.demand.positive())
    else {
        return None;
    };
    index_for(info, column, condition)?.equals_warning(&info.table)
}

/// The text index of a column. `feature` names the part of the statement that needs it.
pub(crate) fn text_index<'a>(info: &'a TableInfo, column: usize, feature: &str) -> Result<&'a Arc<Index>, CqlError> {
    let (table, column) = (&info.table, info.column(column));
    table.indexes_on(column.id).find(|index| index.is_text()).ok_or_else(|| {
        let [keyspace, table, name] = [&table.keyspace, &table.name, &column.name].map(|name| quote_name(name));
        invalid(match &column.cql_type {
            CqlType::Text | CqlType::Ascii if column.kind.is_primary_key() => {
                format!("{feature} cannot be used on the primary key column {name}")
            }
            CqlType::Text | CqlType::Ascii if info.view.is_some() || info.is_virtual || info.captured.is_some() => {
                format!("{feature} needs a text index, and {keyspace}.{table} cannot have indexes")
            }
            CqlType::Text | CqlType::Ascii => format!(
                "{feature} needs a text index: CREATE INDEX ON {keyspace}.{table} ({name}) USING 'sai' WITH OPTIONS = \
                 {{'index_analyzer': 'standard'}}"
            ),
            other => format!("{feature} is only supported on text columns ({name} is a {other})"),
        })
    })
}

/// As in Cassandra, ranges compare exact text, and so does equality if a SASI analyser splits the text.
/// On a text index that takes `=`, it means `:`.
fn answers(index: &Index, table: &Table, condition: &Condition) -> bool {
    let has_values = matches!(index.target, IndexTarget::Value | IndexTarget::Full) && index.similarity().is_none();
    match condition {
        Condition::Words(_) => answers_words(index),
        Condition::AcceptedValues(_) if !index.takes_equals(table) => false,
        _ if index.is_text() => matches!(condition, Condition::AcceptedValues(AcceptedValues::One(_))),
        Condition::AcceptedValues(_) => {
            has_values
                && index.word_analyzer().is_none()
                && index.analyzer().is_none_or(|analyzer| analyzer.delimiter.is_none())
        }
        Condition::Range { .. } => has_values && is_exact(index),
        Condition::Like(_) => has_values,
        Condition::Contains(_) => index.target == IndexTarget::Values,
        Condition::ContainsKey(_) => index.target == IndexTarget::Keys,
        Condition::Entry { .. } => index.target == IndexTarget::Entries,
        Condition::Not(_) => false,
    }
}

/// The index that finds the rows of a restriction. A tuple needs an index without an analyser on each of its columns, and its
/// first column's index is asked.
fn index_of<'a>(info: &'a TableInfo, restriction: &Restriction) -> Option<&'a Index> {
    let of_column = |&column: &usize| index_for(info, column, &restriction.demand);
    let is_exact = |column: &usize| of_column(column).is_some_and(is_exact);
    let columns = &restriction.columns;
    columns.first().and_then(of_column).filter(|_| columns.len() == 1 || columns.iter().all(is_exact))
}

/// Whether an index can find the rows of a restriction, which then needs no ALLOW FILTERING.
pub(crate) fn is_indexed(info: &TableInfo, restriction: &Restriction) -> bool {
    index_of(info, restriction).is_some()
}

/// The analyser through which a filter compares text. It does not depend on the index that the read uses.
pub(crate) fn analyzer_of(info: &TableInfo, restriction: &Restriction) -> Option<Analysis> {
    let [column] = restriction.columns[..] else { return None };
    Analysis::of(index_for(info, column, restriction.demand.positive())?)
}

/// Kinds of predicates, ordered by the number of rows that they usually match. The replicas probe the indexes in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Breadth {
    OneValue,
    MapEntry,
    Element,
    SeveralValues,
    Prefix,
    MapKey,
    ClosedRange,
    Boolean,
    OpenRange,
    /// The replica has to go through all terms.
    Substring,
}

/// The question to the index that finds the rows of a restriction; `None` if there is no such index.
pub(crate) fn candidates(
    info: &TableInfo,
    restriction: &Restriction,
    predicate: &Predicate,
) -> Option<(Breadth, IndexLookup)> {
    let (index, table) = (index_of(info, restriction)?, &*info.table);
    let only = |value: &Bytes| TermRange::only(index.term(table, value));
    if index.word_analyzer().is_some()
        && let Some(text) = predicate.exact_value()
    {
        return Some((Breadth::Element, IndexLookup { index: index.id, lookup: exact_text_lookup(index, text)? }));
    }
    let element = |wanted: &Wanted| match wanted {
        Wanted::Value(value) => Lookup::Ranges(vec![only(value)]),
        Wanted::Text(pattern) => text_lookup(pattern).1,
    };
    let (breadth, lookup) = match predicate {
        Predicate::AnyOf(options) => {
            let ranges = options.iter().filter_map(|values| values.first()).map(only).collect();
            let is_boolean = *index.term_type(table) == CqlType::Boolean;
            (if is_boolean { Breadth::Boolean } else { values_breadth(options.len()) }, Lookup::Ranges(ranges))
        }
        Predicate::Range { lower, upper } => {
            let breadth = if lower.is_some() && upper.is_some() { Breadth::ClosedRange } else { Breadth::OpenRange };
            let range = term_range(index, table, lower, upper, restriction.columns.len() > 1);
            (breadth, Lookup::Ranges(range.into_iter().collect()))
        }
        Predicate::Text(pattern) if index.is_text() => {
            (Breadth::Element, TextQuestion::All(pattern.texts.iter().cloned().map(Bytes::from).collect()).lookup())
        }
        Predicate::Text(pattern) => text_lookup(pattern),
        Predicate::Contains(wanted) => (Breadth::Element, element(wanted)),
        Predicate::ContainsKey(wanted) => (Breadth::MapKey, element(wanted)),
        Predicate::Entry { key, value } => {
            (Breadth::MapEntry, Lookup::Ranges(vec![TermRange::only(index.entry_term(table, key, value))]))
        }
    };
    Some((breadth, IndexLookup { index: index.id, lookup }))
}

/// Asks an index of words for a text that is compared exactly; `None` if the index does not list that text.
fn exact_text_lookup(index: &Index, text: &[u8]) -> Option<Lookup> {
    let (analyzer, mut longest) = (index.word_analyzer()?, String::new());
    analyzer.for_each_word(&String::from_utf8_lossy(text), |word| {
        if word.len() > longest.len() {
            word.clone_into(&mut longest);
        }
    });
    let term = if longest.is_empty() { Bytes::from(analyzer.term_without_words()?) } else { Bytes::from(longest) };
    Some(if index.is_text() {
        TextQuestion::All(vec![term]).lookup()
    } else {
        Lookup::Ranges(vec![TermRange::only(term)])
    })
}

fn values_breadth(count: usize) -> Breadth {
    if count <= 1 { Breadth::OneValue } else { Breadth::SeveralValues }
}

/// The terms of a range's first column; `None` if there are none. In a range of tuples, the first column can be equal to its
/// bound even if the bound is exclusive.
fn term_range(index: &Index, table: &Table, lower: &Bound, upper: &Bound, is_tuple: bool) -> Option<TermRange> {
    let term = |bound: &Bound| {
        let (values, inclusive) = bound.as_ref()?;
        Some((index.term(table, values.first()?), *inclusive || is_tuple))
    };
    let start =
        term(lower).map_or_else(Bytes::new, |(term, inclusive)| if inclusive { term } else { key::successor(&term) });
    let end = term(upper).map(|(term, inclusive)| if inclusive { key::successor(&term) } else { term });
    end.as_ref().is_none_or(|end| start < *end).then_some(TermRange { start, end })
}

/// The term of a text is the analysed text itself.
fn text_lookup(pattern: &Pattern) -> (Breadth, Lookup) {
    // If a row needs all words, the entries of one word find it. The longest word is probably the rarest.
    let longest = pattern
        .texts
        .iter()
        .max_by_key(|text| text.len())
        .filter(|_| matches!(pattern.analysis, Analysis::AllWords(_)));
    let sought = longest.map_or(&pattern.texts[..], std::slice::from_ref);
    let texts = sought.iter().cloned();
    match (pattern.anchor, sought) {
        (Anchor::Whole, all) => (values_breadth(all.len()), Lookup::Ranges(texts.map(TermRange::only).collect())),
        (Anchor::Start, _) => (Breadth::Prefix, Lookup::Ranges(texts.map(TermRange::with_prefix).collect())),
        (Anchor::End | Anchor::Anywhere, [text]) => (Breadth::Substring, Lookup::Containing(text.clone().into())),
        // One lookup finds one substring, so several substrings need all terms.
        (Anchor::End | Anchor::Anywhere, _) => (Breadth::Substring, Lookup::Ranges(vec![TermRange::with_prefix("")])),
    }
}
