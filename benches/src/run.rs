//! One run from its arguments to its results: fills the tables, warms up, measures, in one stage or in several.

use std::sync::Arc;

use anyhow::{Context, Result, bail};

use crate::args::{BenchArgs, Workload as Kind};
use crate::connection;
use crate::counters::{Counters, PerfStat};
use crate::drive::{self, Phase, Source};
use crate::hiccups::HiccupMeter;
use crate::outcome::PhaseResult;
use crate::processes::{ClientUse, Processes, Sample};
use crate::report::{Loaded, Report};
use crate::stages::{Search, Stage, Stages};
use crate::summary::LatencySummary;
use crate::workload::Workload;
use crate::workload::conditional::{Conditional, NOT_APPLIED};
use crate::workload::increments::Increments;
use crate::workload::own::{self, Own, shapes};
use crate::workload::points::Points;
use crate::workload::time_series::TimeSeries;
use crate::workload::transfers::Transfers;
use crate::workload::ycsb::{self, Ycsb};

/// Runs the load that the arguments describe, and reports its results.
///
/// # Errors
/// The servers cannot be reached, the schema cannot be made, the data cannot be loaded, a conditional update is not
/// applied, or a file cannot be written.
pub async fn run(args: BenchArgs) -> Result<()> {
    let file = args.workload_file.as_deref().map(own::File::read).transpose()?;
    let session = connection::connect(&args).await?;
    if let Some(file) = file {
        return run_workload(&args, Own::open(session, &file).await?).await;
    }
    if let Some(text) = shapes::text(args.workload) {
        let file = shapes::parse(text, args.shape_partitions)?;
        // The keyspace gets the requested replication here, so the file's CREATE KEYSPACE IF NOT EXISTS does nothing.
        connection::create_tables(&session, args.replication_factor, &[]).await?;
        return run_workload(&args, Own::open(session, &file).await?).await;
    }
    if let Some(definition) = ycsb::definition(args.workload) {
        return run_workload(&args, Ycsb::open(session, &args, definition).await?).await;
    }
    match args.workload {
        Kind::TimeSeries => run_workload(&args, TimeSeries::open(session, &args).await?).await,
        Kind::Conditional | Kind::ConditionalContended => {
            run_workload(&args, Conditional::open(session, &args).await?).await
        }
        Kind::Transfers => run_workload(&args, Transfers::open(session, &args).await?).await,
        Kind::Counter => run_workload(&args, Increments::open(session, &args).await?).await,
        _ => run_workload(&args, Points::open(session, &args).await?).await,
    }
}

async fn run_workload<W: Workload>(args: &BenchArgs, workload: W) -> Result<()> {
    let run = Run { workload: Arc::new(workload), processes: Processes::new(&args.server_pid)? };
    let loads = if args.skip_load { Vec::new() } else { run.fill(args).await? };
    let (rate, measured, stages) = run.all_stages(args).await?;
    let args = &BenchArgs { rate, ..args.clone() };
    let report = Report {
        args,
        shares: run.workload.shares(),
        data: run.workload.data(),
        outcome: &measured.outcome,
        client: measured.client,
        hiccups: measured.hiccups,
        usage: &measured.usage,
        counters: measured.counters,
        stages: stages.as_ref(),
        loads: &loads,
    };
    report.publish()?;
    if args.drop_keyspace {
        connection::drop_keyspace(run.workload.session()).await?;
    }
    Ok(())
}

struct Run<W> {
    workload: Arc<W>,
    processes: Processes,
}

/// The results of one measurement.
struct Measured {
    outcome: PhaseResult,
    client: ClientUse,
    hiccups: LatencySummary,
    usage: Sample,
    counters: Counters,
}

impl<W: Workload> Run<W> {
    async fn fill(&self, args: &BenchArgs) -> Result<Vec<Loaded>> {
        let mut loads = Vec::new();
        for (number, table) in self.workload.tables().iter().enumerate() {
            let phase = Phase::loading(args, table.rows);
            let outcome = self.drive(Source::Table(number), &phase, "load").await?;
            outcome.require_success().with_context(|| format!("table {} is not loaded", table.name))?;
            loads.push(Loaded::new(&table.name, &outcome));
        }
        Ok(loads)
    }

    async fn drive(&self, source: Source, phase: &Phase, name: &'static str) -> Result<PhaseResult> {
        let outcome = drive::run(&self.workload, source, phase, &self.processes, name).await?;
        if let Some(count) = outcome.tally.errors.get(NOT_APPLIED) {
            bail!("{count} operations failed: {NOT_APPLIED}. With --skip-load, the rows may be missing");
        }
        Ok(outcome)
    }

    /// Warms up and measures, once.
    async fn measure(&self, args: &BenchArgs) -> Result<Measured> {
        if let Some(phase) = Phase::warming(args) {
            self.drive(Source::Mix { seed: !args.seed }, &phase, "warm").await?;
        }
        // `perf stat` needs a duration, which is unknown if a number of operations is measured, or a file ends the run.
        let counted = if args.operations.is_none() && args.stop_file.is_none() { &args.server_pid[..] } else { &[] };
        let perf_stat = PerfStat::start(counted, args.duration);
        let client = Processes::new(&[std::process::id()])?;
        let (before, client_before) = (self.processes.sample()?, client.sample()?);
        let hiccups = HiccupMeter::start()?;
        let outcome = self.drive(Source::Mix { seed: args.seed }, &Phase::measured(args), "run").await?;
        let usage = self.processes.sample()?.since(&before);
        let client = ClientUse::new(&client.sample()?.since(&client_before), outcome.elapsed, args.threads());
        Ok(Measured { outcome, client, hiccups: hiccups.finish(), usage, counters: perf_stat.finish() })
    }

    /// Measures as the arguments say. The results are those of the highest rate that was kept, or of the last stage if
    /// none was.
    async fn all_stages(&self, args: &BenchArgs) -> Result<(Option<u64>, Measured, Option<Stages>)> {
        let (Some(limit), Some(first)) = (args.stages.until, args.rate) else {
            return Ok((args.rate, self.measure(args).await?, None));
        };
        let mut search = Search::new(first, args.stages.raise);
        let (mut stages, mut shown) = (Vec::new(), None);
        while let Some(rate) = search.next() {
            let measured = self.measure(&BenchArgs { rate: Some(rate), ..args.clone() }).await?;
            let stage = Stage::new(rate, &measured.outcome, measured.client, &limit);
            search.record(rate, stage.is_kept);
            if stage.is_kept || search.highest().is_none() {
                shown = Some((rate, measured));
            }
            stages.push(stage);
        }
        let (rate, measured) = shown.context("no stage has run")?;
        Ok((Some(rate), measured, Some(Stages { limit, stages, highest_per_s: search.highest() })))
    }
}
