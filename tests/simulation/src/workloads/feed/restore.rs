//! Restores `sim.feed` from each snapshot to a random time. The result must be what the writes up to that time leave.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_assembly::for_each_logged_batch;
use starling_assembly::restore::{ChangeLog, History, latest_write, read_merged};
use starling_cluster::{StoredLog, journal};
use starling_storage::canonical::{canonical, newest_timestamp_us};
use starling_storage::live::{live_rows, live_static_row};
use starling_storage::merge::merge_partition;
use starling_storage::model::{Mutation, Partition, TableRef};
use starling_storage::store::Store;

use super::definitions::Definitions;
use super::oracle::{Oracle, Write};
use super::writes::{Effect, UNCAPTURED_FROM};
use crate::snapshots::{Restorable, restored_parts};
use crate::world::World;

/// A time at which all values with a TTL have expired, in seconds since 1970.
const END_OF_TIME_S: i64 = i64::MAX - 1;

/// The table at a point in time.
struct Restored {
    until: u64,
    parts: Vec<Partition>,
    /// The timestamps of the table's batches in the batch logs of the restored checkpoints.
    logged_batches: BTreeSet<i64>,
}

/// The first restore that fails, or has a wrong result.
pub(super) fn problem(world: &mut World, oracle: &Oracle, definitions: &Definitions) -> Option<String> {
    world.restorable_snapshots().into_iter().find_map(|snapshot| {
        let name = snapshot.name.clone();
        match restore(world, snapshot, definitions) {
            Ok(None) => None,
            Ok(Some(restored)) => {
                let until = restored.until;
                world.features.insert(crate::features::Feature::PointInTime);
                difference(oracle, restored, world.has_lost_disk() || world.shape.is_periodic)
                    .map(|problem| format!("sim.feed, restored from {name} until {until}, {problem}"))
            }
            Err(error) => Some(format!("sim.feed cannot be restored from {name}: {error}")),
        }
    })
}

/// The table at a random stamp. `None` if the snapshot has no stream, if no time can be restored yet, or if a disk fault has damaged the
/// table in a checkpoint that the restore reads.
fn restore(world: &mut World, snapshot: Restorable, definitions: &Definitions) -> Result<Option<Restored>, String> {
    let Restorable { name, mut checkpoints, is_complete, .. } = snapshot;
    let (Some(metadata), Some(first)) = (world.newest_metadata(), checkpoints.first()) else { return Ok(None) };
    let records = first.scan_meta(journal::PREFIX, None, usize::MAX).map_err(|error| error.to_string())?;
    let Some(saved) = StoredLog::load(records).map_err(|error| error.to_string())?.metadata else { return Ok(None) };
    let Some((table, stream)) =
        saved.schema.table("sim", "feed").and_then(|table| Some((table, table.stream.as_ref()?)))
    else {
        return Ok(None);
    };
    let taken_at_ms =
        metadata.snapshots.iter().find(|snapshot| snapshot.name == name).map_or(0, |snapshot| snapshot.at_ms);
    let taken_at = metadata.accepted_clocks.stamp_at_us(taken_at_ms * 1_000).unsigned_abs();

    let running: Vec<_> =
        world.machines.iter().filter(|machine| !machine.is_wiped).filter_map(|machine| machine.life.as_ref()).collect();
    let stores: Vec<_> = running.iter().map(|life| life.store.clone()).collect();
    let marks = ChangeLog::saved_idle_marks(
        stream.id(),
        running[0].node.clock().stamp_now(),
        stores.iter().map(|store| &**store),
    )?;
    let log = ChangeLog::new(
        stream.id(),
        0,
        Box::new(move |command| read_merged(stores.iter().map(|store| &**store), &command)),
    )
    .with_idle_marks(move || marks.clone())
    .ending_in(metadata);
    let history = History::find(&log, (table, stream), (taken_at, &checkpoints), &running[0].node.settings())?;

    // The checkpoint of one replica of three may be skipped, if it is too late.
    let mut writes: Vec<u64> = checkpoints.iter().map(latest_write).collect::<Result<_, _>>()?;
    writes.sort_unstable();
    let spare = is_complete && world.shape.replicas >= 3 && !world.shape.alters_replication && !world.shape.is_periodic;
    let earliest = writes[writes.len() - 1 - usize::from(spare)].max(history.earliest);
    if history.latest < earliest {
        return Ok(None);
    }
    let span_us = world.random.pick(&[1, 1_000_000, 20_000_000, u64::MAX]).min(history.latest - earliest + 1);
    let until = earliest + world.random.below(span_us);
    checkpoints.retain(|checkpoint: &Store| latest_write(checkpoint).is_ok_and(|latest| latest <= until));
    let point = match history.at(&log, &saved.schema, until) {
        Err(refusal) if refusal.contains("altered so often") && definitions.may_be_refused(until) => return Ok(None),
        point => point?,
    };
    // The command warns of an uncertain definition.
    if let Some(problem) = definitions.difference(&point.schema, until).filter(|_| point.is_definition_certain()) {
        return Err(problem);
    }
    let parts = if point.is_truncated { Some(Vec::new()) } else { restored_parts(&checkpoints, table) };
    let Some(mut parts) = parts else { return Ok(None) };
    point.replay(&log, |partition| {
        parts.push(partition);
        Ok(())
    })?;
    Ok(Some(Restored { until, parts, logged_batches: logged_batches(&checkpoints, table.table)? }))
}

fn logged_batches(checkpoints: &[Store], table: TableRef) -> Result<BTreeSet<i64>, String> {
    let mut timestamps = BTreeSet::new();
    for checkpoint in checkpoints {
        for_each_logged_batch(checkpoint, |batch, _| {
            let parts = batch.mutations.iter().filter_map(|part| Mutation::decode(&part.0).ok());
            timestamps
                .extend(parts.filter(|part| part.table == table).map(|part| newest_timestamp_us(&part.partition)));
        })?;
    }
    Ok(timestamps)
}

/// The first write that the restored table should have and lacks, or has and should lack.
fn difference(oracle: &Oracle, restored: Restored, loses_copies: bool) -> Option<String> {
    let Restored { until, parts, logged_batches } = restored;
    let is_truncated = oracle.truncated_at.is_some_and(|stamp| stamp <= until);
    let seen = oracle.writes.iter().filter_map(|(id, write)| Some((*id, write.effect, write.seen?)));
    let due: Vec<_> =
        seen.filter(|(.., seen)| seen.stamp <= until && seen.follows_truncation == is_truncated).collect();
    let survives = |(id, effect, seen): &(i64, Effect, super::oracle::Seen)| {
        let Effect::Set { key, has_ttl: false } = *effect else { return None };
        let mut others = due.iter().filter(|(other_id, other, _)| other_id != id && other.covers(key));
        others.all(|(.., other)| other.timestamp < seen.timestamp).then_some(*id)
    };
    // Some writes have no known stamp: those from before the stream's start, batches that were given up after a checkpoint had them, and
    // unacknowledged writes that were repaired before their only captured copy was lost.
    let unseen = oracle.writes.values().filter(|write| write.seen.is_none() && !write.is_refused);
    let is_logged = |write: &Write| write.batch_timestamp.is_some_and(|timestamp| logged_batches.contains(&timestamp));
    let unknown =
        unseen.filter(|write| loses_copies || is_logged(write) || write.effect.partition() >= UNCAPTURED_FROM);
    let unknown: Vec<Effect> = unknown.map(|write| write.effect).collect();
    let is_known = |id: &i64| match oracle.writes.get(id).map(|write| write.effect) {
        Some(Effect::Set { key, .. }) => !unknown.iter().any(|effect| effect.covers(key)),
        _ => true,
    };
    let expected: BTreeSet<i64> = due.iter().filter_map(survives).filter(is_known).collect();
    let restored: BTreeSet<i64> = values(parts).into_iter().filter(is_known).collect();
    let describe = |verb: &str, id: &i64| {
        format!("{verb} write {id}: {:?}", oracle.writes.get(id).map(|write| (write.effect, write.seen)))
    };
    let lacking = expected.difference(&restored).next().map(|id| describe("lacks", id));
    lacking.or_else(|| restored.difference(&expected).next().map(|id| describe("has", id)))
}

/// The live values without a TTL, which are the ids of their writes.
fn values(parts: Vec<Partition>) -> Vec<i64> {
    let mut merged: BTreeMap<Bytes, Partition> = BTreeMap::new();
    for part in parts {
        let empty = Partition::empty(part.token, part.key.clone());
        merge_partition(merged.entry(part.key.clone()).or_insert(empty), part);
    }
    let merged: Vec<Partition> = merged.into_values().map(|partition| canonical(partition, 0, u32::MAX)).collect();
    let rows = merged
        .iter()
        .flat_map(|partition| live_rows(partition, END_OF_TIME_S).chain(live_static_row(partition, END_OF_TIME_S)));
    rows.flat_map(|row| {
        row.cells().filter_map(|cell| cell.value[..].try_into().ok()).map(i64::from_be_bytes).collect::<Vec<_>>()
    })
    .collect()
}
