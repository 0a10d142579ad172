//! The writes of committed transactions that a snapshot has caught before they were applied. They make each transaction whole.
//!
//! Such a write's partition is locked in some checkpoint, and some checkpoint has the decision. A lock holds back the repair watermark,
//! so no tombstone that covers the write has been purged.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_coordinate::paxos::note;
use starling_message::attempt::{Decided, LaterLock};
use starling_planted::Flaw;
use starling_ring::Token;
use starling_storage::model::{Mutation, ReadCommand, TableRef};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::full_scan;
use super::logged_parts::Found;

/// The locks of some checkpoints, by table, token, partition key and attempt. Each has the Paxos companion with its decision.
#[derive(Clone, Default)]
pub struct Locks(BTreeMap<(TableRef, Token, Bytes, u128), (LaterLock, TableRef)>);

fn damaged<E>(_: E) -> String {
    "the lock or the decision of a transaction is damaged".to_owned()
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
                if let Some((_, lock)) = note::lock_of(&partition).map_err(damaged)? {
                    self.0.insert(
                        (table.table, partition.token, Bytes::copy_from_slice(&partition.key), lock.attempt),
                        (lock, decisions),
                    );
                }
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
        for ((table, token, key, attempt), (lock, decisions)) in &self.0 {
            let stored = checkpoint
                .read(&note::slot_of_decision(*decisions, lock).read_command())
                .map_err(|error| error.to_string())?;
            let note = stored.partitions.first().map(note::of_partition).transpose().map_err(damaged)?.flatten();
            let Some(Decided::Commit(commit)) = note.as_ref().map(|note| note.decision_for(lock)) else { continue };
            let Some(place) =
                commit.parts.iter().position(|part| part.table == (table.id.0, table.incarnation) && part.key.0 == key)
            else {
                continue;
            };
            for encoded in &commit.parts[place].mutations {
                if Mutation::decode(&encoded.0).map_err(damaged)?.table == *table {
                    found.insert((*table, *token, *attempt, place), encoded.0.clone());
                }
            }
        }
        Ok(found)
    }
}

/// The writes that these checkpoints lack in a table.
pub fn find(checkpoints: &[Store], table: &Table) -> Result<Found, String> {
    let (mut locks, mut found) = (Locks::default(), Found::new());
    checkpoints.iter().try_for_each(|checkpoint| locks.add(checkpoint, table))?;
    for checkpoint in checkpoints {
        found.append(&mut locks.committed_in(checkpoint)?);
    }
    Ok(found)
}
