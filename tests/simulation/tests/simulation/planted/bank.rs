//! Seeds of the scenario `mixed` find the planted bugs of transactions. `transactions::locks` has scenarios for the other ones.

use starling_planted::Flaw;
use starling_simulation::{RunOptions, World};

const SEEDS: u64 = 300;

fn violations(flaw: Option<Flaw>, seed: u64) -> Vec<String> {
    Flaw::plant(flaw);
    World::mixed(seed, RunOptions { has_only_bank: true, ..RunOptions::default() }).run(20).violations
}

fn check(flaw: Flaw) {
    let find = |seed| violations(Some(flaw), seed).into_iter().find(|violation| violation.contains("the bank"));
    let (seed, _) = crate::recorded_seeds::search(&format!("{flaw:?}"), SEEDS, find);
    assert_eq!(violations(None, seed), [""; 0]);
}

#[test]
fn a_lock_that_counts_as_no_write_is_found() {
    check(Flaw::LockIsNoWrite);
}

#[test]
fn a_read_only_transaction_that_reads_once_is_found() {
    check(Flaw::ReadOnlyReadsOnce);
}

#[test]
fn a_restore_that_ignores_locks_is_found() {
    check(Flaw::RestoreIgnoresLocks);
}
