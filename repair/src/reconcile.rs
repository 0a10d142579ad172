//! Merges the responses of several replicas to one read, and finds what each replica lacks (read repair).
//!
//! A response that stopped at a limit says nothing about the rows after it. So the merged response ends where the
//! shortest one ends, and the coordinator continues from there. This is short read protection: rows that met one
//! replica's limit may be deleted on another.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_planted::{Bug, is_planted};
use starling_ring::Token;
use starling_storage::canonical::canonical;
use starling_storage::live::live_rows;
use starling_storage::merge::merge_partition;
use starling_storage::model::{Partition, Position, ReadCommand, ReadResult};
use starling_storage::store::read_partitions;

use crate::difference::difference;
use crate::truncate::{compare_clustering, earlier, truncate_partition, truncate_partitions};

/// The merged response, and what to repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reconciled {
    /// What a replica with all the data would return. It may end earlier.
    pub result: ReadResult,
    /// By replica, as numbered in the arguments: the data that it lacks. Replicas that lack nothing are left out.
    pub diffs: Vec<(usize, Vec<Partition>)>,
}

type PartitionId = (Token, Bytes);

/// Merges the responses of replicas to `command`. The candidates of an index are not data, so no replica lacks them.
pub fn reconcile(command: &ReadCommand, answers: Vec<(usize, ReadResult)>) -> Reconciled {
    if command.asks_for_candidates() {
        return Reconciled { result: unite_candidates(&answers), diffs: Vec::new() };
    }
    let reversed = command.reversed;
    let ends = answers.iter().filter_map(|(_, answer)| answer.truncated_at.clone());
    let mut bound = ends.fold(None, |bound, end| earlier(bound, Some(end), reversed));
    let cuts = lowest_cuts(&answers, reversed);
    let mut merged = merge_answers(&answers);
    for partition in &mut merged {
        if let Some(last) = cuts.get(&(partition.token, partition.key.clone()))
            && !is_planted(Bug::IgnoreShortReads)
        {
            truncate_partition(partition, last, reversed);
        }
    }
    bound = bound.filter(|_| !is_planted(Bug::IgnoreShortReads));
    if let Some(bound) = &bound {
        truncate_partitions(&mut merged, bound, reversed);
    }
    if let Some(short) = first_short_partition(command, &merged, &cuts).filter(|_| !is_planted(Bug::IgnoreShortReads)) {
        truncate_partitions(&mut merged, &short, reversed);
        bound = earlier(bound, Some(short), reversed);
    }
    let mut result = read_partitions(command, &merged);
    // The merged partitions are complete up to the bound only.
    result.truncated_at = earlier(result.truncated_at, bound, reversed);
    let missing = answers.into_iter().map(|(replica, answer)| (replica, missing_parts(&result, answer, reversed)));
    let diffs = missing.filter(|(_, partitions)| !partitions.is_empty()).collect();
    Reconciled { result, diffs }
}

/// The keys that any replica has nominated, up to where the shortest answer ends. The limits of the command do not apply to
/// the union: the nearest vectors are in token order, so a cut would drop some of the best.
fn unite_candidates(answers: &[(usize, ReadResult)]) -> ReadResult {
    let ends = answers.iter().filter_map(|(_, answer)| answer.truncated_at.clone());
    let truncated_at = ends.fold(None, |bound, end| earlier(bound, Some(end), false));
    let mut partitions = merge_answers(answers);
    if let Some(bound) = &truncated_at {
        truncate_partitions(&mut partitions, bound, false);
    }
    if is_planted(Bug::SplitMatch) {
        for (_, answer) in answers {
            partitions.retain_mut(|partition| {
                let Some(own) = answer.partitions.iter().find(|own| own.key == partition.key) else { return false };
                partition.rows.retain(|(key, _)| own.rows.iter().any(|(own, _)| own == key));
                true
            });
        }
    }
    partitions.retain(|partition| partition.static_row.is_some() || !partition.rows.is_empty());
    ReadResult { partitions, cuts: Vec::new(), truncated_at }
}

fn merge_answers(answers: &[(usize, ReadResult)]) -> Vec<Partition> {
    let mut merged: BTreeMap<PartitionId, Partition> = BTreeMap::new();
    for partition in answers.iter().flat_map(|(_, answer)| &answer.partitions) {
        match merged.get_mut(&(partition.token, partition.key.clone())) {
            Some(known) => merge_partition(known, partition.clone()),
            None => {
                merged.insert((partition.token, partition.key.clone()), partition.clone());
            }
        }
    }
    merged.into_values().collect()
}

/// By partition: the earliest clustering key at which a replica stopped for `per_partition_limit`.
fn lowest_cuts(answers: &[(usize, ReadResult)], reversed: bool) -> BTreeMap<PartitionId, Bytes> {
    let mut cuts: BTreeMap<PartitionId, Bytes> = BTreeMap::new();
    for (_, answer) in answers {
        for cut in &answer.cuts {
            let Some(partition) = answer.partitions.get(cut.partition as usize) else {
                continue;
            };
            let lowest = cuts.entry((partition.token, partition.key.clone())).or_insert_with(|| cut.clustering.clone());
            if compare_clustering(&cut.clustering, lowest, reversed).is_lt() {
                *lowest = cut.clustering.clone();
            }
        }
    }
    cuts
}

/// The first partition in which a replica stopped at its limit although too few of the merged rows are live.
fn first_short_partition(
    command: &ReadCommand,
    merged: &[Partition],
    cuts: &BTreeMap<PartitionId, Bytes>,
) -> Option<Position> {
    merged.iter().find_map(|partition| {
        let (token, key) = (partition.token, partition.key.clone());
        let last = cuts.get(&(token, key.clone()))?;
        let state = canonical(partition.clone(), command.now_s, command.gc_grace_s);
        let is_short = live_rows(&state, command.now_s).count() < command.per_partition_limit.max(1) as usize;
        is_short.then(|| Position { token, key, clustering: Some(last.clone()) })
    })
}

fn missing_parts(result: &ReadResult, mut answer: ReadResult, reversed: bool) -> Vec<Partition> {
    if let Some(end) = &result.truncated_at {
        truncate_partitions(&mut answer.partitions, end, reversed);
    }
    let mut theirs: BTreeMap<PartitionId, Partition> =
        answer.partitions.into_iter().map(|partition| ((partition.token, partition.key.clone()), partition)).collect();
    let mut missing = Vec::new();
    for (index, partition) in result.partitions.iter().enumerate() {
        let mut theirs = theirs.remove(&(partition.token, partition.key.clone()));
        let cut = result.cuts.iter().find(|cut| cut.partition as usize == index);
        if let (Some(theirs), Some(cut)) = (&mut theirs, cut) {
            truncate_partition(theirs, &cut.clustering, reversed);
        }
        missing.extend(difference(partition, theirs.as_ref()));
    }
    if is_planted(Bug::RepairWithOlderData) {
        let rows = missing.iter_mut().flat_map(|partition| &mut partition.rows);
        let cells = rows.flat_map(|(_, row)| &mut row.columns).flat_map(|column| &mut column.cells);
        cells.for_each(|cell| cell.timestamp_us -= 1_000_000);
    }
    if is_planted(Bug::RepairWithoutDeletions) {
        missing.iter_mut().for_each(|partition| partition.deletion = None);
        missing.iter_mut().flat_map(|partition| &mut partition.rows).for_each(|(_, row)| row.deletion = None);
    }
    missing
}
