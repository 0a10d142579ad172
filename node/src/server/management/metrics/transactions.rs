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
        "Conditional writes that this node has coordinated, by outcome.",
        outcomes.map(|(outcome, counter)| ([("outcome", outcome)], value(counter))),
    )?;
    let counters = [
        ("serial_reads", "Reads at SERIAL or LOCAL_SERIAL.", &metrics.serial_reads),
        ("serial_reads_disturbed", "Serial reads that needed more than one round trip.", &metrics.disturbed_reads),
        ("paxos_retries", "Paxos rounds that were begun again, mostly because of contention.", &metrics.retries),
        (
            "paxos_proposed_again",
            "Unfinished proposals that a later round has proposed again.",
            &metrics.proposed_again,
        ),
        (
            "paxos_abandoned",
            "Background rounds for proposals that their coordinator has left behind.",
            &metrics.abandoned,
        ),
        ("partition_commits", "Synced writes for steps of Paxos and for counter updates.", &metrics.partition_commits),
        ("request_ids_repeated", "Retries that got the outcome stored under their request id.", &metrics.repeated),
        (
            "counter_updates",
            "Counter updates and counter batches that this node has coordinated.",
            &metrics.counter_updates,
        ),
        (
            "counter_shards_folded",
            "Shards of earlier counter leaders that were merged into one.",
            &metrics.shards_folded,
        ),
        (
            "batch_log_written",
            "Logged batches of several partitions that this node has coordinated.",
            &metrics.batches_logged,
        ),
        ("batch_log_replays", "Attempts to replay a batch from this node's batch log.", &metrics.batches_replayed),
        ("batch_log_refused", "Batches that this node's batch log has not stored.", &metrics.batches_refused),
        (
            "batch_log_expired",
            "Mutations of logged batches that were too old to be replayed.",
            &metrics.batch_parts_expired,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, value(counter))?;
    }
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
    page.bounded("batch_log_bytes", "Size of this node's batch log.", depths.batch_log_bytes)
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
    page.counters("transactions", "Transactions that this node has coordinated, by outcome.", outcomes.map(labelled))?;
    page.counters(
        "transaction_locks_abandoned",
        "Locks that their coordinator has left behind and this node has removed, by the outcome of the transaction.",
        [("committed", &metrics.finished), ("aborted", &metrics.aborted)].map(labelled),
    )?;
    let (restarts, waits) = (metrics.restarts.load(Ordering::Relaxed), metrics.waits.load(Ordering::Relaxed));
    page.counter("transaction_restarts", "Transactions that read again, because their rows had changed.", restarts)?;
    page.counter(
        "transaction_waits",
        "Times that a request has waited for a partition of a transactional table.",
        waits,
    )?;
    page.bounded("transaction_waiters", "Requests that wait for such a partition at this coordinator.", waiting)
}
