//! Storage of a node: the data model with its merge rules, encodings, and a store on an ordered key-value engine
//! (RocksDB).

pub mod canonical;
pub mod changes;
pub mod commit_delay;
pub mod committer;
pub mod engine;
#[doc(hidden)]
pub mod expiry;
pub mod format;
mod former_names;
pub mod header;
pub mod hints;
pub mod index;
pub mod key;
pub mod live;
mod lost_span;
pub mod merge;
pub mod model;
pub mod packed;
pub mod range_read;
pub mod ranges;
pub mod store;
pub mod stub;
#[doc(hidden)]
pub mod table_options;
pub mod threads;
pub mod trees;
pub mod walk;
mod windows;
