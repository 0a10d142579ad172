//! Lightweight transactions, counters and the batch log.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use starling_assembly::Node;

use super::page::Page;

pub(super) fn write(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let (metrics, depths) = (node.transaction_metrics(), node.depths());
    let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let outcomes = [
        ("applied", &metrics.applied),
        ("not_applied", &metrics.not_applied),
        ("failed", &metrics.failed),
        ("unknown", &metrics.unknown),
    ];
    page.counters(
        "conditional_writes",
        "Conditional writes that this node has coordinated. The outcome is `applied`, `not_applied`, `failed` \
         (an error before the Paxos proposal) or `unknown` (an error after it).",
        outcomes.map(|(outcome, counter)| ([("outcome", outcome)], value(counter))),
    )?;
    write_counters(page, node)?;
    write_attempts(page, node)?;
    page.bounded(
        "paxos_requests",
        "Requests that run or wait for a Paxos round at this coordinator.",
        depths.transactions,
    )?;
    page.bounded(
        "partition_lock_requests",
        "Requests that hold or wait for a partition lock at this replica.",
        depths.partition_requests,
    )?;
    page.bounded(
        "batch_log_bytes",
        "Size of this node's batch log. If it does not fall, the replicas of some batches are down.",
        depths.batch_log_bytes,
    )
}

fn write_counters(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let metrics = node.transaction_metrics();
    let counters = [
        ("serial_reads", "Reads at SERIAL or LOCAL_SERIAL.", &metrics.serial_reads),
        (
            "serial_reads_disturbed",
            "Serial reads that needed more than one round trip, because a write was unfinished or replicas \
             differed.",
            &metrics.disturbed_reads,
        ),
        (
            "paxos_retries",
            "Restarted Paxos rounds. A high rate means that several coordinators contend for the same partitions.",
            &metrics.retries,
        ),
        (
            "paxos_proposed_again",
            "Unfinished proposals that a later round has proposed again.",
            &metrics.proposed_again,
        ),
        (
            "paxos_abandoned",
            "Background Paxos rounds that this node has run to finish proposals that their coordinator abandoned. \
             If this rises steadily, a partition has no quorum.",
            &metrics.abandoned,
        ),
        (
            "partition_commits",
            "Synced writes that this replica has made for steps of Paxos and for counter updates.",
            &metrics.partition_commits,
        ),
        (
            "request_ids_repeated",
            "Retries that were answered with the outcome stored under their request id.",
            &metrics.repeated,
        ),
        (
            "counter_updates",
            "Counter updates and counter batches that this node has coordinated.",
            &metrics.counter_updates,
        ),
        (
            "counter_shards_folded",
            "Old counter shards that were merged into one shard. A shard is one replica's running total, and a \
             replica starts a new shard when the range's replicas change.",
            &metrics.shards_folded,
        ),
        (
            "batch_log_written",
            "Logged multi-partition batches that this node has coordinated.",
            &metrics.batches_logged,
        ),
        ("batch_log_replays", "Attempts to replay a batch from this node's batch log.", &metrics.batches_replayed),
        (
            "batch_log_refused",
            "Batches that this node's batch log has refused. Their coordinators then ask other nodes.",
            &metrics.batches_refused,
        ),
        (
            "batch_log_expired",
            "Mutations that a replay skipped because they were older than `gc_grace_seconds`. This happens only \
             on a node that holds no data of the mutation's table.",
            &metrics.batch_parts_expired,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, counter.load(Ordering::Relaxed))?;
    }
    Ok(())
}

/// The transactions on tables with `transactional_mode`.
fn write_attempts(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let (metrics, waiting) = node.attempt_metrics();
    let labelled =
        |(outcome, counter): (&'static str, &AtomicU64)| ([("outcome", outcome)], counter.load(Ordering::Relaxed));
    let outcomes = [
        ("applied", &metrics.applied),
        ("not_applied", &metrics.not_applied),
        ("read_only", &metrics.read_only),
        ("failed", &metrics.failed),
        ("unknown", &metrics.unknown),
    ];
    page.counters(
        "transactions",
        "Transactions that this node has coordinated, including the plain writes to transactional tables. The \
         outcome is `applied`, `not_applied`, `read_only`, `failed` or `unknown`.",
        outcomes.map(labelled),
    )?;
    page.counters(
        "transaction_locks_abandoned",
        "Locks that their coordinator has left behind, and this node has removed. The transaction's outcome \
         is `committed` or `aborted`.",
        [("committed", &metrics.finished), ("aborted", &metrics.aborted)].map(labelled),
    )?;
    let (restarts, waits) = (metrics.restarts.load(Ordering::Relaxed), metrics.waits.load(Ordering::Relaxed));
    page.counter("transaction_restarts", "Transactions that read again, because their rows had changed.", restarts)?;
    page.counter(
        "transaction_waits",
        "Times that a request has waited for a partition of a transactional table. `starling admin \
         contention` names the partitions.",
        waits,
    )?;
    page.counter(
        "paxos_shared_requests",
        "Times that a read or write has shared the Paxos round of another request for its partition.",
        metrics.riders.load(Ordering::Relaxed),
    )?;
    page.counter(
        "transactions_refused_early",
        "Transactions that were refused because they could not have finished in time.",
        metrics.refused_early.load(Ordering::Relaxed),
    )?;
    page.bounded(
        "transactions_queued",
        "Transactions that wait because this coordinator is overloaded.",
        node.transaction_admission_depth(),
    )?;
    page.bounded(
        "transaction_waiters",
        "Requests that wait for a partition of a transactional table at this coordinator.",
        waiting,
    )
}
