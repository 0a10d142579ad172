//! The results of a load: as text, as JSON and as a page to look at.

mod json;
mod page;
mod text;

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};

use crate::args::BenchArgs;
use crate::counters::Counters;
use crate::outcome::PhaseResult;
use crate::processes::{ClientUse, Sample};
use crate::stages::Stages;
use crate::summary::LatencySummary;
use crate::workload::Data;

/// The results of a load.
#[derive(Clone)]
pub struct Report<'a> {
    /// The arguments of the run; in a run of stages, with the rate of the stage that is shown.
    pub args: &'a BenchArgs,
    /// The kinds of operations with their shares.
    pub shares: Vec<(String, u64)>,
    /// Size and distribution of the data.
    pub data: Data,
    /// Counts and latencies of the operations.
    pub outcome: &'a PhaseResult,
    /// How busy this program was.
    pub client: ClientUse,
    /// How long this machine kept a thread waiting.
    pub hiccups: LatencySummary,
    /// CPU time and memory of the servers.
    pub usage: &'a Sample,
    /// CPU instructions and cycles of the servers.
    pub counters: Counters,
    /// All stages, if there were several.
    pub stages: Option<&'a Stages>,
    /// How the tables were filled before.
    pub loads: &'a [Loaded],
}

/// How a table was filled.
#[derive(Clone, Debug)]
pub struct Loaded {
    name: String,
    elapsed: Duration,
    latency: LatencySummary,
}

impl Loaded {
    /// Sums up the phase that filled it.
    pub fn new(name: &str, outcome: &PhaseResult) -> Loaded {
        let latency = LatencySummary::new(&outcome.tally.together_us());
        Loaded { name: name.to_owned(), elapsed: outcome.elapsed, latency }
    }

    fn throughput(&self) -> f64 {
        self.latency.count as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

impl Report<'_> {
    /// Prints the results, and writes the files that the arguments name.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn publish(&self) -> Result<()> {
        crate::output::print(&self.table())?;
        if let Some(path) = &self.args.json {
            write(path, &(serde_json::to_string_pretty(&self.json())? + "\n"))?;
        }
        if let Some(path) = &self.args.report {
            write(path, &self.page(SystemTime::now()))?;
        }
        Ok(())
    }

    fn operations(&self) -> u64 {
        self.outcome.tally.successes() + self.outcome.tally.failures()
    }

    /// CPU time per operation in microseconds.
    fn per_operation_us(&self, time: Duration) -> f64 {
        time.as_micros() as f64 / self.operations().max(1) as f64
    }

    /// CPU instructions or cycles per operation.
    fn counted_per_operation(&self, count: Option<f64>) -> Option<f64> {
        count.map(|count| count / self.operations().max(1) as f64)
    }

    /// CPU time of all servers together, in user mode and in the kernel.
    fn cpu(&self) -> (Duration, Duration) {
        let usages = &self.usage.0;
        (usages.iter().map(|usage| usage.user).sum(), usages.iter().map(|usage| usage.system).sum())
    }

    /// The latencies of each kind of operation that there was.
    fn latencies(&self) -> Vec<(&str, LatencySummary)> {
        let kinds = self.shares.iter().zip(&self.outcome.tally.latency_us);
        let there = kinds.filter(|(_, latency_us)| !latency_us.is_empty());
        there.map(|((kind, _), latency_us)| (kind.as_str(), LatencySummary::new(latency_us))).collect()
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text).with_context(|| format!("{} cannot be written", path.display()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::outcome::Tally;
    use crate::processes::Usage;
    use crate::stages::Stage;
    use crate::timeline::Sample as Second;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: BenchArgs,
    }

    /// Shows `check` the report of a run of ten seconds, in which each of two servers used 30 ms of CPU time.
    pub fn with_report(arguments: &[&str], check: impl FnOnce(&Report<'_>)) {
        let args = Line::parse_from([&["bench", "--rate", "100"], arguments].concat()).args;
        let usage = |pid| Usage {
            pid,
            user: Duration::from_millis(10),
            system: Duration::from_millis(20),
            resident_bytes: 5 << 20,
            resident_peak_bytes: 6 << 20,
        };
        let usage = Sample(vec![usage(7), usage(8)]);
        let (mut tally, mut samples) = (Tally::new(2), Vec::new());
        for second in 1..=10 {
            let mut counted = Tally::new(2);
            (0..100).for_each(|_| counted.success(0, Duration::from_micros(500)));
            samples.push(Second::new(Duration::from_secs(second), Duration::from_secs(1), &counted, &usage.0));
            tally.add(&counted);
        }
        tally.late = 20;
        let outcome =
            PhaseResult { tally, elapsed: Duration::from_secs(10), given_up: 3, slowest_client_share: None, samples };
        let limit = args.stages.until;
        let client = ClientUse { cores: 0.95, threads: 1 };
        let stages = limit.map(|limit| Stages {
            limit,
            stages: vec![Stage::new(100, &outcome, client, &limit)],
            highest_per_s: None,
        });
        check(&Report {
            args: &args,
            shares: vec![("write".into(), 1), ("read".into(), 0)],
            data: Data { keys: Some(9), distribution: "Uniform", exponent: None, value_bytes: Some(200) },
            outcome: &outcome,
            client,
            hiccups: LatencySummary {
                quantiles_us: [50, 90, 2_500, 7_000, 7_000],
                max_us: 7_500,
                ..LatencySummary::default()
            },
            usage: &usage,
            counters: Counters { instructions: Some(50_000.0), cycles: None },
            stages: stages.as_ref(),
            loads: &[Loaded::new("points", &outcome)],
        });
    }

    #[test]
    fn cpu_time_is_told_per_operation() {
        with_report(&[], |report| {
            let json = report.json();
            assert_eq!(json["server_instructions_per_operation"], 50.0);
            assert!(json["server_cycles_per_operation"].is_null());
            assert_eq!(json["server_cpu_us_per_operation"], 60.0);
            assert_eq!(json["latency_us"]["write"]["p99.9"], 500);
            assert_eq!(json["throughput_per_s"], 100.0);
            assert_eq!(json["machine_wait_us"]["p99"], 2_500);
            assert_eq!(
                (&json["loads"][0]["table"], &json["loads"][0]["throughput_per_s"]),
                (&"points".into(), &100.0.into())
            );
            let table = report.table();
            for part in [
                "open loop at 100/s",
                "pid 7",
                "together          60.00",
                "3 operations were not started",
                "points: 1000 rows in 10.0 s",
                "kept threads waiting: p99 2.5 ms, longest 7.5 ms",
            ] {
                assert!(table.contains(part), "{part} is not in\n{table}");
            }
        });
    }

    #[test]
    fn every_second_and_every_stage_is_told() {
        with_report(&["--until", "p99=2"], |report| {
            let json = report.json();
            let samples = json["samples"].as_array().unwrap();
            assert_eq!((samples.len(), &samples[9]["end_s"]), (10, &10.0.into()));
            assert_eq!(samples[0]["latency_us"]["write"]["count"], 100);
            assert_eq!(samples[0]["servers"][0]["cpu_s"], 0.03);
            assert_eq!(json["stages"][0]["is_kept"], false);
            assert!(json["highest_rate_kept_per_s"].is_null());
            assert!(report.table().contains("no rate was kept"), "{}", report.table());
        });
    }
}
