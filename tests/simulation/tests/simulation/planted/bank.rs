//! Seeds of the scenario `mixed` find the planted bugs of transactions. `transactions::locks` has scenarios for the other ones.

use starling_planted::Flaw;
use starling_simulation::{RunOptions, World};

const SEEDS: u64 = 300;

fn violations(flaw: Option<Flaw>, seed: u64) -> Vec<String> {
    Flaw::plant(flaw);
    World::mixed(seed, RunOptions { has_only_bank: true, ..RunOptions::default() }).run(20).violations
}

/// The search begins with a seed that has found the bug before.
fn check(flaw: Flaw, first_seed: u64) {
    let finds = |seed: &u64| violations(Some(flaw), *seed).iter().any(|violation| violation.contains("the bank"));
    let seed = (first_seed..first_seed + SEEDS).find(finds).expect("no seed finds the bug");
    println!("{flaw:?}: found in seed {seed}");
    assert_eq!(violations(None, seed), [""; 0]);
}

#[test]
fn a_lock_that_counts_as_no_write_is_found() {
    check(Flaw::LockIsNoWrite, 18);
}

#[test]
fn a_read_only_transaction_that_reads_once_is_found() {
    check(Flaw::ReadOnlyReadsOnce, 0);
}

#[test]
fn a_restore_that_ignores_locks_is_found() {
    check(Flaw::RestoreIgnoresLocks, 10);
}
