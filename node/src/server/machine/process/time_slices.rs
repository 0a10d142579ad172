//! Which threads get a busy core first when they wake up: docs/decisions/0009-time-slices.md.

use std::sync::Once;
use std::time::Duration;

use starling_time_slice::Scheduling;

/// Well below the kernel's own, which is 0.7 to 2.8 ms. With a shorter one, these threads interrupt each other more. 0.1 to 0.5 ms.
const SLICE: Duration = Duration::from_micros(300);

/// For threads that every request passes. With the usual slice, one that wakes up beside a flush waits for the kernel's next tick,
/// up to 4 ms.
pub(crate) fn shorten() {
    static TOLD: Once = Once::new();
    if let Err(error) = starling_time_slice::set(Scheduling::Slice(SLICE)) {
        TOLD.call_once(|| {
            tracing::info!("requests have no short time slices, and wait longer for a busy core: {error}")
        });
    }
}

/// For routine background jobs, and for the many threads that wait for the disk. They do not interrupt a running thread when they
/// wake up. Otherwise each reader would interrupt the thread that hands out reads.
pub(crate) fn wait_for_turns() {
    static TOLD: Once = Once::new();
    if let Err(error) = starling_time_slice::set(Scheduling::Batch) {
        TOLD.call_once(|| {
            tracing::info!("disk reads and background jobs interrupt other threads, and cost more: {error}")
        });
    }
}
