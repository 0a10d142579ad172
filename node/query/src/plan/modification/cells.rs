//! Computes the cells that a modification writes.

use std::collections::HashSet;

use bytes::Bytes;
use starling_cql_lite::collection::{Elements, all_elements, tuple_fields};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::ValueError;
use starling_model::merge::merge_column;
use starling_model::model::{Cell, CellContent, ColumnData, Deletion, Expiry};
use starling_ordering::time::Stamp;

use super::assignment::{Assignment, Change, Sum};
use super::counter;
use super::sums::{check_summed, value_bytes};
use super::working_list::WorkingList;
use crate::plan::elements::{Part, field_path, path, positions_after, positions_before, set_cell};
use crate::plan::errors::invalid;
use crate::plan::expressions::arithmetic;
use crate::plan::expressions::term::Term;
use crate::plan::names::TableInfo;
use crate::plan::values::{Environment, TermValue};

/// Timestamps and expiry of the cells that one modification writes.
pub(crate) struct Writer {
    /// Write timestamp in microseconds.
    pub timestamp_us: i64,
    /// Time of deletions, in seconds since 1970; `gc_grace_seconds` counts from it.
    pub now_s: i64,
    /// When the written cells expire.
    pub expiry: Option<Expiry>,
    /// The stamp that the coordinator's clock issued for the write.
    pub stamp: Stamp,
    /// Whether the lists were not read, because the statement is only being checked. Changes by index are then left out.
    pub is_trial: bool,
}

/// Looks up the contents of a list that was read before, by assignment.
pub(crate) type ListsOfRow<'a> = &'a dyn Fn(&Assignment) -> &'a [Part];

fn failed(error: ValueError) -> CqlError {
    invalid(error.to_string())
}

impl Writer {
    /// A deletion at this write's timestamp.
    pub fn deletion(&self) -> Deletion {
        Deletion { timestamp_us: self.timestamp_us, local_deletion_time_s: self.now_s, issue_stamp: self.stamp }
    }

    /// The deletion of a collection's old contents when it is overwritten: one microsecond older than the new cells.
    fn overwritten(&self) -> Deletion {
        Deletion { timestamp_us: self.timestamp_us.saturating_sub(1), ..self.deletion() }
    }

    fn cell(&self, path: Option<Bytes>, content: CellContent) -> Cell {
        Cell { path, timestamp_us: self.timestamp_us, content }
    }

    fn live(&self, path: Option<Bytes>, value: Bytes) -> Cell {
        self.cell(path, CellContent::Live { value, expiry: self.expiry })
    }

    fn tombstone(&self, path: Option<Bytes>) -> Cell {
        self.cell(path, CellContent::Tombstone { local_deletion_time_s: self.now_s, issue_stamp: self.stamp })
    }

    fn field(&self, position: usize, value: Option<Bytes>) -> Cell {
        let path = Some(field_path(position));
        match value {
            Some(value) => self.live(path, value),
            None => self.tombstone(path),
        }
    }

    /// The cells of all columns that a modification assigns to, in ascending order of column ids. Unset values are left
    /// out.
    pub fn columns(
        &self,
        info: &TableInfo,
        assignments: &[Assignment],
        environment: &Environment<'_>,
        lists: ListsOfRow<'_>,
    ) -> Result<Vec<ColumnData>, CqlError> {
        let mut columns: Vec<ColumnData> = Vec::with_capacity(assignments.len());
        let (mut cells, mut summed_bytes) = (0, 0);
        for of_column in assignments.chunk_by(|a, b| a.column == b.column) {
            // The list has to be kept up to date until the last operation that looks at it.
            let last_reader = of_column.iter().enumerate().rfind(|(_, assignment)| assignment.reads_list(info));
            let mut list = WorkingList::new(last_reader.map_or(&[], |(_, reader)| lists(reader)));
            for (position, assignment) in of_column.iter().enumerate() {
                let column = info.column(assignment.column);
                let Some(changed) = self.change(&column.cql_type, assignment, environment, list.elements())? else {
                    continue;
                };
                let data = ColumnData { column: column.id, deletion: changed.deletion, cells: changed.cells };
                cells += data.cells.len();
                check_cells(cells)?;
                // A sum includes the earlier changes of its cell, so it replaces them even if it is the smaller value.
                let is_sum = || matches!(assignment.change, Change::Increase(..));
                if is_sum() {
                    summed_bytes += value_bytes(&data);
                    check_summed(summed_bytes)?;
                }
                if last_reader.is_some_and(|(last, _)| position < last) {
                    if is_sum() {
                        list = WorkingList::new(&[]);
                    }
                    list.apply(&data);
                }
                match columns.last_mut() {
                    Some(last) if last.column == data.column && is_sum() => *last = data,
                    Some(last) if last.column == data.column => merge_column(last, data),
                    _ => columns.push(data),
                }
            }
        }
        Ok(columns)
    }

    /// The cells of one assignment; `None` if nothing is written. `list`: the column's elements, if it is a list.
    fn change(
        &self,
        cql_type: &CqlType,
        assignment: &Assignment,
        environment: &Environment<'_>,
        list: &[Part],
    ) -> Result<Option<Changed>, CqlError> {
        let cell = match &assignment.change {
            Change::Set(term) if !cql_type.is_multi_cell() => match term.evaluate(environment)? {
                TermValue::Unset => return Ok(None),
                TermValue::Null => self.tombstone(None),
                TermValue::Value(value) => self.live(None, value),
            },
            Change::Clear if !cql_type.is_multi_cell() && !matches!(cql_type, CqlType::Counter) => self.tombstone(None),
            _ => return self.collection(cql_type, assignment, environment, list),
        };
        Ok(Some(Changed { deletion: None, cells: vec![cell] }))
    }

    /// The changes of a column with a cell per element, field or increment, or of a value that is increased; `None` if nothing is written.
    fn collection(
        &self,
        cql_type: &CqlType,
        assignment: &Assignment,
        environment: &Environment<'_>,
        list: &[Part],
    ) -> Result<Option<Changed>, CqlError> {
        let value = |term: &Term| term.evaluate(environment);
        let (deletion, mut cells) = match &assignment.change {
            Change::Clear => (Some(self.deletion()), Vec::new()),
            Change::Set(term) => match value(term)? {
                TermValue::Unset => return Ok(None),
                TermValue::Null => (Some(self.overwritten()), Vec::new()),
                TermValue::Value(wire) => (Some(self.overwritten()), self.added(cql_type, &wire, environment)?),
            },
            Change::Add(term) => match value(term)? {
                TermValue::Value(wire) => (None, self.added(cql_type, &wire, environment)?),
                TermValue::Null | TermValue::Unset => return Ok(None),
            },
            Change::Prepend(term) => match value(term)? {
                TermValue::Value(wire) => (None, self.prepended(&wire, environment)?),
                TermValue::Null | TermValue::Unset => return Ok(None),
            },
            Change::Remove(term) => match value(term)? {
                TermValue::Value(wire) => (None, self.removed(cql_type, &wire, list)?),
                TermValue::Null | TermValue::Unset => return Ok(None),
            },
            Change::SetElement { key, value: element } => {
                let path = self.element_path(cql_type, value(key)?, list, "set")?;
                match (path, value(element)?) {
                    (None, _) | (_, TermValue::Unset) => return Ok(None),
                    (path, TermValue::Null) => (None, vec![self.tombstone(path)]),
                    (path, TermValue::Value(value)) => (None, vec![self.live(path, value)]),
                }
            }
            Change::SetField(position, term) => match value(term)? {
                TermValue::Unset => return Ok(None),
                TermValue::Null => (None, vec![self.field(*position, None)]),
                TermValue::Value(value) => (None, vec![self.field(*position, Some(value))]),
            },
            Change::Increase(term, sum) => match (list.first(), value(term)?) {
                (_, TermValue::Null) if *sum == Sum::Conditional => {
                    return Err(invalid("Invalid null value for an addition"));
                }
                (None, _) | (_, TermValue::Null | TermValue::Unset) => return Ok(None),
                (Some(old), TermValue::Value(added)) => {
                    let operands = ((&old.value[..], cql_type), (&added[..], cql_type));
                    let sum = arithmetic::evaluate(sum.operator(), operands.0, operands.1, cql_type)?;
                    (None, sum.map(|sum| self.live(None, sum)).into_iter().collect())
                }
            },
            Change::Count { amount, subtracts } => match counter::delta(value(amount)?, *subtracts)? {
                Some(delta) => (None, vec![self.live(positions_after(environment, 1).pop(), delta)]),
                None => return Ok(None),
            },
            Change::DeleteElement(key) => match value(key)? {
                TermValue::Unset if matches!(cql_type, CqlType::List(_)) => return Ok(None),
                key => match self.element_path(cql_type, key, list, "delete")? {
                    None => return Ok(None),
                    path => (None, vec![self.tombstone(path)]),
                },
            },
        };
        if deletion.is_none() && cells.is_empty() {
            return Ok(None);
        }
        cells.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(Some(Changed { deletion, cells }))
    }

    fn added(&self, cql_type: &CqlType, wire: &Bytes, environment: &Environment<'_>) -> Result<Vec<Cell>, CqlError> {
        let shared = |bytes: &[u8]| wire.slice_ref(bytes);
        match cql_type {
            CqlType::Udt { fields, .. } => {
                let values = tuple_fields(wire, fields.len()).map_err(failed)?.into_iter().enumerate();
                // A null field gets no tombstone: the deletion of the old value covers it.
                Ok(values.filter_map(|(position, value)| Some(self.field(position, Some(shared(value?))))).collect())
            }
            CqlType::Set(element) => {
                let keys = written_elements(wire, 1)?.into_iter();
                keys.map(|key| set_cell(element, shared(key)).map(|(path, value)| self.live(Some(path), value)))
                    .collect()
            }
            CqlType::Map(key_type, _) => written_elements(wire, 2)?
                .as_chunks()
                .0
                .iter()
                .map(|[key, value]| Ok(self.live(Some(path(key_type, key, "Map key")?), shared(value))))
                .collect(),
            _ => {
                let elements = written_elements(wire, 1)?;
                let positions = positions_after(environment, elements.len());
                Ok(elements
                    .into_iter()
                    .zip(positions)
                    .map(|(e, position)| self.live(Some(position), shared(e)))
                    .collect())
            }
        }
    }

    fn prepended(&self, wire: &Bytes, environment: &Environment<'_>) -> Result<Vec<Cell>, CqlError> {
        let elements = written_elements(wire, 1)?;
        let positions = positions_before(environment, elements.len());
        let live = |(element, position)| self.live(Some(position), wire.slice_ref(element));
        Ok(elements.into_iter().zip(positions).map(live).collect())
    }

    fn removed(&self, cql_type: &CqlType, wire: &[u8], list: &[Part]) -> Result<Vec<Cell>, CqlError> {
        let elements = written_elements(wire, 1)?;
        match cql_type {
            CqlType::Set(key) | CqlType::Map(key, _) => {
                elements.into_iter().map(|element| Ok(self.tombstone(Some(path(key, element, "Map key")?)))).collect()
            }
            _ => {
                let unwanted: HashSet<&[u8]> = elements.into_iter().collect();
                let found = list.iter().filter(|part| unwanted.contains(&part.value[..]));
                Ok(found.map(|part| self.tombstone(Some(part.key.clone()))).collect())
            }
        }
    }

    /// Cell path of the element with this key or list index.
    fn element_path(
        &self,
        cql_type: &CqlType,
        key: TermValue,
        list: &[Part],
        verb: &str,
    ) -> Result<Option<Bytes>, CqlError> {
        let what = match cql_type {
            CqlType::List(_) => "value for list index",
            CqlType::Set(_) => "set element",
            _ => "map key",
        };
        let key = match key {
            TermValue::Value(key) => key,
            TermValue::Null => return Err(invalid(format!("Invalid null {what}"))),
            TermValue::Unset => return Err(invalid(format!("Invalid unset {what}"))),
        };
        match cql_type {
            CqlType::Set(element) => path(element, &key, "Set value").map(Some),
            CqlType::Map(element, _) => path(element, &key, "Map key").map(Some),
            _ if self.is_trial => Ok(None),
            _ => {
                let article = if verb == "set" { "on" } else { "from" };
                if list.is_empty() {
                    return Err(invalid(format!("Attempted to {verb} an element {article} a list which is null")));
                }
                let index = <[u8; 4]>::try_from(&key[..]).map(i32::from_be_bytes).unwrap_or(-1);
                let part = usize::try_from(index).ok().and_then(|index| list.get(index));
                let part = part
                    .ok_or_else(|| invalid(format!("List index {index} out of bound, list has size {}", list.len())))?;
                Ok(Some(part.key.clone()))
            }
        }
    }
}

/// Maximum number of cells (columns and collection elements) that one statement or batch may write. One takes about 100
/// bytes until it is written, and a short statement can write the same value to many rows.
const CELLS_MAX: usize = 500_000;

/// Refuses to write too many cells.
pub(crate) fn check_cells(count: usize) -> Result<(), CqlError> {
    if count > CELLS_MAX {
        return Err(invalid(format!("More than {CELLS_MAX} columns and elements would be written at once")));
    }
    Ok(())
}

/// The elements of a collection, each entry of which becomes a cell. `per_entry` is 2 for a map, otherwise 1.
fn written_elements(wire: &[u8], per_entry: usize) -> Result<Vec<&[u8]>, CqlError> {
    check_cells(Elements::new(wire, per_entry).map_err(failed)?.remaining() / per_entry)?;
    all_elements(wire, per_entry).map_err(failed)
}

/// The cells that are written to one column.
struct Changed {
    deletion: Option<Deletion>,
    cells: Vec<Cell>,
}
