//! The pure parts of a restore: which tables it creates, and which data it writes to them. The server adds files, threads and retries.

mod merge;
mod schema;
mod split;
mod user_types;

pub use merge::{TableReader, full_scan};
pub use schema::{Selection, TableChoice, is_created_by};
pub use split::{split, split_off_half};
