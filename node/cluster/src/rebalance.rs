//! Rebalances: an entry gives members new tokens and weights, and the usual [movements](super::movements) bring the data there.
//!
//! The metadata keeps the former tokens until the data has moved. Clients are shown those tokens meanwhile, and an abort brings them back.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::Flaw;
use starling_ring::{HostId, Member, Token};

use super::Metadata;
use super::change::ChangeRequest;
use super::entry::NotApplicable;
use super::later::LaterChange;

const SINCE: u8 = 9;
const TOO_EARLY: &str = "the ring cannot be rebalanced yet";

/// A member's part of the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// Ascending, and not empty.
    pub tokens: Vec<Token>,
    pub weight: u32,
}

/// The assignments of some members.
pub type Assignments = BTreeMap<HostId, Assignment>;

/// The latest rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalance {
    /// The epoch in which it began.
    pub epoch: u64,
    /// Whether no range has been moving at some time since.
    pub has_ended: bool,
    pub is_aborted: bool,
    /// The assignments that it has changed. Empty once it cannot be aborted any more.
    former: Assignments,
}

impl Metadata {
    #[doc(hidden)]
    pub fn rebalance(&self) -> Option<&Rebalance> {
        self.later().rebalance.as_ref()
    }

    /// The assignment of each member.
    #[doc(hidden)]
    pub fn assignments(&self) -> Assignments {
        let assignment = |member: &Member| Assignment { tokens: member.tokens.clone(), weight: self.weight_of(member) };
        self.members.iter().map(|member| (member.host_id, assignment(member))).collect()
    }

    /// A node's weight, to which its share of the data is proportional. At first, the weight is the number of its tokens.
    #[doc(hidden)]
    pub fn weight_of(&self, node: &Member) -> u32 {
        self.weights.get(&node.host_id).copied().unwrap_or(node.tokens.len() as u32)
    }

    /// The members with the tokens by which clients should route their requests.
    #[doc(hidden)]
    pub fn members_for_routing(&self) -> Cow<'_, [Member]> {
        let mut members = Cow::Borrowed(&self.members[..]);
        for (host, former) in self.rebalance().into_iter().flat_map(|rebalance| &rebalance.former) {
            if let Ok(at) = members.binary_search_by_key(host, |member| member.host_id) {
                members.to_mut()[at].tokens.clone_from(&former.tokens);
            }
        }
        members
    }

    /// Why no rebalance can begin now.
    #[doc(hidden)]
    pub fn rebalance_obstacle(&self) -> Option<String> {
        let wait = "Wait until `starling admin status` shows no such node, and no ranges are moving";
        if let Some(rebalance) = self.rebalance().filter(|rebalance| !rebalance.has_ended) {
            Some(if rebalance.former.is_empty() {
                "the ranges of the last rebalance have not arrived yet. Wait for that with `starling admin cleanup`"
                    .into()
            } else {
                "the last rebalance is still moving ranges. Wait for it, or run `starling admin rebalance --abort`"
                    .into()
            })
        } else if !self.joining.is_empty() || !self.leaving.is_empty() || !self.lost.is_empty() {
            Some(format!("a node is joining, leaving or excluded. {wait}"))
        } else {
            (!self.movements.is_empty())
                .then(|| "ranges are moving. Wait for that with `starling admin cleanup`".into())
        }
    }

    pub(super) fn begin_rebalance(&mut self, assignments: Assignments) -> Result<(), NotApplicable> {
        let former = self.assign(assignments)?;
        let rebalance = Rebalance { epoch: self.epoch(), has_ended: false, is_aborted: false, former };
        self.later_mut().rebalance = Some(rebalance);
        Ok(())
    }

    pub(super) fn abort_rebalance(&mut self) -> Result<(), NotApplicable> {
        let Some(rebalance) = &mut self.later_mut().rebalance else { return Ok(()) };
        rebalance.is_aborted = true;
        let former = std::mem::take(&mut rebalance.former);
        self.assign(former).map(drop)
    }

    /// Returns the assignments that were replaced.
    fn assign(&mut self, assignments: Assignments) -> Result<Assignments, NotApplicable> {
        let mut former = self.assignments();
        former.retain(|host, _| assignments.contains_key(host));
        for (host, Assignment { tokens, weight }) in assignments {
            let member = self.members.iter_mut().find(|member| member.host_id == host).filter(|_| !tokens.is_empty());
            member.ok_or_else(|| NotApplicable::Membership(format!("{host} cannot get these tokens")))?.tokens = tokens;
            self.weights.insert(host, weight);
        }
        self.topology().map_err(|error| NotApplicable::Membership(error.to_string()))?;
        Ok(former)
    }

    /// Call this after the movements of an entry are planned. The tokens of a joining node and the heirs of a leaving member suit only the
    /// new ring, so such a change makes the rebalance final.
    pub(super) fn follow_rebalance(&mut self, before: &Metadata) {
        let stage = |metadata: &Metadata| metadata.rebalance().map(|rebalance| (rebalance.epoch, rebalance.is_aborted));
        if let Some((_, is_aborted)) = stage(self).filter(|now| Some(*now) != stage(before))
            && (if is_aborted { Flaw::AbortMovesNothing } else { Flaw::RebalanceMovesNothing }).is_planted()
        {
            self.movements.clear();
        }
        let (has_ended, has_same_members) =
            (self.movements.is_empty(), self.joining.is_empty() && self.leaving.is_empty());
        if let Some(rebalance) = self.later_mut().rebalance.as_mut().filter(|rebalance| !rebalance.has_ended) {
            rebalance.has_ended = has_ended;
            rebalance.former.retain(|_, _| has_same_members && !has_ended);
        }
    }
}

impl ChangeRequest {
    /// Begins a rebalance that was planned for the assignments `planned_for`.
    #[doc(hidden)]
    pub fn rebalance(planned_for: Assignments, mut wanted: Assignments) -> Self {
        wanted.retain(|host, assignment| planned_for.get(host) != Some(assignment));
        ChangeRequest::later(format!("{} nodes", wanted.len()), SINCE, TOO_EARLY, move |metadata| {
            let is_outdated = metadata.assignments() != planned_for;
            let outdated =
                is_outdated.then(|| "the ring has changed since the plan was made. Run the command again".into());
            match metadata.rebalance_obstacle().or(outdated) {
                Some(obstacle) => Err(CqlError::Invalid(obstacle)),
                None => Ok(LaterChange::Rebalance(wanted.clone())),
            }
        })
    }

    /// Gives the members back the tokens and weights that they had before the running rebalance.
    #[doc(hidden)]
    pub fn abort_rebalance() -> Self {
        ChangeRequest::later("former tokens".into(), SINCE, TOO_EARLY, |metadata| {
            let refusal = match metadata.rebalance().filter(|rebalance| !rebalance.has_ended) {
                None => "no rebalance is running",
                Some(rebalance) if rebalance.is_aborted => {
                    "the rebalance is aborted already, and its ranges are moving back"
                }
                Some(rebalance) if rebalance.former.is_empty() => {
                    "a node has begun to join or leave during the rebalance, so the former tokens no longer fit. Let the rebalance finish"
                }
                Some(rebalance) => return Ok(LaterChange::RebalanceAborted(rebalance.epoch)),
            };
            Err(CqlError::Invalid(refusal.into()))
        })
    }
}
