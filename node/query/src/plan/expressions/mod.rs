//! Expressions: terms, literals, operators and functions, with their types and their evaluation.

pub(crate) mod aggregate;
pub(crate) mod arithmetic;
pub(crate) mod built_bytes;
pub(crate) mod cast;
pub(crate) mod collection_function;
pub(crate) mod composite;
pub(crate) mod decimal;
pub(crate) mod float_sum;
pub(crate) mod floor;
pub(crate) mod function;
pub(crate) mod json_document;
pub(crate) mod json_value;
pub(crate) mod mask;
pub(crate) mod number;
pub(crate) mod term;
pub mod timeuuid;
