//! The lowest floor: the types and the state that all parts of a node work with. The [`context`] holds that state.

pub mod background;
pub mod client;
mod client_event;
pub(crate) mod clock;
pub(crate) mod cluster_state;
pub(crate) mod config;
pub(crate) mod context;
pub(crate) mod depths;
pub(crate) mod idle_marks;
pub(crate) mod live_settings;
pub(crate) mod mailbox;
pub mod metrics;
pub(crate) mod outbox_admission;
mod paging_key;
pub(crate) mod platform;
pub(crate) mod reply;
mod snapshot_cut;
mod span;
pub mod statistics;
pub mod traces;
pub(crate) mod troubles;
pub(crate) mod unfinished_restores;
mod view_barrier;
pub(crate) mod view_requests;
pub(crate) mod watermark;
#[doc(hidden)]
pub mod workloads;
