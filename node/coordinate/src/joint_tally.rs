//! Counts the answers of replicas. In the second step of a range movement, a request needs its consistency level among the
//! old replicas and among the new ones (a joint quorum, as in Raft's membership changes).

use starling_planted::{Bug, is_planted};
use starling_ring::{ConsistencyLevel, Requirement, Tally};

use super::replicas::{Replica, ReplicaPart};

/// The answers to one request.
pub(super) struct JointTally {
    /// Of the replicas; of the old ones if the range is moving.
    old: Tally,
    /// Of the new replicas, if the range is moving.
    new: Option<Box<Tally>>,
}

impl JointTally {
    /// A tally without answers. `new`: what the new replicas have to meet, if the range is moving.
    pub fn new(old: Requirement, new: Option<Requirement>) -> Self {
        JointTally { old: Tally::new(old), new: new.map(|new| Box::new(Tally::new(new))) }
    }

    /// Runs `act` on the tallies in which the replica counts.
    fn update(&mut self, replica: &Replica, act: impl Fn(&mut Tally, u16)) {
        if replica.part != ReplicaPart::Comes {
            act(&mut self.old, replica.datacenter);
        }
        if let Some(new) = self.new.as_mut().filter(|_| replica.part != ReplicaPart::Leaves) {
            act(new, replica.datacenter);
        }
    }

    /// Whether every tally in which the replica counts still waits for an answer. Always true at ANY, where a replica
    /// may acknowledge a write after it has failed.
    fn expects_answer(&self, replica: &Replica) -> bool {
        let expects = |tally: &Tally| tally.outstanding() > 0 || !tally.requirement().counts(replica.datacenter);
        let in_old = replica.part == ReplicaPart::Comes || expects(&self.old);
        let in_new = replica.part == ReplicaPart::Leaves || self.new.as_deref().is_none_or(expects);
        let is_any = self.old.requirement().level() == ConsistencyLevel::Any;
        (in_old && in_new) || is_any || is_planted(Bug::CountTwice)
    }

    /// A replica was contacted.
    pub fn contacted(&mut self, replica: &Replica) {
        self.update(replica, Tally::contacted);
    }

    /// A contacted replica has succeeded.
    pub fn succeeded(&mut self, replica: &Replica) {
        debug_assert!(self.expects_answer(replica), "more replicas have answered than were contacted");
        self.update(replica, Tally::succeeded);
    }

    /// A contacted replica has failed. Returns whether its answer would have counted.
    pub fn failed(&mut self, replica: &Replica) -> bool {
        debug_assert!(self.expects_answer(replica), "more replicas have answered than were contacted");
        let before = self.failures();
        self.update(replica, Tally::failed);
        self.failures() > before
    }

    fn failures(&self) -> u32 {
        self.old.failures() + self.new.as_ref().map_or(0, |new| new.failures())
    }

    /// A hint for this replica was stored, which is sufficient for ANY only. A hint for a new replica does not count for
    /// the old replicas, because the movement may be taken back.
    pub fn hinted(&mut self, replica: &Replica) {
        if replica.part != ReplicaPart::Comes {
            self.old.hinted();
        }
        self.new.iter_mut().for_each(|new| new.hinted());
    }

    /// Whether there are enough answers.
    pub fn is_met(&self) -> bool {
        let has_old = self.old.is_met() || (self.new.is_some() && is_planted(Bug::QuorumOfNewOnly));
        has_old && self.new.as_ref().is_none_or(|new| new.is_met())
    }

    /// Whether the outstanding answers could still be enough.
    pub fn can_still_be_met(&self) -> bool {
        self.old.can_still_be_met() && self.new.as_ref().is_none_or(|new| new.can_still_be_met())
    }

    /// The tally that an error shows: the one that is short of answers.
    pub fn unmet(&self) -> &Tally {
        self.new.as_deref().filter(|_| self.old.is_met()).unwrap_or(&self.old)
    }
}
