//! The reports on queues and on compactions.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_assembly::Depth;
use starling_query::system::ReportRow;
use starling_storage::store::Store;

use super::Reports;
use crate::server::platform::world::read_pool::{DISK_WAITING_MAX, WAITING_MAX};

/// Each queue is named like its metric.
pub(super) fn queues(Reports { node, world, native, .. }: &Reports) -> Vec<ReportRow> {
    let (depths, commits, figures) = (node.depths(), world.commit_figures(), &native.figures);
    let (long, search, disk) = (world.readers.read(), world.searchers.read(), world.disk_readers.read());
    let value = |counter: &AtomicU64| Some(counter.load(Ordering::Relaxed));
    let connections = Depth::new(figures.connections.load(Ordering::Relaxed), native.limits.tcp_connections());
    let requests = Depth::new(native.in_flight.load(Ordering::Relaxed), native.limits.requests);
    let queues = [
        ("native_connections", connections, value(&figures.accepted), value(&figures.refused)),
        ("native_under_way_requests", requests, value(&figures.requests), value(&figures.overloaded)),
        ("operations_under_way", depths.operations, None, value(&node.metrics().overloaded)),
        ("operations_parked", depths.parked, None, None),
        (
            "commit_queue_mutations",
            Depth::new(commits.queued, commits.queued_limit),
            Some(commits.mutations),
            Some(commits.refused),
        ),
        ("read_queue", Depth::new(long.waiting, WAITING_MAX), Some(long.done), Some(long.refused)),
        ("read_threads_busy", Depth::new(long.running, long.threads), None, None),
        ("search_queue", Depth::new(search.waiting, WAITING_MAX), Some(search.done), Some(search.refused)),
        ("search_threads_busy", Depth::new(search.running, search.threads), None, None),
        ("disk_read_queue", Depth::new(disk.waiting, DISK_WAITING_MAX), Some(disk.done), Some(disk.refused)),
        ("disk_read_threads_busy", Depth::new(disk.running, disk.threads), None, None),
        ("paxos_requests", depths.transactions, None, None),
        ("transactions_queued", node.transaction_admission_depth(), None, None),
        ("transaction_waiters", node.attempt_metrics().1, None, None),
        ("partition_lock_requests", depths.partition_requests, None, None),
        ("changes_waiting", depths.changes, None, None),
    ];
    let row = |(name, depth, completed, refused): (&str, Depth, Option<u64>, Option<u64>)| {
        vec![
            ("name", name.into()),
            ("size", depth.now.into()),
            ("size_limit", depth.limit.into()),
            ("completed", completed.into()),
            ("refused", refused.into()),
        ]
    };
    queues.into_iter().map(row).collect()
}

pub(super) fn compactions(store: &Store) -> Vec<ReportRow> {
    let Some(engine) = store.engine().stats() else { return Vec::new() };
    let files: Vec<String> = engine.level_files.iter().map(u64::to_string).collect();
    vec![vec![
        ("engine", "rocksdb".into()),
        ("compactions_running", engine.compactions_running.into()),
        ("flushes_running", engine.flushes_running.into()),
        ("pending_bytes", engine.compaction_pending_bytes.into()),
        ("pending_ranges", (store.reclaimer().backlog().ranges as u64).into()),
        ("read_bytes", engine.compaction_read_bytes.into()),
        ("written_bytes", engine.compaction_written_bytes.into()),
        ("limit_bytes_per_second", Some(engine.background_write_limit_bytes_per_s).filter(|limit| *limit > 0).into()),
        ("stalled_us", engine.stalled_us.into()),
        ("files_by_level", files.join(", ").into()),
    ]]
}
