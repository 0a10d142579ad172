//! The store: commits, folding, purging, and the engine below.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Depth;
use starling_storage::engine::EngineStats;
use starling_storage::store::Store;

use super::page::Page;
use crate::server::platform::world::World;

pub(super) fn write(page: &mut Page<'_>, world: &World) -> fmt::Result {
    page.gauge(
        "background_headroom_ratio",
        "How fast background work may run: 1 is full speed, and 0 is its lowest speed, because requests wait.",
        world.jobs.headroom.get(),
    )?;
    let commits = world.commit_figures();
    page.bounded(
        "commit_queue_mutations",
        "Mutations that are queued or being committed. At the limit, further mutations are refused.",
        Depth::new(commits.queued, commits.queued_limit),
    )?;
    page.bounded(
        "commit_queue_bytes",
        "Size of the mutations that are queued or being committed. At the limit, further mutations are \
         refused. If this rises, the disk syncs slowly.",
        Depth::new(commits.queued_bytes, commits.queued_limit_bytes),
    )?;
    page.counter(
        "commit_batches",
        "Group commits. With `commitlog_sync: batch`, each takes one fsync.",
        commits.batches,
    )?;
    page.counter("committed_mutations", "Committed mutations.", commits.mutations)?;
    page.counter("commits_refused", "Mutations refused because the commit queue was full.", commits.refused)?;
    page.counter(
        "snapshot_stored_bytes",
        "Bytes of snapshots that this node has uploaded.",
        world.uploads.sent_bytes.load(Ordering::Relaxed),
    )?;
    page.counter(
        "snapshot_store_failures",
        "Failed attempts to upload a snapshot. The node retries each upload.",
        world.uploads.failures.load(Ordering::Relaxed),
    )?;
    page.gauge("disk_free_bytes", "Free space on the volume of the data directory.", world.disk.free_bytes())?;
    page.gauge(
        "disk_low",
        "1 while the node refuses writes because the disk is full.",
        u64::from(world.disk.is_low()),
    )?;
    page.gauge(
        "disk_reserve_bytes",
        "The free space below which the node refuses writes.",
        world.disk.reserve_bytes(),
    )?;
    page.gauge(
        "disk_ballast_bytes",
        "Size of the ballast file, which holds space in case another program fills the volume. It is 0 while \
         the node has deleted the file to use that space.",
        world.disk.ballast_bytes(),
    )?;
    page.counter("disk_low_writes_refused", "Writes refused because the disk was full.", world.disk.refused())
}

/// The figures that may wait for the disk.
pub(super) fn write_of_store(page: &mut Page<'_>, store: &Store) -> fmt::Result {
    write_upkeep(page, store)?;
    match store.engine().stats() {
        Some(figures) => write_engine(page, &figures),
        None => Ok(()),
    }
}

fn write_upkeep(page: &mut Page<'_>, store: &Store) -> fmt::Result {
    let (waiting, limit) = store.folds().depth();
    page.bounded("fold_queue", "Keys with many fragments that wait to be folded.", Depth::new(waiting, limit))?;
    let (bytes, limit) = store.dead_runs_bytes();
    page.bounded(
        "dead_runs_bytes",
        "Memory that records runs of deleted rows, so that reads can skip them. At the limit, the least \
         recently read partitions are evicted.",
        Depth::new(bytes, limit),
    )?;
    let (runs, limit) = store.engine().tombstone_runs();
    page.bounded(
        "engine_tombstone_runs",
        "Key ranges in which reads step over many deleted keys. A range is compacted once that is cheaper. At \
         the limit, the oldest range is forgotten.",
        Depth::new(runs, limit),
    )?;
    let backlog = store.reclaimer().backlog();
    let backlog = Depth::new(backlog.ranges, backlog.ranges_max);
    page.bounded(
        "reclaim_queue",
        "Key ranges whose deleted data is still on the disk. At the limit, a table's queued ranges are merged \
         into one range. If this does not fall, the disk has no room to compact them.",
        backlog,
    )?;
    let (file_bytes, garbage_bytes) =
        store.engine().large_values().map_or((0, 0), |large| large.file_and_garbage_bytes());
    page.gauge("blob_file_bytes", "Size of the files with large values.", file_bytes)?;
    page.gauge(
        "blob_garbage_bytes",
        "Size of the replaced and deleted values in the files with large values. Up to a third is usual.",
        garbage_bytes,
    )?;
    let figures = store.stats();
    let counters = [
        ("folded_keys", "Folded keys.", &figures.folded),
        (
            "folds_forgotten",
            "Keys that were not folded because the queue was full. If this rises, reads of hot rows have to merge \
             many fragments.",
            &figures.folds_forgotten,
        ),
        ("purge_visited_partitions", "Partitions that purges have visited.", &figures.purge_visited),
        ("purged_keys", "Keys that purges have removed or rewritten.", &figures.purge_keys),
        (
            "purge_postponed_partitions",
            "Partitions that keep a tombstone until the next purge, because a write older than the tombstone \
             arrived during the purge.",
            &figures.purge_postponed,
        ),
        (
            "purge_damaged_partitions",
            "Partitions that purges skipped because their data is corrupt. If this is above 0, repair the file.",
            &figures.purge_damaged,
        ),
        ("dropped_tables", "Dropped or truncated tables whose data was removed.", &figures.tables_dropped),
        ("reclaimed_ranges", "Key ranges whose disk space was reclaimed.", &figures.ranges_reclaimed),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value.load(Ordering::Relaxed))?;
    }
    Ok(())
}

fn write_engine(page: &mut Page<'_>, figures: &EngineStats) -> fmt::Result {
    write_engine_gauges(page, figures)?;
    let cache = Depth { now: figures.block_cache_bytes, limit: figures.block_cache_limit_bytes };
    page.bounded(
        "engine_block_cache_bytes",
        "Memory of the block cache. At the limit, old blocks are evicted.",
        cache,
    )?;
    let rows = Depth { now: figures.row_cache_bytes, limit: figures.row_cache_limit_bytes };
    page.bounded(
        "engine_row_cache_bytes",
        "Memory of the row cache. At the limit, the least read rows are evicted.",
        rows,
    )?;
    let trash = Depth { now: figures.trash_bytes, limit: figures.trash_limit_bytes };
    page.bounded(
        "engine_trash_bytes",
        "Obsolete files (`*.trash`), which the node deletes gradually. Above the limit, it deletes further \
         obsolete files at once.",
        trash,
    )?;
    let levels = figures.level_files.iter().enumerate().map(|(level, files)| ([("level", level.to_string())], *files));
    page.gauges("engine_files", "SST files. Many files at level 0 mean that compaction is behind.", levels)?;
    let counters = [
        ("engine_block_cache_hits", "Block cache hits.", figures.block_cache_hits),
        (
            "engine_block_cache_misses",
            "Block cache misses. A short read that needs the disk counts twice: the node tries the cache alone \
             first, and then repeats the read with disk access. If the share of misses rises, `block_cache_size` \
             is too small.",
            figures.block_cache_misses,
        ),
        ("engine_row_cache_hits", "Lookups by key that found the row in the row cache.", figures.row_cache_hits),
        (
            "engine_row_cache_misses",
            "Lookups by key that did not find the row in the row cache.",
            figures.row_cache_misses,
        ),
        ("engine_wal_written_bytes", "Bytes written to the write-ahead log.", figures.wal_written_bytes),
        ("engine_flush_written_bytes", "Bytes written by flushes.", figures.flush_written_bytes),
        ("engine_compaction_read_bytes", "Bytes read by compactions.", figures.compaction_read_bytes),
        (
            "engine_compaction_written_bytes",
            "Bytes written by compactions. To get the write amplification, add the bytes written by flushes and \
             divide by the bytes written to the write-ahead log.",
            figures.compaction_written_bytes,
        ),
        (
            "engine_compactions_postponed",
            "Attempts to start a compaction for which the disk had no room. The node retries each compaction.",
            figures.compactions_postponed,
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value)?;
    }
    let stalled_s = figures.stalled_us as f64 / 1e6;
    page.counter("engine_stalled_seconds", "Time for which writes were stopped or throttled.", stalled_s)
}

fn write_engine_gauges(page: &mut Page<'_>, figures: &EngineStats) -> fmt::Result {
    let gauges = [
        ("engine_memtable_bytes", "Memory of the memtables.", figures.memtable_bytes),
        (
            "engine_memtables_waiting",
            "Memtables that wait to be flushed. If this rises, the disk writes too slowly.",
            figures.memtables_waiting,
        ),
        ("engine_flushes_running", "Running flushes.", figures.flushes_running),
        ("engine_compactions_running", "Running compactions.", figures.compactions_running),
        (
            "engine_compaction_pending_bytes",
            "The compaction backlog. If it keeps rising, the node gets more writes than it can compact.",
            figures.compaction_pending_bytes,
        ),
        (
            "engine_write_stopped",
            "1 while writes are stopped until flushes or compactions catch up.",
            figures.is_write_stopped.into(),
        ),
        (
            "engine_delayed_write_bytes_per_second",
            "The rate to which writes are throttled. 0 means that they are not throttled.",
            figures.delayed_write_rate_bytes,
        ),
        (
            "engine_background_write_limit_bytes_per_second",
            "The rate at which flushes and compactions may write. 0 means unlimited, which is the case while they \
             are behind.",
            figures.background_write_limit_bytes_per_s,
        ),
        (
            "engine_background_errors",
            "Errors of flushes and compactions. If this is above 0, check the node's log.",
            figures.background_errors,
        ),
        (
            "engine_block_cache_pinned_bytes",
            "Memory of the cached blocks that are in use.",
            figures.block_cache_pinned_bytes,
        ),
        (
            "engine_table_reader_bytes",
            "Memory that open SST files take outside the block cache.",
            figures.table_reader_bytes,
        ),
        ("engine_sst_bytes", "Size of the SST files and blob files on disk.", figures.sst_bytes),
        ("engine_wal_bytes", "Size of the write-ahead log on disk.", figures.wal_bytes),
        (
            "engine_reencryption_files",
            "SST files that are not yet encrypted with the newest key.",
            figures.reencryption_files,
        ),
        (
            "engine_snapshots",
            "Open RocksDB read snapshots. These are not the snapshots of `starling admin snapshot`.",
            figures.snapshots,
        ),
    ];
    for (name, help, value) in gauges {
        page.gauge(name, help, value)?;
    }
    Ok(())
}
