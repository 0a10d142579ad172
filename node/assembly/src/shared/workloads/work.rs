//! Estimates the CPU time that a request takes on all nodes together, in nanoseconds.
//!
//! Short steps are estimated, because reading a thread's CPU clock would cost a tenth of such a step, and because a commit serves many roles at once.
//! Replicas measure their long reads, whose work the coordinator cannot see.

use starling_query::plan::transaction::BoundTransaction;
use starling_query::plan::{Operation, TableMutation};
use starling_storage::committer;

use crate::shared::cluster_state::ClusterState;

/// Any request, and each byte that a client sends or receives.
pub(super) const REQUEST_NS: u64 = 8_000;
pub const CLIENT_BYTE_NS: u64 = 1;
/// Each byte of a statement that is not prepared.
pub(crate) const PARSED_BYTE_NS: u64 = 50;
/// A read of one replica, and each of its rows and tombstones.
const READ_NS: u64 = 8_000;
const READ_ROW_NS: u64 = 700;
/// Each byte of the rows that a replica reads, also of the columns that are not selected.
pub(crate) const READ_BYTE_NS: u64 = 2;
/// The coordinator's part of each row of a long read.
const LONG_READ_ROW_NS: u64 = 100;
/// A write of a partition to one replica, and each byte that its mutation takes in memory.
const WRITE_NS: u64 = 20_000;
const WRITE_BYTE_NS: u64 = 4;
/// The further cost of each replica for a counter or a list, and for a round of Paxos.
const READ_AND_WRITE_NS: u64 = 25_000;
pub(crate) const PAXOS_NS: u64 = 100_000;

/// The work of one command of a read. Up to `short_rows_max` rows, the replicas have not measured it.
pub(crate) fn of_read(replicas: u32, rows: u64, size_bytes: u64, short_rows_max: u32) -> u64 {
    let short_rows = rows.min(short_rows_max.into());
    let short_bytes = size_bytes * short_rows / rows.max(1);
    u64::from(replicas) * (READ_NS + short_rows * READ_ROW_NS + short_bytes * READ_BYTE_NS)
        + (rows - short_rows) * LONG_READ_ROW_NS
}

/// The work of an operation's writes.
pub(crate) fn of_writes(cluster: &ClusterState, operation: &Operation) -> u64 {
    let (mutations, further_ns): (&[TableMutation], u64) = match operation {
        Operation::Write(write) => (&write.mutations, 0),
        Operation::Count(write) => (&write.mutations, READ_AND_WRITE_NS),
        Operation::ReadThenWrite(_) => (&[], READ_AND_WRITE_NS),
        Operation::Conditional(_) => (&[], PAXOS_NS),
        _ => return 0,
    };
    let (mut sizes, mut work_ns) = (mutations.iter().map(|part| committer::size_bytes(&part.mutation) as u64), 0);
    operation.for_each_partition(|table, token, _| {
        let replicas = cluster.table_ranges(table.table.id).map_or(1, |ranges| ranges.written().replicas(token).len());
        let copies = 1 + table.views.len() + table.indexes.len() + usize::from(table.stream.is_some());
        work_ns +=
            replicas as u64 * (further_ns + copies as u64 * (WRITE_NS + sizes.next().unwrap_or(0) * WRITE_BYTE_NS));
    });
    work_ns
}

/// The work of a transaction's rounds.
pub(crate) fn of_transaction(cluster: &ClusterState, bound: &BoundTransaction) -> u64 {
    let (count, Some(first)) = (bound.participants().len() as u64, bound.participants().first()) else { return 0 };
    let replicas =
        cluster.table_ranges(first.table.table.id).map_or(1, |ranges| ranges.written().replicas(first.token).len());
    let each_ns = match (bound.is_read_only(), bound.is_single_round()) {
        (true, _) => 2 * count * READ_NS,
        (false, true) => PAXOS_NS + WRITE_NS,
        (false, false) => (2 * count + 1) * PAXOS_NS + count * WRITE_NS,
    };
    replicas as u64 * each_ns
}
