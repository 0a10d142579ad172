//! The configuration that a seed draws for its cluster: nodes, datacenters, clock errors, frequency of faults.

use starling_format::FormatVersion;
use starling_ring::ConsistencyLevel;

use crate::focus::Focus;
use crate::mixed::Mix;
use crate::random::Random;
use crate::transactions::Profile;
use crate::world::PURGE_US;

/// Errors of the wall clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// Offsets of a few milliseconds.
    Good,
    /// They drift, with offsets of up to half a second.
    Drifting,
    /// Clocks of a minority of nodes are minutes off and jump; the others drift.
    Wild,
}

/// Configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Shape {
    pub nodes: usize,
    /// One, or two of equal size.
    pub datacenters: usize,
    /// The replication factor in each datacenter: 1 to 3, or 5.
    pub replicas: usize,
    pub clocks: Clocks,
    /// Number of registers, less one.
    pub keys: i32,
    /// One machine may lose its disk, and with it the writes that only this replica had.
    pub may_lose_disk: bool,
    /// The last machine syncs its commit log periodically, and so loses its last acknowledged writes in a power failure.
    pub is_periodic: bool,
    /// Range of the time between two faults, in microseconds.
    pub fault_pause_us: (u64, u64),
    /// No faults, a calm network and few clients.
    pub is_calm: bool,
    /// Hinted handoff is enabled.
    pub has_hints: bool,
    /// The setting `anti_entropy_interval`, in milliseconds. The longer one exceeds a run.
    pub compare_interval_ms: u64,
    /// Rows that anti-entropy hashes in one step.
    pub hashed_rows: usize,
    /// The replication factor is raised after the faults: the new replicas begin without data.
    pub gets_replicas: bool,
    /// Rolling upgrade: the nodes begin with the previous release, and change to the current one at a restart.
    pub is_upgraded: bool,
    /// The format version before that upgrade: that of release 1 or 4.
    pub old_format: FormatVersion,
    /// Members come and go during the faults.
    pub changes_members: bool,
    /// The first machine that crashes is away for longer than `gc_grace_seconds`.
    pub stays_away: bool,
    /// A machine that has lost its disk is started again to replace the member that it was. Otherwise it is started as if
    /// nothing had happened, and must be refused.
    pub replaces_lost: bool,
    /// The durations of faults, and the times between membership changes, are divided by this number.
    pub pace: u64,
    /// The kind of trouble that the run concentrates on.
    pub focus: Option<Focus>,
    /// The replication factors change at any time, to any number from 0 to 4.
    pub alters_replication: bool,
    /// Set in the scenario `mixed`.
    pub mix: Option<Mix>,
    /// Set if there are conditional writes, counters and logged batches.
    pub transactions: Option<Profile>,
    /// Set if there are queries by index.
    pub indexes: Option<crate::indexes::Profile>,
}

impl Shape {
    /// Draws a configuration.
    pub fn drawn(random: &mut Random, is_calm: bool) -> Self {
        let two = random.one_in(5);
        let may_lose_disk = random.one_in(5);
        let nodes = if two { 6 } else { random.between(3, 5) as usize };
        let shape = Shape {
            nodes,
            replicas: 3,
            datacenters: if two { 2 } else { 1 },
            clocks: match random.below(10) {
                _ if is_calm => Clocks::Good,
                0..=4 => Clocks::Good,
                5..=7 => Clocks::Drifting,
                _ => Clocks::Wild,
            },
            keys: random.between(2, 12) as i32,
            may_lose_disk,
            // Not both: writes on these two replicas alone would be lost.
            is_periodic: !may_lose_disk && !is_calm && random.one_in(3),
            fault_pause_us: (300_000, random.between(2_000_000, 8_000_000)),
            is_calm,
            has_hints: !random.one_in(3),
            compare_interval_ms: if random.one_in(3) { 60_000 } else { 600_000 },
            hashed_rows: 1 << random.below(8),
            gets_replicas: !is_calm && !two && nodes > 3 && random.one_in(2),
            // Drawn from a copy, so that later draws do not change.
            is_upgraded: random.clone().one_in(3),
            old_format: FormatVersion::new([1, 7][random.clone().below(1_001) as usize % 2]).unwrap_or_default(),
            replaces_lost: may_lose_disk && random.clone().below(8) % 4 < 3,
            stays_away: !is_calm && random.clone().below(12) % 4 == 2,
            changes_members: !is_calm && !may_lose_disk && random.clone().below(9) % 3 == 1,
            pace: 1,
            focus: None,
            alters_replication: false,
            mix: None,
            transactions: None,
            indexes: None,
        };
        shape.with_fewer_replicas(&mut Random::new(random.clone().bits()))
    }

    /// Lowers the replication factor of every second cluster that keeps all its disks and syncs them: with fewer replicas,
    /// those faults lose acknowledged writes by design. Most of these clusters change their members.
    fn with_fewer_replicas(self, random: &mut Random) -> Self {
        if self.is_calm || self.may_lose_disk || self.is_periodic || random.one_in(2) {
            return self;
        }
        Shape { replicas: random.between(1, 2) as usize, changes_members: !random.one_in(4), ..self }
    }

    /// Time between two purges of a node, in microseconds.
    pub fn purge_interval_us(&self) -> u64 {
        let purges = self.transactions.as_ref().is_some_and(Profile::purges)
            || self.indexes.as_ref().is_some_and(crate::indexes::Profile::purges)
            || self.mix.as_ref().is_some_and(|mix| mix.purges);
        if purges { PURGE_US / self.pace } else { PURGE_US }
    }

    /// Whether this is one of the scenarios with many short runs: `transactions`, `indexes` or `mixed`.
    pub fn is_short(&self) -> bool {
        self.transactions.is_some() || self.indexes.is_some() || self.mix.is_some()
    }

    /// The load lasts so many times as long as usual.
    pub fn stretch(&self) -> u64 {
        self.mix.as_ref().map(Mix::stretch).or(self.transactions.as_ref().map(|profile| profile.stretch)).unwrap_or(1)
    }

    /// By how many seconds most clocks may be ahead under load. Values with a TTL and tombstones then go that much too early.
    pub fn clock_lead_s(&self) -> i64 {
        self.mix.as_ref().map_or(0, |mix| mix.clock_error_s.max(0))
    }

    /// The highest replication factor that a datacenter may get.
    pub fn replicas_max(&self) -> usize {
        let is_raised = self.gets_replicas || self.alters_replication && self.datacenters == 1;
        self.replicas.max(if is_raised {
            4
        } else if self.alters_replication {
            3
        } else {
            0
        })
    }

    /// Whether the replication factor goes up and down during the faults. That needs four members that stay.
    pub fn changes_replication(&self) -> bool {
        let has_stable_members = !self.changes_members && !self.may_lose_disk && !self.is_upgraded;
        self.transactions.is_some() && self.gets_replicas && has_stable_members
    }

    /// The number of replicas that have each write of a register that was acknowledged, or returned by a steady read.
    pub fn copies_of(&self, key: i32) -> usize {
        match self.levels(key).write {
            ConsistencyLevel::One => 1,
            _ if self.alters_replication => 1,
            _ => self.replicas * self.datacenters / 2 + 1,
        }
    }

    /// Whether a node is one of the minority whose clocks may be wrong by minutes.
    pub fn has_wild_clock(&self, node: usize) -> bool {
        // The last ones: the first makes the tables.
        node > self.nodes / 2 && node < self.nodes
    }

    /// The datacenter of a node.
    pub fn datacenter(&self, node: usize) -> String {
        format!("datacenter{}", node % self.datacenters + 1)
    }

    /// The CQL replication map, with this replication factor in each datacenter.
    pub fn replication(&self, factor: usize) -> String {
        Shape::replication_of(&vec![factor; self.datacenters])
    }

    /// The CQL replication map with these replication factors, by datacenter.
    pub fn replication_of(factors: &[usize]) -> String {
        let factors = factors.iter().zip(1..).map(|(factor, number)| format!("'datacenter{number}': {factor}"));
        let factors: Vec<String> = factors.collect();
        format!("{{'class': 'NetworkTopologyStrategy', {}}}", factors.join(", "))
    }

    /// Whether a write may be lost that only one replica has, although reads at ALL succeed afterwards.
    pub fn loses_single_copies(&self) -> bool {
        self.is_periodic || self.replaces_lost
    }

    /// The consistency levels of a register: W + R > N, so every read sees every acknowledged write.
    pub fn levels(&self, key: i32) -> RegisterLevels {
        use ConsistencyLevel::{All, EachQuorum, LocalQuorum, One, Quorum};
        let (write, read) = match (key % 4, self.datacenters) {
            (1, 1) => (All, One),
            // A write at ONE may be lost with the end of a commit log that is synced periodically.
            (2, 1) if !self.loses_single_copies() => (One, All),
            (1, _) => (EachQuorum, LocalQuorum),
            _ => (Quorum, Quorum),
        };
        RegisterLevels { write, read }
    }
}

/// Consistency levels of a register's writes and reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegisterLevels {
    pub write: ConsistencyLevel,
    pub read: ConsistencyLevel,
}

impl RegisterLevels {
    /// Whether reads are monotonic: what one read returned, acknowledged or not, later reads return too.
    pub fn is_steady(&self) -> bool {
        matches!(self.read, ConsistencyLevel::Quorum | ConsistencyLevel::All)
    }
}
