//! Consistency levels for the writes and reads of a partition, always with W + R > N.

use starling_ring::ConsistencyLevel;
use starling_ring::ConsistencyLevel::{All, EachQuorum, LocalQuorum, One, Quorum, Two};

use crate::random::Random;
use crate::shape::Shape;

/// Levels that may be combined in one partition.
#[derive(Debug, PartialEq, Eq)]
pub struct PartitionLevels {
    writes: &'static [ConsistencyLevel],
    /// Ascending by number of replicas.
    reads: &'static [ConsistencyLevel],
    /// Levels whose reads are monotonic: what they return, later reads return too.
    settling: &'static [ConsistencyLevel],
}

/// Combinations for one datacenter with three replicas.
const ONE_DATACENTER: [PartitionLevels; 4] = [
    PartitionLevels {
        writes: &[Quorum, Quorum, Two, All],
        reads: &[Quorum, Quorum, Two, All],
        settling: &[Quorum, Two, All],
    },
    PartitionLevels { writes: &[Quorum], reads: &[Quorum], settling: &[Quorum] },
    PartitionLevels { writes: &[All], reads: &[One, One, Quorum, All], settling: &[All] },
    PartitionLevels { writes: &[One, Quorum], reads: &[All], settling: &[All] },
];

/// Combinations for several datacenters. A read in one datacenter proves nothing about the other datacenters.
const SEVERAL_DATACENTERS: [PartitionLevels; 3] = [
    PartitionLevels { writes: &[Quorum, All], reads: &[Quorum, All], settling: &[Quorum, All] },
    PartitionLevels { writes: &[EachQuorum], reads: &[LocalQuorum, Quorum, All], settling: &[All] },
    PartitionLevels { writes: &[All], reads: &[One, LocalQuorum, Quorum, All], settling: &[All] },
];

impl PartitionLevels {
    /// The combinations that hold in a cluster. Those with QUORUM are repeated, as ALL fails while a node is down.
    pub fn choices(shape: &Shape) -> Vec<&'static PartitionLevels> {
        if shape.datacenters > 1 {
            return SEVERAL_DATACENTERS.iter().collect();
        }
        // Two of four replicas need not overlap. The factor that `gets_replicas` raises is only read at ALL.
        let has_many_replicas = shape.replicas > 3 || shape.alters_replication;
        // A replica with periodic syncs may lose a write at ONE.
        let holds = |place: &usize| !(*place == 0 && has_many_replicas || *place == 3 && shape.loses_single_copies());
        [0, 0, 0, 1, 1, 2, 3].into_iter().filter(holds).map(|place| &ONE_DATACENTER[place]).collect()
    }

    /// Draws the level of a write.
    pub fn of_write(&self, random: &mut Random) -> ConsistencyLevel {
        self.writes[random.below(self.writes.len() as u64) as usize]
    }

    /// Draws the level of a read.
    pub fn of_read(&self, random: &mut Random) -> ConsistencyLevel {
        self.reads[random.below(self.reads.len() as u64) as usize]
    }

    /// Draws a level with monotonic reads.
    pub fn of_settling_read(&self, random: &mut Random) -> ConsistencyLevel {
        self.settling[random.below(self.settling.len() as u64) as usize]
    }

    /// The level of the final reads: ALL, or after the loss of a disk the lowest one that still sees every acknowledged
    /// write. `None`: there is none.
    pub fn of_end(&self, has_lost_disk: bool) -> Option<ConsistencyLevel> {
        if has_lost_disk { self.reads.first().copied().filter(|level| *level != All) } else { Some(All) }
    }

    /// Whether reads at this level are monotonic.
    pub fn settles(&self, level: ConsistencyLevel) -> bool {
        level == All || self.settling.contains(&level)
    }
}
