//! A node joins, and its machine, that of a source or that of a proposer crashes at any step of that: the join goes on or is
//! undone, and nothing is lost.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use starling_simulation::{Report, Role, RunOptions, Strike, World};

const SECONDS: u64 = 20;

fn run(seed: u64, role: Role, step: u64, replicas: usize) -> Report {
    let strike = Some(Strike { role, step });
    World::new(seed, RunOptions { is_calm: true, strike, replicas: Some(replicas), ..RunOptions::default() })
        .run(SECONDS)
}

/// Strikes at each step of some joins; in the short form at some steps of one.
fn strike_each(role: Role, replicas: usize) {
    let is_full = std::env::var_os("STARLING_FULL_TESTS").is_some();
    let (seeds, between) = if is_full { (3, 1) } else { (1, 7) };
    let mut struck = 0;
    for seed in 0..seeds {
        for step in (0..).step_by(between) {
            let report = run(seed, role, step, replicas);
            assert!(report.violations.is_empty(), "seed {seed}, {role:?} at step {step}: {:?}", report.violations);
            if report.steps <= step {
                break;
            }
            struck += 1;
        }
    }
    println!("{role:?}: {struck} crashes");
    assert!(struck > 3, "{struck} steps");
}

#[test]
fn a_joiner_crashes_at_any_step() {
    strike_each(Role::Joiner, 3);
}

/// Requests at any level would need the joining node, if it counted before it is a replica.
#[test]
fn a_joiner_that_crashes_fails_no_request_with_one_or_two_replicas() {
    strike_each(Role::Joiner, 1);
    strike_each(Role::Joiner, 2);
}

#[test]
fn a_source_crashes_at_any_step() {
    strike_each(Role::Source, 3);
}

#[test]
fn a_proposer_crashes_at_any_step() {
    strike_each(Role::Proposer, 3);
}
