//! Waits for the writes that this node had queued when it learned of a view. They have no entries, so the build must see their rows.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use starling_message::{Fence, ReplicaAnswer, ReplicaFailure, ReplyTo};
use starling_ring::Token;
use starling_storage::committer::{Record, Write};
use starling_storage::model::TableId;
use starling_storage::store::Store;

use super::cluster_state::ClusterState;
use super::platform::{CommitTicket, Platform};
use crate::shared::reply::ReplyOwner;

/// The key that the barrier's writes remove. It never has a value.
const KEY: &[u8] = b"views/barrier";
/// The tokens below this number cover all committers.
const TOKENS: i64 = 64;

/// Sends the removal of a [`Record`] through each committer, where it follows all earlier writes.
#[derive(Default)]
pub(crate) struct Barrier {
    /// All writes have ended that were queued before this node adopted this epoch.
    passed_epoch: AtomicU64,
    round: Mutex<Round>,
}

#[derive(Default)]
struct Round {
    epoch: u64,
    /// A token of each committer that has not got its write yet.
    unsent: Vec<Token>,
    in_flight: usize,
}

impl Barrier {
    /// Refuses the scan of a build until the barrier has passed. Only such a scan asks for the epoch of a view in its fence.
    #[inline]
    pub fn check_scan(&self, cluster: &ClusterState, table: TableId, fence: Fence) -> Result<(), ReplicaAnswer> {
        let passed_epoch = self.passed_epoch.load(Ordering::SeqCst);
        let mut views = cluster.base_tables().get(&table).into_iter().flat_map(|base| base.plans.iter().flatten());
        let is_early = views.any(|plan| {
            let build = &plan.definition.build;
            !build.is_complete() && (passed_epoch + 1..=fence.changed_at.epoch).contains(&build.since_epoch)
        });
        if is_early { Err(ReplicaFailure::Behind.into()) } else { Ok(()) }
    }

    /// Begins a round if a build waits for one, and repeats the writes that a committer has refused.
    pub(crate) fn step(&self, platform: &dyn Platform, store: &Store, cluster: &ClusterState) {
        let mut round = self.round.lock();
        let builds = cluster.view_plans().map(|plan| &plan.definition.build).filter(|build| !build.is_complete());
        let wanted = builds.map(|build| build.since_epoch).max().unwrap_or(0);
        if round.unsent.is_empty() && round.in_flight == 0 && wanted > round.epoch {
            let tokens: BTreeMap<usize, Token> =
                (0..TOKENS).map(|token| (store.shard_of(Token(token)), Token(token))).collect();
            (round.epoch, round.unsent) = (wanted, tokens.into_values().collect());
        }
        let reply_to = ReplyTo { operation: ReplyOwner::ViewBarrier.operation(0), leg: 0 };
        let ticket = CommitTicket { coordinator: cluster.local, reply_to, hint_for: None, place: None };
        while let Some(token) = round.unsent.last().copied() {
            let write = Write::Record(Record { token, key: Bytes::from_static(KEY), value: None });
            if platform.commit(write, ticket).is_err() {
                return;
            }
            round.unsent.pop();
            round.in_flight += 1;
        }
    }

    /// Takes the end of one write. It does not matter whether the write has succeeded.
    pub fn on_committed(&self) {
        let mut round = self.round.lock();
        round.in_flight = round.in_flight.saturating_sub(1);
        if round.in_flight == 0 && round.unsent.is_empty() {
            self.passed_epoch.store(round.epoch, Ordering::SeqCst);
        }
    }
}
