//! The configuration that a seed draws for a cluster of the log alone.

use starling_cluster::ClusterConfig;

use crate::focus::Focus;
use crate::random::Random;

/// Faults of members besides crashes. Each seed has one kind, so that a majority of the voters is lost only with
/// `Recovery`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberFault {
    /// Nothing.
    None,
    /// Members leave.
    Leaves,
    /// Members lose their disks for good, and are replaced.
    Losses,
    /// A majority of the voters is lost for good, and the log is recovered.
    Recovery,
}

/// When clients create tables. As long as there are any, members cannot change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tables {
    /// From the start.
    Early,
    /// In the second half of the faults.
    Late,
    /// Never; clients change keyspaces only.
    Never,
}

/// Configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Shape {
    pub datacenters: u64,
    pub racks: u64,
    /// Nodes at the start.
    pub first: usize,
    /// Nodes that join later.
    pub later: usize,
    pub clients: usize,
    /// Range of a client's think time between two requests, in microseconds.
    pub think_us: (u64, u64),
    /// Share of statements on names that several clients use, per mille.
    pub contended: u64,
    pub member_fault: MemberFault,
    pub tables: Tables,
    /// Probability of a crash before each action of a step that writes to disk, per mille.
    pub crash_per_mille: u64,
    /// Range of the time between two faults, in microseconds.
    pub fault_pause_us: (u64, u64),
    /// The time that a crashed node stays down is divided by this number.
    pub restart_pace: u64,
    /// No faults.
    pub is_calm: bool,
    pub config: ClusterConfig,
}

impl Shape {
    /// Draws a configuration.
    pub fn drawn(random: &mut Random) -> Self {
        let first = random.between(1, 6) as usize;
        let least = 3_usize.saturating_sub(first);
        let later = random.between(least as u64, (9 - first as u64).min(4)) as usize;
        let think = random.between(2_000, 150_000);
        let pause = random.between(300_000, 4_000_000);
        let member_fault = match random.below(10) {
            0 | 1 => MemberFault::None,
            2 | 3 => MemberFault::Leaves,
            4..=6 => MemberFault::Losses,
            _ => MemberFault::Recovery,
        };
        let tables = match random.below(6) {
            0 | 1 => Tables::Early,
            2 | 3 => Tables::Late,
            _ => Tables::Never,
        };
        Shape {
            datacenters: random.between(1, 2),
            racks: random.between(1, 3),
            first,
            later,
            clients: random.between(1, 6) as usize,
            think_us: (think / 4, think * 2),
            contended: random.between(200, 900),
            member_fault,
            tables,
            crash_per_mille: random.between(0, 25),
            fault_pause_us: (pause / 4, pause * 2),
            restart_pace: 1,
            is_calm: false,
            config: ClusterConfig {
                decider_replaced_after_ms: random.between(2_000, 12_000),
                join_expires_ms: random.between(4_000, 12_000),
                join_with_tables_expires_ms: 15_000,
                ..ClusterConfig::default()
            },
        }
    }

    /// The same configuration, narrowed to one kind of trouble.
    pub fn with_focus(self, focus: Option<Focus>) -> Self {
        match focus {
            Some(Focus::Rivals) => Shape {
                first: 3,
                later: 0,
                clients: 6,
                member_fault: MemberFault::None,
                crash_per_mille: 10,
                fault_pause_us: (100_000, 1_000_000),
                restart_pace: 200,
                ..self
            },
            Some(Focus::Newcomers) => Shape { first: 3, later: 4, member_fault: MemberFault::Leaves, ..self },
            Some(Focus::LostDisks) => Shape { first: 5, later: 0, member_fault: MemberFault::Losses, ..self },
            _ => self,
        }
    }

    /// The same configuration without faults, with one client and fixed members.
    pub fn without_faults(self) -> Self {
        Shape {
            is_calm: true,
            clients: 1,
            later: 0,
            member_fault: MemberFault::None,
            tables: Tables::Never,
            crash_per_mille: 0,
            ..self
        }
    }
}

/// How many members may be lost for good without a majority of the voters being lost.
pub fn losable_members(members: usize) -> usize {
    match members {
        0..=2 => 0,
        3..=4 => 1,
        5..=8 => 2,
        _ => 3,
    }
}
