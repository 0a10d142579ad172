//! Decides whether a replica writes the mutations of a decided proposal that it gets late, by a repeated commit or by repair.

use starling_coordinate::paxos::time_s;
use starling_message::{Proposal, ReplicaFailure};
use starling_planted::{Bug, is_planted};
use starling_storage::model::TableId;

use super::Context;
use crate::shared::cluster_state::ClusterState;
use crate::shared::reply::storage_failure;

impl Context {
    /// The time before which a proposal's mutations are left out, in seconds on the scale of its origin, which may be ahead of the wall
    /// clock. All replicas have such mutations, and writing them again could bring back data whose tombstones are purged. `table` is
    /// the user's table or one of its companions.
    ///
    /// # Errors
    /// If this proposal would be left out, but the watermark may have followed a wrong clock.
    pub fn replay_horizon_s(
        &self,
        cluster: &ClusterState,
        table: TableId,
        proposal: &Proposal,
    ) -> Result<i64, ReplicaFailure> {
        let origin_s = self.clock.stamp_time.issued_s(proposal.origin);
        let horizon_s = self.wall_horizon_s(cluster, table, origin_s)?;
        Ok(horizon_s.saturating_add(time_s(proposal.origin) - origin_s))
    }

    /// The same by the wall clock, for a proposal that was first made at `origin_s`.
    fn wall_horizon_s(&self, cluster: &ClusterState, table: TableId, origin_s: i64) -> Result<i64, ReplicaFailure> {
        let watermark_s = self.watermark.of_table_s(table);
        if origin_s >= watermark_s || is_planted(Bug::WatermarkStaysAhead) {
            return Ok(watermark_s);
        }
        let owner = cluster.primary_tables().find(|owner| owner.with_companions().any(|stored| stored.id == table));
        let owner = owner.ok_or(ReplicaFailure::Behind)?;
        // The stored horizon is later if `gc_grace_seconds` was raised.
        let purged_s = self.store.trees().purge_horizon_s(owner.table).map_err(|error| storage_failure(&error))?;
        let horizon_s = watermark_s.saturating_sub(owner.options.gc_grace_s.into()).max(purged_s).min(watermark_s);
        let is_sound =
            || self.confirmed_now_s(cluster).is_some_and(|now_s| !self.watermark.is_ahead(watermark_s, now_s));
        if origin_s < horizon_s && !is_sound() { Err(ReplicaFailure::CatchingUp) } else { Ok(horizon_s) }
    }
}
