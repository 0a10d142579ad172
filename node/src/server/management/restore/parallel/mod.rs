//! The part of a restore that all nodes do. The node that has got the request is the *coordinator*, and every node is a *worker*.
//!
//! The coordinator's [`crew`] sends [`task`]s to each node's [`worker`]: first for the [`survey`] of the checkpoints, then for the [`filling`] of the
//! tables. Workers get what they cannot read themselves from the coordinator's [`offer`].

mod checkpoints;
mod crew;
mod filling;
mod offer;
mod survey;
mod task;
mod waits;
mod worker;

pub(super) use crew::Crew;
pub(super) use survey::Survey;
pub use task::TASK_PATH;
pub use worker::Workers;

/// From this format version on, all nodes take tasks.
pub(super) const SINCE_VERSION: u8 = 8;
