//! The system calls `sched_getattr` and `sched_setattr`.
#![allow(unsafe_code)]

use std::io;

use libc::{
    SCHED_BATCH, SCHED_FLAG_RESET_ON_FORK, SCHED_OTHER, SYS_sched_getattr, SYS_sched_setattr, c_long, sched_attr,
};

use crate::Scheduling;

const THIS_THREAD: c_long = 0;
const NO_FLAGS: c_long = 0;

pub(crate) fn set(scheduling: Scheduling) -> io::Result<()> {
    let unsupported = |why: &str| Err(io::Error::new(io::ErrorKind::Unsupported, why));
    let mut wanted = attributes()?;
    if wanted.sched_policy != SCHED_OTHER.unsigned_abs() {
        return unsupported("another scheduling policy was chosen");
    }
    match scheduling {
        // Older kernels tell no slice, and ignore one.
        Scheduling::Slice(_) if wanted.sched_runtime == 0 => return unsupported("that takes Linux 6.12"),
        Scheduling::Slice(slice) => wanted.sched_runtime = u64::try_from(slice.as_nanos()).unwrap_or(u64::MAX),
        Scheduling::Batch => wanted.sched_policy = SCHED_BATCH.unsigned_abs(),
    }
    // The flag would also take a raised priority from new threads.
    if wanted.sched_nice >= 0 {
        wanted.sched_flags |= u64::from(SCHED_FLAG_RESET_ON_FORK.unsigned_abs());
    }
    wanted.size = size_of::<sched_attr>() as u32;
    // SAFETY: the kernel reads `size` bytes of `wanted`, which has as many, and keeps no pointer to it.
    checked(unsafe { libc::syscall(SYS_sched_setattr, THIS_THREAD, &raw const wanted, NO_FLAGS) })
}

fn attributes() -> io::Result<sched_attr> {
    let mut found = sched_attr {
        size: 0,
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel writes no more than the given size, which is that of `found`. All its fields are integers.
    checked(unsafe {
        libc::syscall(SYS_sched_getattr, THIS_THREAD, &raw mut found, size_of::<sched_attr>(), NO_FLAGS)
    })?;
    Ok(found)
}

fn checked(returned: c_long) -> io::Result<()> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
