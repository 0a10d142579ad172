//! Clocks and random numbers of a real node. No other code of the server asks the operating system for them.

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use starling_cql_lite::value::Value as CqlValue;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Monotonic time in microseconds, from an arbitrary start.
pub fn monotonic_us() -> u64 {
    START.elapsed().as_micros() as u64
}

/// Wall-clock time in microseconds since 1970.
pub fn wall_us() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_micros() as i64)
}

/// CPU time that the calling thread has used, in microseconds.
pub fn thread_cpu_us() -> u64 {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    spent.tv_sec as u64 * 1_000_000 + spent.tv_nsec as u64 / 1_000
}

thread_local! {
    static STATE: Cell<u64> = Cell::new(uuid::Uuid::new_v4().as_u64_pair().0);
}

/// 64 random bits (SplitMix64, seeded by the operating system once per thread). Not suitable for secrets.
pub fn random() -> u64 {
    STATE.with(|state| {
        let next = state.get().wrapping_add(0x9E37_79B9_7F4A_7C15);
        state.set(next);
        let mut z = next;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    })
}

/// Formats milliseconds since 1970 as CQL prints a timestamp.
pub fn moment(at_ms: i64) -> String {
    CqlValue::Timestamp(at_ms).to_display()
}
