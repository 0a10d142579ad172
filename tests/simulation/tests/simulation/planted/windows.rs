//! Seeds of the scenario `mixed` find the planted bugs of time windows and expiry.

use starling_planted::Flaw;
use starling_simulation::{RunOptions, World};

/// The rarest bug shows in about one of 200 seeds.
const SEEDS: u64 = 1_500;

fn violations(flaw: Option<Flaw>, seed: u64) -> Vec<String> {
    Flaw::plant(flaw);
    World::mixed(seed, RunOptions { has_only_readings: true, ..RunOptions::default() }).run(30).violations
}

fn check(flaw: Flaw) {
    let find = |seed| violations(Some(flaw), seed).into_iter().find(|violation| violation.contains("sim.readings has"));
    let (seed, _) = crate::recorded_seeds::search(&format!("{flaw:?}"), SEEDS, find);
    assert_eq!(violations(None, seed), [""; 0]);
}

#[test]
fn a_cell_that_goes_before_all_replicas_have_it_is_found() {
    check(Flaw::ExpiryIgnoresHorizon);
}

#[test]
fn a_window_that_goes_before_all_replicas_have_it_is_found() {
    check(Flaw::WindowIgnoresHorizon);
}

#[test]
fn a_window_that_takes_its_survivors_along_is_found() {
    check(Flaw::WindowDropsSurvivors);
}

#[test]
fn a_window_that_hides_older_rows_is_found() {
    check(Flaw::WindowHidesOlderRows);
}
