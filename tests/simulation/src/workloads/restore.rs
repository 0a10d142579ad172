//! A restore into the running cluster. The operator restores a table of a snapshot into the keyspace `rescue`, while all other workloads
//! and faults go on. In the end each replica must have exactly the snapshot's live data.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use starling_assembly::client::{ClientResponse, ClientSink, ClientTicket};
use starling_assembly::restore::{Selection, TableChoice, full_scan, locked_parts, split};
use starling_assembly::{Node, for_each_logged_batch, stored_stamp};
use starling_catalog::schema::Table;
use starling_cluster::{ChangeRequest, Metadata, StoredLog, journal};
use starling_ring::Token;
use starling_storage::canonical::canonical;
use starling_storage::live::{live_rows, live_static_row};
use starling_storage::merge::merge_partition;
use starling_storage::model::{ColumnId, Mutation, Partition, ReadCommand};
use starling_storage::store::Store;
use uuid::Uuid;

use super::Workload;
use super::restore_slices::Slices;
use crate::clients::ClientOperation;
use crate::features::Feature;
use crate::oracle;
use crate::random::Random;
use crate::shape::Shape;
use crate::snapshots::{SnapshotRun, name_of, restored_parts};
use crate::world::{Event, Phase, World};

const KEYSPACE: &str = "rescue";
/// Maximum number of writes in one step.
const WRITES_PER_STEP: usize = 8;
/// A time at which all values with a TTL have expired, in seconds since 1970. Replicas purge those values at different times.
const END_OF_TIME_S: i64 = i64::MAX - 1;

/// A live row, by its partition key and clustering key, or a live cell of that row with its path, value and timestamp.
type Item = (Token, Bytes, Vec<u8>, Option<(ColumnId, Option<Bytes>, Bytes, i64)>);

/// The writes of one step that are not acknowledged, by number, and the number of responses.
#[derive(Default)]
struct Writes(Mutex<(BTreeMap<u64, Partition>, usize)>);

impl ClientSink for Writes {
    fn respond(&self, request: u64, response: ClientResponse) {
        let (unacknowledged, responses) = &mut *self.0.lock();
        *responses += 1;
        if !matches!(response, ClientResponse::Error(_)) {
            unacknowledged.remove(&request);
        }
    }
}

struct InFlight {
    node: usize,
    life: u32,
    count: usize,
    writes: Arc<Writes>,
}

/// A restore that has begun.
struct Job {
    selection: Selection,
    table: String,
    /// The latest timestamp that the checkpoints record.
    stamp: u64,
    /// Either the replicas ingest slices, or the rows are sent as writes.
    slices: Option<Slices>,
    unsent: VecDeque<Partition>,
    in_flight: Option<InFlight>,
    expected: BTreeSet<Item>,
    /// Simulated time before which the table is not requested again, in microseconds.
    create_at_us: u64,
    is_created: bool,
}

pub(super) struct Restore {
    /// Partitions are split into writes of this size, in bytes.
    write_bytes: usize,
    job: Option<Job>,
    is_checked: bool,
}

impl Restore {
    pub fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        shape.mix.iter_mut().for_each(|mix| mix.snapshots = mix.snapshots.max(3));
        (Box::new(Restore { write_bytes: random.pick(&[200, 2_000, 512 << 10]), job: None, is_checked: false }), 1)
    }

    /// Chooses a table with data from the newest complete snapshot. `None` if there is none yet, or if a checkpoint is damaged.
    fn begin(&self, world: &mut World) -> Option<Job> {
        let checkpoints: Vec<Store> = world.snapshots.iter().enumerate().rev().find_map(|(number, run)| {
            let SnapshotRun::Taken { machines, .. } = run else { return None };
            let open = |node: &usize| oracle::snapshots::open(&world.machines[*node], &name_of(number));
            Some(machines.iter().filter_map(open).collect())
        })?;
        let records = checkpoints.first()?.scan_meta(journal::PREFIX, None, usize::MAX).ok()?;
        let saved = StoredLog::load(records).ok()?.metadata?;
        let schema = saved.schema.clone();
        let tables: Vec<&Arc<Table>> = schema.keyspaces.get("sim")?.tables.values().collect();
        let table = *tables.get(world.random.below(tables.len().max(1) as u64) as usize)?;
        let parts = restored_parts(&checkpoints, table).filter(|parts| !parts.is_empty())?;
        // A restore rewrites the shards of counters. For other tables, the oracle merges the checkpoints by itself.
        let mut stored = parts.clone();
        if !table.is_counter() {
            stored.clear();
            for checkpoint in &checkpoints {
                stored.extend(whole_table(checkpoint, table)?);
                stored.extend(logged_parts(checkpoint, table)?);
            }
            // The bank has its own oracle for these.
            let locked = locked_parts::find(&checkpoints, table).ok()?.into_values();
            stored.extend(locked.filter_map(|encoded| Some(Mutation::decode(&encoded).ok()?.partition)));
        }
        let choice =
            TableChoice { keyspace: Some("sim".into()), table: Some(table.name.clone()), into: Some(KEYSPACE.into()) };
        let now = world.now();
        world.trace.add_line(now, format_args!("sim.{} is restored, in {} parts", table.name, parts.len()));
        let (selection, stamp) = (
            Selection::of(&schema, &choice).expect("the snapshot has the table"),
            checkpoints.iter().map(stored_stamp).max()?,
        );
        let slices = match saved.format_version.number() >= 8 && !world.random.one_in(4) {
            true => Some(Slices::survey(checkpoints, table, 1 + world.random.below(30))?),
            false => None,
        };
        Some(Job {
            selection: if slices.is_some() { selection.without_views() } else { selection },
            table: table.name.clone(),
            stamp,
            unsent: parts
                .into_iter()
                .filter(|_| slices.is_none())
                .flat_map(|part| split(part, self.write_bytes))
                .collect(),
            slices,
            in_flight: None,
            expected: live_items(stored),
            create_at_us: 0,
            is_created: false,
        })
    }
}

impl Job {
    fn target(&self, metadata: &Metadata) -> Option<Arc<Table>> {
        metadata.schema.keyspaces.get(KEYSPACE)?.tables.get(&self.table).cloned()
    }

    /// Collects the responses of the last step. Returns whether some may still come.
    fn is_waiting(&mut self, world: &mut World) -> bool {
        let Some(InFlight { node, life, count, writes }) = &self.in_flight else { return false };
        let (unacknowledged, responses) = writes.0.lock().clone();
        if responses < *count && world.is_life(*node, *life) {
            return true;
        }
        if unacknowledged.len() < *count {
            world.note(Feature::Restore);
        }
        self.unsent.extend(unacknowledged.into_values());
        self.in_flight = None;
        false
    }

    fn request_table(&mut self, node: &Node, now_us: u64) {
        if now_us < self.create_at_us || node.clock().check_restorable(self.stamp).is_err() {
            return;
        }
        self.create_at_us = now_us + 2_000_000;
        let selection = self.selection.clone();
        let create = ChangeRequest::schema("restore", move |metadata| {
            let schema = selection.add_to(metadata, Uuid::from_u128(0x5e5c << 64))?;
            Ok((schema != metadata.schema).then_some(schema))
        });
        node.epoch_log.change(create, Box::new(|_| ()));
    }

    /// Creates the table, or sends the next writes. Any node may do that, as if the operator had resumed the restore there.
    fn advance(&mut self, world: &mut World, number: usize) {
        let machine = &world.machines[number];
        let Some(node) = machine.life.as_ref().filter(|_| machine.paused_until_us <= world.now()) else { return };
        let (node, life) = (node.node.clone(), machine.lives);
        match node.cluster_state().and_then(|view| self.target(&view.metadata)) {
            None => self.request_table(&node, world.now()),
            Some(table) => {
                self.is_created = true;
                if let Some((slices, cluster)) = self.slices.as_mut().zip(node.cluster_state()) {
                    return (0..WRITES_PER_STEP).for_each(|_| slices.step(world, &cluster, table.table));
                }
                let (count, writes) = (self.unsent.len().min(WRITES_PER_STEP), Arc::<Writes>::default());
                for (request, partition) in (0..).zip(self.unsent.drain(..count)) {
                    writes.0.lock().0.insert(request, partition.clone());
                    node.write_stored(ClientTicket { sink: writes.clone(), request }, &table, partition);
                }
                self.in_flight = Some(InFlight { node: number, life, count, writes });
            }
        }
        // Workloads see the messages, so those can be sent only after this step.
        world.after(0, Event::CarryOut { node: number });
    }

    fn is_finished(&self) -> bool {
        self.unsent.is_empty() && self.in_flight.is_none() && self.slices.as_ref().is_none_or(Slices::is_finished)
    }

    /// The first replica whose data differs from the snapshot's.
    fn problem(&self, world: &World) -> Option<String> {
        (0..world.machines.len()).filter(|node| !world.machines[*node].is_wiped).find_map(|node| {
            let (view, store) = (world.view_of(node)?, &world.machines[node].life.as_ref()?.store);
            let own = view.topology().index_of(view.local).filter(|_| !world.machines[node].has_left)?;
            let (table, placement) = (self.target(&view.metadata)?, view.placement(KEYSPACE)?);
            let is_owned = |item: &&Item| placement.replicas(item.0).contains(&own);
            let Some(held) = whole_table(store, &table).map(live_items) else {
                return Some(format!("node {node} cannot read it"));
            };
            let missing = self.expected.difference(&held).find(is_owned).map(|item| ("lacks", item));
            let extra = held.difference(&self.expected).find(is_owned).map(|item| ("also has", item));
            missing.or(extra).map(|(verb, item)| format!("node {node} {verb} {item:?}"))
        })
    }
}

fn whole_table(store: &Store, table: &Table) -> Option<Vec<Partition>> {
    let mut command = ReadCommand { size_limit_bytes: u32::MAX, ..full_scan(table.table, table.has_clustering()) };
    let mut parts = Vec::new();
    loop {
        let page = store.read(&command).ok()?;
        parts.extend(page.partitions);
        command.resume = page.truncated_at;
        if command.resume.is_none() {
            return Some(parts);
        }
    }
}

fn logged_parts(checkpoint: &Store, table: &Table) -> Option<Vec<Partition>> {
    let mut mutations = Vec::new();
    for_each_logged_batch(checkpoint, |batch, _| mutations.extend(batch.mutations)).ok()?;
    let mutations = mutations.iter().filter_map(|mutation| Mutation::decode(&mutation.0).ok());
    Some(mutations.filter(|mutation| mutation.table == table.table).map(|mutation| mutation.partition).collect())
}

fn live_items(parts: Vec<Partition>) -> BTreeSet<Item> {
    let mut merged: BTreeMap<Bytes, Partition> = BTreeMap::new();
    for part in parts {
        let empty = Partition::empty(part.token, part.key.clone());
        merge_partition(merged.entry(part.key.clone()).or_insert(empty), part);
    }
    let mut items = BTreeSet::new();
    for (key, partition) in merged {
        let partition = canonical(partition, 0, u32::MAX);
        for row in live_rows(&partition, END_OF_TIME_S).chain(live_static_row(&partition, END_OF_TIME_S)) {
            let cells =
                row.cells().map(|cell| (cell.column, cell.path.cloned(), cell.value.clone(), cell.timestamp_us));
            let item = |cell| (partition.token, key.clone(), row.clustering.to_vec(), cell);
            items.extend(cells.map(Some).chain([None]).map(item));
        }
    }
    items
}

impl Workload for Restore {
    fn feature(&self) -> Feature {
        Feature::Restore
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        Vec::new()
    }

    fn step(&mut self, world: &mut World, client: usize) {
        world.idle(client);
        if self.job.is_none() && world.phase == Phase::Faults && world.random.one_in(5) {
            self.job = self.begin(world);
        }
        let Some(job) = &mut self.job else { return };
        if !job.is_waiting(world)
            && !job.is_finished()
            && let Some(node) = world.pick_node(client)
        {
            job.advance(world, node);
        }
        if world.phase == Phase::Final
            && !std::mem::replace(&mut self.is_checked, true)
            && let Some(problem) = job.problem(world)
        {
            world.violation(format!("after the restore of sim.{}, {problem}", job.table));
        }
    }

    fn answered(&mut self, _: &mut World, _: usize, _: ClientOperation, _: Option<&ClientResponse>) {
        unreachable!("a restore sends no CQL requests");
    }

    fn unfinished(&self, _: &World) -> Option<String> {
        let job = self.job.as_ref().filter(|job| !job.is_finished())?;
        let left = if job.is_created { "has unacknowledged writes" } else { "has not created its table" };
        Some(format!("the restore of sim.{} {left}", job.table))
    }

    fn is_done(&self, _: &World) -> bool {
        self.job.is_none() || self.is_checked
    }
}
