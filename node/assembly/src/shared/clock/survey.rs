//! The first step of `starling admin accept-clocks`: asks all live nodes for their wall clocks and their highest timestamps.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_cluster::{ChangeRequest, ClockAcceptance, TOO_OLD};
use starling_coordinate::paxos::timestamp_us;
use starling_message::{ClockMessage, Destination};
use starling_ordering::time::Stamp;
use starling_ring::HostId;

use super::election::Reading;
use super::stored_stamps::UNKNOWN_US_MAX;
use super::{ACTIVE_FOR_US, CEILING_STEP_US_MAX, NodeClock, lead_us};
use crate::shared::cluster_state::ClusterState;

/// New timestamps begin this far above the highest reported one, in microseconds, plus twice the allowed skew. That covers the
/// ceilings at which nodes restart, and the timestamps that a power cut has taken back.
const MARGIN_US: u64 = ACTIVE_FOR_US.unsigned_abs() + CEILING_STEP_US_MAX;
const _: () = assert!(MARGIN_US >= UNKNOWN_US_MAX);

/// The result of a [`ClockSurvey`](crate::ClockSurvey) so far.
#[derive(Debug)]
pub enum ClockFinding {
    /// These live nodes have not answered yet.
    Waiting(Vec<String>),
    /// The clocks cannot be accepted, for this reason.
    Refused(String),
    /// No live node knows a timestamp that is ahead.
    NothingAhead,
    /// Timestamps are ahead.
    Ahead {
        /// The change that accepts the clocks.
        change: ChangeRequest,
        /// The nodes that are down. They may have later timestamps.
        down: Vec<String>,
    },
}

/// The node whose clock is furthest ahead, the node whose clock is furthest behind, and their least difference in microseconds.
fn widest_gap(reports: &BTreeMap<HostId, Reading>) -> Option<(HostId, HostId, u64)> {
    let (ahead_us, ahead) =
        reports.iter().map(|(host, one)| (one.lead_us.saturating_sub_unsigned(one.error_us), *host)).max()?;
    let (behind_us, behind) =
        reports.iter().map(|(host, one)| (one.lead_us.saturating_add_unsigned(one.error_us), *host)).min()?;
    Some((ahead, behind, u64::try_from(ahead_us.saturating_sub(behind_us)).ok()?))
}

impl NodeClock {
    /// Asks the live nodes that have not answered yet, or evaluates the answers of all.
    /// `began_us` is the monotonic time at which the survey began.
    pub(crate) fn poll_survey(&self, cluster: &ClusterState, began_us: u64) -> ClockFinding {
        if !cluster.metadata.can_accept_clocks() {
            return ClockFinding::Refused(format!("the clocks cannot be accepted yet: {TOO_OLD}"));
        }
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        let (own, mut highest) = (Reading::exact(lead_us(now_us, wall_us)), self.highest());
        let (mut reports, mut silent, mut down) = (BTreeMap::from([(cluster.local, own)]), Vec::new(), Vec::new());
        for (index, member) in
            (0..).zip(cluster.topology().members()).filter(|(index, _)| *index != cluster.local_index)
        {
            let host = member.host_id;
            let report = self.comparison.lock().peers.get(&host).and_then(|peer| Some((peer.clock?, peer.highest)));
            match report.filter(|((_, asked_us), _)| *asked_us >= began_us) {
                Some(((clock, _), own)) => {
                    reports.insert(host, clock);
                    highest = highest.max(own);
                }
                None if cluster.is_alive(index) => {
                    self.send(Destination::Host(host), ClockMessage::Survey(now_us));
                    silent.push(cluster.node_name(host));
                }
                None => down.push(cluster.node_name(host)),
            }
        }
        if !silent.is_empty() {
            return ClockFinding::Waiting(silent);
        }
        if let Some((ahead, behind, by_us)) = widest_gap(&reports).filter(|(.., by_us)| *by_us > self.max_skew_us) {
            let (ahead, behind, by_s) = (cluster.node_name(ahead), cluster.node_name(behind), by_us as f64 / 1e6);
            return ClockFinding::Refused(format!(
                "the clock of {ahead} is {by_s:.1} s ahead of the clock of {behind}: correct the clocks first. Nothing was changed"
            ));
        }
        self.compare();
        if self.now_us().abs_diff(wall_us) > self.max_skew_us {
            return ClockFinding::Refused("too few members are up to confirm the clocks. Nothing was changed".into());
        }
        if highest <= self.reachable() {
            return ClockFinding::NothingAhead;
        }
        let stamp_us = timestamp_us(highest.saturating_add(MARGIN_US + 2 * self.max_skew_us));
        ClockFinding::Ahead { change: ChangeRequest::accept_clocks(ClockAcceptance { stamp_us, wall_us }), down }
    }

    /// The highest timestamp that this node knows of, in the cluster or in a backup that it could not restore.
    pub(super) fn highest(&self) -> Stamp {
        self.stored.latest().max(self.needed.load(Ordering::Relaxed))
    }
}
