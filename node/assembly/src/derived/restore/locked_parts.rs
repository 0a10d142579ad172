//! The writes of committed transactions that a snapshot has caught before they were applied. They make each transaction whole.
//!
//! Such a write's partition is locked in some checkpoint, and some checkpoint has the decision. A lock holds back the repair watermark,
//! so no tombstone that covers the write has been purged.
//!
//! A [`Decider`] shows its write as soon as one replica has applied it, and that replica's checkpoint may be missing. But a quorum has then
//! accepted the proposal. So the restore finishes the latest proposal of such a partition, as the next round of Paxos would.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_coordinate::paxos::{Slot, acceptor, note};
use starling_message::Accepted;
use starling_message::attempt::{Commit, Decided, Decider, LaterLock};
use starling_planted::Flaw;
use starling_ring::Token;
use starling_storage::model::{Mutation, Partition, ReadCommand, TableRef};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::full_scan;
use super::logged_parts::Found;

/// The locks of some checkpoints, by table, token, partition key and attempt.
#[derive(Clone, Default)]
pub struct Locks(BTreeMap<(TableRef, Token, Bytes, u128), FoundLock>);

#[derive(Clone)]
struct FoundLock {
    lock: LaterLock,
    /// Where the table of decisions has the attempt's decision.
    decision: Slot,
    /// Where its deciding partition has its Paxos state, and its commit.
    decider: Option<[Slot; 2]>,
    /// The latest proposal of that partition in the checkpoints so far.
    latest: Option<Accepted>,
}

fn damaged<E>(_: E) -> String {
    "the lock or the decision of a transaction is damaged".to_owned()
}

fn read(checkpoint: &Store, slot: &Slot) -> Result<Option<Partition>, String> {
    Ok(checkpoint.read(&slot.read_command()).map_err(|error| error.to_string())?.partitions.pop())
}

impl FoundLock {
    fn add_proposal(&mut self, checkpoint: &Store) -> Result<(), String> {
        if let Some([state, _]) = &self.decider {
            let state = read(checkpoint, state)?.as_ref().map(acceptor::decode).transpose().map_err(damaged)?;
            let known = self.latest.take().into_iter().chain(state.and_then(|state| state.accepted));
            self.latest = known.max_by_key(|accepted| accepted.ballot);
        }
        Ok(())
    }

    fn commit_in(&self, checkpoint: &Store) -> Result<Option<Commit>, String> {
        if let Some([_, commit]) = &self.decider
            && let Some(record) = read(checkpoint, commit)?
        {
            return note::commit_of(&record).map_err(damaged);
        }
        let stored = read(checkpoint, &self.decision)?;
        let note = stored.as_ref().map(note::of_partition).transpose().map_err(damaged)?.flatten();
        Ok(match note.as_ref().map(|note| note.decision_for(&self.lock)) {
            Some(Decided::Commit(commit)) => Some(commit.clone()),
            _ => None,
        })
    }
}

/// Adds the write of a commit to one partition. The commit's other mutations for that partition store request ids.
fn add_part(
    found: &mut Found,
    commit: &Commit,
    (table, token, key, attempt): &(TableRef, Token, Bytes, u128),
) -> Result<(), String> {
    let place = commit.parts.iter().position(|part| part.table == (table.id.0, table.incarnation) && part.key.0 == key);
    let Some(place) = place else { return Ok(()) };
    for encoded in &commit.parts[place].mutations {
        if Mutation::decode(&encoded.0).map_err(damaged)?.table == *table {
            found.insert((*table, *token, *attempt, place), encoded.0.clone());
        }
    }
    Ok(())
}

impl Locks {
    /// Adds the locks that a checkpoint has in a table.
    pub fn add(&mut self, checkpoint: &Store, table: &Table) -> Result<(), String> {
        let Some([state, decisions]) = table.transaction_state().filter(|_| !Flaw::RestoreIgnoresLocks.is_planted())
        else {
            return Ok(());
        };
        let mut walk = TableWalk::whole(None);
        while !walk.is_done() {
            let page = walk.next_page(|resume| checkpoint.read(&ReadCommand { resume, ..full_scan(state, false) }));
            for partition in page.map_err(|error| error.to_string())? {
                let Some((_, lock)) = note::lock_of(&partition).map_err(damaged)? else { continue };
                let decider = lock.decider.as_ref().map(|decider @ Decider { token, key, .. }| {
                    let commit = note::slot_of_commit(state, decider, lock.attempt);
                    [Slot { table: state, token: *token, key: key.0.clone() }, commit]
                });
                self.0.insert(
                    (table.table, partition.token, Bytes::copy_from_slice(&partition.key), lock.attempt),
                    FoundLock { decision: note::slot_of_decision(decisions, &lock), lock, decider, latest: None },
                );
            }
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The writes to the locked partitions whose commits are in a checkpoint.
    pub fn committed_in(&self, checkpoint: &Store) -> Result<Found, String> {
        let mut found = Found::new();
        for (place, lock) in &self.0 {
            lock.commit_in(checkpoint)?.map_or(Ok(()), |commit| add_part(&mut found, &commit, place))?;
        }
        Ok(found)
    }

    /// Remembers a checkpoint's proposals of the deciding partitions, unless later ones are known.
    #[doc(hidden)]
    pub fn add_proposals(&mut self, checkpoint: &Store) -> Result<(), String> {
        self.0.values_mut().try_for_each(|lock| lock.add_proposal(checkpoint))
    }

    /// The writes whose commits are in the latest proposal of their deciding partition. Call [`Locks::add_proposals`] for each
    /// checkpoint first.
    #[doc(hidden)]
    pub fn proposed(&self) -> Result<Found, String> {
        let mut found = Found::new();
        for (place, lock) in self.0.iter().filter(|_| !Flaw::RestoreIgnoresProposedCommit.is_planted()) {
            let (Some([_, slot]), Some(Accepted { proposal: Some(proposal), .. })) = (&lock.decider, &lock.latest)
            else {
                continue;
            };
            let decoded = proposal.mutations.iter().map(|encoded| Mutation::decode(&encoded.0).map_err(damaged));
            let mutations = decoded.collect::<Result<Vec<_>, _>>()?;
            let record = mutations.iter().find(|one| one.table == slot.table && one.partition.key == slot.key);
            let commit = record.map(|record| note::commit_of(&record.partition)).transpose().map_err(damaged)?;
            let Some(commit) = commit.flatten() else { continue };
            add_part(&mut found, &commit, place)?;
            let (table, _, _, attempt) = *place;
            let own = mutations.iter().find(|mutation| mutation.table == table);
            found.extend(own.map(|own| ((table, slot.token, attempt, commit.parts.len()), own.encode())));
        }
        Ok(found)
    }
}

/// The writes that these checkpoints lack in a table.
pub fn find(checkpoints: &[Store], table: &Table) -> Result<Found, String> {
    let (mut locks, mut found) = (Locks::default(), Found::new());
    checkpoints.iter().try_for_each(|checkpoint| locks.add(checkpoint, table))?;
    for checkpoint in checkpoints {
        locks.add_proposals(checkpoint)?;
        found.append(&mut locks.committed_in(checkpoint)?);
    }
    found.append(&mut locks.proposed()?);
    Ok(found)
}
