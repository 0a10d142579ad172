//! The phases of a run of the scenario `large`, and its goals.

use super::{LargeCluster, Size};
use crate::cost::Bill;

/// The cluster and the load of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub size: Size,
    /// The number of tables. The first of them are written.
    pub tables: usize,
    pub written_tables: usize,
    /// The number of further, idle tables with a change stream.
    pub streams: usize,
    /// The writes that each node coordinates in each second.
    pub writes_per_s: u64,
}

/// The costs of one phase.
#[derive(Clone, Debug)]
pub struct PhaseCosts {
    pub name: &'static str,
    /// The simulated duration.
    pub seconds: f64,
    /// The age of the oldest repair watermark at the worst time, in seconds; `None` in the phases that do not watch it.
    pub lag_s: Option<u64>,
    pub bill: Bill,
}

/// Runs all phases, and reports each when it ends.
///
/// # Errors
/// If the watermark lags by more than two intervals, or if replicas differ although the watermark has passed their writes.
pub fn run(plan: Plan, mut report: impl FnMut(PhaseCosts)) -> Result<(), String> {
    let Plan { size, tables, written_tables, streams, writes_per_s } = plan;
    let mut cluster = LargeCluster::start(size);
    let (mut began_s, mut worst_lag_s) = (0.0, 0);
    let mut end = |cluster: &mut LargeCluster, name, lag_s: Option<u64>| {
        let seconds = cluster.now_s() - std::mem::replace(&mut began_s, cluster.now_s());
        worst_lag_s = worst_lag_s.max(lag_s.unwrap_or(0));
        report(PhaseCosts { name, seconds, lag_s, bill: cluster.take_bill() });
    };
    end(&mut cluster, "start", None);
    cluster.create_tables(tables, "");
    cluster.create_tables(streams, "WITH cdc = true");
    end(&mut cluster, "DDL", None);
    cluster.wait_for_repair();
    end(&mut cluster, "first repair", None);
    let lag_s = watch(&mut cluster, size.interval_s, |cluster| cluster.run_for(1));
    end(&mut cluster, "idle", Some(lag_s));
    let writes = writes_per_s * size.nodes as u64;
    let lag_s = watch(&mut cluster, 2 * size.interval_s, |cluster| match writes {
        0 => cluster.run_for(1),
        _ => cluster.write(0..size.nodes, 0..written_tables, writes, 1),
    });
    end(&mut cluster, "writes", Some(lag_s));
    cluster.execute(0, "SELECT count(*) FROM sim.t0");
    end(&mut cluster, "scan", None);
    cluster.write_past(size.nodes - 1, 0..written_tables, 20 * size.nodes as u64);
    cluster.wait_for_repair();
    end(&mut cluster, "missed writes", None);
    let difference = cluster.difference();
    cluster.take_bill();
    cluster.join();
    end(&mut cluster, "join", None);
    cluster.wait_for_repair();
    end(&mut cluster, "repair after the join", None);
    match difference.or_else(|| cluster.difference()) {
        Some(difference) => Err(format!("replicas differ behind the watermark: {difference}")),
        None if worst_lag_s > 2 * size.interval_s => Err(format!("the watermark has lagged by {worst_lag_s} s")),
        None => Ok(()),
    }
}

/// Runs `second` so many times. Returns the worst lag of the watermark in between.
fn watch(cluster: &mut LargeCluster, seconds: u64, second: impl Fn(&mut LargeCluster)) -> u64 {
    let lags_s = (0..seconds).map(|_| {
        second(cluster);
        cluster.watermark_lag_s()
    });
    lags_s.max().unwrap_or(0)
}
