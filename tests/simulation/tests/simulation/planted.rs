//! Every planted bug is found within a number of seeds, and causes no violation without faults. Needs a build that can
//! plant bugs: `cargo test --release -p starling-simulation --features planted --test planted`.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::sync::atomic::{AtomicU64, Ordering};

use starling_planted::{Bug, CAN_BE_PLANTED, Needs, Scenario};
use starling_simulation::log::LogWorld;
use starling_simulation::{Report, RunOptions, World};

/// Maximum number of seeds per bug; `starling-simulation --planted` tries 10,000.
const SEEDS: u64 = 3_000;

/// Seeds that show bugs which few seeds show: each is tried first, so that the search is short. As soon as seeds mean
/// something else, the search goes on as for the others and prints what it finds.
const KNOWN_SEEDS: &[(Bug, u64)] = &[
    (Bug::ForgetPromise, 378),
    (Bug::AcceptLowerBallot, 24),
    (Bug::ForgetfulDecides, 16),
    (Bug::JoinNeverExpires, 579),
    (Bug::TableWhileJoining, 25),
    (Bug::WipedNodeLetIn, 20),
    (Bug::IgnoreFullDisk, 11),
    (Bug::DamagedIsAbsent, 72),
    (Bug::CountTwice, 11),
    (Bug::ForgetMarksAtStart, 83),
    (Bug::ClearMarksTooEarly, 371),
    (Bug::ForgetChangedKeys, 61),
    (Bug::TakeChangesAsKnown, 61),
    (Bug::CopyFirstPartOnly, 12),
    (Bug::SnapshotWithoutLog, 14),
    (Bug::SyncFormerOwners, 13),
    (Bug::LostTailCounts, 445),
    (Bug::AnswerBeforeRepair, 22),
    (Bug::RepairWithOlderData, 12),
    (Bug::RepairWithoutDeletions, 31),
    (Bug::SkipWhatIsRepaired, 445),
    (Bug::IgnoreShortReads, 239),
    (Bug::TruncateOfSome, 224),
    (Bug::QuorumOfNewOnly, 29),
    (Bug::LateWriteAfterTruncate, 37),
];

fn run(seed: u64, bug: Bug, is_calm: bool) -> Report {
    let options = RunOptions { plant: Some(bug), is_calm, ..RunOptions::default() };
    match bug.scenario() {
        Scenario::Data => World::new(seed, options).run(100),
        Scenario::Log => LogWorld::new(seed, &options).run(40),
    }
}

/// A seed in which a bug is found, searched with two threads. `None`: it was not found.
fn find(bug: Bug) -> Option<u64> {
    let known = KNOWN_SEEDS.iter().find(|(known, _)| *known == bug).map(|(_, seed)| *seed);
    if let Some(seed) = known.filter(|&seed| !run(seed, bug, false).violations.is_empty()) {
        return Some(seed);
    }
    let (next, found) = (AtomicU64::new(0), AtomicU64::new(SEEDS));
    let search = || {
        while found.load(Ordering::Relaxed) == SEEDS {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= SEEDS {
                return;
            }
            if !run(seed, bug, false).violations.is_empty() {
                found.fetch_min(seed, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(search);
        search();
    });
    Some(found.into_inner()).filter(|&seed| seed < SEEDS)
}

fn check(scenario: Scenario) {
    const { assert!(CAN_BE_PLANTED) };
    for &bug in Bug::ALL.iter().filter(|bug| bug.scenario() == scenario) {
        let found = find(bug);
        println!("{}: found in seed {found:?}", bug.name());
        assert!(found.is_some(), "{} was not found in {SEEDS} seeds", bug.name());
        for seed in 0..3 {
            let report = run(seed, bug, true);
            assert!(report.violations.is_empty(), "{}, seed {seed}: {:?}", bug.name(), report.violations);
        }
    }
}

#[test]
fn bugs_in_data_are_found() {
    check(Scenario::Data);
}

#[test]
fn bugs_in_the_log_are_found() {
    check(Scenario::Log);
}

#[test]
fn there_are_many_classes_of_planted_bugs() {
    let names: std::collections::BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
    let classes: std::collections::BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.class()).collect();
    assert_eq!(names.len(), Bug::ALL.len());
    assert!(Bug::ALL.len() >= 25 && classes.len() >= 20, "{} bugs, {} classes", Bug::ALL.len(), classes.len());
    assert!(Bug::ALL.iter().any(|bug| bug.needs() == Needs::Crash));
}
