//! Tells jemalloc how soon to return freed memory to the operating system.
#![allow(unsafe_code)]

use std::ffi::CStr;
use std::io;
use std::ptr::null_mut;

/// How long jemalloc keeps free pages for reuse. With 0, writes of large values are much slower.
const DECAY_MS: isize = 1_000;

/// jemalloc serves allocations of at least this size from an arena of their own.
const HUGE_BYTES: usize = 8 << 20;

/// Makes jemalloc return free pages within a second, instead of keeping them for ten seconds or longer, and those of huge allocations
/// at once. Call this before any thread starts: other threads may already have arenas, which would keep their setting.
///
/// # Errors
/// If jemalloc refuses the setting.
pub fn return_freed_memory_soon() -> io::Result<()> {
    // The default for new arenas, and then the arena of the main thread.
    set(c"arenas.dirty_decay_ms", DECAY_MS)?;
    set(c"arena.0.dirty_decay_ms", DECAY_MS)?;
    // This creates the arena for huge allocations. It returns pages at once only if it is older than the background thread. A read of
    // a large collection frees several times the memory that it needs at any moment.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(HUGE_BYTES)));
    // Without this thread, an idle arena keeps its pages. Some platforms have no such thread.
    _ = set(c"background_thread", true);
    Ok(())
}

/// `T` must be the type that jemalloc documents for `name`.
fn set<T: Copy>(name: &CStr, mut value: T) -> io::Result<()> {
    // SAFETY: the name ends with a zero byte. jemalloc checks the size of the value, reads it, and keeps no pointer to it.
    let code = unsafe {
        tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), (&raw mut value).cast(), size_of::<T>())
    };
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) }
}
