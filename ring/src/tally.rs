//! Counts the responses to a request, until the consistency level is reached or out of reach.

use crate::requirement::Scope;
use crate::{ConsistencyLevel, Requirement};

/// Responses of a group of replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    received: u32,
    failed: u32,
    outstanding: u32,
}

impl Count {
    fn is_met(self, required: u32) -> bool {
        self.received >= required
    }

    fn can_be_met(self, required: u32) -> bool {
        self.received.saturating_add(self.outstanding) >= required
    }
}

/// The responses to one request. Each replica must be announced by [`Tally::contacted`], and may succeed or fail once.
/// Replicas in datacenters that do not count are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    requirement: Requirement,
    /// All responses that count.
    count: Count,
    /// For EACH_QUORUM: by datacenter, in the order of the requirement. Else empty.
    each: Vec<Count>,
    has_hint: bool,
}

impl Tally {
    /// A tally without responses.
    pub fn new(requirement: Requirement) -> Tally {
        let groups = match requirement.scope() {
            Scope::Each(quorums) => quorums.len(),
            _ => 0,
        };
        Tally { requirement, count: Count::default(), each: vec![Count::default(); groups], has_hint: false }
    }

    /// The requirement.
    pub fn requirement(&self) -> &Requirement {
        &self.requirement
    }

    /// A replica in this datacenter was contacted.
    pub fn contacted(&mut self, datacenter: u16) {
        self.update(datacenter, |count| count.outstanding = count.outstanding.saturating_add(1));
    }

    /// A contacted replica in this datacenter has succeeded.
    pub fn succeeded(&mut self, datacenter: u16) {
        self.update(datacenter, |count| {
            count.outstanding = count.outstanding.saturating_sub(1);
            count.received = count.received.saturating_add(1);
        });
    }

    /// A contacted replica in this datacenter has failed, refused, or died.
    pub fn failed(&mut self, datacenter: u16) {
        self.update(datacenter, |count| {
            count.outstanding = count.outstanding.saturating_sub(1);
            count.failed = count.failed.saturating_add(1);
        });
    }

    /// A hint was stored, which is sufficient for ANY only.
    pub fn hinted(&mut self) {
        self.has_hint = true;
    }

    fn update(&mut self, datacenter: u16, change: impl Fn(&mut Count)) {
        if let Scope::Each(quorums) = self.requirement.scope() {
            let Some(group) = quorums.iter().position(|each| each.index == Some(datacenter)) else {
                return;
            };
            change(&mut self.each[group]);
        } else if !self.requirement.counts(datacenter) {
            return;
        }
        change(&mut self.count);
    }

    /// Whether there are enough responses.
    pub fn is_met(&self) -> bool {
        match self.requirement.scope() {
            Scope::Each(quorums) => quorums.iter().zip(&self.each).all(|(each, count)| count.is_met(each.required)),
            _ => self.count.is_met(self.requirement.required()) || self.is_any_with_hint(),
        }
    }

    /// Whether the outstanding responses could still be enough. At ANY they always could, as a hint is sufficient.
    pub fn can_still_be_met(&self) -> bool {
        match self.requirement.scope() {
            Scope::Each(quorums) => quorums.iter().zip(&self.each).all(|(each, count)| count.can_be_met(each.required)),
            _ if self.requirement.level() == ConsistencyLevel::Any => true,
            _ => self.count.can_be_met(self.requirement.required()),
        }
    }

    fn is_any_with_hint(&self) -> bool {
        self.has_hint && self.requirement.level() == ConsistencyLevel::Any
    }

    /// Number of responses for CQL's timeout and failure errors. For EACH_QUORUM no datacenter counts for more than its
    /// quorum.
    pub fn received(&self) -> u32 {
        match self.requirement.scope() {
            Scope::Each(quorums) => {
                quorums.iter().zip(&self.each).map(|(each, count)| count.received.min(each.required)).sum()
            }
            _ => self.count.received,
        }
    }

    /// Number of failures.
    pub fn failures(&self) -> u32 {
        self.count.failed
    }

    /// Number of contacted replicas without a response.
    pub fn outstanding(&self) -> u32 {
        self.count.outstanding
    }

    /// Number of responses required (`blockFor`).
    pub fn required(&self) -> u32 {
        self.requirement.required()
    }
}
