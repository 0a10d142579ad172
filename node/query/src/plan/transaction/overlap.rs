//! Refuses two statements of a transaction that write the same cell, unless their order does not matter. All writes have the
//! same timestamp, so the greater value would win, and not the later one.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use starling_cql_lite::collection::all_elements;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::bound::Write;
use crate::plan::elements::{field_path, path};
use crate::plan::errors::invalid;
use crate::plan::expressions::term::Term;
use crate::plan::modification::assignment::Change;
use crate::plan::modification::cells::check_cells;
use crate::plan::values::{BoundValue, Environment, TermValue};

/// What happens to a column, or to one of its elements.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Adds,
    Removes,
    /// Anything else, which no other statement may accompany.
    Replaces,
}

impl Effect {
    fn and(self, next: Effect) -> Effect {
        if self == next { self } else { Effect::Replaces }
    }
}

/// The effects of the assignments to one column of a row.
#[derive(Default)]
struct Effects {
    /// Of the assignments whose elements are unknown.
    whole: Option<Effect>,
    /// By the path of a cell, or by the index in a list.
    elements: BTreeMap<Bytes, Effect>,
    /// The effects of all `elements` together.
    of_elements: Option<Effect>,
    has_conflict: bool,
}

impl Effects {
    /// Returns the number of elements that the assignment names.
    fn add(&mut self, change: &Change, cql_type: &CqlType, environment: &Environment<'_>) -> usize {
        let Some(effect) = effect_of(change, cql_type, environment.values) else { return 0 };
        let elements = elements_of(change, cql_type, environment);
        let count = elements.as_ref().map_or(0, Vec::len);
        let (all, others) = match elements {
            Some(_) => (&mut self.of_elements, [self.whole, None]),
            None => {
                let others = [self.whole, self.of_elements];
                (&mut self.whole, others)
            }
        };
        *all = Some(all.map_or(effect, |all| all.and(effect)));
        let mut met = Vec::from_iter(others.into_iter().flatten());
        met.extend(elements.into_iter().flatten().filter_map(|element| self.elements.insert(element, effect)));
        self.has_conflict |= met.into_iter().any(|earlier| earlier.and(effect) == Effect::Replaces);
        count
    }
}

/// `None` if the assignment writes nothing.
fn effect_of(change: &Change, cql_type: &CqlType, values: &[BoundValue]) -> Option<Effect> {
    match change {
        Change::Set(Term::Marker(slot, _))
        | Change::Add(Term::Marker(slot, _))
        | Change::Prepend(Term::Marker(slot, _))
        | Change::Remove(Term::Marker(slot, _))
        | Change::Increase(Term::Marker(slot, _), _)
        | Change::SetField(_, Term::Marker(slot, _))
        | Change::SetElement { value: Term::Marker(slot, _), .. }
            if matches!(values.get(*slot), Some(BoundValue::Unset)) =>
        {
            None
        }
        Change::Add(_) | Change::Prepend(_) | Change::Increase(..) if !matches!(cql_type, CqlType::Map(..)) => {
            Some(Effect::Adds)
        }
        Change::Remove(_) | Change::DeleteElement(_) => Some(Effect::Removes),
        _ => Some(Effect::Replaces),
    }
}

/// The elements that an assignment writes. `None` if it writes the whole column, or if they depend on what the transaction reads.
fn elements_of(change: &Change, cql_type: &CqlType, environment: &Environment<'_>) -> Option<Vec<Bytes>> {
    let value = |term: &Term| match term.evaluate(environment) {
        Ok(TermValue::Value(value)) => Some(value),
        _ => None,
    };
    let paths = |term: &Term, key_type: &CqlType, per_entry: usize| {
        let wire = value(term)?;
        all_elements(&wire, per_entry).ok()?.iter().step_by(per_entry).map(|key| path(key_type, key, "").ok()).collect()
    };
    match (change, cql_type) {
        (Change::SetField(position, _), _) => Some(vec![field_path(*position)]),
        (Change::SetElement { key, .. } | Change::DeleteElement(key), CqlType::List(_)) => Some(vec![value(key)?]),
        (Change::SetElement { key, .. } | Change::DeleteElement(key), CqlType::Set(of) | CqlType::Map(of, _)) => {
            Some(vec![path(of, &value(key)?, "").ok()?])
        }
        (Change::Add(term), CqlType::Map(of, _)) => paths(term, of, 2),
        (Change::Add(term) | Change::Remove(term), CqlType::Set(of) | CqlType::Map(of, _)) => paths(term, of, 1),
        _ => None,
    }
}

pub(super) fn check_written_once(writes: &[Write], environment: &Environment<'_>) -> Result<(), CqlError> {
    // For each column of a row: its first statement and assignment, and from the second assignment on their effects.
    let (mut written, mut elements) = (BTreeMap::new(), 0);
    for (place, Write { modification, keys, rows, .. }) in writes.iter().enumerate().filter(|_| writes.len() > 1) {
        let statics = modification.statics.iter().map(|assignment| (None, assignment));
        let regular =
            rows.iter().flat_map(|row| modification.regular.iter().map(move |assignment| (Some(row), assignment)));
        for (row, assignment) in statics.chain(regular) {
            let (cql_type, change) = (&modification.info.column(assignment.column).cql_type, &assignment.change);
            for key in keys.iter().filter(|_| effect_of(change, cql_type, environment.values).is_some()) {
                match written.entry((modification.info.table.table.id, key, row, assignment.column)) {
                    Entry::Vacant(column) => _ = column.insert((place, Some(change), Effects::default())),
                    Entry::Occupied(mut column) => {
                        let (first_place, first, effects) = column.get_mut();
                        for change in first.take().into_iter().chain([change]) {
                            elements += effects.add(change, cql_type, environment);
                        }
                        if *first_place != place && effects.has_conflict {
                            return Err(invalid("Transaction contains multiple updates to the same key and fields"));
                        }
                    }
                }
                check_cells(written.len().max(elements))?;
            }
        }
    }
    Ok(())
}
