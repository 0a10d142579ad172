//! Merges the checkpoints of each snapshot with the code of a restore. The result must have each logged batch whole or not at all,
//! and for each partition a prefix of its conditional writes.

use std::collections::{BTreeMap, BTreeSet};

use starling_catalog::schema::Table;
use starling_cql_lite::ordered;
use starling_cql_lite::types::CqlType;
use starling_storage::canonical::canonical;
use starling_storage::key::{ComponentSpec, decompose};
use starling_storage::live::{LiveRow, live_rows, live_static_row};
use starling_storage::merge::merge_partition;
use starling_storage::model::Partition;
use starling_storage::store::Store;

use super::calls::Call;
use super::linearizability::{Entry, Visibility};
use super::model::{Answer, Contents, Operation, Row};
use super::partitions;
use super::request::{Work, table_and_key};
use crate::snapshots::restored_parts;
use crate::world::World;

/// The restored partitions of a table, by key.
type Restored = BTreeMap<i32, Contents>;

impl World {
    /// The first snapshot that is no consistent cut. Snapshots with damaged values are left to the oracles of disk faults.
    pub(super) fn restore_problem(&self) -> Option<String> {
        let metadata = self.newest_metadata()?;
        let tables = &metadata.schema.keyspaces.get("sim")?.tables;
        self.restorable_snapshots().iter().find_map(|snapshot| {
            let restore =
                |name: &str| Some((format!("sim.{name}"), restored(&snapshot.checkpoints, tables.get(name)?)?));
            let data = BTreeMap::from([restore("ledger")?, restore("parts")?]);
            let (calls, ledger) = (&self.transactions.calls, &data["sim.ledger"]);
            let read = |key| Some(snapshot_read(snapshot.requested_us, ledger.get(&key).cloned().unwrap_or_default()));
            let problem = half_batch(calls, &data).or_else(|| partitions::problem_with(calls, read))?;
            Some(format!("in a restore of the snapshot {}, {problem}", snapshot.name))
        })
    }
}

fn restored(checkpoints: &[Store], table: &Table) -> Option<Restored> {
    let parts = restored_parts(checkpoints, table)?;
    let mut merged: BTreeMap<i32, Partition> = BTreeMap::new();
    for part in parts {
        let key = i32::from_be_bytes(part.key[..].try_into().expect("the key is an int"));
        merge_partition(merged.entry(key).or_insert_with(|| Partition::empty(part.token, part.key.clone())), part);
    }
    Some(
        merged.into_iter().map(|(key, partition)| (key, contents(table, &canonical(partition, 0, u32::MAX)))).collect(),
    )
}

fn contents(table: &Table, partition: &Partition) -> Contents {
    let numbers = |row: &LiveRow<'_>, name: &str| -> Vec<i64> {
        let cells =
            table.columns.iter().filter(|column| column.name == name).flat_map(|column| row.cells_of(column.id));
        cells.map(|cell| i64::from_be_bytes(cell.value[..].try_into().expect("the value is a bigint"))).collect()
    };
    let row = |row: LiveRow<'_>| {
        (clustering(row.clustering), Row { value: numbers(&row, "v").pop(), list: numbers(&row, "l") })
    };
    let version = live_static_row(partition, 0).and_then(|row| numbers(&row, "version").pop());
    Contents { version, rows: live_rows(partition, 0).map(row).collect() }
}

fn clustering(composed: &[u8]) -> i32 {
    let spec = ComponentSpec { fixed_length: CqlType::Int.fixed_length(), reversed: false };
    let components = decompose(&[spec], composed).expect("the key has one component");
    let value = ordered::decode(&CqlType::Int, &components[0]).expect("the component is an int");
    i32::from_be_bytes(value[..].try_into().expect("an int has four bytes"))
}

/// The first batch that is in some of its places and not in others. A place does not count if a client may have deleted the row.
fn half_batch(calls: &[Call], data: &BTreeMap<String, Restored>) -> Option<String> {
    let deleted: BTreeSet<(i32, i32)> = calls
        .iter()
        .filter_map(
            |call| if let Work::DeletePart(number, place) = call.request.work { Some((number, place)) } else { None },
        )
        .collect();
    calls.iter().find_map(|batch| {
        let Work::Batch(number, places) = &batch.request.work else { return None };
        let is_present = |place: &i32| {
            let (table, key) = table_and_key(*place);
            data[table].get(&key).is_some_and(|contents| contents.rows.contains_key(number))
        };
        let (present, mut missing): (Vec<i32>, Vec<i32>) = places.iter().copied().partition(is_present);
        missing.retain(|place| !deleted.contains(&(*number, *place)));
        (!present.is_empty() && !missing.is_empty())
            .then(|| format!("batch {number} is in the places {present:?} and not in {missing:?}: {batch:?}"))
    })
}

/// A partition of a snapshot is checked like a plain read that began with the request for the snapshot, and never ended.
pub(super) fn snapshot_read(requested_us: u64, contents: Contents) -> Entry {
    let (answer, visibility) = (Some(Answer::Contents(contents)), Visibility::PlainRead);
    Entry { operation: Operation::Read, began: requested_us, ended: None, answer, visibility }
}
