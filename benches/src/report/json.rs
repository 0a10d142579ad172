//! The results as JSON, for other programs.

use serde_json::{Map, Value, json};

use super::{Loaded, Report};
use crate::processes::Usage;
use crate::stages::Stage;
use crate::summary::{LatencySummary, QUANTILES};
use crate::timeline::Sample;
use crate::workload;

impl Report<'_> {
    /// The results as JSON.
    pub fn json(&self) -> Value {
        let (args, tally) = (self.args, &self.outcome.tally);
        let kinds: Map<String, Value> =
            self.latencies().into_iter().map(|(kind, latency)| (kind.to_owned(), latency_json(&latency))).collect();
        let (user, system) = self.cpu();
        let servers: Vec<Value> = self.usage.0.iter().map(|usage| self.usage_json(usage)).collect();
        let mut json = json!({
            "workload": args.workload_name(),
            "mix": workload::mix(&self.shares),
            "loop": if args.rate.is_some() { "open" } else { "closed" },
            "rate_per_s": args.rate,
            "tick_us": args.tick_us,
            "in_flight": args.in_flight,
            "connections": args.connections,
            "consistency": format!("{:?}", args.consistency),
            "keys": self.data.keys,
            "distribution": self.data.distribution,
            "value_bytes": self.data.value_bytes,
            "seed": args.seed,
            "elapsed_s": self.outcome.elapsed.as_secs_f64(),
            "operations": self.operations(),
            "throughput_per_s": self.outcome.throughput(),
            "latency_us": kinds,
            "failures": tally.errors,
            "failure_latency_us": (!tally.failure_us.is_empty()).then(|| latency_json(&LatencySummary::new(&tally.failure_us))),
            "missing": tally.missing,
            "given_up": self.outcome.given_up,
            "slowest_client_share": self.outcome.slowest_client_share,
            "started_late": tally.late,
            "server_cpu_us_per_operation": (!servers.is_empty()).then(|| self.per_operation_us(user + system)),
            "server_instructions_per_operation": self.counted_per_operation(self.counters.instructions),
            "server_cycles_per_operation": self.counted_per_operation(self.counters.cycles),
            "servers": servers,
            "client_cores": self.client.cores,
            "client_threads": self.client.threads,
            "machine_wait_us": latency_json(&self.hiccups),
            "loads": self.loads.iter().map(load_json).collect::<Vec<_>>(),
            "samples": self.outcome.samples.iter().map(|sample| self.sample_json(sample)).collect::<Vec<_>>(),
        });
        if let Some(stages) = self.stages {
            json["stages"] = stages.stages.iter().map(stage_json).collect();
            json["highest_rate_kept_per_s"] = json!(stages.highest_per_s);
        }
        json
    }

    fn usage_json(&self, usage: &Usage) -> Value {
        json!({
            "pid": usage.pid,
            "user_us_per_operation": self.per_operation_us(usage.user),
            "system_us_per_operation": self.per_operation_us(usage.system),
            "resident_bytes": usage.resident_bytes,
            "resident_peak_bytes": usage.resident_peak_bytes,
        })
    }

    fn sample_json(&self, sample: &Sample) -> Value {
        let kinds = self.shares.iter().zip(&sample.latency).filter(|(_, latency)| latency.count > 0);
        let kinds: Map<String, Value> =
            kinds.map(|((kind, _), latency)| (kind.clone(), latency_json(latency))).collect();
        let server = |server: &crate::timeline::ServerSample| json!({"cpu_s": server.cpu.as_secs_f64(), "resident_bytes": server.resident_bytes});
        json!({
            "end_s": sample.end.as_secs_f64(),
            "length_s": sample.length.as_secs_f64(),
            "failures": sample.failures,
            "latency_us": kinds,
            "servers": sample.servers.iter().map(server).collect::<Vec<_>>(),
        })
    }
}

fn load_json(load: &Loaded) -> Value {
    json!({
        "table": load.name,
        "rows": load.latency.count,
        "elapsed_s": load.elapsed.as_secs_f64(),
        "throughput_per_s": load.throughput(),
        "latency_us": latency_json(&load.latency),
    })
}

fn stage_json(stage: &Stage) -> Value {
    json!({
        "rate_per_s": stage.rate_per_s,
        "throughput_per_s": stage.throughput_per_s,
        "latency_us": latency_json(&stage.latency),
        "failures": stage.failures,
        "is_cut": stage.is_cut,
        "is_kept": stage.is_kept,
    })
}

fn latency_json(latency: &LatencySummary) -> Value {
    let mut value = json!({"count": latency.count, "mean": latency.mean_us, "max": latency.max_us});
    for ((name, _), quantile_us) in QUANTILES.iter().zip(latency.quantiles_us) {
        value[name] = json!(quantile_us);
    }
    value
}
