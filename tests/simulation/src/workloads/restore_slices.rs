//! Plays the coordinator of a restore whose replicas merge and ingest their own slices. It often leaves a minority of them to repair.

use std::collections::BTreeSet;

use starling_assembly::ClusterState;
use starling_assembly::restore::locked_parts;
use starling_assembly::restore::logged_parts::{self, LoggedParts};
use starling_assembly::restore::slices::{Piece, Slice, SliceError, Tokens, add_range, divide, plan};
use starling_catalog::schema::Table;
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;
use starling_storage::store::Store;

use crate::features::Feature;
use crate::world::{Event, World};

const RING: Tokens = (Token::MIN, Token::MAX);
/// The survey divides the ring into so many parts.
const PARTS: u64 = 7;

pub(super) struct Slices {
    checkpoints: Vec<Store>,
    source: TableRef,
    batches: LoggedParts,
    pieces: Vec<Piece>,
    slice_bytes: u64,
    done: Vec<Tokens>,
    /// The slice in flight, and the replicas that have it.
    open: Option<(Slice, BTreeSet<HostId>)>,
}

impl Slices {
    /// `None` if a checkpoint is damaged.
    pub fn survey(checkpoints: Vec<Store>, table: &Table, count: u64) -> Option<Self> {
        let source = table.table;
        let (parts, mut pieces, mut batches) =
            (Vec::from_iter(divide(RING, PARTS)), Vec::new(), vec![locked_parts::find(&checkpoints, table).ok()?]);
        let bounds = Vec::from_iter(parts.iter().map(|(_, end)| *end));
        for (checkpoint, store) in checkpoints.iter().enumerate() {
            let sizes = store.survey_range(source, RING, &bounds, &|_| true).ok()??;
            pieces.extend(sizes.into_iter().map(|(index, bytes)| Piece { checkpoint, range: parts[index], bytes }));
            batches.push(logged_parts::find(store, &[source.id]).ok()?);
        }
        let (slice_bytes, batches) =
            (1 + pieces.iter().map(|piece| piece.bytes).sum::<u64>() / count, LoggedParts::new(batches.into_iter()));
        Some(Slices { checkpoints, source, batches, pieces, slice_bytes, done: Vec::new(), open: None })
    }

    pub fn is_finished(&self) -> bool {
        self.done == [RING]
    }

    /// Orders a slice from one replica. The coordinator's cluster state may be out of date.
    pub fn step(&mut self, world: &mut World, cluster: &ClusterState, target: TableRef) {
        let next = || {
            Some((
                plan(cluster, [self.source, target], &self.pieces, &self.done, self.slice_bytes)?.into_iter().next()?,
                BTreeSet::new(),
            ))
        };
        let Some((slice, mut restored_by)) = self.open.take().or_else(next) else { return };
        let running = world.machines.iter().enumerate().filter(|(_, machine)| machine.paused_until_us <= world.now());
        let mut lacking =
            Vec::from_iter(running.filter_map(|(number, machine)| Some((number, machine.life.as_ref()?.node.clone()))));
        lacking.retain(|(_, node)| slice.replicas.contains(&node.host_id()) && !restored_by.contains(&node.host_id()));
        let Some((number, node)) = lacking.get(world.random.below(lacking.len().max(1) as u64) as usize) else {
            return;
        };
        let batches = self.batches.within(self.source, slice.order.range);
        let logged = logged_parts::store_of(self.batches.bytes.slice(batches.start as usize..batches.end as usize))
            .expect("they were decoded before");
        let stores = Vec::from_iter(slice.checkpoints.iter().map(|number| &self.checkpoints[*number]).chain([&logged]));
        let outcome = node.restore_slice(&slice.order, &stores, &|_| true);
        world.after(0, Event::CarryOut { node: *number });
        match outcome {
            Ok(_) => _ = restored_by.insert(node.host_id()),
            Err(SliceError::Behind | SliceError::Outdated | SliceError::Failed(_)) if world.random.one_in(3) => return,
            Err(SliceError::Behind | SliceError::Outdated | SliceError::Failed(_)) => {}
            Err(error) => return world.violation(format!("node {number} refuses a slice: {error:?}")),
        }
        if slice.is_quorum(&restored_by) && (lacking.len() == 1 || world.random.one_in(3)) {
            add_range(&mut self.done, slice.order.range);
            world.note(Feature::Restore);
        } else {
            self.open = Some((slice, restored_by));
        }
    }
}
