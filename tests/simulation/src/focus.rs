//! A focus narrows a scenario to one kind of trouble, and makes that trouble frequent. A bug that one of hundreds of ordinary
//! seeds finds then shows within a few seeds, so no test has to remember a lucky seed.

use clap::ValueEnum;
use starling_message::ClusterMessage;
use starling_planted::{Bug, Scenario};

use crate::nemesis::Fault;
use crate::network::Weather;
use crate::random::Random;
use crate::shape::{Clocks, Shape};
use crate::transactions::{Envelope, Step, Treatment};

/// The request timeout in the scenario `data`. It is short, so that clients do not spend the run waiting for lost messages.
pub(crate) const TIMEOUT_MS: u64 = 200;

/// The kind of trouble that a run concentrates on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Focus {
    /// data: replicas miss many writes, and messages are duplicated.
    MissedWrites,
    /// data: four replicas miss many writes.
    FourReplicas,
    /// data: replicas miss writes, and a node with a periodic commit log loses power again and again.
    LostTail,
    /// data: nodes restart between frequent repairs.
    Restarts,
    /// data: replicas miss writes, and disks fail, fill up and damage values.
    BadDisks,
    /// data: a table is truncated often, and nodes learn of that late.
    Truncations,
    /// data: nodes join and leave while replicas miss writes.
    Streams,
    /// data: with one replica, joining nodes crash and snapshots are taken once those nodes hold data.
    Joiners,
    /// log: three voters compete over bad links, and restart at once after crashes.
    Rivals,
    /// log: nodes join and leave, and some die while they join.
    Newcomers,
    /// log: members lose their disks.
    LostDisks,
    /// transactions: many messages are lost, and many nodes are killed at a message.
    Kills,
    /// transactions: the same with one replica, so that a batch often reaches only some of its partitions.
    Batches,
    /// transactions: all commit logs are periodic, and the whole cluster loses power.
    PowerCuts,
    /// transactions: all clients use one partition, and many messages overtake each other.
    Contention,
    /// indexes: nodes restart during slow and frequent sweeps.
    Sweeps,
    /// indexes: replicas miss writes of single columns, and queries combine those columns.
    SplitRows,
}

impl Focus {
    /// The focus that finds a bug; `None` if ordinary seeds find it soon.
    pub fn of(bug: Bug) -> Option<Focus> {
        Some(match bug {
            Bug::CountTwice
            | Bug::NoReadRepair
            | Bug::AnswerBeforeRepair
            | Bug::RepairWithOlderData
            | Bug::RepairWithoutDeletions
            | Bug::AnswerWithoutDeletions
            | Bug::IgnoreShortReads => Focus::MissedWrites,
            Bug::SyncFormerOwners => Focus::FourReplicas,
            Bug::LostTailCounts => Focus::LostTail,
            Bug::ForgetMarks | Bug::ForgetMarksAtStart | Bug::LoseUnsyncedTail => Focus::Restarts,
            Bug::IgnoreDiskError | Bug::IgnoreFullDisk | Bug::DamagedIsAbsent => Focus::BadDisks,
            Bug::TruncateOfSome | Bug::LateWriteAfterTruncate => Focus::Truncations,
            Bug::ForgetChangedKeys
            | Bug::TakeChangesAsKnown
            | Bug::CopyFirstPartOnly
            | Bug::ReadFromPending
            | Bug::QuorumOfNewOnly => Focus::Streams,
            Bug::ExpireJoinerWithData | Bug::SnapshotWithoutJoiners => Focus::Joiners,
            Bug::ForgetPromise | Bug::AcceptLowerBallot | Bug::ForgetfulDecides => Focus::Rivals,
            Bug::JoinNeverExpires | Bug::WrongDeciders | Bug::TableWhileJoining => Focus::Newcomers,
            Bug::WipedNodeLetIn => Focus::LostDisks,
            Bug::AcceptBelowPromise => Focus::Contention,
            Bug::LeaveRoundOpen | Bug::SkipRefresh => Focus::Kills,
            Bug::UnlogFailedBatch | Bug::ForgetBatchLog => Focus::Batches,
            Bug::GroupNotSynced => Focus::PowerCuts,
            Bug::ForgetOldMarks => Focus::Sweeps,
            Bug::SplitMatch | Bug::MixedDrivers | Bug::FilterOnOneReplica => Focus::SplitRows,
            _ => return None,
        })
    }

    /// The name that `--focus` takes.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// The scenario that it narrows.
    pub fn scenario(self) -> Scenario {
        match self {
            Focus::Rivals | Focus::Newcomers | Focus::LostDisks => Scenario::Log,
            Focus::Kills | Focus::Batches | Focus::PowerCuts | Focus::Contention => Scenario::Transactions,
            Focus::Sweeps | Focus::SplitRows => Scenario::Indexes,
            _ => Scenario::Data,
        }
    }

    /// Replaces the cluster that a seed has drawn by a small one, in which no hints make up for missed writes.
    pub(crate) fn narrow(self, drawn: Shape) -> Shape {
        Shape {
            focus: Some(self),
            nodes: if self == Focus::FourReplicas { 4 } else { 3 },
            datacenters: 1,
            replicas: match self {
                Focus::Truncations | Focus::Joiners | Focus::Batches => 1,
                Focus::FourReplicas => 4,
                _ => 3,
            },
            clocks: Clocks::Good,
            // TRUNCATE waits for a node that is cut off until that node counts as down.
            fault_pause_us: (300_000, if self == Focus::Truncations { 15_000_000 } else { 3_000_000 }),
            compare_interval_ms: if self == Focus::Restarts { 6_000 } else { 600_000 },
            is_periodic: self == Focus::LostTail,
            changes_members: matches!(self, Focus::Streams | Focus::Joiners),
            // A range is streamed in many blocks.
            hashed_rows: if self == Focus::Streams { 1 } else { drawn.hashed_rows },
            has_hints: false,
            may_lose_disk: false,
            replaces_lost: false,
            gets_replicas: false,
            is_upgraded: false,
            stays_away: false,
            ..drawn
        }
    }

    /// Draws the next fault of a cluster with so many machines; `None` leaves that to the scenario.
    pub(crate) fn fault(self, random: &mut Random, nodes: usize) -> Option<Fault> {
        let node = random.below(nodes as u64) as usize;
        let for_us = random.between(10_000, 500_000);
        Some(match (self, random.below(4)) {
            (Focus::MissedWrites, _) => Fault::Weather(Weather { duplication: 200, ..Weather::calm() }),
            (Focus::LostTail, _) => Fault::Crash { node: nodes - 1, back_after_us: for_us },
            (Focus::Restarts, 0) | (Focus::Sweeps, _) => {
                Fault::CrashMany { nodes: (0..nodes).collect(), back_after_us: for_us }
            }
            (Focus::Restarts, 1) | (Focus::Rivals, 0) => Fault::Crash { node, back_after_us: for_us },
            (Focus::BadDisks, 0) => Fault::DiskError { node, back_after_us: 10 * for_us },
            (Focus::BadDisks, 1) => Fault::DiskFull { node, for_us },
            (Focus::BadDisks, _) => Fault::Damage { node },
            (Focus::Rivals, 1) => {
                Fault::Weather(Weather { loss: 50, straggling: 300, delay_us_long: 100_000, ..Weather::calm() })
            }
            (Focus::Rivals, 2) | (Focus::Truncations, 0 | 1) => Fault::Partition { side: vec![node], one_way: false },
            (Focus::Newcomers | Focus::LostDisks | Focus::Kills | Focus::Batches | Focus::PowerCuts, _) => return None,
            _ => Fault::Heal,
        })
    }

    /// Draws the additional delay of a message in the scenario `log`, in microseconds. While proposals and decisions travel
    /// slowly, rivals go on proposing for the same position.
    pub(crate) fn delay_us(self, random: &mut Random, message: &ClusterMessage) -> u64 {
        match (self, message) {
            (Focus::Rivals, ClusterMessage::Accept { .. }) if random.per_mille(500) => random.below(1_000_000),
            (Focus::Rivals, ClusterMessage::Entries(_)) => 500_000,
            _ => 0,
        }
    }

    /// Draws what happens to a message in the scenario `data`.
    pub(crate) fn treat(self, random: &mut Random, message: &Envelope) -> Treatment {
        match (self, message.step) {
            (Focus::Truncations, Step::Write) if random.one_in(4) => Treatment::Delay(random.below(500_000)),
            // Slow streams stretch the stages of a join.
            (Focus::Joiners, Step::Repair) => Treatment::Delay(20_000),
            (Focus::Truncations | Focus::Joiners, _) => Treatment::Deliver,
            (_, Step::Write) if !message.is_answer && random.per_mille(300) => Treatment::Drop,
            _ => Treatment::Deliver,
        }
    }
}
