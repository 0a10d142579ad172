//! Paxos acceptor: what this node promises and accepts, as a voter, for the next entry.
//!
//! A voter that lost the end of its commit log may have forgotten promises and acceptances. It does not take part in
//! decisions until these cannot matter any more.
//!
//! The forgotten ones concern at most the entry after the last one that it had adopted. That one had been accepted by
//! others, who had the entry before it. So once all other nodes are alive and have reported their positions, the
//! forgotten promise is at most one entry beyond the furthest of them, and it is obsolete when the log has advanced by
//! two.

use starling_format::FormatVersion;
use starling_ordering::paxos::{Acceptance, AcceptorReply};
use starling_planted::{Bug, is_planted};

use super::entry::Entry;
use super::membership::Membership;
use super::{ClusterAction, LogPosition, journal};

/// How long all other nodes have to be alive before their gossiped positions are trusted, in milliseconds: by then the
/// positions are recent.
const TOLD_AFTER_MS: u64 = 10_000;

/// What this node has promised and accepted as a voter.
pub(super) struct Acceptor {
    acceptance: Option<journal::Accepted>,
    /// Set while this node may have forgotten promises.
    forgetful: Option<Forgetful>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Forgetful {
    all_alive_since_ms: Option<u64>,
    /// Position of the entry with which this node may decide again; `None` until the other nodes' positions are known.
    until: Option<LogPosition>,
}

impl Acceptor {
    pub fn new(acceptance: Option<journal::Accepted>, is_forgetful: bool) -> Self {
        Acceptor { acceptance, forgetful: is_forgetful.then(Forgetful::default) }
    }

    /// Lets `act` answer a Paxos message for the entry at `position`, if this node is a voter. The changed state is
    /// stored before the answer is sent.
    pub fn decide(
        &mut self,
        members: &mut Membership,
        position: LogPosition,
        act: impl FnOnce(&mut Acceptance<Entry>) -> AcceptorReply<Entry>,
    ) -> Option<AcceptorReply<Entry>> {
        if !members.deciders().contains(&members.host_id()) || self.is_forgetful() {
            return None;
        }
        let mut acceptance = match &self.acceptance {
            Some((at, acceptance)) if *at == position => acceptance.clone(),
            _ => Acceptance::default(),
        };
        let before = acceptance.clone();
        let reply = act(&mut acceptance);
        debug_assert!(acceptance.promised >= before.promised, "a promise never goes back");
        debug_assert!(
            !matches!(reply, AcceptorReply::Accepted)
                || acceptance.accepted.as_ref().map(|(ballot, _)| *ballot) == acceptance.promised
                || is_planted(Bug::AcceptLowerBallot),
            "an entry is accepted only with the highest promised ballot"
        );
        debug_assert!(
            !matches!(reply, AcceptorReply::Refused(_)) || acceptance.promised == before.promised,
            "a refusal promises nothing"
        );
        if acceptance != before {
            let format = members.metadata().map_or(FormatVersion::OLDEST, |metadata| metadata.format_version);
            let records = match journal::acceptance(format, position, &acceptance) {
                Ok(records) => records,
                Err(error) => {
                    members.end(format!("a promise cannot be stored: {error}"));
                    return None;
                }
            };
            self.acceptance = Some((position, acceptance));
            if !is_planted(Bug::ForgetPromise) {
                members.act(ClusterAction::Persist(records));
            }
        }
        Some(reply)
    }

    /// Whether this node has taken part in an unfinished proposal for `next`. A promise counts too: the proposer may have accepted its
    /// own entry and stopped. That entry must not take effect hours later, when the proposer is back.
    pub fn has_undecided(&self, next: LogPosition) -> bool {
        self.acceptance.as_ref().is_some_and(|(at, _)| *at == next)
    }

    /// Whether this node may not decide yet, because it may have forgotten promises.
    pub fn is_forgetful(&self) -> bool {
        self.forgetful.is_some() && !is_planted(Bug::ForgetfulDecides)
    }

    /// Begins a new generation of the log, in which nothing was promised yet. Returns whether promises may have been
    /// forgotten before.
    pub fn remember(&mut self) -> bool {
        self.forgetful.take().is_some()
    }

    /// Checks whether forgotten promises can still matter.
    pub fn tick(&mut self, now_ms: u64, members: &mut Membership) {
        let (Some(mut forgetful), Some(metadata)) = (self.forgetful, members.metadata().cloned()) else { return };
        if forgetful.until.is_some_and(|until| metadata.position >= until) {
            self.forgetful = None;
            return members.act(ClusterAction::Persist(journal::remembers()));
        }
        let own = members.host_id();
        let others: Vec<_> = metadata.admitted().map(|member| member.host_id).filter(|host| *host != own).collect();
        // A node that knows no others may have forgotten whom it admitted; `Joining::tick_calls` asks its seeds.
        let are_there = !others.is_empty() && others.iter().all(|host| members.is_alive(*host));
        let since_ms = forgetful.all_alive_since_ms.filter(|_| are_there);
        forgetful.all_alive_since_ms = since_ms.or(are_there.then_some(now_ms));
        if forgetful.until.is_none() && since_ms.is_some_and(|since| now_ms >= since + TOLD_AFTER_MS) {
            let told: Option<Vec<LogPosition>> = others.iter().map(|host| members.gossiped_position(*host)).collect();
            let furthest = told.and_then(|told| told.into_iter().max()).map(|told| told.max(metadata.position));
            forgetful.until = furthest.map(|furthest| furthest.next().next());
        }
        self.forgetful = Some(forgetful);
    }
}
