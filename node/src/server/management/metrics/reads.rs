//! The queues of long reads, of searches and of reads of the disk, and the threads that work them off.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::{Depth, Node};

use super::page::Page;
use crate::server::platform::world::read_pool::{DISK_WAITING_MAX, ReadPool, SEARCHES_MAX, WAITING_MAX};

pub(super) fn write(page: &mut Page<'_>, node: &Node, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth { now: pool.waiting as u64, limit: WAITING_MAX as u64 };
    page.bounded(
        "read_queue",
        "Read tasks that wait for a thread. A read task is one part of a scan or of a long read. At the \
         limit, coordinators ask other replicas. If this rises, the node gets more scans than it can run.",
        waiting,
    )?;
    let threads = Depth { now: pool.running as u64, limit: pool.threads as u64 };
    page.bounded("read_threads_busy", "Threads that are running a read task.", threads)?;
    page.counter("read_queue_done", "Completed read tasks.", pool.done)?;
    page.counter("read_queue_refused", "Read tasks refused because the queue was full.", pool.refused)?;
    let rounds = node.metrics().range_rounds.load(Ordering::Relaxed);
    page.counter(
        "range_read_rounds",
        "Rounds of the scans, index queries and vector searches that this node coordinates. In a round, it \
         asks the replicas of some token ranges in parallel.",
        rounds,
    )?;
    let late = node.metrics().late_reads.load(Ordering::Relaxed);
    page.counter(
        "read_queue_late",
        "Read tasks, short disk reads and searches that were dropped because their requests had timed out.",
        late,
    )
}

pub(super) fn write_of_searches(page: &mut Page<'_>, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth::new(pool.waiting, WAITING_MAX);
    page.bounded(
        "search_queue",
        "Long index lookups and vector searches that wait for their first step. At the limit, coordinators \
         ask other replicas. If this rises, the node gets more searches than it can run.",
        waiting,
    )?;
    let paused = Depth::new(pool.paused, SEARCHES_MAX);
    page.bounded(
        "searches_paused",
        "Searches that wait for their next step. At the limit, further searches stay in the queue.",
        paused,
    )?;
    let threads = Depth::new(pool.running, pool.threads);
    page.bounded("search_threads_busy", "Threads that are running a step of a search.", threads)?;
    page.counter("search_queue_done", "Completed steps of searches.", pool.done)?;
    page.counter("search_queue_refused", "Searches refused because the queue was full.", pool.refused)
}

pub(super) fn write_of_disk(page: &mut Page<'_>, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth::new(pool.waiting, DISK_WAITING_MAX);
    page.bounded(
        "disk_read_queue",
        "Short reads that need the disk and wait for a thread. At the limit, coordinators ask other replicas. \
         If this rises, the disk is slow or `concurrent_reads` is too low for it.",
        waiting,
    )?;
    let threads = Depth::new(pool.running, pool.threads);
    page.bounded("disk_read_threads_busy", "Threads that are running a short disk read.", threads)?;
    page.counter("disk_read_queue_done", "Completed short disk reads.", pool.done)?;
    page.counter("disk_read_queue_refused", "Short disk reads refused because the queue was full.", pool.refused)
}
