//! The Paxos acceptor: what one node has promised and accepted for one decision.

use serde::{Deserialize, Serialize};

use super::Ballot;

/// State of an acceptor. It must be durable before an answer that follows from it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptance<V> {
    /// The highest promised ballot; messages with lower ones are refused.
    pub promised: Option<Ballot>,
    /// The last accepted value, with its ballot.
    pub accepted: Option<(Ballot, V)>,
}

/// An acceptor's answer to a prepare or accept message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcceptorReply<V> {
    /// The ballot is promised: no lower one will be accepted. Contains the value accepted before, if any.
    Promised(Option<(Ballot, V)>),
    /// The value is accepted.
    Accepted,
    /// Refused, because this higher ballot was promised.
    Refused(Ballot),
}

impl<V> Default for Acceptance<V> {
    fn default() -> Self {
        Acceptance { promised: None, accepted: None }
    }
}

impl<V: Clone> Acceptance<V> {
    /// Answers a prepare message (phase 1). A repeated message gets the same answer.
    pub fn on_prepare(&mut self, ballot: Ballot) -> AcceptorReply<V> {
        match self.promised {
            Some(promised) if promised > ballot => AcceptorReply::Refused(promised),
            _ => {
                self.promised = Some(ballot);
                AcceptorReply::Promised(self.accepted.clone())
            }
        }
    }

    /// Answers an accept message (phase 2).
    pub fn on_accept(&mut self, ballot: Ballot, value: V) -> AcceptorReply<V> {
        match self.promised {
            Some(promised) if promised > ballot => AcceptorReply::Refused(promised),
            _ => {
                self.promised = Some(ballot);
                self.accepted = Some((ballot, value));
                AcceptorReply::Accepted
            }
        }
    }
}
