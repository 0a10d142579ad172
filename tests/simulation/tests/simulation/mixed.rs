//! Runs some seeds of the scenario `mixed`. `make soak` runs 5,000, in which all pairs of features must meet.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::collections::BTreeSet;

use starling_simulation::{Feature, Report, RunOptions, World};

use crate::seed_count;

const SECONDS: u64 = 20;
/// The number of seeds within which each feature must take effect.
const SEEDS_MAX: u64 = 200;

fn run(seed: u64) -> Report {
    let report = World::mixed(seed, RunOptions::default()).run(SECONDS);
    assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    report
}

#[test]
fn seeds_are_clean_and_use_every_feature() {
    let mut unused: BTreeSet<Feature> = Feature::all().iter().copied().collect();
    for seed in 0..SEEDS_MAX {
        unused = &unused - &run(seed).features;
        if unused.is_empty() && seed >= seed_count(30, 100) {
            return;
        }
    }
    panic!("no seed has used {unused:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..seed_count(3, 12) {
        assert_eq!(run(seed), run(seed));
    }
}

#[test]
fn features_meet_only_within_one_run() {
    let report = World::mixed(0, RunOptions::default()).run(1);
    let with = |features: &[Feature]| Report { features: features.iter().copied().collect(), ..report.clone() };
    let reports = [with(&[Feature::Registers, Feature::Join]), with(&[Feature::Join, Feature::Snapshot])];
    let met = &Feature::pairs() - &Feature::unmet_pairs(&reports);
    assert_eq!(met, BTreeSet::from([(Feature::Registers, Feature::Join), (Feature::Join, Feature::Snapshot)]));
}
