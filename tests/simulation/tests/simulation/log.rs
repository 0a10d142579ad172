//! Runs some seeds of the log's simulation: no violations, enough operations, and equal traces.
#![allow(clippy::unwrap_used)]

use starling_simulation::log::LogWorld;
use starling_simulation::{Report, RunOptions};

const SECONDS: u64 = 40;

fn run(seed: u64) -> Report {
    LogWorld::new(seed, &RunOptions::default()).run(SECONDS)
}

#[test]
fn seeds_are_clean_and_busy() {
    let (mut operations, mut acknowledged, mut faults) = (0, 0, 0);
    for seed in 1_000_000..1_000_200 {
        let report = run(seed);
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        assert!(report.operations > 0, "seed {seed}: {report:?}");
        operations += report.operations;
        acknowledged += report.acknowledged;
        faults += report.faults;
    }
    // A log that accepts nothing violates nothing, so there must be many successful changes. Their number is checked
    // and not their share, as refused requests are soon retried.
    assert!(operations >= 200 * 50, "{operations} operations");
    assert!(acknowledged >= 200 * 40, "{acknowledged} of {operations} were acknowledged");
    assert!(faults >= 200 * 15, "{faults} faults");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..40 {
        assert_eq!(run(seed), run(seed));
    }
    assert_ne!(run(1).trace, run(2).trace);
}

/// Like the test of the scenario with data.
#[test]
fn traces_have_text_and_faults_can_be_skipped() {
    let told = LogWorld::new(7, &RunOptions { with_lines: true, ..RunOptions::default() }).run(SECONDS);
    assert_eq!(told.trace, run(7).trace, "telling changes nothing");
    assert!(told.lines.iter().any(|line| line.contains("fault 1: ")), "{} lines", told.lines.len());
    let (skipped_faults, skipped_operations) = ((1..100_000).collect(), (1..100_000).collect());
    let options = RunOptions { with_lines: true, skipped_faults, skipped_operations, ..RunOptions::default() };
    let without = LogWorld::new(7, &options).run(SECONDS);
    assert_eq!(without.violations, [] as [String; 0]);
    assert!(!without.lines.iter().any(|line| line.contains("fault ") || line.contains("ALTER ")));
}
