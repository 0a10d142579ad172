//! Every planted bug is found within a number of seeds, and does no harm without faults. Needs a build that can
//! plant bugs: `cargo test -p starling-simulation --features planted planted::`.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::sync::atomic::{AtomicU64, Ordering};

use starling_planted::{Bug, CAN_BE_PLANTED, Needs, Scenario};
use starling_simulation::log::LogWorld;
use starling_simulation::{Report, RunOptions, World, has_overflow_checks};

/// Maximum number of seeds per bug; `starling-simulation --planted` tries 10,000.
const SEEDS: u64 = 3_000;

/// A seed that shows each rare bug. The test tries this seed first, and searches only if the seed no longer fails. Seeds
/// change their meaning when the simulation draws more random numbers, and the search then takes ten minutes. To update
/// this list, run the test with `--no-capture`: it prints the seeds that it found.
const KNOWN_SEEDS: &[(Bug, u64)] = &[
    (Bug::ForgetPromise, 367),
    (Bug::AcceptLowerBallot, 84),
    (Bug::ForgetfulDecides, 246),
    (Bug::JoinNeverExpires, 31),
    (Bug::TableWhileJoining, 25),
    (Bug::WipedNodeLetIn, 20),
    (Bug::IgnoreDiskError, 9),
    (Bug::IgnoreFullDisk, 7),
    (Bug::DamagedIsAbsent, 31),
    (Bug::CountTwice, 39),
    (Bug::ForgetMarks, 108),
    (Bug::ForgetMarksAtStart, 125),
    (Bug::ForgetChangedKeys, 6),
    (Bug::TakeChangesAsKnown, 98),
    (Bug::CopyFirstPartOnly, 12),
    (Bug::SnapshotWithoutLog, 1),
    (Bug::SyncFormerOwners, 13),
    (Bug::SyncWithoutDeletions, 4),
    (Bug::LostTailCounts, 103),
    (Bug::NoReadRepair, 12),
    (Bug::AnswerBeforeRepair, 11),
    (Bug::RepairWithOlderData, 8),
    (Bug::RepairWithoutDeletions, 10),
    (Bug::IgnoreShortReads, 247),
    (Bug::AnswerWithoutDeletions, 2),
    (Bug::TruncateOfSome, 116),
    (Bug::ReadFromPending, 3),
    (Bug::QuorumOfNewOnly, 12),
    (Bug::LateWriteAfterTruncate, 34),
    (Bug::ExpireJoinerWithData, 228),
    (Bug::SnapshotWithoutJoiners, 145),
    (Bug::LoseUnsyncedTail, 11),
    (Bug::WrongDeciders, 33),
    (Bug::PromiseLowerBallot, 2),
    (Bug::LeaveRoundOpen, 12),
    (Bug::GroupNotSynced, 24),
    (Bug::UnlogFailedBatch, 15),
    (Bug::UseUnbuiltIndex, 9),
    (Bug::StreamWithoutIndexing, 1),
    (Bug::ForgetBatchLog, 15),
];

fn run(seed: u64, bug: Bug, is_calm: bool) -> Report {
    let options = RunOptions { plant: Some(bug), is_calm, ..RunOptions::default() };
    match bug.scenario() {
        Scenario::Data => World::new(seed, options).run(100),
        Scenario::Log => LogWorld::new(seed, &options).run(40),
        Scenario::Transactions => World::with_transactions(seed, options).run(15),
        Scenario::Indexes => World::with_indexes(seed, options).run(15),
    }
}

/// The report of a seed that fails with a bug, searched with two threads. `None`: no seed fails.
fn find(bug: Bug) -> Option<Report> {
    let failure = |seed: u64| Some(run(seed, bug, false)).filter(|report| !report.violations.is_empty());
    let known = KNOWN_SEEDS.iter().find(|(known, _)| *known == bug);
    if let Some(report) = known.and_then(|(_, seed)| failure(*seed)) {
        return Some(report);
    }
    let next = AtomicU64::new(0);
    let search = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let found = seeds.take_while(|seed| *seed < SEEDS).find_map(failure);
        // Stops the other thread after its current seed.
        next.store(SEEDS, Ordering::Relaxed);
        found
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(search);
        [search(), other.join().unwrap()].into_iter().flatten().min_by_key(|report| report.seed)
    })
}

/// Checks that a seed fails with the bug, and that the bug does no harm without faults. Returns the failing report.
fn check_bug(bug: Bug) -> Report {
    const { assert!(CAN_BE_PLANTED) };
    let Some(found) = find(bug) else { panic!("{} was not found in {SEEDS} seeds", bug.name()) };
    println!("{}: found in seed {}", bug.name(), found.seed);
    for seed in 0..3 {
        let report = run(seed, bug, true);
        // A missing dirty mark does no harm without faults, but the check of the Merkle trees sees it.
        let is_harmless = report.violations.iter().all(|violation| violation.contains("does not match its rows"));
        assert!(is_harmless, "{}, seed {seed}: {:?}", bug.name(), report.violations);
    }
    found
}

/// Checks that an oracle, and not a panic, finds each bug of a scenario.
fn check(scenario: Scenario) {
    for &bug in Bug::ALL.iter().filter(|bug| bug.scenario() == scenario && !bug.is_overflow()) {
        let report = check_bug(bug);
        assert!(report.has_found(bug), "{}, seed {}: no oracle found it: {:?}", bug.name(), report.seed, report.panic);
    }
}

#[test]
fn an_overflow_is_a_violation_with_its_message_and_place() {
    assert!(has_overflow_checks(), "this test needs overflow checks: run it without --release");
    let bug = Bug::SkewMarginOverflows;
    let report = check_bug(bug);
    assert!(report.has_found(bug), "seed {}: {:?}", report.seed, report.violations);
    let violation = report.violations.last().unwrap();
    assert!(violation.contains("attempt to subtract with overflow"), "{violation}");
    assert!(violation.contains("hybrid_clock.rs:"), "{violation}");
    assert_eq!(run(report.seed, bug, false), report, "the seed replays the panic");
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
fn bugs_in_transactions_are_found() {
    check(Scenario::Transactions);
}

#[test]
fn bugs_in_indexes_are_found() {
    check(Scenario::Indexes);
}

#[test]
fn there_are_many_classes_of_planted_bugs() {
    let names: std::collections::BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
    let classes: std::collections::BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.class()).collect();
    assert_eq!(names.len(), Bug::ALL.len());
    assert!(Bug::ALL.len() >= 25 && classes.len() >= 20, "{} bugs, {} classes", Bug::ALL.len(), classes.len());
    assert!(Bug::ALL.iter().any(|bug| bug.needs() == Needs::Crash));
}
