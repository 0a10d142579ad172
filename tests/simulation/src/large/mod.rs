//! The scenario `large`: hundreds of nodes in racks and regions, with many tables and without random faults. It counts the work of each node.

mod cluster;
mod phases;

pub use cluster::{LargeCluster, Size};
pub use phases::{PhaseCosts, Plan, run};
