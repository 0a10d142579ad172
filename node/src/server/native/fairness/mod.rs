//! Shares a saturated datacenter between roles. Decision 31 has the design.
//!
//! Every tick, each node measures its roles' work and exchanges it with the other nodes. `windows.rs` turns the sums into a limit of requests in flight
//! for each role, and `gate.rs` enforces that limit.

pub(super) mod gate;
mod saturation;
mod windows;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starling_assembly::workloads::{RoleAccount, ticks_per_exchange};
use starling_message::workload::{NodeLoad, RoleLoad};
use starling_settings::available_processors;

use super::NativeServer;
use crate::server::machine::process::clock;
use gate::Gate;
use saturation::Sample;
use windows::Share;

const TICK: Duration = Duration::from_millis(50);
/// The number of ticks for which a role stays active after its last work, and for which windows stay after the last saturation.
const LINGER_TICKS: u32 = 40;
/// While no roles compete, a node reports its load once in this many ticks. A report holds for two such intervals.
const QUIET_TICKS: u32 = 10;
/// Saturation is judged over this many ticks, because the kernel counts idle time in steps of 10 ms.
const SAMPLED_TICKS: usize = 2;
/// The weight of the last tick in the moving averages.
const NEWEST_WEIGHT: f64 = 0.4;
/// The weight of a tick in a role's calm latency. It is low, because the first ticks of a flood must not count.
const CALM_WEIGHT: f64 = 0.02;
/// Requests are distant if their calm latency is above this time, and above ten times their work. In seconds.
const DISTANT_S: f64 = 0.005;
/// A report has this many roles at most: those with the most work.
const REPORTED_ROLES_MAX: usize = 64;

#[derive(Default)]
pub(in crate::server) struct Fairness {
    /// The gates of the roles that have connections.
    gates: Mutex<BTreeMap<String, Arc<Gate>>>,
    /// The number of roles that have a window.
    pub(in crate::server) limited_roles: AtomicUsize,
}

impl Fairness {
    pub(super) fn gate_of(&self, account: Arc<RoleAccount>) -> Arc<Gate> {
        let (mut gates, new) = (self.gates.lock(), || Arc::new(Gate::new(account.clone())));
        let gate = gates.entry(account.name.clone()).or_insert_with(new);
        if !Arc::ptr_eq(&gate.account, &account) {
            // The old gate is that of a dropped role with the same name.
            std::mem::replace(gate, new()).tick(None, 0.0);
        }
        gate.clone()
    }
}

/// A role's use of this node.
#[derive(Default)]
struct Usage {
    /// The account's work, requests and their durations, at the last tick.
    totals: [u64; 3],
    /// The growth of those in each second.
    rates: [f64; 3],
    open_requests: f64,
    /// The mean latency while this node was not saturated, in seconds.
    calm_latency_s: f64,
    active_ticks: u32,
}

#[derive(Default)]
struct Controller {
    cores: f64,
    usage: BTreeMap<String, Usage>,
    /// The active roles of the datacenter.
    shares: BTreeMap<String, Share>,
    samples: VecDeque<Sample>,
    /// These count down from the last saturation of any node, and of this node.
    saturated_ticks: u32,
    own_saturated_ticks: u32,
    ticks_until_report: u32,
}

impl NativeServer {
    /// Adapts the windows for as long as the node runs.
    pub(in crate::server) async fn share_between_roles(self: Arc<Self>) {
        let mut controller = Controller { cores: available_processors() as f64, ..Controller::default() };
        let mut ticked_us = clock::monotonic_us();
        loop {
            let tick = TICK
                * ticks_per_exchange(self.node.cluster_state().map_or(1, |cluster| cluster.metadata.members.len()));
            tokio::time::sleep(tick).await;
            let before_us = std::mem::replace(&mut ticked_us, clock::monotonic_us());
            let peers = self
                .node
                .workloads()
                .loads_since(ticked_us.saturating_sub((tick * 2 * QUIET_TICKS).as_micros() as u64));
            controller.tick(&self, &peers, (ticked_us - before_us).max(1) as f64 / 1e6);
        }
    }
}

impl Controller {
    fn tick(&mut self, server: &NativeServer, peers: &[Arc<NodeLoad>], elapsed_s: f64) {
        let own = NodeLoad { roles: self.measure_roles(server, elapsed_s), is_saturated: self.is_saturated(server) };
        let loads = || peers.iter().map(Arc::as_ref).chain([&own]);
        self.add_up(server, loads().flat_map(|load| &load.roles));
        let is_saturated = loads().any(|load| load.is_saturated);
        self.saturated_ticks = if is_saturated { LINGER_TICKS } else { self.saturated_ticks.saturating_sub(1) };
        self.own_saturated_ticks =
            if own.is_saturated { LINGER_TICKS } else { self.own_saturated_ticks.saturating_sub(1) };
        let do_roles_compete = self.shares.len() > 1 && self.saturated_ticks > 0;
        match do_roles_compete {
            true => windows::adapt(self.shares.values_mut().collect(), is_saturated, self.cores),
            false => self.shares.values_mut().for_each(|share| share.window = None),
        }
        server.fairness.gates.lock().retain(|role, gate| {
            let latency_s = self.usage.get(role).map_or(0.0, Usage::latency_s);
            gate.tick(self.shares.get(role).and_then(|share| share.window), latency_s / elapsed_s);
            Arc::strong_count(gate) > 1
        });
        server
            .fairness
            .limited_roles
            .store(self.shares.values().filter(|share| share.window.is_some()).count(), Ordering::Relaxed);
        self.ticks_until_report = self.ticks_until_report.saturating_sub(1);
        if do_roles_compete || self.ticks_until_report == 0 && !self.shares.is_empty() {
            self.ticks_until_report = QUIET_TICKS;
            let NodeLoad { mut roles, is_saturated } = own;
            roles.sort_by(|one, other| other.cores.total_cmp(&one.cores));
            roles.truncate(REPORTED_ROLES_MAX);
            server.node.report_load(NodeLoad { roles, is_saturated });
        }
    }

    /// The load of each role that is active on this node.
    fn measure_roles(&mut self, server: &NativeServer, elapsed_s: f64) -> Vec<RoleLoad> {
        let (mut before, mut loads) = (std::mem::take(&mut self.usage), Vec::new());
        for account in server.node.workloads().used_accounts() {
            let (role, mut usage) =
                before.remove_entry(&account.name).unwrap_or_else(|| (account.name.clone(), Usage::default()));
            let was_active = usage.active_ticks > 0;
            if usage.update(&account, elapsed_s) {
                self.ticks_until_report *= u32::from(was_active);
                let demand = server.fairness.gates.lock().get(&role).map(|gate| gate.take_demand()).unwrap_or_default();
                let (share, [work_ns, requests_per_s, duration_us]) =
                    (self.shares.entry(role.clone()).or_default(), usage.rates);
                (share.was_held, share.in_flight) = (demand.was_held, duration_us / 1e6);
                usage.open_requests += NEWEST_WEIGHT * (demand.mean_open_requests() - usage.open_requests);
                share.distant_requests = usage.distant_requests(self.own_saturated_ticks == 0 && !demand.was_held);
                let is_busy = usage.open_requests >= share.distant_requests + share.busy_requests(self.cores);
                loads.push(RoleLoad { role: role.clone(), cores: work_ns / 1e9, requests_per_s, is_busy });
            }
            self.usage.insert(role, usage);
        }
        loads
    }

    fn is_saturated(&mut self, server: &NativeServer) -> bool {
        if self.shares.is_empty() {
            self.samples.clear();
            return false;
        }
        let now = Sample::now();
        let is_saturated =
            self.samples.back().is_some_and(|before| now.is_saturated_since(before, &server.world, self.cores));
        self.samples.push_front(now);
        self.samples.truncate(SAMPLED_TICKS);
        is_saturated
    }

    fn add_up<'a>(&mut self, server: &NativeServer, loads: impl Iterator<Item = &'a RoleLoad>) {
        let mut before = std::mem::take(&mut self.shares);
        for load in loads {
            let Some(account) = server.node.workloads().account(&load.role) else { continue };
            let share = self.shares.entry(load.role.clone()).or_insert_with(|| {
                let mut share = before.remove(&load.role).unwrap_or_default();
                (share.shares, share.cores, share.requests_per_s, share.is_busy) =
                    (account.shares().into(), 0.0, 0.0, false);
                share
            });
            share.cores += load.cores;
            share.requests_per_s += load.requests_per_s;
            share.is_busy |= load.is_busy;
        }
    }
}

impl Usage {
    fn latency_s(&self) -> f64 {
        let [_, requests_per_s, duration_us] = self.rates;
        duration_us / 1e6 / requests_per_s.max(1e-9)
    }

    fn distant_requests(&mut self, is_calm: bool) -> f64 {
        let [work_ns, requests_per_s, _] = self.rates;
        let (work_s, latency_s) = (work_ns / 1e9 / requests_per_s.max(1e-9), self.latency_s());
        if is_calm || latency_s < self.calm_latency_s {
            self.calm_latency_s += CALM_WEIGHT * (latency_s - self.calm_latency_s);
        }
        if self.calm_latency_s > DISTANT_S.max(10.0 * work_s) { requests_per_s * self.calm_latency_s } else { 0.0 }
    }

    /// Returns whether the role is active.
    fn update(&mut self, account: &RoleAccount, elapsed_s: f64) -> bool {
        let work_ns = account.work_ns.load(Ordering::Relaxed);
        self.active_ticks = if work_ns == self.totals[0] { self.active_ticks.saturating_sub(1) } else { LINGER_TICKS };
        if self.active_ticks == 0 {
            return false;
        }
        let durations = account.durations.values();
        let totals = [work_ns, durations.count(), durations.sum_us];
        for ((rate, total), before) in
            self.rates.iter_mut().zip(totals).zip(std::mem::replace(&mut self.totals, totals))
        {
            *rate += NEWEST_WEIGHT * (total.saturating_sub(before) as f64 / elapsed_s - *rate);
        }
        true
    }
}
