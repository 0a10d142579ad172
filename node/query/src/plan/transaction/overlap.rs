//! Refuses two statements of a transaction that write the same column of a row, unless their order does not matter. All writes have the
//! same timestamp, so the greater value would win, and not the later one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::bound::Write;
use crate::plan::errors::invalid;
use crate::plan::expressions::term::Term;
use crate::plan::modification::assignment::Change;
use crate::plan::modification::cells::check_cells;
use crate::plan::values::BoundValue;

/// The effect of assignments on a column.
#[derive(Clone, PartialEq)]
enum Effect<'a> {
    Adds,
    Removes,
    /// They set or delete the elements of a list at these indexes.
    Elements(BTreeSet<&'a [u8]>),
    /// Anything else, which no other statement may accompany.
    Replaces,
}

impl<'a> Effect<'a> {
    /// `None` if the assignment writes nothing.
    fn of(change: &'a Change, cql_type: &CqlType, values: &'a [BoundValue]) -> Option<Effect<'a>> {
        let constant = |term: &'a Term| match term {
            Term::Value(value) => Some(&value[..]),
            Term::Marker(slot, _) => {
                if let Some(BoundValue::Value(value)) = values.get(*slot) {
                    Some(&value[..])
                } else {
                    None
                }
            }
            _ => None,
        };
        Some(match change {
            Change::Set(Term::Marker(slot, _)) if matches!(values.get(*slot), Some(BoundValue::Unset)) => return None,
            Change::Add(_) | Change::Prepend(_) | Change::Increase(..) if !matches!(cql_type, CqlType::Map(..)) => {
                Effect::Adds
            }
            Change::Remove(_) => Effect::Removes,
            Change::SetElement { key, .. } | Change::DeleteElement(key) if matches!(cql_type, CqlType::List(_)) => {
                constant(key).map_or(Effect::Replaces, |index| Effect::Elements([index].into()))
            }
            _ => Effect::Replaces,
        })
    }

    fn add(&mut self, next: Effect<'a>) {
        match (&mut *self, next) {
            (Effect::Elements(all), Effect::Elements(more)) if all.is_disjoint(&more) => all.extend(more),
            (Effect::Adds, Effect::Adds) | (Effect::Removes, Effect::Removes) => {}
            _ => *self = Effect::Replaces,
        }
    }
}

pub(super) fn check_written_once(writes: &[Write], values: &[BoundValue]) -> Result<(), CqlError> {
    let mut written = BTreeMap::new();
    for (place, Write { modification, keys, rows, .. }) in writes.iter().enumerate().filter(|_| writes.len() > 1) {
        let statics = modification.statics.iter().map(|assignment| (None, assignment));
        let regular =
            rows.iter().flat_map(|row| modification.regular.iter().map(move |assignment| (Some(row), assignment)));
        for (row, assignment) in statics.chain(regular) {
            let cql_type = &modification.info.column(assignment.column).cql_type;
            let Some(effect) = Effect::of(&assignment.change, cql_type, values) else { continue };
            for key in keys {
                match written.entry((modification.info.table.table.id, key, row, assignment.column)) {
                    Entry::Vacant(cell) => _ = cell.insert((place, effect.clone())),
                    Entry::Occupied(mut cell) => {
                        let (first, all) = cell.get_mut();
                        all.add(effect.clone());
                        if *first != place && *all == Effect::Replaces {
                            return Err(invalid("Transaction contains multiple updates to the same key and fields"));
                        }
                    }
                }
            }
            check_cells(written.len())?;
        }
    }
    Ok(())
}
