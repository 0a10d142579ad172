//! The planner against a memory store: statements in, rows out.

#![allow(clippy::unwrap_used)]

mod as_cassandra;
mod bindings;
mod collections;
mod compact_storage;
mod conditional_writes;
mod conditions;
mod converging;
mod counters;
mod dropped_columns;
mod errors;
mod functions;
mod hostile;
mod indexed_reads;
mod json;
mod list_sequences;
mod masks;
mod memory;
mod moments;
mod more_functions;
mod planned_reads;
mod random;
mod reads;
mod relations;
mod replicas;
mod sorting;
mod stored_sizes;
pub mod support;
mod text_search;
mod user_types;
mod values;
mod vector_search;
mod views;
mod writes;
