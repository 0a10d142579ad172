//! INSERT, UPDATE, DELETE and BATCH statements, and the mutations that they produce.

pub(crate) mod assignment;
pub(crate) mod attributes;
pub(crate) mod batch;
pub(crate) mod cells;
pub(crate) mod comparison;
pub(crate) mod condition;
pub(crate) mod conditional;
pub(crate) mod conditional_result;
pub(crate) mod conflicts;
mod constraints;
pub(crate) mod counter;
pub(crate) mod expectation;
pub(crate) mod json_insert;
pub(crate) mod list_state;
pub(crate) mod pending;
pub(crate) mod statement;
mod stored_size;
pub(crate) mod sums;
pub(crate) mod working_list;
pub(crate) mod write;
