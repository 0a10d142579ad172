//! The pure parts of a restore: which tables it creates, and which data it writes to them. The server adds files, threads and retries.

mod change_log;
mod definition;
#[doc(hidden)]
pub mod locked_parts;
#[doc(hidden)]
pub mod logged_parts;
mod merge;
mod point_in_time;
mod schema;
#[doc(hidden)]
pub mod slices;
mod split;
mod undo;
mod unpublished;
mod user_types;

#[doc(hidden)]
pub use crate::shared::unfinished_restores::UnfinishedRestore;
pub use change_log::{ChangeLog, LogReader, read_merged};
pub use merge::{TableReader, full_scan};
pub use point_in_time::{History, PointInTime, latest_write};
pub use schema::{Selection, TableChoice, is_created_by};
pub use split::{split, split_off_half};
