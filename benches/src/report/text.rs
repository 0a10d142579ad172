//! The results as text, for people at a terminal.

use std::fmt::Write;
use std::time::Duration;

use super::{Loaded, Report};
use crate::args::Workload;
use crate::processes::{ClientUse, Usage};
use crate::stages::Stages;
use crate::summary::{LatencySummary, QUANTILES};
use crate::workload;

/// A shorter p99 of the machine's own waits is not worth a line, in microseconds.
const HICCUP_US_MIN: u64 = 1_000;

impl Report<'_> {
    /// Formats the results as text.
    pub fn table(&self) -> String {
        let mut out = self.stages.map(stage_lines).unwrap_or_default();
        for line in self.settings() {
            let _ = writeln!(out, "{line}");
        }
        for line in self.load_lines() {
            let _ = writeln!(out, "{line}");
        }
        let _ = write!(out, "\n{:<8}{:>12}{:>11}{:>10}", "latency", "operations", "per s", "mean ms");
        for (name, _) in QUANTILES {
            let _ = write!(out, "{name:>9}");
        }
        let _ = writeln!(out, "{:>9}", "max");
        for (kind, latency) in self.latencies() {
            self.latency_line(&mut out, kind, &latency);
        }
        if let Some(share) = self.outcome.slowest_client_share
            && matches!(self.args.workload, Workload::ConditionalContended | Workload::Transfers)
        {
            let (clients, percent) = (self.args.in_flight, 100.0 * share);
            let _ = writeln!(out, "the slowest of {clients} clients completed {percent:.0}% of an equal share");
        }
        if !self.usage.0.is_empty() {
            self.usage_lines(&mut out);
        }
        for (name, count) in [("instructions", self.counters.instructions), ("cycles", self.counters.cycles)] {
            if let Some(count) = self.counted_per_operation(count) {
                let _ = writeln!(out, "{name:<12}{count:>11.0} per operation, all servers");
            }
        }
        for line in self.warnings() {
            let _ = writeln!(out, "{line}");
        }
        out
    }

    /// What was run, in two lines.
    pub(super) fn settings(&self) -> [String; 2] {
        let args = self.args;
        let ticks = args.tick_us.map(|us| format!(" in ticks of {us} us")).unwrap_or_default();
        let pace = match args.rate {
            Some(rate) => format!("open loop at {rate}/s{ticks}, at most {} in flight", args.in_flight),
            None => format!("closed loop, {} in flight", args.in_flight),
        };
        let mix = workload::mix(&self.shares);
        let exponent = self.data.exponent.map(|exponent| format!(" {exponent}")).unwrap_or_default();
        let keys = self.data.keys.map(|keys| format!("{keys} keys, ")).unwrap_or_default();
        let values = self.data.value_bytes.map(|bytes| format!("values of {bytes} bytes; ")).unwrap_or_default();
        let distribution = self.data.distribution.to_lowercase();
        let noun = if args.connections == 1 { "connection" } else { "connections" };
        [
            format!("{mix}; {pace}; {} {noun} per server; {:?}", args.connections, args.consistency),
            format!("{keys}{distribution}{exponent}; {values}seed {}", args.seed),
        ]
    }

    /// How each table was filled.
    pub(super) fn load_lines(&self) -> Vec<String> {
        let line = |load: &Loaded| {
            let (rows, elapsed_s) = (load.latency.count, load.elapsed.as_secs_f64());
            format!("filled {}: {rows} rows in {elapsed_s:.1} s, {:.0} per s", load.name, load.throughput())
        };
        self.loads.iter().map(line).collect()
    }

    fn latency_line(&self, out: &mut String, kind: &str, latency: &LatencySummary) {
        let per_second = latency.count as f64 / self.outcome.elapsed.as_secs_f64().max(1e-9);
        // A long name has a line of its own.
        let name = if kind.len() < 8 { kind.to_owned() } else { format!("{kind}\n        ") };
        let _ = write!(out, "{name:<8}{:>12}{per_second:>11.0}{:>10.3}", latency.count, latency.mean_us / 1e3);
        for quantile_us in latency.quantiles_us {
            let _ = write!(out, "{:>9.3}", quantile_us as f64 / 1e3);
        }
        let _ = writeln!(out, "{:>9.3}", latency.max_us as f64 / 1e3);
    }

    fn usage_lines(&self, out: &mut String) {
        let _ = writeln!(
            out,
            "\n{:<12}{:>11}{:>11}{:>11}{:>8}{:>13}{:>10}",
            "server", "CPU us/op", "user us", "system us", "cores", "resident MiB", "peak MiB"
        );
        let line = |out: &mut String, name: &str, user: Duration, system: Duration, resident: u64, peak: u64| {
            let cores = (user + system).as_secs_f64() / self.outcome.elapsed.as_secs_f64().max(1e-9);
            let (user, system) = (self.per_operation_us(user), self.per_operation_us(system));
            let _ = writeln!(
                out,
                "{name:<12}{:>11.2}{user:>11.2}{system:>11.2}{cores:>8.2}{:>13}{:>10}",
                user + system,
                resident >> 20,
                peak >> 20
            );
        };
        for usage in &self.usage.0 {
            let name = format!("pid {}", usage.pid);
            line(out, &name, usage.user, usage.system, usage.resident_bytes, usage.resident_peak_bytes);
        }
        if self.usage.0.len() > 1 {
            let (user, system) = self.cpu();
            let sum = |bytes: fn(&Usage) -> u64| self.usage.0.iter().map(bytes).sum();
            line(out, "together", user, system, sum(|u| u.resident_bytes), sum(|u| u.resident_peak_bytes));
        }
    }

    /// What to know before the figures are believed, a line each.
    pub(super) fn warnings(&self) -> Vec<String> {
        let tally = &self.outcome.tally;
        let failed = tally.errors.iter().map(|(message, count)| format!("failed {count:>8}  {message}"));
        let slowness = (!tally.failure_us.is_empty()).then(|| {
            let [p50_ms, p99_ms] =
                [0.5, 0.99].map(|quantile| tally.failure_us.value_at_quantile(quantile) as f64 / 1e3);
            format!("failures took {p50_ms:.3} ms (p99 {p99_ms:.3} ms)")
        });
        let missing = (tally.missing > 0).then(|| format!("{} reads found less than was written", tally.missing));
        let given_up = self.outcome.given_up;
        let given_up =
            (given_up > 0).then(|| format!("{given_up} operations were not started: the servers were too far behind"));
        let late_percent = 100.0 * tally.late as f64 / self.operations().max(1) as f64;
        let late = (late_percent >= 1.0).then(|| {
            format!(
                "{late_percent:.0}% of the operations started late: --in-flight {} others were in flight, or the client \
                 lacked CPU time",
                self.args.in_flight
            )
        });
        let busy = (self.client.is_busy() || self.stages.is_some_and(Stages::may_be_limited_by_client)).then(|| {
            let ClientUse { cores, threads } = self.client;
            format!(
                "the client was busy ({cores:.2} cores with {threads} threads): these may be its limits and not those of the \
                 servers; it takes more --threads, and cores of its own"
            )
        });
        let [_, _, p99_us, ..] = self.hiccups.quantiles_us;
        let hiccups = (p99_us >= HICCUP_US_MIN).then(|| {
            let [p99_ms, longest_ms] = [p99_us, self.hiccups.max_us].map(|wait_us| wait_us as f64 / 1e3);
            format!(
                "this machine kept threads waiting: p99 {p99_ms:.1} ms, longest {longest_ms:.1} ms; the latencies contain this, \
                 whatever the servers do"
            )
        });
        failed.chain(slowness).chain(missing).chain(given_up).chain(late).chain(busy).chain(hiccups).collect()
    }
}

impl Stages {
    /// What the stages found out, in one sentence.
    pub fn conclusion(&self) -> String {
        let limit = format!("{} within {} ms, no failures", self.limit.name, self.limit.limit_ms);
        match self.highest_per_s {
            Some(rate) => format!("highest rate that was kept: {rate} per second ({limit})"),
            None => format!("no rate was kept ({limit}); what follows is the last stage"),
        }
    }
}

fn stage_lines(stages: &Stages) -> String {
    let name = format!("{} ms", stages.limit.name);
    let mut out = format!("{:>10}{:>12}{name:>12}{:>10}\n", "rate per s", "done per s", "failed");
    for stage in &stages.stages {
        let latency_ms = stages.limit.latency_ms(&stage.latency);
        let (rate, done) = (stage.rate_per_s, stage.throughput_per_s);
        let _ = writeln!(out, "{rate:>10}{done:>12.0}{latency_ms:>12.3}{:>10}  {}", stage.failures, stage.verdict());
    }
    out + &stages.conclusion() + "\n\n"
}
