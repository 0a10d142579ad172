//! Filters: restrictions that are checked on each merged row, whether a scan or an index has found the row.

use bytes::Bytes;
use starling_catalog::schema::ColumnKind;
use starling_cql_lite::collection::all_elements;
use starling_cql_lite::ordered;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::locate::order_bytes;
use super::pattern::{Analysis, Pattern};
use super::predicate::{Bound, Predicate, Wanted};
use super::relation::{Condition, Restriction};
use crate::plan::errors::invalid;
use crate::plan::names::TableInfo;

/// A restriction with its values bound.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    columns: Vec<usize>,
    test: Test,
    is_negated: bool,
    /// Whether it analyses a static column, and so has the same verdict for all rows of a partition.
    pub is_of_static_text: bool,
}

/// The values of a filter's columns, in an encoding whose byte order is the order of the values.
type Key = Vec<Vec<u8>>;

#[derive(Clone, Debug)]
enum Test {
    /// The keys are sorted.
    AnyOf(Vec<Key>),
    Range {
        lower: Option<(Key, bool)>,
        upper: Option<(Key, bool)>,
    },
    Text(Pattern),
    Inside(Inside),
}

/// A test of a collection's elements.
#[derive(Clone, Debug)]
enum Inside {
    Value(Wanted),
    Key(Wanted),
    Entry { key: Bytes, value: Bytes },
}

impl Filter {
    /// The filter of a restriction whose values are in `predicate`.
    pub fn new(info: &TableInfo, restriction: &Restriction, predicate: Predicate) -> Result<Filter, CqlError> {
        let columns = &restriction.columns;
        let key = |values: &[Bytes]| -> Result<Key, CqlError> {
            values
                .iter()
                .zip(columns)
                .map(|(value, &column)| order_bytes(&info.column(column).cql_type, value))
                .collect()
        };
        let end = |bound: Bound| bound.map(|(values, inclusive)| key(&values).map(|key| (key, inclusive))).transpose();
        let test = match predicate {
            Predicate::AnyOf(options) => {
                let mut keys = options.iter().map(|values| key(values)).collect::<Result<Vec<Key>, _>>()?;
                keys.sort_unstable();
                Test::AnyOf(keys)
            }
            Predicate::Range { lower, upper } => Test::Range { lower: end(lower)?, upper: end(upper)? },
            Predicate::Text(pattern) => Test::Text(pattern),
            Predicate::Contains(wanted) => Test::Inside(Inside::Value(wanted)),
            Predicate::ContainsKey(wanted) => Test::Inside(Inside::Key(wanted)),
            Predicate::Entry { key, value } => Test::Inside(Inside::Entry { key, value }),
        };
        let is_static = |column: &usize| info.column(*column).kind == ColumnKind::Static;
        let is_of_static_text = matches!(test, Test::Text(_) | Test::Inside(_)) && columns.iter().all(is_static);
        Ok(Filter {
            columns: columns.clone(),
            test,
            is_of_static_text,
            is_negated: matches!(restriction.demand, Condition::Not(_)),
        })
    }

    /// For a filter by words: its column, whether a row needs "all" or "not all" of the words, and the words.
    pub fn words(&self) -> Option<(usize, &'static str, &[String])> {
        let (Test::Text(pattern)
        | Test::Inside(Inside::Value(Wanted::Text(pattern)) | Inside::Key(Wanted::Text(pattern)))) = &self.test
        else {
            return None;
        };
        let amount = match pattern.analysis {
            Analysis::Tokens(_) => return None,
            Analysis::AllWords(_) if self.is_negated => "not all",
            Analysis::AllWords(_) => "all",
        };
        Some((*self.columns.first()?, amount, &pattern.texts))
    }

    /// Whether a row matches; `value` returns a column's value in wire format. Null never matches, not even a negation.
    pub fn passes<'a>(&self, info: &TableInfo, value: impl Fn(usize) -> Option<&'a Bytes>) -> Result<bool, CqlError> {
        let Some((column, first)) = self.columns.first().and_then(|&column| Some((column, value(column)?))) else {
            return Ok(false);
        };
        let key = || -> Result<Option<Key>, CqlError> {
            let encoded = |&column: &usize| Some(order_bytes(&info.column(column).cql_type, value(column)?));
            self.columns.iter().map(|column| encoded(column).transpose()).collect()
        };
        let holds = match &self.test {
            Test::AnyOf(options) => key()?.map(|key| options.binary_search(&key).is_ok()),
            Test::Range { lower, upper } => key()?.map(|key| is_within(&key, lower.as_ref(), upper.as_ref())),
            Test::Text(pattern) => Some(pattern.matches(first)),
            Test::Inside(inside) => inside.holds(&info.column(column).cql_type, first)?,
        };
        Ok(holds.is_some_and(|holds| holds != self.is_negated))
    }
}

/// A bound may have fewer columns than the key; then only the common columns are compared.
fn is_within(key: &Key, lower: Option<&(Key, bool)>, upper: Option<&(Key, bool)>) -> bool {
    let compare = |end: &Key| key.get(..end.len()).unwrap_or(key).cmp(end.as_slice());
    lower.is_none_or(|(end, inclusive)| if *inclusive { compare(end).is_ge() } else { compare(end).is_gt() })
        && upper.is_none_or(|(end, inclusive)| if *inclusive { compare(end).is_le() } else { compare(end).is_lt() })
}

impl Inside {
    /// `None`: the map lacks the key, so the test compares with null.
    fn holds(&self, cql_type: &CqlType, wire: &[u8]) -> Result<Option<bool>, CqlError> {
        let (key_type, value_type, per_entry) = match cql_type.unfrozen() {
            CqlType::List(element) | CqlType::Set(element) => (element, element, 1),
            CqlType::Map(key, value) => (key, value, 2),
            other => return Err(invalid(format!("{other} is not a collection"))),
        };
        let elements = all_elements(wire, per_entry).map_err(|error| invalid(error.to_string()))?;
        let mut entries = elements.chunks_exact(per_entry).filter_map(|entry| Some((*entry.first()?, *entry.last()?)));
        let is_wanted = |cql_type: &CqlType, own: &[u8], wanted: &Wanted| match wanted {
            Wanted::Value(value) => ordered::compare(cql_type, own, value).is_eq(),
            Wanted::Text(pattern) => pattern.matches(own),
        };
        Ok(match self {
            Inside::Value(wanted) => Some(entries.any(|(_, value)| is_wanted(value_type, value, wanted))),
            Inside::Key(wanted) => Some(entries.any(|(key, _)| is_wanted(key_type, key, wanted))),
            Inside::Entry { key, value } => {
                let entry = entries.find(|(own, _)| ordered::compare(key_type, own, key).is_eq());
                entry.map(|(_, own)| ordered::compare(value_type, own, value).is_eq())
            }
        })
    }
}
