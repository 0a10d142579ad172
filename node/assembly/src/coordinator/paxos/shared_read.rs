//! A prepare has one read command. This module widens it for the requests that share a round, and finds each request's part of the answer.

use starling_planted::{Limit, limit};
use starling_storage::merge::merge_partition;
use starling_storage::model::{Partition, ReadCommand, ReadResult};
use starling_storage::store::read_partitions;

/// Maximum number of rows that a widened command names.
const ROWS_MAX: usize = 1_024;
/// Maximum size of its answer, in bytes. A request whose rows do not fit waits for the next round.
const BYTES_MAX: u32 = 1 << 20;

/// Whether a command names all its rows by their keys.
fn is_by_key(command: &ReadCommand) -> bool {
    let rows_max = command.row_limit.min(command.per_partition_limit) as usize;
    let names_rows = || {
        (1..=rows_max).contains(&command.slices.len()) && command.slices.iter().all(|one| one.single_row().is_some())
    };
    command.resume.is_none() && command.narrowing.is_none() && (!command.has_clustering || names_rows())
}

/// Makes `shared` also read what `command` reads. Returns false if one command cannot serve both.
pub(super) fn widen(shared: &mut Option<ReadCommand>, command: &ReadCommand) -> bool {
    let shared = shared.get_or_insert_with(|| command.clone());
    if shared == command {
        return true;
    }
    if !is_by_key(command) || !is_by_key(shared) || shared.slices.len() + command.slices.len() > ROWS_MAX {
        return false;
    }
    for slice in &command.slices {
        if let Err(place) = shared.slices.binary_search_by(|known| known.start.cmp(&slice.start)) {
            shared.slices.insert(place, slice.clone());
        }
    }
    (shared.reversed, shared.row_limit, shared.per_partition_limit) = (false, u32::MAX, u32::MAX);
    shared.size_limit_bytes = limit(Limit::AnswerBytes, BYTES_MAX);
    (shared.now_s, shared.gc_grace_s) = (shared.now_s.min(command.now_s), shared.gc_grace_s.max(command.gc_grace_s));
    true
}

/// The answer to `command` after the writes in `written`. `data` is the answer to `shared`, which was [widened](widen) for `command`.
/// `None` if `data` ends too early.
pub(super) fn part_for(
    command: &ReadCommand,
    (shared, data): (&ReadCommand, &ReadResult),
    written: Option<&Partition>,
) -> Option<ReadResult> {
    if written.is_none() && command == shared {
        return Some(data.clone());
    }
    let fragments = data.partitions.iter().chain(written).map(|partition| needed_rows(partition, command));
    let merged = fragments.reduce(|mut all, next| {
        merge_partition(&mut all, next);
        all
    });
    let part = read_partitions(command, merged.as_slice());
    let Some(known_to) = last_row(data).filter(|_| command.has_clustering) else { return Some(part) };
    let needed_to =
        if is_by_key(command) { command.slices.last().map(|slice| &slice.start[..]) } else { last_row(&part) };
    (!shared.reversed && needed_to.is_some_and(|needed_to| needed_to <= known_to)).then_some(part)
}

/// The clustering key at which a limit has ended an answer.
fn last_row(answer: &ReadResult) -> Option<&[u8]> {
    let cut = answer.cuts.first().map(|cut| &cut.clustering);
    cut.or_else(|| answer.truncated_at.as_ref()?.clustering.as_ref()).map(|key| &key[..])
}

/// A copy of a partition without most rows that a command does not read.
fn needed_rows(partition: &Partition, command: &ReadCommand) -> Partition {
    if !command.has_clustering || !is_by_key(command) {
        return partition.clone();
    }
    let places = command.slices.iter().map(|slice| partition.rows.binary_search_by(|(key, _)| key.cmp(&slice.start)));
    Partition {
        rows: places.filter_map(Result::ok).map(|place| partition.rows[place].clone()).collect(),
        static_row: partition.static_row.clone(),
        deletion: partition.deletion,
        range_tombstones: partition.range_tombstones.clone(),
        ..Partition::empty(partition.token, partition.key.clone())
    }
}
