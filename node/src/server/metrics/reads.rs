//! The queues of long reads and of reads of the disk, and the threads that work them off.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::{Depth, Node};

use super::page::Page;
use crate::server::world::read_pool::{DISK_WAITING_MAX, ReadPool, WAITING_MAX};

pub(super) fn write(page: &mut Page<'_>, node: &Node, pool: &ReadPool) -> fmt::Result {
    let pool = pool.read();
    let waiting = Depth { now: pool.waiting as u64, limit: WAITING_MAX as u64 };
    page.bounded("read_queue", "Parts of scans and long reads that wait for a thread.", waiting)?;
    let threads = Depth { now: pool.running as u64, limit: pool.threads as u64 };
    page.bounded("read_threads_busy", "Threads that carry out a part of a scan or long read.", threads)?;
    page.counter("read_queue_done", "Parts of scans and long reads that have had their turn.", pool.done)?;
    page.counter("read_queue_refused", "Parts of scans and long reads refused because too many waited.", pool.refused)?;
    let late = node.metrics().late_reads.load(Ordering::Relaxed);
    page.counter("read_queue_late", "Reads of either queue that were dropped: they had timed out as they waited.", late)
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
