//! Runs some seeds of the scenario `indexes`. `make soak` runs 3,000.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use starling_simulation::indexes::Totals;
use starling_simulation::{Report, RunOptions, World};

const SECONDS: u64 = 15;

fn run(seed: u64, is_calm: bool) -> Report {
    let report = World::with_indexes(seed, RunOptions { is_calm, ..RunOptions::default() }).run(SECONDS);
    assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    report
}

/// A cluster that refuses everything violates nothing, and neither does a model that is in doubt about every row.
#[test]
fn seeds_are_clean_and_busy() {
    const SEEDS: u64 = 30;
    let reports: Vec<Report> = (1_000_000..1_000_000 + SEEDS).map(|seed| run(seed, false)).collect();
    let sum = |of: fn(Totals) -> u64| reports.iter().map(|report| of(report.indexes.unwrap())).sum::<u64>();
    let least: [(&str, u64, u64); 8] = [
        ("queries", sum(|totals| totals.queries), 50 * SEEDS),
        ("queries with one valid result", sum(|totals| totals.exact_queries), 30 * SEEDS),
        ("vector searches", sum(|totals| totals.vector_searches), 8 * SEEDS),
        ("lookups in index entries", sum(|totals| totals.lookups), 300 * SEEDS),
        ("rows", sum(|totals| totals.rows), 100 * SEEDS),
        ("writes that a replica missed", sum(|totals| totals.missed_writes), 30 * SEEDS),
        ("created or dropped indexes", sum(|totals| totals.index_changes), 2 * SEEDS),
        ("truncations", sum(|totals| totals.truncations), 1),
    ];
    for (what, found, least) in least {
        println!("{found} {what} in {SEEDS} seeds");
        assert!(found >= least, "{found} {what} in {SEEDS} seeds");
    }
}

#[test]
fn without_faults_no_statement_fails() {
    for seed in 0..4 {
        let report = run(seed, true);
        assert_eq!((report.faults, report.acknowledged), (0, report.operations), "seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..4 {
        assert_eq!(run(seed, false), run(seed, false));
    }
}
