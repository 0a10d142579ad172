//! Tests of merging, formats, the store, hints and repair trees, on the memory engine and on RocksDB.

mod approximate_indexes;
mod committers;
mod common;
mod dead_runs;
mod encryption;
mod formats;
mod groups;
mod hints;
mod hooked_engine;
mod indexes;
mod keys;
mod large_indexed_rows;
mod large_values;
mod limits;
mod live;
mod memory_store;
mod merge_laws;
mod packed;
mod purge_index;
mod reclaim;
mod rocks_processes;
mod rocks_store;
mod stubs;
mod suite;
mod trees;
mod vector_indexes;
