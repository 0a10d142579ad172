//! Tells Linux how soon a thread needs a core when it wakes up. Its share of the cores stays the same, and it takes no privilege.

#[cfg(target_os = "linux")]
mod linux;

use std::io;
use std::time::Duration;

/// How a thread is scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheduling {
    /// With a time slice of its own, 0.1 to 100 ms: it goes before threads with longer ones. Takes Linux 6.12.
    Slice(Duration),
    /// It lets the running thread end its slice (`SCHED_BATCH`).
    Batch,
}

/// Sets how the calling thread is scheduled. Threads that it starts get the usual slice, unless its priority is above normal.
///
/// # Errors
/// If the system does not have that or forbids it, or the thread has another policy than the normal one.
pub fn set(scheduling: Scheduling) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return linux::set(scheduling);
    #[cfg(not(target_os = "linux"))]
    return Err(io::Error::new(io::ErrorKind::Unsupported, format!("{scheduling:?} takes Linux")));
}
