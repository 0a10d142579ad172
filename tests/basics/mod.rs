//! Everyday use of a healthy cluster: reads and writes, collections, the shell and the benchmark harness.

mod bench;
mod collections;
mod shell;
mod three_nodes;
