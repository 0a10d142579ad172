//! Plans rebalances for the operator, and looks now and then whether one would help. `starling_ring::rebalance` has the planner.

mod shapes;
pub(in crate::server) mod sizes;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use starling_assembly::{ClusterState, Node};
use starling_cluster::rebalance::{Assignment, Assignments};
use starling_cluster::{ChangeRequest, LogPosition, TOO_OLD};
use starling_ring::HostId;
use starling_ring::rebalance::{self, MemberPlan};

use crate::server::machine::process::clock;
use crate::server::platform::operations::OperationId;
use crate::server::platform::operations::changes::change;
use crate::server::platform::refused::Refused;
use crate::server::platform::world::World;

/// The highest weight. It is also the highest `num_tokens`.
pub(in crate::server) const WEIGHT_MAX: u32 = 1_024;
/// Number of plans that a node keeps for the operators who are reading them.
const PLANS_MAX: usize = 8;
/// One member makes a plan after each change of the ring, and at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// A rebalance is advised if it relieves a node that has this factor of its share, by at least this fraction and so many bytes.
const ADVISED_RATIO: f64 = 1.15;
const ADVISED_RELIEF: f64 = 0.05;
const ADVISED_BYTES: u64 = 1 << 20;

struct Plan {
    id: String,
    planned_for: Assignments,
    wanted: Assignments,
}

/// Why a rebalance would help.
#[derive(Clone)]
pub(in crate::server) struct Advice {
    /// The last change of any range's replicas when the plan was made.
    ranges_changed_at: LogPosition,
    pub fullest: IpAddr,
    pub ratio: f64,
    pub moved_bytes: u64,
}

/// The plans that this node has made.
#[derive(Default)]
pub struct Rebalancer {
    /// Oldest first.
    plans: Mutex<VecDeque<Plan>>,
    advice: Mutex<Option<Advice>>,
    /// Only one plan is made at a time.
    turn: tokio::sync::Mutex<()>,
}

fn conflict(error: impl Into<String>) -> Refused {
    Refused::new(StatusCode::CONFLICT, error.into())
}

impl Rebalancer {
    /// Makes a plan in which some members get new weights, and returns it as JSON.
    pub(in crate::server) async fn plan(
        &self,
        node: &Arc<Node>,
        world: &Arc<World>,
        new_weights: &BTreeMap<HostId, u32>,
    ) -> Result<Value, Refused> {
        let (cluster, members) = self.plan_members(node, world, new_weights, true).await?;
        let planned_for = cluster.metadata.assignments();
        let wanted = Assignments::from_iter(members.iter().map(|MemberPlan { member, .. }| {
            let weight = *new_weights.get(&member.host_id).unwrap_or(&planned_for[&member.host_id].weight);
            (member.host_id, Assignment { tokens: member.tokens.clone(), weight })
        }));
        let mut sorted = Vec::from_iter(&members);
        sorted.sort_by_key(|MemberPlan { member, .. }| (&member.datacenter, &member.rack, member.listen_address));
        let nodes = sorted.into_iter().map(|MemberPlan { member, bytes, ratios, incoming_bytes }| {
            json!({
                "host_id": member.host_id.to_string(),
                "address": member.listen_address.to_string(),
                "datacenter": member.datacenter,
                "rack": member.rack,
                "weight": wanted[&member.host_id].weight,
                "tokens": member.tokens.len(),
                "bytes_before": bytes[0],
                "bytes_after": bytes[1],
                "percent_of_share_before": 100.0 * ratios[0],
                "percent_of_share_after": 100.0 * ratios[1],
                "incoming_bytes": incoming_bytes,
            })
        });
        let id = format!("{:016x}", clock::random());
        let described = json!({
            "plan": (wanted != planned_for).then_some(&id),
            "changes_tokens": wanted.iter().any(|(host, wanted)| wanted.tokens != planned_for[host].tokens),
            "moved_bytes": moved_bytes(&members),
            "nodes": nodes.collect::<Value>(),
        });
        let mut plans = self.plans.lock();
        plans.push_back(Plan { id, planned_for, wanted });
        if plans.len() > PLANS_MAX {
            plans.pop_front();
        }
        Ok(described)
    }

    async fn plan_members(
        &self,
        node: &Arc<Node>,
        world: &Arc<World>,
        new_weights: &BTreeMap<HostId, u32>,
        may_flush: bool,
    ) -> Result<(Arc<ClusterState>, Vec<MemberPlan>), Refused> {
        let _turn = self.turn.lock().await;
        let cluster = node.cluster_state().ok_or_else(|| conflict("this node belongs to no cluster yet"))?;
        let metadata = cluster.metadata.clone();
        let too_old = || format!("the ring cannot be rebalanced yet: {TOO_OLD}");
        if let Some(obstacle) =
            (metadata.format_version.number() < 9).then(too_old).or_else(|| metadata.rebalance_obstacle())
        {
            return Err(conflict(obstacle));
        }
        if let Some(host) = new_weights.keys().find(|host| metadata.member(**host).is_none()) {
            let error = format!("{host} is no member of this cluster: `starling admin status` lists the members");
            return Err(Refused::new(StatusCode::NOT_FOUND, error));
        }
        let datasets = sizes::gather(node, world, &cluster, may_flush).await?;
        let weights = metadata.members.iter().map(|member| (member.host_id, metadata.weight_of(member)));
        let weights = weights.chain(new_weights.clone()).map(|(host, weight)| (host, weight as usize)).collect();
        let planned =
            tokio::task::spawn_blocking(move || rebalance::plan(&metadata.members, &weights, &datasets)).await;
        let members =
            planned.map_err(|error| error.to_string()).and_then(|planned| planned.map_err(|error| error.to_string()));
        let members = members.map_err(|error| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error))?;
        // Advice that leaves out the memtables may be wrong.
        let advice = advice(&cluster, &members);
        if new_weights.is_empty() && (may_flush || advice.is_none()) {
            *self.advice.lock() = advice;
        }
        Ok((cluster, members))
    }

    /// Begins to carry out a plan.
    pub(in crate::server) async fn begin(&self, node: &Arc<Node>, id: &str) -> Result<Value, Refused> {
        let found = self
            .plans
            .lock()
            .iter()
            .find(|plan| plan.id == id)
            .map(|plan| (plan.planned_for.clone(), plan.wanted.clone()));
        let unknown = "this node does not know that plan, and nothing was changed. Run the command again";
        let (planned_for, wanted) = found.ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, unknown))?;
        let metadata = change(node, ChangeRequest::rebalance(planned_for, wanted)).await?;
        let epoch = metadata.rebalance().map_or(metadata.epoch(), |rebalance| rebalance.epoch);
        Ok(
            json!({ "position": metadata.position.to_string(), "operation": OperationId::Rebalance { epoch }.to_string() }),
        )
    }

    /// The advice of the last plan, while the ring is the same.
    pub(in crate::server) fn advice(&self, cluster: &ClusterState) -> Option<Advice> {
        self.advice.lock().clone().filter(|advice| advice.ranges_changed_at == cluster.ranges_changed_at())
    }

    /// Renews the advice. The nodes flush their memtables only if their files suggest a rebalance.
    async fn check(&self, node: &Arc<Node>, world: &Arc<World>) -> Result<(), Refused> {
        let (cluster, members) = self.plan_members(node, world, &BTreeMap::new(), false).await?;
        if advice(&cluster, &members).is_some() {
            self.plan_members(node, world, &BTreeMap::new(), true).await?;
        }
        Ok(())
    }

    /// Keeps the advice up to date, on the first member and on each member that has advice. Never returns.
    pub(in crate::server) async fn watch(&self, node: &Arc<Node>, world: &Arc<World>) {
        let mut checked = None::<(LogPosition, Instant)>;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some(cluster) = node.cluster_state().filter(|_| node.is_ready()) else { continue };
            let is_asked =
                cluster.local_index == 0 && cluster.metadata.members.len() > 1 || self.advice(&cluster).is_some();
            let is_due = checked.is_none_or(|(ring, due)| ring != cluster.ranges_changed_at() || due <= Instant::now());
            let are_all_up = (0..cluster.topology().members().len()).all(|index| cluster.is_alive(index as u16));
            if is_asked && is_due && are_all_up && cluster.metadata.rebalance_obstacle().is_none() {
                let pause = if self.check(node, world).await.is_ok() { CHECK_INTERVAL } else { RETRY_INTERVAL };
                checked = Some((cluster.ranges_changed_at(), Instant::now() + pause));
            }
        }
    }
}

fn moved_bytes(members: &[MemberPlan]) -> u64 {
    members.iter().map(|member| member.incoming_bytes).sum()
}

fn advice(cluster: &ClusterState, members: &[MemberPlan]) -> Option<Advice> {
    let is_relieved = |MemberPlan { bytes, ratios, .. }: &&MemberPlan| {
        ratios[0] >= ADVISED_RATIO && ratios[0] - ratios[1] >= ADVISED_RELIEF && bytes[0] >= bytes[1] + ADVISED_BYTES
    };
    let fullest = members.iter().filter(is_relieved).max_by(|a, b| a.ratios[0].total_cmp(&b.ratios[0]))?;
    Some(Advice {
        ranges_changed_at: cluster.ranges_changed_at(),
        fullest: fullest.member.listen_address,
        ratio: fullest.ratios[0],
        moved_bytes: moved_bytes(members),
    })
}
