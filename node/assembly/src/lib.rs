//! Puts one node together from its parts. The node does no input or output itself: it goes through the trait
//! [`Platform`], which the server and the simulation implement.
//!
//! Each directory is a floor, and uses only the floors before it in this list:
//!
//! 1. `shared`: the types and the state that all parts work with.
//! 2. `replica`: this node's copy of the epoch log and of its data, and the jobs that keep that data in sync.
//! 3. `coordinator`: reads and writes at a consistency level, Paxos, counters and logged batches.
//! 4. `statements`: turns clients' statements into such operations.
//! 5. `derived`: change streams, materialized views and restored tables.
//! 6. `node`: [`Node`] creates the parts, and passes requests, messages, finished commits and the time on to them.

mod coordinator;
mod derived;
mod former_names;
mod node;
mod replica;
mod shared;
mod statements;

pub use derived::{change_streams, materialized_views, restore};
pub use former_names::{View, materialized, streams};
pub use node::{AwaitedNode, ClockSurvey, Node};
pub use replica::anti_entropy::{
    AntiEntropy, AntiEntropyMetrics, AntiEntropyStatus, Effort, PairStatus, RepairProgress,
};
pub use replica::batch_log::for_each_logged_batch;
pub use replica::epoch_log::checkpoints::{CheckpointProgress, LAST_COPY_PREFIX};
pub use replica::epoch_log::{ChangeListener, EpochLog, LogStatus, NodeStatus};
pub use replica::handoff::{HandoffMetrics, HintedHandoff, PendingHints};
pub use replica::resync::{LOST_TAIL_KEY, Resync};
pub use shared::clock::{CEILING_KEY, ClockFinding, ClockMetrics, NodeClock, ceiling_step_us, stored_stamp};
pub use shared::cluster_state::ClusterState;
pub use shared::config::NodeConfig;
pub use shared::depths::{Depth, Depths};
pub use shared::platform::{CommitTicket, HashListener, PendingRanges, PendingRead, Platform, WritePlace};
pub use shared::reply::storage_failure;
#[doc(hidden)]
pub use shared::workloads;
pub use shared::{background, client, metrics, statistics, traces};
pub use starling_query::system::LocalIndex;
pub use statements::processor::QueryProcessor;
