//! Chooses where the decision of an attempt is stored.
//!
//! Usually each attempt has a new key, and its decision is purged soon. While a node is down, nothing is purged. So the coordinator then
//! uses the same keys again and again, and each decision replaces the one before it. A key is free again once its attempt is aborted, or
//! a quorum has applied all its writes. Whoever finds a later decision under the key of a lock knows that nothing is left to write.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use starling_message::attempt::{LATER_NOTES_SINCE, LaterLock};
use starling_planted::Flaw;
use starling_query::plan::transaction::Participant;
use starling_ring::{ConsistencyLevel, HostId, Token};
use starling_storage::model::TableId;

use super::state::Attempt;
use super::{Request, join};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::step::Action;
use crate::shared::cluster_state::ClusterState;

/// The token of a decision is less than this below the token of one of its partitions. So it nearly always has the same replicas, and the
/// decisions of a busy partition do not share one token.
const TOKEN_SPREAD: u64 = 1 << 20;
/// Maximum number of free keys. When it is reached, all are forgotten, because some may belong to dropped keyspaces or to former replicas.
const FREE_MAX: usize = 16_384;

/// The keys that need the same nodes, so that any of them is available when the transaction's partition is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyGroup {
    decisions: TableId,
    /// The indexes of the replicas that reads ask, sorted.
    replicas: Vec<u16>,
    /// While the range moves: the old and the new replicas. Each set needs its own quorum.
    movement: Option<[BTreeSet<HostId>; 2]>,
}

/// For each free key, the lock of its last attempt.
#[derive(Default)]
pub(in crate::coordinator::paxos) struct DecisionKeys(Mutex<Free>);

#[derive(Default)]
struct Free {
    locks: BTreeMap<KeyGroup, Vec<LaterLock>>,
    count: usize,
}

impl DecisionKeys {
    fn take(&self, group: &KeyGroup) -> Option<LaterLock> {
        let mut free = self.0.lock();
        let last = free.locks.get_mut(group)?.pop()?;
        free.count -= 1;
        Some(last)
    }

    fn put_back(&self, group: KeyGroup, last: LaterLock) {
        let mut free = self.0.lock();
        if free.count >= FREE_MAX {
            *free = Free::default();
        }
        free.locks.entry(group).or_default().push(last);
        free.count += 1;
    }
}

/// The group of keys for a decision at this token, if keys are to be used again.
fn group_of(cluster: &ClusterState, near: &Participant, token: Token) -> Option<KeyGroup> {
    let ranges = cluster.table_ranges(near.table.table.id)?;
    let is_needed = ranges.holders().iter().any(|holder| !cluster.is_alive(*holder));
    if !is_needed || cluster.metadata.format_version < LATER_NOTES_SINCE || Flaw::DecisionKeysAreNew.is_planted() {
        return None;
    }
    let mut replicas = ranges.read().replicas(token).to_vec();
    replicas.sort_unstable();
    let movement =
        ranges.movement(token).map(|one| [&one.from, &one.to].map(|set| set.hosts.iter().copied().collect()));
    Some(KeyGroup { decisions: near.table.decisions_id()?, replicas, movement })
}

impl Proposer {
    /// The lock of a new attempt, and the group to which the key of its decision returns. `None` if the transaction has no partitions.
    pub(super) fn new_lock(&self, request: &Request) -> Option<(LaterLock, Option<KeyGroup>)> {
        let (random, participants) = (|| self.context.platform.random(), request.bound.participants());
        let cluster = self.context.cluster_state();
        let is_local = |one: &&Participant| {
            cluster.as_ref().is_some_and(|cluster| cluster.is_owner(one.table.table.id, one.token))
        };
        let near = participants.iter().find(is_local).or(participants.first())?;
        let token = Token(near.token.0.saturating_sub((random() % TOKEN_SPREAD).cast_signed()).max(Token::MIN.0 + 1));
        let (began, left_ms) =
            (self.context.clock.stamp_now(), request.deadline_ms.saturating_sub(self.dispatcher.now_ms()));
        // The ids above a key must not overflow.
        let (attempt, deadline) = (u128::from(random() >> 1) << 64 | u128::from(random()), began + left_ms * 1_000);
        let new =
            LaterLock { attempt, token, began, deadline, is_read_lock: false, decision_key: attempt, decider: None };
        let Some((cluster, group)) =
            cluster.and_then(|cluster| Some((cluster.clone(), group_of(&cluster, near, token)?)))
        else {
            return Some((new, None));
        };
        // A key stays with its token, whose replicas may have changed.
        let is_in_place = |last: &LaterLock| group_of(&cluster, near, last.token).as_ref() == Some(&group);
        let last = self.decision_keys.take(&group).filter(is_in_place).unwrap_or(new);
        Some((LaterLock { attempt: last.attempt + 1, began, deadline, decider: None, ..last }, Some(group)))
    }

    /// Frees the key of an attempt that can never commit.
    pub(super) fn free_key(&self, attempt: &mut Attempt) {
        attempt.key_group.take().into_iter().for_each(|group| self.decision_keys.put_back(group, attempt.lock.clone()));
    }

    /// Frees the key of a committed attempt, unless one of the participants in `written` still has its lock. A serial read has the last
    /// proposal applied by a quorum, whatever the client's consistency level was.
    pub(super) fn free_key_when_applied(
        &self,
        (request, lock, group): (&Request, LaterLock, KeyGroup),
        written: &[usize],
        turn: &mut WorkBatch,
    ) {
        if written.is_empty() || Flaw::DecisionKeyReusedEarly.is_planted() {
            return self.decision_keys.put_back(group, lock);
        }
        let after = join(written.len(), move |this, results, _| {
            if results.iter().all(|(_, ended)| ended.as_ref().is_ok_and(|seen| !seen.is_locked_by(lock.attempt))) {
                this.decision_keys.put_back(group, lock);
            }
        });
        for at in written {
            let mut read = request.step(*at, Action::Read(None))(after(*at));
            (read.level, read.deadline_ms) = (ConsistencyLevel::Any, self.dispatcher.write_deadline_ms());
            read.set_waits(false);
            self.enqueue(read, turn);
        }
    }
}
