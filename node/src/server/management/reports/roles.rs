//! The report on the work, the latency and the refusals of each role.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use starling_assembly::metrics::HistogramValues;
use starling_assembly::workloads::RoleAccount;
use starling_assembly::{ClusterState, Node};
use starling_query::system::{Fact, ReportRow};

use super::history::combine;

struct Totals {
    work_us: u64,
    waited_us: u64,
    durations: HistogramValues,
}

impl Totals {
    fn of(account: &RoleAccount) -> Totals {
        let (work_us, waited_us) =
            (account.work_ns.load(Ordering::Relaxed) / 1_000, account.waited_us.load(Ordering::Relaxed));
        Totals { work_us, waited_us, durations: account.durations.values() }
    }
}

/// The last two samples. Rates and latencies are those since the older sample, which is the first.
pub(super) struct RoleRates(Mutex<[(Instant, BTreeMap<String, Totals>); 2]>);

impl RoleRates {
    pub fn new() -> Self {
        RoleRates(Mutex::new([(); 2].map(|()| (Instant::now(), BTreeMap::new()))))
    }

    pub fn sample(&self, node: &Node) {
        let (accounts, mut samples) = (node.workloads().used_accounts(), self.0.lock());
        samples[0] =
            (Instant::now(), accounts.iter().map(|account| (account.name.clone(), Totals::of(account))).collect());
        samples.reverse();
    }

    pub fn rows(&self, node: &Node, cluster: &ClusterState) -> Vec<ReportRow> {
        let (sampled_at, sample) = &self.0.lock()[0];
        let (seconds, unused) = (sampled_at.elapsed().as_secs_f64(), Totals::of(&RoleAccount::default()));
        let value = |counter: &AtomicU64| Fact::from(counter.load(Ordering::Relaxed));
        let row = |account: &RoleAccount| {
            let (now, before) = (Totals::of(account), sample.get(&account.name).unwrap_or(&unused));
            let recent = combine(&now.durations, &before.durations, u64::saturating_sub);
            let level = cluster.metadata.service_levels().effective(&cluster.metadata.roles, &account.name);
            vec![
                ("role", account.name.as_str().into()),
                ("service_level", level.shares.map(|(_, name)| name).into()),
                ("shares", u64::from(account.shares()).into()),
                ("max_requests_per_second", account.requests_per_s_max().map(u64::from).into()),
                ("requests_per_second", (recent.count() as f64 / seconds).into()),
                ("work_us_per_second", ((now.work_us.saturating_sub(before.work_us) as f64 / seconds) as u64).into()),
                ("p50_us", recent.quantile_us(0.5).into()),
                ("p99_us", recent.quantile_us(0.99).into()),
                ("wait_us", now.waited_us.saturating_sub(before.waited_us).checked_div(recent.count()).into()),
                ("requests", now.durations.count().into()),
                ("work_us", now.work_us.into()),
                ("errors", value(&account.errors)),
                ("refused_by_rate", value(&account.refused_by_rate)),
                ("refused_by_partition", value(&account.refused_by_partition)),
                ("refused_by_overload", value(&account.refused_by_overload)),
            ]
        };
        node.workloads().used_accounts().iter().map(|account| row(account)).collect()
    }
}
