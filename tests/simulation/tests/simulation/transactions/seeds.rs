//! Runs some seeds of the scenario `transactions`. `make soak` runs 5,000.

use starling_simulation::transactions::Totals;
use starling_simulation::{Report, RunOptions, World};

const SECONDS: u64 = 15;

fn run(seed: u64, is_calm: bool) -> Report {
    let report = World::with_transactions(seed, RunOptions { is_calm, ..RunOptions::default() }).run(SECONDS);
    assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    report
}

/// A cluster that refuses everything violates nothing, so every kind of outcome must be frequent.
#[test]
fn seeds_are_clean_and_busy() {
    const SEEDS: u64 = 100;
    let reports: Vec<Report> = (1_000_000..1_000_000 + SEEDS).map(|seed| run(seed, false)).collect();
    let each =
        |of: fn(Totals) -> u64| reports.iter().map(|report| of(report.transactions.unwrap())).sum::<u64>() / SEEDS;
    let least: [(&str, u64, u64); 9] = [
        ("conditional writes", each(|totals| totals.conditional_writes), 300),
        ("applied writes", each(|totals| totals.applied), 150),
        ("false conditions", each(|totals| totals.conditional_writes - totals.applied), 50),
        ("unknown outcomes", each(|totals| totals.unknown), 10),
        ("serial reads", each(|totals| totals.serial_reads), 50),
        ("counter updates", each(|totals| totals.counter_updates), 30),
        ("batches", each(|totals| totals.batches), 15),
        ("retries", each(|totals| totals.retries), 30),
        ("refusals before an upgrade", each(|totals| totals.refused_before_upgrade), 5),
    ];
    for (what, found, least) in least {
        println!("{found} {what} per seed");
        assert!(found >= least, "{found} {what} per seed");
    }
}

/// Clients contend in these runs. The runs last until the companion tables are empty.
#[test]
fn without_faults_no_statement_fails_and_the_paxos_state_goes_away() {
    for seed in 0..4 {
        let report = run(seed, true);
        assert_eq!((report.faults, report.acknowledged), (0, report.operations), "seed {seed}");
        assert!(report.simulated_us > 600_000_000, "outcomes of request ids are kept for ten minutes");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..8 {
        assert_eq!(run(seed, false), run(seed, false));
    }
}
