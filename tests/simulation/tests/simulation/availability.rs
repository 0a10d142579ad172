//! Runs each incident with the probes alone. The scenario `mixed` adds the other workloads.

use clap::ValueEnum;
use starling_simulation::{Incident, RunOptions, World};

use crate::seed_count;

#[test]
fn requests_succeed_during_each_incident_as_the_manual_says() {
    for incident in Incident::value_variants().iter().copied() {
        let mut judged = 0;
        for seed in 0..seed_count(3, 40) {
            let report = World::mixed(seed, RunOptions { incident: Some(incident), ..RunOptions::default() }).run(20);
            assert!(report.violations.is_empty(), "{incident:?}, seed {seed}: {:?}", report.violations);
            judged += report.promised;
        }
        assert!(judged > 300, "only {judged} requests were judged during {incident:?}");
    }
}
