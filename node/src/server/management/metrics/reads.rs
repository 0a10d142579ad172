//! The queues of long reads, of searches and of reads of the disk, and the threads that work them off.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::{Depth, Node};

use super::page::Page;
use crate::server::platform::world::read_pool::{DISK_WAITING_MAX, ReadPool, SEARCHES_MAX, WAITING_MAX};

pub(super) fn write(page: &mut Page<'_>, node: &Node, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth { now: pool.waiting as u64, limit: WAITING_MAX as u64 };
    page.bounded("read_queue", "Parts of scans and long reads that wait for a thread.", waiting)?;
    let threads = Depth { now: pool.running as u64, limit: pool.threads as u64 };
    page.bounded("read_threads_busy", "Threads that carry out a part of a scan or long read.", threads)?;
    page.counter("read_queue_done", "Parts of scans and long reads that have had their turn.", pool.done)?;
    page.counter("read_queue_refused", "Parts of scans and long reads refused because too many waited.", pool.refused)?;
    let rounds = node.metrics().range_rounds.load(Ordering::Relaxed);
    page.counter(
        "range_read_rounds",
        "Rounds of the scans, index queries and vector searches that this node coordinates.",
        rounds,
    )?;
    let late = node.metrics().late_reads.load(Ordering::Relaxed);
    page.counter("read_queue_late", "Queued reads and searches that were dropped because they had timed out.", late)
}

pub(super) fn write_of_searches(page: &mut Page<'_>, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth::new(pool.waiting, WAITING_MAX);
    page.bounded("search_queue", "Index lookups and vector searches that wait for their first step.", waiting)?;
    let paused = Depth::new(pool.paused, SEARCHES_MAX);
    page.bounded("searches_paused", "Index lookups and vector searches that wait for their next step.", paused)?;
    let threads = Depth::new(pool.running, pool.threads);
    page.bounded("search_threads_busy", "Threads that carry out a step of a search.", threads)?;
    page.counter("search_queue_done", "Steps of index lookups and vector searches that have run.", pool.done)?;
    page.counter(
        "search_queue_refused",
        "Index lookups and vector searches refused because too many waited.",
        pool.refused,
    )
}

pub(super) fn write_of_disk(page: &mut Page<'_>, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth::new(pool.waiting, DISK_WAITING_MAX);
    page.bounded("disk_read_queue", "Short reads of the disk that wait for a thread.", waiting)?;
    let threads = Depth::new(pool.running, pool.threads);
    page.bounded("disk_read_threads_busy", "Threads that carry out a short read of the disk.", threads)?;
    page.counter("disk_read_queue_done", "Short reads of the disk that have had their turn.", pool.done)?;
    page.counter("disk_read_queue_refused", "Short reads of the disk refused because too many waited.", pool.refused)
}
