//! The lowest floor of the server: the threads, clocks, disk, keys and log files of this machine.

pub mod audit_log;
pub(crate) mod disk;
pub(crate) mod identity;
pub(crate) mod process;
pub(crate) mod security;
