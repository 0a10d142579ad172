//! Tests of types, values, the parser and the native protocol.

mod applied;
mod lexer;
mod literals;
mod ordered;
mod parse_any_input;
mod parse_errors;
mod parse_examples;
mod parse_relations;
mod parse_valid;
mod protocol;
mod segments;
mod split;
mod stamps;
mod statements;
mod types;
