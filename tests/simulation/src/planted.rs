//! Plants every bug in turn and prints after how many seeds it is found.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_planted::{Bug, Scenario};
use starling_simulation::{Focus, Report, RunOptions};

use crate::arguments::{Arguments, scenario_of, why_left_out};

/// Number of seeds without faults; no bug may show in them.
const CALM_SEEDS: u64 = 20;

/// Prints a line for each bug. Fails if a bug is not found, or shows without any fault. A panic does not count as
/// finding a bug, unless the bug is an overflow.
pub fn find_all(arguments: &Arguments) -> ExitCode {
    let seeds = arguments.many_seeds();
    let (mut planted, mut missed, mut early) = (0, 0, 0);
    for &bug in Bug::ALL.iter().filter(|bug| !bug.is_scripted()) {
        if let Some(why) = why_left_out(bug) {
            line!("{}: left out: {why}", bug.name());
            continue;
        }
        planted += 1;
        let first = first_failure(arguments, bug, false, seeds.start, seeds.end);
        let count = seeds.end - seeds.start;
        match &first {
            Some(report) => line!("{}: found after {} seeds", bug.name(), report.seed - seeds.start + 1),
            None => line!("{}: NOT FOUND in {count} seeds", bug.name()),
        }
        missed += u64::from(first.is_none());
        if bug.scenario() == Scenario::Mixed {
            continue;
        }
        if let Some(report) = first_failure(arguments, bug, true, seeds.start, seeds.start + CALM_SEEDS) {
            line!("{}: SHOWS WITHOUT FAULTS at seed {}", bug.name(), report.seed);
            early += 1;
        }
    }
    line!("planted: {planted}, not found: {missed}, without faults: {early}");
    if missed + early == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The report of the first seed in which a planted bug is found or, in a run without faults, does harm.
fn first_failure(arguments: &Arguments, bug: Bug, is_calm: bool, from: u64, to: u64) -> Option<Report> {
    let failures = Mutex::new(Vec::new());
    let (next, found) = (AtomicU64::new(from), AtomicU64::new(u64::MAX));
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads.max(1) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= to || seed > found.load(Ordering::Relaxed) {
                        return;
                    }
                    let focus = Focus::of(bug).filter(|_| !is_calm);
                    let options = RunOptions { plant: Some(bug), focus, is_calm, ..RunOptions::to_search(bug) };
                    let report = arguments.run(scenario_of(bug.scenario()), seed, options);
                    let has_failed = if is_calm { !report.is_harmless() } else { report.has_found(bug) };
                    if has_failed {
                        found.fetch_min(seed, Ordering::Relaxed);
                        failures.lock().push(report);
                    }
                }
            });
        }
    });
    failures.into_inner().into_iter().min_by_key(|report| report.seed)
}
