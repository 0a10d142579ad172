//! Clients' requests on their way through the coordinator and the replicas.
//!
//! 1. [`processor`] parses the statement, or finds it in the [`prepared`]-statement cache, and binds its values. The
//!    result is a write, a read, a [`schema_change`], or a read of a system table, which is answered at once.
//! 2. [`write`] and [`read`] choose the replicas, and how many answers the consistency level needs.
//! 3. [`dispatcher`] sends each replica its part; answers and timeouts then advance the operation until it ends.
//!    The [`coordinator`] then continues with the result.
//!    Operations in flight are kept in [`shard`]s. If the replicas of the data have changed, the operation is
//!    [`parked`] until this node has the newer entries of the epoch log.
//! 4. [`replica`], on this node or on another, applies mutations and reads data.
//! 5. [`call`] answers the client, counts the request in [`metrics`], and notes it for the [`audit`] log.
//!
//! Conditional writes and serial reads ([`transaction`]), [`counter`] updates and a [`logged_batch`] take several [`step`]s. Replicas
//! serve the steps that read and then write under the [`partition`] lock.
//!
//! A write to a table with materialized views begins with its [`entries`].
//!
//! [`session`] knows who the client is; what it may do is checked for each request, before values are bound.

mod audit;
pub mod call;
pub mod client;
pub mod coordinator;
mod counter;
mod described;
mod dispatcher;
pub(crate) mod entries;
pub mod file_latency;
pub(crate) mod hint_entries;
mod logged_batch;
pub mod metrics;
mod newer_data;
mod parked;
pub mod partition;
pub mod prepared;
pub mod processor;
pub mod read;
mod rehearsal;
pub mod replica;
mod roles;
pub(crate) mod schema_change;
mod serial_page;
pub mod session;
pub mod shard;
mod step;
pub mod stored;
mod system_table;
mod timers;
pub mod transaction;
mod turn;
pub mod warnings;
pub mod write;
