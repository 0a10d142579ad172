//! Computes the result and the mutations of a transaction from the rows that it has read.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;
use starling_model::model::{Mutation, Partition};
use starling_ordering::time::Stamp;

use super::bound::{BoundTransaction, Participant, Write};
use super::reading::Reading;
use super::{BYTES_MAX, READ_ONLY_BYTES_MAX, check_size};
use crate::plan::modification::batch::Merged;
use crate::plan::modification::conditional::backdate_deletions;
use crate::plan::modification::list_state::ListStates;
use crate::plan::modification::statement::Action;
use crate::plan::modification::sums::Sums;
use crate::plan::modification::write::{self, RequestTimestamp, WriteTimes};
use crate::plan::selection::dropped_columns::DroppedColumns;
use crate::plan::selection::page::Page;
use crate::plan::values::{BindContext, BoundValue, Entropy, Environment, micros};

/// What a transaction does if it commits.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Effects {
    /// Whether all conditions hold.
    pub is_applied: bool,
    /// The cells of the result's rows.
    pub cells: Vec<Option<Bytes>>,
    /// At most one mutation for each participant, with the participant's index.
    pub mutations: Vec<(usize, Mutation)>,
}

impl BoundTransaction {
    /// Evaluates the transaction once `reading` has no more commands. `stamp` becomes the timestamp of the writes. Their TTLs count from
    /// `now_s`, and deletions get the time `clock_s`.
    ///
    /// # Errors
    /// `Invalid` if a write does not fit the values that were read, or a limit is exceeded.
    pub fn evaluate(&self, reading: &Reading, stamp: Stamp, now_s: i64, clock_s: i64) -> Result<Effects, CqlError> {
        let (plan, entropy, missing) = (&*self.plan, Entropy::new(self.entropy.rotate_left(64)), Page::default());
        let environment = Environment::new(&self.values, self.now_us, 0, &entropy);
        let searched_bytes = Cell::new(0);
        let resolve = |index: usize, is_shown: bool| {
            let reference = &plan.references[index];
            // The masked copy of a read comes last.
            let mut reads = self.reads.iter().zip(&reading.pages).filter(|(read, _)| read.row == Some(reference.row));
            let page = if is_shown { reads.next_back() } else { reads.next() };
            reference.resolve(&plan.rows, page.map_or(&missing, |(_, page)| page), &environment, &searched_bytes)
        };
        let mut cells = plan.selected.iter().map(|index| resolve(*index, true)).collect::<Result<Vec<_>, _>>()?;
        let pages = self.reads.iter().zip(&reading.pages).filter(|(read, _)| read.row.is_none());
        cells.extend(pages.flat_map(|(_, page)| page.cells.iter().cloned()));
        let result_bytes = cells.iter().map(|cell| 4 + cell.as_ref().map_or(0, Bytes::len)).sum();
        check_size("returns", result_bytes, if self.is_read_only() { READ_ONLY_BYTES_MAX } else { BYTES_MAX })?;
        for test in &plan.tests {
            let cql_type = &plan.references[test.reference].value.cql_type;
            if !test.holds(cql_type, resolve(test.reference, false)?.as_ref(), &environment)? {
                return Ok(Effects { is_applied: false, cells, mutations: Vec::new() });
            }
        }
        let mut values = self.values.clone();
        for index in &plan.copied {
            values[plan.first_slot + index] = resolve(*index, false)?.map_or(BoundValue::Null, BoundValue::Value);
        }
        let times = WriteTimes { given: RequestTimestamp::Ballot, stamp, now_s, clock_s };
        Ok(Effects {
            is_applied: true,
            cells,
            mutations: self.mutations(&self.writes, &values, self.lists(reading)?, times)?,
        })
    }

    /// Refuses invalid values and large writes before any partition is locked.
    pub(super) fn rehearse(&self, context: &BindContext) -> Result<(), CqlError> {
        let entropy = Entropy::new(self.entropy);
        let environment = context.environment(&self.values, &entropy);
        for reference in &self.plan.references {
            reference.resolve(&self.plan.rows, &Page::default(), &environment, &Cell::new(0))?;
        }
        for test in &self.plan.tests {
            test.holds(&self.plan.references[test.reference].value.cql_type, None, &environment)?;
        }
        if self.participants.len() > 1 {
            let size = |value: &BoundValue| if let BoundValue::Value(bytes) = value { bytes.len() } else { 0 };
            check_size("has values of", self.values.iter().map(size).sum(), BYTES_MAX)?;
        }
        let is_known = |(place, _): &(usize, &Write)| self.plan.has_references.get(*place) != Some(&true);
        let known = self.writes.iter().enumerate().filter(is_known).map(|(_, write)| write);
        let times = WriteTimes { given: RequestTimestamp::Ballot, ..WriteTimes::of(context) };
        self.mutations(known, &self.values, ListStates::unread(), times).map(drop)
    }

    /// The lists and the values that the writes depend on.
    fn lists(&self, reading: &Reading) -> Result<ListStates, CqlError> {
        let mut increased: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
        for Write { modification, keys, .. } in self.writes.iter().filter(|write| write.modification.reads_lists()) {
            for key in keys {
                let participant = self.place_of(modification.info.table.table.id, key)?;
                increased.entry(participant).or_default().extend(modification.increased_columns());
            }
        }
        let mut lists = ListStates::default();
        for (participant, columns) in increased {
            let (table, mut partitions) =
                (&self.participants[participant].table, reading.by_key[participant].clone().unwrap_or_default());
            DroppedColumns::of(table).remove_from(&mut partitions, reading.now_s);
            for partition in &partitions {
                lists.add_partition(table, partition, reading.now_s)?;
                columns.iter().try_for_each(|column| {
                    lists.add_values(table, partition, &table.columns[*column], reading.now_s)
                })?;
            }
        }
        Ok(lists)
    }

    fn mutations<'a>(
        &self,
        writes: impl IntoIterator<Item = &'a Write>,
        values: &[BoundValue],
        mut lists: ListStates,
        times: WriteTimes,
    ) -> Result<Vec<(usize, Mutation)>, CqlError> {
        let (entropy, mut merged, mut sums) =
            (Entropy::new(self.entropy), Merged::default(), BTreeMap::<usize, Sums>::new());
        for Write { modification, values: own, keys, rows } in writes {
            let environment =
                Environment::new(own.as_deref().unwrap_or(values), self.now_us, micros(times.stamp), &entropy);
            for mut mutation in write::mutations(modification, &environment, times, &lists)? {
                // A key such as now() differs each time it is evaluated. Write to the row that was locked and read.
                let key = if let [only] = &keys[..] { only } else { &mutation.partition.key };
                let place = self.place_of(mutation.table.id, key)?;
                let Participant { table, token, key, .. } = &self.participants[place];
                (mutation.partition.token, mutation.partition.key) = (*token, key.clone());
                if let ([row], [(clustering, _)]) = (&rows[..], mutation.partition.rows.as_mut_slice()) {
                    clustering.clone_from(row);
                }
                // As in Cassandra, the other writes of a transaction outlast its deletions of rows.
                if modification.action == Action::Delete && !self.plan.modifications.is_empty() {
                    backdate_deletions(&mut mutation.partition);
                }
                sums.entry(place).or_default().take_from(modification, &mut mutation, &mut lists)?;
                merged.add(table, mutation)?;
            }
        }
        for (place, sums) in sums.into_iter().filter(|(_, sums)| !sums.is_empty()) {
            let Participant { table, token, key, .. } = &self.participants[place];
            let partition = sums.into_partition(Partition::empty(*token, key.clone()));
            merged.add(table, Mutation { table: table.table, issue_stamp: times.stamp, partition })?;
        }
        let place = |mutation: Mutation| Ok((self.place_of(mutation.table.id, &mutation.partition.key)?, mutation));
        let all: Vec<_> =
            merged.into_mutations().into_iter().map(|one| place(one.mutation)).collect::<Result<_, CqlError>>()?;
        if self.participants.len() > 1 {
            check_size("writes", all.iter().map(|(_, mutation)| mutation.encode().len()).sum(), BYTES_MAX)?;
        }
        Ok(all)
    }
}
