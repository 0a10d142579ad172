//! Starts a node, finds its cluster, and stops the node.

pub mod drain;
pub mod fresh_start;
pub mod identity;
pub mod lost_tail;
pub mod running;
pub mod seed_warnings;
pub mod seeds;
