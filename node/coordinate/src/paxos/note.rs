//! The fourth cell of a partition's Paxos state, which has a [`LaterNote`]: the lock of a transaction, or its decision.
//!
//! A note is one of the mutations of a proposal. So a quorum has it before the next round reads, as with the partition's data.
//! A lock does not expire. An empty value means "unlocked". That value and decisions expire, but count until they are purged.

use bytes::Bytes;
use starling_message::attempt::{Commit, Decider, LaterLock, LaterNote, Lock, Note};
use starling_message::{Ballot, Payload, Proposal, ReplicaFailure};
use starling_model::model::{Cell, CellContent, ColumnId, Expiry, Mutation, Partition, TableRef};
use starling_model::stub::is_stub;

use super::{Slot, cell_of, timestamp_us};

const NOTE: ColumnId = ColumnId(3);
/// A promise is a released type, so it has the note among its outcomes. No outcome begins with this byte.
const REPORTED: u8 = 0xFE;

/// Where an attempt's decision is stored. `table` is the Paxos companion of the table of decisions.
#[doc(hidden)]
pub fn slot_of_decision(table: TableRef, lock: &LaterLock) -> Slot {
    Slot { table, token: lock.token, key: Bytes::copy_from_slice(&lock.decision_key.to_be_bytes()) }
}

/// Where an attempt's commit is stored at its deciding partition. `table` is the Paxos companion of the attempt's table.
#[doc(hidden)]
pub fn slot_of_commit(table: TableRef, decider: &Decider, attempt: u128) -> Slot {
    Slot { table, token: decider.token, key: [&decider.key.0[..], &attempt.to_be_bytes()].concat().into() }
}

/// Where a proposal for the partition of `state` stores a commit, if it does.
#[doc(hidden)]
pub fn slot_of_proposed_commit(state: &Slot, proposal: &Proposal) -> Option<Slot> {
    let Mutation { table, partition, .. } = Mutation::decode(&proposal.mutations.last()?.0).ok()?;
    (table == state.table && partition.key != state.key).then_some(Slot {
        table,
        token: state.token,
        key: partition.key,
    })
}

/// The commit in a stored partition of the companion.
#[doc(hidden)]
pub fn commit_of(partition: &Partition) -> Result<Option<Commit>, ReplicaFailure> {
    Ok(if let Some(LaterNote::Decided { commit, .. }) = of_partition(partition)? { commit } else { None })
}

/// The mutation that replaces the note. `expires_at_s` is a wall-clock time in seconds since 1970, and does not apply to a lock.
#[doc(hidden)]
pub fn replace(
    slot: &Slot,
    ballot: Ballot,
    note: Option<LaterNote>,
    expires_at_s: i64,
) -> Result<Mutation, ReplicaFailure> {
    let expiry = (!matches!(note, Some(LaterNote::Locked(_)))).then_some(Expiry { ttl_s: 1, expires_at_s });
    let value =
        note.map(LaterNote::encode).transpose().map_err(|_| ReplicaFailure::Malformed)?.unwrap_or_default().into();
    let content = CellContent::Live { value, expiry };
    Ok(slot.write(NOTE, Cell { path: None, timestamp_us: timestamp_us(ballot), content }))
}

fn value_of(cell: &Cell) -> &[u8] {
    match &cell.content {
        CellContent::Live { value, expiry } if !expiry.as_ref().is_some_and(is_stub) => value,
        _ => &[],
    }
}

fn decode(value: &[u8]) -> Result<Option<LaterNote>, ReplicaFailure> {
    (!value.is_empty()).then(|| LaterNote::decode(value)).transpose().map_err(|_| ReplicaFailure::Storage)
}

/// The note in a stored partition of the companion.
#[doc(hidden)]
pub fn of_partition(partition: &Partition) -> Result<Option<LaterNote>, ReplicaFailure> {
    decode(cell_of(partition, NOTE).map_or(&[], value_of))
}

/// The lock in a stored partition of the companion, with the ballot that has taken it.
#[doc(hidden)]
pub fn lock_of(partition: &Partition) -> Result<Option<(Ballot, LaterLock)>, ReplicaFailure> {
    match cell_of(partition, NOTE) {
        Some(cell @ Cell { content: CellContent::Live { expiry: None, .. }, .. }) => match decode(value_of(cell))? {
            Some(LaterNote::Locked(lock)) => Ok(Some((cell.timestamp_us.unsigned_abs(), lock))),
            _ => Err(ReplicaFailure::Storage),
        },
        _ => Ok(None),
    }
}

/// The entry for the outcomes of a promise, if the partition has ever had a note. Of two such entries, the greater is the newer.
pub fn report(partition: &Partition) -> Option<(u128, Payload)> {
    let cell = cell_of(partition, NOTE)?;
    Some((0, Payload([&[REPORTED], &cell.timestamp_us.to_be_bytes()[..], value_of(cell)].concat().into())))
}

pub(super) fn is_report(entry: &Payload) -> bool {
    entry.0.first() == Some(&REPORTED)
}

pub(super) fn reported(entry: &[u8]) -> Result<Option<LaterNote>, ReplicaFailure> {
    decode(entry.get(1 + size_of::<i64>()..).ok_or(ReplicaFailure::Malformed)?)
}

/// [`slot_of_decision`], for the released type.
pub fn decision_slot(table: TableRef, lock: &Lock) -> Slot {
    slot_of_decision(table, &(*lock).into())
}

/// [`replace`], for the released type.
pub fn write(slot: &Slot, ballot: Ballot, note: Option<&Note>, expires_at_s: i64) -> Result<Mutation, ReplicaFailure> {
    replace(slot, ballot, note.cloned().map(LaterNote::from), expires_at_s)
}

/// [`of_partition`], for the released type.
pub fn stored(partition: &Partition) -> Result<Option<Note>, ReplicaFailure> {
    Ok(of_partition(partition)?.map(Note::from))
}

/// [`lock_of`], for the released type.
pub fn stored_lock(partition: &Partition) -> Result<Option<(Ballot, Lock)>, ReplicaFailure> {
    Ok(lock_of(partition)?.map(|(ballot, lock)| (ballot, lock.into())))
}
