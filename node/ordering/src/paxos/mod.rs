//! Single-decree Paxos: nodes agree on one value, as long as a majority of the acceptors is alive. Pure: messages are
//! method calls, and the messages to send are return values.
//!
//! See Lamport, "Paxos Made Simple" (2001). An acceptor's state has to be durable before its answer is sent. A proposer
//! stores nothing, because its ballots contain the number of its node's start.

mod acceptor;
mod ballot;
mod proposer;
#[cfg(test)]
mod tests;

pub use acceptor::{Acceptance, AcceptorReply};
pub use ballot::Ballot;
pub use proposer::{Proposer, Step};
