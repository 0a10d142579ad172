//! Runs some seeds of the scenario `transactions`. `make soak` runs 5,000.

use starling_simulation::{Report, RunOptions, World};

use crate::coverage::{Goal, run_until_covered};
use crate::seed_count;

const SECONDS: u64 = 15;

fn run(seed: u64, is_calm: bool) -> Report {
    let report = World::with_transactions(seed, RunOptions { is_calm, ..RunOptions::default() }).run(SECONDS);
    assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    report
}

#[test]
fn seeds_are_clean_and_busy() {
    let goals: &[Goal] = &[
        ("conditional writes", |report| report.transactions.unwrap().conditional_writes, 300.0),
        ("applied writes", |report| report.transactions.unwrap().applied, 150.0),
        (
            "false conditions",
            |report| report.transactions.unwrap().conditional_writes - report.transactions.unwrap().applied,
            50.0,
        ),
        ("unknown outcomes", |report| report.transactions.unwrap().unknown, 10.0),
        ("serial reads", |report| report.transactions.unwrap().serial_reads, 50.0),
        ("counter updates", |report| report.transactions.unwrap().counter_updates, 30.0),
        ("batches", |report| report.transactions.unwrap().batches, 15.0),
        ("retries", |report| report.transactions.unwrap().retries, 30.0),
        ("refusals before an upgrade", |report| report.transactions.unwrap().refused_before_upgrade, 5.0),
    ];
    run_until_covered(seed_count(40, 100), goals, |seed| run(seed, false));
}

/// Clients contend in these runs. The runs last until the companion tables are empty.
#[test]
fn without_faults_no_statement_fails_and_the_paxos_state_goes_away() {
    for seed in 0..seed_count(2, 4) {
        let report = run(seed, true);
        assert_eq!((report.faults, report.acknowledged), (0, report.operations), "seed {seed}");
        assert!(report.simulated_us > 600_000_000, "outcomes of request ids are kept for ten minutes");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..seed_count(4, 8) {
        assert_eq!(run(seed, false), run(seed, false));
    }
}
