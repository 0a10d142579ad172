//! An attempt that writes all its partitions, in one table, does not lock the last of them. It leaves that partition's round
//! [open](OpenRound), and one proposal stores that partition's writes and the commit. This saves two of five rounds.
//!
//! The other locks name this *deciding partition*. A node that finds such a lock abandoned first ends the open round with a higher ballot.
//! So if the proposal is decided, the attempt has had all its locks until then. TRUNCATE removes the commit together with the locks.
//! An open round waits only for earlier partitions, so open rounds cannot deadlock.

use starling_catalog::schema::Companion;
use starling_coordinate::paxos::note;
use starling_message::Payload;
use starling_message::attempt::{Commit, Decider, LATER_NOTES_SINCE, LaterNote};
use starling_storage::model::{Mutation, TableRef};

use super::state::{Attempt, ClaimState};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::open_round::OpenRound;
use crate::coordinator::paxos::step::AfterStep;

/// The deciding partition's round must begin within so many microseconds.
const BEGIN_WITHIN_US: u64 = 50_000;
/// Maximum size of a commit at a deciding partition. Each later prepare is answered with the proposal.
const COMMIT_BYTES_MAX: usize = 64 << 10;
/// Maximum size of the deciding partition's key, which each lock contains.
const KEY_BYTES_MAX: usize = 1 << 10;

impl Proposer {
    /// The deciding partition of an attempt that begins now. There is none while a node is down, because its commits would pile up.
    pub(super) fn decider_of(&self, attempt: &Attempt) -> Option<Decider> {
        let participants = attempt.request.bound.participants();
        let [first, .., last] = participants else { return None };
        let is_suitable = attempt.conflicts == 0
            && attempt.key_group.is_none()
            && (0..participants.len()).all(|at| attempt.may_write(at))
            && first.table.table == last.table.table
            // Partitions with one token share a queue.
            && participants[participants.len() - 2].token != last.token
            && last.table.first_companion.is_some()
            && last.key.len() <= KEY_BYTES_MAX
            && self.context.cluster_state()?.metadata.format_version >= LATER_NOTES_SINCE;
        let ballot_max = self.context.clock.peek().saturating_add(BEGIN_WITHIN_US);
        is_suitable.then(|| Decider { token: last.token, key: Payload(last.key.clone()), ballot_max })
    }

    /// Whether an open round can propose a commit. The stamp must be its ballot, so that the partition's next write is later.
    pub(super) fn can_propose(&self, attempt: &Attempt, open: &OpenRound, commit: &Commit) -> bool {
        let mutations = commit.parts.iter().flat_map(|part| &part.mutations);
        commit.stamp == open.ballot()
            && commit.stamp > attempt.ballot
            && commit.stamp >= self.above_future_data()
            && mutations.map(|mutation| mutation.0.len()).sum::<usize>() <= COMMIT_BYTES_MAX
    }

    /// The mutation that stores a commit at the deciding partition, without that partition's own writes. It expires at once. Any lock of
    /// the attempt keeps it from being purged, because the lock holds back the repair watermark of the same table.
    pub(super) fn commit_record(&self, attempt: &Attempt, mut commit: Commit) -> Option<Mutation> {
        let (decider, stamp) = (attempt.lock.decider.as_ref()?, commit.stamp);
        commit.parts.retain(|part| part.key != decider.key);
        let id = attempt.participant(attempt.last()).table.companion(Companion::Paxos)?.id;
        let state = TableRef { id, ..attempt.locked_table(attempt.last()) };
        let decided = LaterNote::Decided { attempt: None, commit: Some(commit) };
        let expires_at_s = self.context.clock.stamp_time.issued_s(stamp) + 1;
        note::replace(&note::slot_of_commit(state, decider, attempt.lock.attempt), stamp, Some(decided), expires_at_s)
            .ok()
    }

    /// Locks the deciding partition in its open round, and goes on like an attempt that has no such partition.
    pub(super) fn lock_decider(&self, mut attempt: Box<Attempt>, open: OpenRound, turn: &mut WorkBatch) {
        let (at, ballot) = (attempt.last(), open.ballot());
        attempt.set_claim(at, ClaimState::Unknown);
        let then: AfterStep = Box::new(move |this, ended, turn| match ended {
            // A later round has read the partition again.
            Ok(seen) if seen.ballot != ballot && (seen.is_blocked || attempt.versions.has_changed(at, &seen)) => {
                this.try_again(attempt, None, turn);
            }
            Ok(seen) => {
                attempt.set_claim(at, ClaimState::Locked);
                attempt.ballot = attempt.ballot.max(seen.ballot);
                attempt.covers_level &= seen.covers_level;
                this.read_rest(attempt, turn);
            }
            Err(error) => this.abort(attempt, error, turn),
        });
        open.lock(self, then, turn);
    }
}
