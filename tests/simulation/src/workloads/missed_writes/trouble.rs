//! The troubles that make repair depend on one of its rules.

use clap::ValueEnum;
use starling_format::FormatVersion;
use starling_planted::Limit;
use starling_ring::Token;
use starling_storage::engine::{Batch, Direction, Durability, Engine, EngineError, Space};
use starling_storage::key;
use starling_storage::model::Mutation;

use crate::machine::Machine;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Step, Treatment};
use crate::world::{Event, Phase, World};

/// The seed decides which of these troubles its run with `--missed-writes` has, besides the usual faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RepairTrouble {
    /// Journals lose their oldest entries.
    FullJournals,
    /// Journals are summarised.
    FullJournalsOfTimeSeries,
    /// Sessions and surveys are so slow that writes overtake them.
    SlowMessages,
    /// A replica loses ranges, as when an operator discards damaged blocks.
    LostRanges,
    /// The same, and sessions are so slow that they pause.
    LostRangesAndPauses,
    /// The rows and journals of a replica go back to an earlier state.
    OldDisks,
    /// A responder with a periodic commit log loses power during sessions.
    RestartsInSessions,
    /// The cluster is upgraded from format version 8, which changes the initiators.
    Upgrade,
    /// Members come and go, and get other weights.
    Moves,
    /// Rebalances are aborted after some of their ranges have moved.
    Aborts,
    /// A member is replaced, and its sources differ.
    LostDisk,
    /// Each row is written twice, so two replicas can each miss another of its writes.
    Overwrites,
    /// A write arrives long after the deletion that shadows it, which only some replicas have purged.
    LateWrites,
    /// The same, because the deletion's timestamp is in the future.
    FutureDeletions,
    /// Rows vanish from a disk without a trace. The operator has the tables verified after the faults.
    VanishedRows,
    /// Members with hints are away for long, while rows are deleted and `gc_grace_seconds` changes.
    Absences,
}

impl RepairTrouble {
    /// The trouble of a seed.
    pub fn of(seed: u64) -> Self {
        let all = Self::value_variants();
        all[(seed % all.len() as u64) as usize]
    }

    /// Whether a replica loses rows that it has stored durably.
    pub(super) fn destroys_rows(self) -> bool {
        matches!(
            self,
            Self::LostRanges | Self::LostRangesAndPauses | Self::OldDisks | Self::LostDisk | Self::VanishedRows
        )
    }

    /// Whether clients delete rows, and replicas purge the tombstones.
    pub(super) fn deletes_rows(self) -> bool {
        matches!(self, Self::LateWrites | Self::FutureDeletions | Self::Absences)
    }
}

/// Causes the trouble of one run. Times are in microseconds.
pub(super) struct Troublemaker {
    pub kind: RepairTrouble,
    /// The requests of sessions wait until the end of every second period of this length; 0 if they never wait.
    stall_us: u64,
    /// A machine, and the batch that takes its disk back.
    old_disk: Option<(usize, Batch)>,
    /// Gossip waits until this time, so that no node learns of a restart.
    silent_until_us: u64,
    needs_verification: bool,
}

impl Troublemaker {
    pub fn drawn(kind: RepairTrouble, random: &mut Random, shape: &mut Shape) -> Self {
        use RepairTrouble::*;
        // A third replica would hide most faults.
        (shape.has_hints, shape.replicas) =
            (kind == Absences, if kind == LostDisk || random.one_in(4) { 3 } else { 2 });
        shape.changes_members = kind == Moves;
        (shape.may_lose_disk, shape.replaces_lost) = (kind == LostDisk, kind == LostDisk);
        shape.is_periodic = kind == RestartsInSessions;
        (shape.is_upgraded, shape.old_format) = (kind == Upgrade, FormatVersion::new(8).expect("8 is a version"));
        shape.compare_interval_ms = random.pick(&[6_000, 600_000]);
        if let Some(mix) = &mut shape.mix {
            let has_full_journals = matches!(kind, FullJournals | FullJournalsOfTimeSeries);
            mix.limits.values.retain(|(limit, _)| !matches!(limit, Limit::KnownLeaves | Limit::RepairDigests));
            mix.limits.values.extend(has_full_journals.then(|| (Limit::KnownLeaves, random.pick(&[1, 2]))));
            // New replicas take a census, tables are too large for surveys, and sessions need many messages.
            let has_small_pages = matches!(kind, LostRangesAndPauses | LostDisk) || random.one_in(2);
            mix.limits.values.extend(has_small_pages.then_some((Limit::RepairDigests, 2)));
            // These runs are twice as long, and purges make the windows.
            mix.purges |= matches!(kind, FullJournalsOfTimeSeries | LostRangesAndPauses) || kind.deletes_rows();
            mix.shortens_grace = kind == Absences;
            // Clocks that are far ahead would let the readings expire, and would end a short grace period at once.
            mix.clock_error_s *= i64::from(!matches!(kind, FullJournalsOfTimeSeries | Absences));
        }
        if kind.deletes_rows() {
            // The purge waits for repair.
            shape.compare_interval_ms = 6_000;
        }
        let stall_us = random.pick(&[0, 2_000_000, 5_000_000, 10_000_000]);
        Troublemaker { kind, stall_us, old_disk: None, silent_until_us: 0, needs_verification: kind == VanishedRows }
    }

    /// Call this after each write.
    pub fn strike(&mut self, world: &mut World) {
        let (node, is_due) = (world.random.below(world.machines.len() as u64) as usize, world.random.one_in(100));
        match self.kind {
            // The replicas purge at different times. The periodic purge reports errors.
            RepairTrouble::LateWrites | RepairTrouble::FutureDeletions if world.random.one_in(20) => {
                _ = world.machines[node].purge();
            }
            _ if !is_due => {}
            RepairTrouble::VanishedRows => lose_latest_row(&mut world.machines[node]),
            RepairTrouble::Absences if world.machines.iter().all(Machine::is_ready) => {
                let away_us = world.random.between(10_000_000, 30_000_000);
                world.power_cycle(&[node], away_us);
            }
            RepairTrouble::LostRanges | RepairTrouble::LostRangesAndPauses => lose_ranges(world, node),
            RepairTrouble::OldDisks => match self.old_disk.take() {
                None => self.old_disk = way_back(&*world.machines[node].engine).ok().map(|batch| (node, batch)),
                Some((node, batch)) => {
                    // A disk that fails stays as it is.
                    _ = world.machines[node].engine.write(batch, Durability::Sync);
                    world.power_cycle(&[node], 100_000);
                }
            },
            RepairTrouble::Aborts => {
                let is_running =
                    world.newest_metadata().is_some_and(|known| known.rebalance().is_some_and(|last| !last.has_ended));
                let weights = (!is_running).then(|| world.random.bits());
                world.after(0, Event::Rebalance { weights });
            }
            _ => {}
        }
    }

    /// Asks all nodes to verify their tables, once they have recovered. Call this for each message.
    pub fn verify_after_faults(&mut self, world: &World) {
        if world.phase == Phase::Convergence && std::mem::take(&mut self.needs_verification) {
            let lives = world.machines.iter().filter_map(|machine| machine.life.as_ref());
            lives.for_each(|life| life.node.anti_entropy.verify_now(|_| true));
        }
    }

    pub fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        let (now_us, is_repair) = (world.now(), message.step == Step::Repair);
        match self.kind {
            RepairTrouble::SlowMessages if is_repair => Treatment::Delay(world.random.below(300_000)),
            RepairTrouble::LostRangesAndPauses if message.is_comparison => {
                Treatment::Delay(world.random.below(2_000_000))
            }
            // The ranges of the first node are the last to move.
            RepairTrouble::Aborts if is_repair && message.to == 0 => Treatment::Delay(1_000_000),
            RepairTrouble::RestartsInSessions if message.step == Step::Gossip && now_us < self.silent_until_us => {
                Treatment::Delay(self.silent_until_us - now_us)
            }
            RepairTrouble::RestartsInSessions
                if message.is_comparison && world.machines[message.to].is_periodic && world.random.one_in(8) =>
            {
                world.power_cycle(&[message.to], 20_000);
                self.silent_until_us = now_us + 1_500_000;
                Treatment::Delay(1_000_000)
            }
            _ if message.is_comparison && now_us.checked_div(self.stall_us).is_some_and(|period| period % 2 == 1) => {
                Treatment::Delay(self.stall_us - now_us % self.stall_us)
            }
            _ => Treatment::Deliver,
        }
    }
}

/// Deletes half of the tokens of each table on one node.
fn lose_ranges(world: &mut World, node: usize) {
    let start = -(world.random.below(1 << 63) as i64);
    let Some((life, view)) = world.machines[node].life.as_ref().zip(world.view_of(node)) else { return };
    let ranges = view.user_tables().map(|table| (table.table, Token(start), Token(start + i64::MAX)));
    // A disk that fails stays as it is.
    _ = life.store.reclaimer().clear_ranges(&Vec::from_iter(ranges));
}

/// Deletes the latest written row from a disk, without the knowledge of its store.
fn lose_latest_row(machine: &mut Machine) {
    let Some(Mutation { table, partition, .. }) = machine.applied.last() else { return };
    let mut batch = Batch::new();
    for (clustering, _) in &partition.rows {
        batch.delete(Space::Rows, key::row_key(*table, partition.token, &partition.key, clustering));
    }
    machine.was_damaged |= machine.engine.write(batch, Durability::Sync).is_ok();
}

/// The batch that brings back the present rows, trees and journals of a disk.
fn way_back(engine: &dyn Engine) -> Result<Batch, EngineError> {
    let (snapshot, end, mut batch) = (engine.snapshot()?, [0xFF; 64], Batch::new());
    for space in [Space::Rows, Space::Trees] {
        batch.delete_range(space, Vec::new(), end.to_vec());
        let mut stored = snapshot.cursor(space, &[], &end, Direction::Forward)?;
        while stored.advance()? {
            batch.put(space, stored.key().to_vec(), stored.value().to_vec());
        }
    }
    Ok(batch)
}
