//! The limit of file descriptors: each client connection and each file of the store needs one. Clients get only those that the files
//! and the admin API leave.

use std::fs::File;
use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A lower limit is likely to be too small for a node with the usual number of clients and files.
const WANTED: u64 = 65_536;
/// Kept for the admin API's 64 connections, and for logs, new files and backups, but at most a quarter of the limit. A
/// sixteenth of the limit is added.
const RESERVED: u64 = 160;
/// Even the lowest limit allows so many clients.
const CLIENTS_MIN: u64 = 8;

/// Raises this process's limit as far as allowed.
pub(crate) fn raise_limit() {
    let before = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: before.maximum, maximum: before.maximum };
    if before.current != before.maximum
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!("the limit of file descriptors stays {:?}: {error}", before.current);
    }
}

/// Warns if the limit is too low for a node with many clients and much data.
pub(crate) fn warn_of_low_limit() {
    let (count, clients) = (limit(), for_clients());
    if count < WANTED {
        tracing::warn!(
            "at most {count} file descriptors, which leaves {clients} for client connections: raise the limit to {WANTED} \
             (ulimit -n, LimitNOFILE)"
        );
    }
}

/// The present limit. An operator can change it while the node runs.
pub(crate) fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// How many data files the store keeps open: a quarter of the limit, and enough for 2 TB at most. A read of a file that is not
/// open takes several accesses to the disk instead of one.
pub(crate) fn for_data_files() -> i32 {
    data_files_within(limit()) as i32
}

fn data_files_within(limit: u64) -> u64 {
    (limit / 4).clamp(64, 32_768)
}

/// How many client connections the limit allows.
pub(crate) fn for_clients() -> usize {
    clients_within(limit())
}

fn clients_within(limit: u64) -> usize {
    let kept = data_files_within(limit) + RESERVED.min(limit / 4) + limit / 16;
    usize::try_from(limit.saturating_sub(kept).max(CLIENTS_MIN)).unwrap_or(usize::MAX)
}

/// Whether a call has failed because the process or the machine has no free descriptor.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Takes a descriptor that has no other use.
pub(crate) fn take_one() -> io::Result<File> {
    File::open("/dev/null")
}

/// Whether no descriptor is free now.
pub(crate) fn are_used_up() -> bool {
    take_one().is_err_and(|error| is_shortage(&error))
}

#[test]
fn a_low_limit_still_has_room_for_clients() {
    assert_eq!([64, 256, 1_024].map(clients_within), [8, 112, 544]);
}
