//! Starts a node, finds its cluster, and stops the node.

mod certificates;
mod cloning;
#[cfg(feature = "rocksdb")]
pub mod damaged_blocks;
pub mod drain;
mod free_ports;
pub mod fresh_start;
pub mod lost_tail;
mod private_addresses;
pub mod running;
pub mod seed_warnings;
pub mod seeds;
