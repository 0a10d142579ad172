//! Restrictions with their values bound. A filter and an index lookup are made from the same predicate, so they agree even if
//! a value comes from a function such as `now()`.

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;

use super::indexes::analyzer_of;
use super::locate::{Use, alternatives, operand, required};
use super::pattern::{Analysis, Anchor, Pattern};
use super::relation::{Condition, End, Restriction};
use crate::plan::expressions::term::Term;
use crate::plan::names::TableInfo;
use crate::plan::values::Environment;

/// A bound of a range: one value per column, and whether the bound is included.
pub(crate) type Bound = Option<(Vec<Bytes>, bool)>;

/// A condition without its NOT, with values in wire format.
#[derive(Clone, Debug)]
pub(crate) enum Predicate {
    /// The columns have one of these lists of values.
    AnyOf(Vec<Vec<Bytes>>),
    Range {
        lower: Bound,
        upper: Bound,
    },
    /// LIKE, `:`, or equality of analysed text.
    Text(Pattern),
    /// A list or set has such an element, or a map such a value.
    Contains(Wanted),
    ContainsKey(Wanted),
    Entry {
        key: Bytes,
        value: Bytes,
    },
}

/// What CONTAINS or CONTAINS KEY looks for.
#[derive(Clone, Debug)]
pub(crate) enum Wanted {
    Value(Bytes),
    /// Analysed text.
    Text(Pattern),
}

impl Predicate {
    /// Binds the values of a restriction.
    pub fn bind(
        info: &TableInfo,
        restriction: &Restriction,
        environment: &Environment<'_>,
    ) -> Result<Predicate, CqlError> {
        let columns = &restriction.columns;
        let analyzer = analyzer_of(info, restriction);
        let value = |term: &Term| required(term, environment, &info.names(columns), Use::Filter);
        let bound = |end: &Option<End>| -> Result<Bound, CqlError> {
            let Some(end) = end else { return Ok(None) };
            Ok(Some((operand(info, columns, &end.operand, environment, Use::Filter)?, end.inclusive)))
        };
        Ok(match restriction.demand.positive() {
            Condition::AcceptedValues(choice) => {
                let options = alternatives(info, columns, choice, environment, Use::Filter)?;
                let texts = options.iter().flatten().map(|text| &text[..]);
                match analyzer.and_then(|analyzer| Pattern::of_equals(texts, analyzer)) {
                    Some(pattern) => Predicate::Text(pattern),
                    None => Predicate::AnyOf(options),
                }
            }
            Condition::Range { lower, upper } => Predicate::Range { lower: bound(lower)?, upper: bound(upper)? },
            Condition::Words(term) => {
                let analysis =
                    analyzer.ok_or_else(|| CqlError::Server("words are sought without an analyzer".to_owned()))?;
                Predicate::Text(Pattern::new(Anchor::Whole, [&value(term)?[..]], analysis)?)
            }
            Condition::Like(term) => Predicate::Text(Pattern::like(&value(term)?, analyzer)?),
            Condition::Contains(term) => Predicate::Contains(Wanted::new(value(term)?, analyzer)),
            Condition::ContainsKey(term) => Predicate::ContainsKey(Wanted::new(value(term)?, analyzer)),
            Condition::Entry { key, value: term } => Predicate::Entry { key: value(key)?, value: value(term)? },
            Condition::Not(_) => return Err(CqlError::Server("a condition is negated twice".to_owned())),
        })
    }

    /// The only value or element that matches, if it is compared exactly.
    pub fn exact_value(&self) -> Option<&Bytes> {
        match self {
            Predicate::AnyOf(options) if options.len() == 1 => options[0].first(),
            Predicate::Contains(Wanted::Value(value)) | Predicate::ContainsKey(Wanted::Value(value)) => Some(value),
            _ => None,
        }
    }
}

impl Wanted {
    fn new(value: Bytes, analysis: Option<Analysis>) -> Wanted {
        match analysis.and_then(|analysis| Pattern::of_equals([&value[..]], analysis)) {
            Some(pattern) => Wanted::Text(pattern),
            None => Wanted::Value(value),
        }
    }
}
