//! Seeds of the scenario `mixed` find the planted bugs of time windows and expiry.

use starling_planted::Flaw;
use starling_simulation::{RunOptions, World};

/// The rarest bug shows in about one of 200 seeds.
const SEEDS: u64 = 1_500;

fn violations(flaw: Option<Flaw>, seed: u64) -> Vec<String> {
    Flaw::plant(flaw);
    World::mixed(seed, RunOptions { has_only_readings: true, ..RunOptions::default() }).run(30).violations
}

/// The search begins with a seed that has found the bug before.
fn check(flaw: Flaw, first_seed: u64) {
    let finds =
        |seed: &u64| violations(Some(flaw), *seed).iter().any(|violation| violation.contains("sim.readings has"));
    let seed = (first_seed..first_seed + SEEDS).find(finds).expect("no seed finds the bug");
    println!("{flaw:?}: found in seed {seed}");
    assert_eq!(violations(None, seed), [""; 0]);
}

#[test]
fn a_cell_that_goes_before_all_replicas_have_it_is_found() {
    check(Flaw::ExpiryIgnoresHorizon, 2);
}

#[test]
fn a_window_that_goes_before_all_replicas_have_it_is_found() {
    check(Flaw::WindowIgnoresHorizon, 172);
}

#[test]
fn a_window_that_takes_its_survivors_along_is_found() {
    check(Flaw::WindowDropsSurvivors, 1);
}

#[test]
fn a_window_that_hides_older_rows_is_found() {
    check(Flaw::WindowHidesOlderRows, 0);
}
