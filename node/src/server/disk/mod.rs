//! Watches the free disk space, and reclaims the space of deleted data.

pub mod ballast;
pub mod disk_space;
pub mod disk_threads;
