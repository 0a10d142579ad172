//! `starling bench compare`: which figures of two loads differ by more than the runs scatter.

mod results;
mod statistics;

use std::fmt::Write;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;

use results::Results;
use statistics::Estimate;

/// Arguments of `starling bench compare`.
#[derive(Args, Clone, Debug)]
pub struct CompareArgs {
    /// A file that `starling bench --json` wrote, or several runs of the same load: `A1.json,A2.json,A3.json`.
    #[arg(value_name = "BEFORE.json", num_args = 1, value_delimiter = ',', required = true)]
    before: Vec<PathBuf>,
    /// What to compare with it, likewise.
    #[arg(value_name = "AFTER.json", num_args = 1, value_delimiter = ',', required = true)]
    after: Vec<PathBuf>,
}

impl CompareArgs {
    /// Each side is a file, or several with commas between them.
    pub fn between(before: &str, after: &str) -> Self {
        let [before, after] = [before, after].map(|files| files.split(',').map(PathBuf::from).collect());
        CompareArgs { before, after }
    }
}

/// Prints the comparison.
///
/// # Errors
/// A file cannot be read, or does not tell how its run scatters.
pub fn run(args: &CompareArgs) -> Result<()> {
    let read = |paths: &[PathBuf]| paths.iter().map(|path| Results::read(path)).collect::<Result<Vec<_>>>();
    crate::output::print(&compare(&read(&args.before)?, &read(&args.after)?)?)
}

fn compare(before: &[Results], after: &[Results]) -> Result<String> {
    let (estimates_before, estimates_after) = (estimates(before)?, estimates(after)?);
    let mut out = warnings(before, after);
    let _ = writeln!(out, "{:<28}{:>12}{:>12}{:>10}{:>10}", "", "before", "after", "change", "scatter");
    let mut differences = 0;
    for (name, one) in &estimates_before {
        let Some((_, two)) = estimates_after.iter().find(|(other, _)| other == name) else { continue };
        let (change, scatter) = (two.value - one.value, one.scatter(two));
        let verdict = if change.abs() <= scatter {
            ""
        } else if change > 0.0 {
            "  higher"
        } else {
            "  lower"
        };
        differences += u32::from(!verdict.is_empty());
        let percent =
            |part: f64| if one.value == 0.0 { "-".to_owned() } else { format!("{:.1}%", 100.0 * part / one.value) };
        let change = if change > 0.0 { format!("+{}", percent(change)) } else { percent(change) };
        let scatter = format!("{}{}", '\u{b1}', percent(scatter));
        let _ = writeln!(
            out,
            "{name:<28}{:>12}{:>12}{change:>10}{scatter:>10}{verdict}",
            shown(one.value),
            shown(two.value)
        );
    }
    if differences == 0 {
        out.push_str("no difference beyond the scatter\n");
    }
    if before.len().min(after.len()) == 1 {
        out.push_str(
            "The scatter is that within a run. Runs can differ by more: to be sure of a small difference, give several of each.\n",
        );
    }
    Ok(out)
}

/// Every figure with its scatter: between the runs if there are several, else within the run.
fn estimates(runs: &[Results]) -> Result<Vec<(String, Estimate)>> {
    let figures: Vec<_> = runs.iter().map(Results::figures).collect();
    let mut estimates = Vec::new();
    for figure in figures.first().into_iter().flatten() {
        let estimate = if runs.len() > 1 {
            let same = figures.iter().flatten().filter(|other| other.name == figure.name);
            Estimate::of_runs(&same.map(|other| other.value).collect::<Vec<_>>())
        } else {
            Estimate::of_one_run(figure.value, &figure.seconds)
        };
        estimates.extend(estimate.map(|estimate| (figure.name.clone(), estimate)));
    }
    match runs {
        [run] if !run.has_samples() => bail!(
            "a file of an older version does not tell how its run scatters: give several runs of that load, separated by \
             commas, or measure again"
        ),
        _ if estimates.is_empty() => bail!("a run of less than 10 seconds does not tell how it scatters"),
        _ => Ok(estimates),
    }
}

/// What makes the comparison one of something else than the servers.
fn warnings(before: &[Results], after: &[Results]) -> String {
    let mut out = String::new();
    if let [first, ..] = before {
        let mut different: Vec<String> =
            before.iter().chain(after).flat_map(|other| first.different_settings(other)).collect();
        different.dedup();
        for setting in different {
            let _ = writeln!(out, "the runs differ in {setting}");
        }
    }
    for (name, runs) in [("before", before), ("after", after)] {
        let failures: u64 = runs.iter().map(Results::failures).sum();
        if failures > 0 {
            let _ = writeln!(out, "{name}: {failures} operations failed, were not started or found too little");
        }
    }
    out
}

/// With about four digits.
fn shown(value: f64) -> String {
    let digits = if value >= 1_000.0 {
        0
    } else if value >= 10.0 {
        2
    } else {
        3
    };
    format!("{value:.digits$}")
}

#[cfg(test)]
mod tests;
