//! The limit of file descriptors: each client connection and each file of the store needs one.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A lower limit is likely to be too small for a node with the usual number of clients and files.
const WANTED: u64 = 65_536;

/// Raises this process's limit as far as allowed, and warns if that is little.
pub(crate) fn raise_limit() {
    let before = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: before.maximum, maximum: before.maximum };
    if before.current != before.maximum
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!("the limit of file descriptors stays {:?}: {error}", before.current);
    }
    if let Some(count) = getrlimit(Resource::Nofile).current.filter(|count| *count < WANTED) {
        tracing::warn!("at most {count} file descriptors: clients and files may need more (ulimit -n, LimitNOFILE)");
    }
}

/// How many data files the store keeps open: a quarter of the limit, and enough for 2 TB at most. A read of a file that is not
/// open takes several accesses to the disk instead of one.
#[cfg(feature = "rocksdb")]
pub(crate) fn for_data_files() -> i32 {
    (getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 4).clamp(512, 32_768) as i32
}
