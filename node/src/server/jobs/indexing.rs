//! The thread that builds secondary indexes, sweeps their stale entries and deletes dropped indexes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use starling_assembly::Node;
use starling_storage::store::IndexStep;

use crate::server::process::background::BackgroundThread;
use crate::server::world::World;

/// Interval at which the thread looks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A build pauses as long as it works, so it uses half of a core. Until it ends, each query by the index scans the table.
const BUILD_PAUSE_FACTOR: u32 = 1;
/// A sweep uses a fifth of a core. It gets no pauses once the next sweep is due: otherwise the index could grow without limit.
const SWEEP_PAUSE_FACTOR: u32 = 4;

/// Starts the thread.
pub fn start(node: Arc<Node>, world: Arc<World>) -> std::io::Result<BackgroundThread> {
    BackgroundThread::repeat("indexing", move || {
        let (began, disk) = (Instant::now(), &world.disk);
        let pause = |factor: u32| (began.elapsed() * factor).min(POLL_INTERVAL);
        match node.maintain_indexes(disk.is_low()) {
            Ok(IndexStep::Idle) => POLL_INTERVAL,
            Ok(IndexStep::Built) => pause(BUILD_PAUSE_FACTOR),
            Ok(IndexStep::Swept { is_late: false }) => pause(SWEEP_PAUSE_FACTOR),
            Ok(IndexStep::Swept { is_late: true } | IndexStep::Dropped) => Duration::ZERO,
            Err(error) => {
                tracing::warn!("building, sweeping or deleting an index has failed, and will be tried again: {error}");
                POLL_INTERVAL
            }
        }
    })
}
