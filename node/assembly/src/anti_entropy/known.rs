//! What anti-entropy knows that others look at, and change, while it works.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use starling_cluster::LogPosition;
use starling_repair::schedule::{ComparisonSchedule, Pair, ScheduleSettings};
use starling_repair::sync::SyncStats;
use starling_storage::model::TableRef;

use super::super::context::Context;
use super::requested::RequestedRepair;
use super::streams::StreamedRange;
use super::transfers::Transfer;

/// Which comparisons there are and how they went.
pub(super) struct Known {
    /// The order in which replicas are compared.
    pub rounds: ComparisonSchedule,
    /// The state of each table with each other replica of it, whichever of the two leads.
    pub pairs: BTreeMap<Pair, PairStatus>,
    /// Rows, bytes and time by table and start of the range.
    pub ranges: BTreeMap<(TableRef, Bytes), RangeMetrics>,
    /// The ranges that have come to this node.
    pub copied: BTreeSet<StreamedRange>,
    /// Tables whose ranges come to this node.
    pub transfers: BTreeMap<TableRef, Transfer>,
    /// Tables that an operator wants repaired.
    pub requested: BTreeMap<TableRef, RequestedRepair>,
    /// Tables that somebody wants verified, the one that is being verified first.
    pub to_verify: VecDeque<TableRef>,
}

impl Known {
    pub fn new(settings: ScheduleSettings) -> Self {
        Known {
            rounds: ComparisonSchedule::new(settings),
            pairs: BTreeMap::new(),
            ranges: BTreeMap::new(),
            copied: BTreeSet::new(),
            transfers: BTreeMap::new(),
            requested: BTreeMap::new(),
            to_verify: VecDeque::new(),
        }
    }
}

/// What is known of one table and another replica of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairStatus {
    /// The last change of the replicas of the ranges that both have: who was equal before may have got ranges since.
    pub owners: LogPosition,
    /// When both held the same last, in milliseconds since 1970.
    pub level_at_ms: Option<u64>,
    /// The same in monotonic microseconds; `None`: not since this start.
    pub level_us: Option<u64>,
    /// Why the last comparison was broken off.
    pub failure: Option<String>,
}

/// Time that some work took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effort {
    /// Wall-clock time, in microseconds.
    pub busy_us: u64,
    /// Processor time, in microseconds.
    pub cpu_us: u64,
}

impl Effort {
    /// The calling thread's times up to now.
    pub(super) fn now(context: &Context) -> Effort {
        Effort { busy_us: context.now().us, cpu_us: context.platform.cpu_us() }
    }

    pub(super) fn since(self, before: Effort) -> Effort {
        Effort {
            busy_us: self.busy_us.saturating_sub(before.busy_us),
            cpu_us: self.cpu_us.saturating_sub(before.cpu_us),
        }
    }

    /// What counts towards the share of a core: processor time, if it is known. A step that waits for the disk, or for a core
    /// that requests use, takes longer without taking more from them.
    pub(super) fn counted_us(self) -> u64 {
        if self.cpu_us > 0 { self.cpu_us } else { self.busy_us }
    }

    fn plus(self, other: Effort) -> Effort {
        Effort { busy_us: self.busy_us + other.busy_us, cpu_us: self.cpu_us + other.cpu_us }
    }
}

/// What was moved and spent for one range since this node's start, in comparisons that it led.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeMetrics {
    /// Rows and bytes sent and received.
    pub moved: SyncStats,
    /// Time for hashing and comparing.
    pub effort: Effort,
}

impl RangeMetrics {
    pub(super) fn add(&mut self, moved: &SyncStats, effort: Effort) {
        *self = RangeMetrics { moved: self.moved.plus(moved), effort: self.effort.plus(effort) };
    }
}
