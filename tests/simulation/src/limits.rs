//! Draws small values for sizes, queues and retention times, so that the little data of a run crosses them.

use starling_planted::{Limit, limit};

use crate::features::Feature;
use crate::random::Random;

/// Limits with their small values.
type Choices = &'static [(Limit, &'static [u16])];

const ANSWERS: Choices = &[
    (Limit::AnswerBytes, &[1, 100, 400]),
    (Limit::AnswerRows, &[1, 3]),
    (Limit::LargeAnswerBytes, &[1, 500]),
    (Limit::PageBytes, &[1, 200]),
    (Limit::BriefRows, &[1, 3]),
    (Limit::WindowRanges, &[1, 3]),
];
const MESSAGES: Choices = &[
    (Limit::RepairBytes, &[1, 300]),
    (Limit::RepairDigests, &[2, 8]),
    (Limit::RepairSpans, &[16, 40]),
    (Limit::HintReadBytes, &[1, 300]),
    (Limit::BatchLogPage, &[1, 2]),
    (Limit::SweepBytes, &[1, 300]),
    (Limit::RestoreBytes, &[1, 300]),
    (Limit::CommitBatch, &[1, 2]),
    (Limit::ListedChanges, &[8, 20]),
    (Limit::BlockBytes, &[600, 2_000]),
];
const QUEUES: Choices = &[
    (Limit::CommitQueue, &[3, 8]),
    (Limit::ReadQueue, &[1, 2]),
    (Limit::Operations, &[2, 4]),
    (Limit::Parked, &[1]),
    (Limit::Transactions, &[1, 2]),
    (Limit::PartitionRequests, &[1, 3]),
    (Limit::SettlingBytes, &[1, 2_000]),
    (Limit::HeldBytes, &[1, 2_000]),
    (Limit::BatchLogBytes, &[1, 3_000]),
    (Limit::RepairInbox, &[2, 4]),
    (Limit::SweepProposals, &[1]),
    (Limit::FoldQueue, &[1]),
    (Limit::KnownLeaves, &[1, 4]),
    (Limit::PublishedIds, &[1, 8]),
    (Limit::OutboxBytes, &[1_000, 4_000]),
];
const RETENTION: Choices = &[
    (Limit::HintBytes, &[1, 2_000]),
    (Limit::HintWindowMs, &[1, 1_000]),
    (Limit::PaxosHistory, &[1, 2]),
    (Limit::AutoSnapshotMs, &[1_000, 3_000]),
];

const OF_STREAMS: [Limit; 4] = [Limit::ListedChanges, Limit::BlockBytes, Limit::PublishedIds, Limit::OutboxBytes];

/// The limits of lookups and vector searches. The workload with indexes draws them, also in its own scenario.
const SEARCHES: Choices = &[
    (Limit::SearchStep, &[30, 200]),
    (Limit::ProbedHits, &[1, 2, 4]),
    (Limit::SelectiveHits, &[1, 4]),
    (Limit::ListVectors, &[3, 8, 16]),
    (Limit::GroupLists, &[2, 4]),
];

/// Makes about three quarters of the limits of searches small.
pub fn draw_search_limits(random: &mut Random) -> Vec<(Limit, u16)> {
    let mut small: Vec<(Limit, u16)> = SEARCHES.iter().map(|(limit, values)| (*limit, random.pick(values))).collect();
    small.retain(|_| !random.one_in(4));
    small
}

/// The groups of limits. Each is on in one of so many seeds, and then has about half of its limits small.
const GROUPS: [(Feature, u64, Choices); 4] = [
    (Feature::SmallAnswers, 2, ANSWERS),
    (Feature::SmallMessages, 4, MESSAGES),
    (Feature::SmallQueues, 4, QUEUES),
    (Feature::ShortRetention, 4, RETENTION),
];

/// The limits that are small in a run.
#[derive(Clone, Debug, Default)]
pub struct SmallLimits {
    pub values: Vec<(Limit, u16)>,
    pub features: Vec<Feature>,
}

impl SmallLimits {
    pub fn drawn(random: &mut Random, has_streams: bool) -> Self {
        let mut small = SmallLimits::default();
        for (feature, one_in, choices) in GROUPS {
            let is_on = random.one_in(one_in);
            for (limit, values) in choices.iter().filter(|(limit, _)| has_streams || !OF_STREAMS.contains(limit)) {
                if is_on && random.one_in(2) {
                    small.values.push((*limit, random.pick(values)));
                    small.features.push(feature);
                }
            }
        }
        small
    }

    /// Gives all queues their usual sizes.
    pub fn keep_queues(&mut self) {
        self.values.retain(|(limit, _)| QUEUES.iter().all(|(queue, _)| queue != limit));
        self.features.retain(|feature| *feature != Feature::SmallQueues);
    }

    /// The limits that stay small after the faults. These queues get their usual size again: with a few places, the retries of hints
    /// or of two coordinators alone would keep them full.
    pub fn after_faults(&self) -> Vec<(Limit, u16)> {
        let is_overload =
            |limit: Limit| matches!(limit, Limit::CommitQueue | Limit::PartitionRequests | Limit::OutboxBytes);
        self.values.iter().copied().filter(|(limit, _)| !is_overload(*limit)).collect()
    }
}

/// Whether the present run leaves all these limits at their usual values.
pub fn are_usual(limits: &[Limit]) -> bool {
    limits.iter().all(|which| limit(*which, u32::MAX) == u32::MAX)
}
