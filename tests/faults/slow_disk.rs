//! One of three nodes has a disk that takes its time: what the other two coordinate at QUORUM does not wait for it.

use std::time::{Duration, Instant};

use starling_ring::ConsistencyLevel::Quorum;

use super::freeze::{between, percentiles};
use super::ledger::Fate;
use super::load::make_tables;
use super::power_cut::{PROBE, Powered};
use super::struck::{Audited, addresses, at_quorum, under_load_of};
use crate::harness::namespace::within;
use crate::log::client::Client;

/// Longer than a request may take: one that waits for a sync of this disk fails.
const SYNC_TIME: Duration = Duration::from_secs(6);

fn slow_one_of_three(speculative_retry: &str) {
    let powered = Powered::of("faults-slow-disk", 3, &[]);
    make_tables(&powered.cluster, 3);
    let (nodes, slow, began) = (addresses(&powered.cluster), &powered.disks[2], Instant::now());
    let alter = format!("ALTER TABLE faults.registers WITH speculative_retry = '{speculative_retry}'");
    Client::connect(nodes[0]).query(&alter, Quorum).unwrap();
    let (mut slowed, mut syncs) = (began, 0);
    let written = under_load_of(&at_quorum(&nodes[..2], 0..6), || {
        std::thread::sleep(SYNC_TIME / 2);
        slow.disk().sync_time = SYNC_TIME;
        let before = slow.disk().syncs;
        slowed = Instant::now();
        std::thread::sleep(SYNC_TIME - Duration::from_millis(500));
        syncs = slow.disk().syncs - before;
        slow.disk().sync_time = Duration::ZERO;
    });
    println!("slow disk: without: {}", percentiles(&between(&written, began, slowed, false)));
    println!("slow disk: with: {}", percentiles(&between(&written, slowed, Instant::now(), true)));
    let failures: Vec<_> = written.iter().flat_map(|one| one.failures.clone()).collect();
    let audited = Audited::of(&nodes, written);
    assert!(audited.wrong.is_empty(), "{:#?}", audited.wrong);
    assert!(failures.is_empty(), "{failures:?}");
    assert!(audited.count(Fate::Made) > 100 && syncs < 5, "too little was written, or the disk made {syncs} syncs");
}

#[test]
fn a_slow_disk_costs_the_others_not_one_request() {
    within("faults::slow_disk::a_slow_disk_costs_the_others_not_one_request", PROBE, || slow_one_of_three("99p"));
}

/// All three are asked. If the slow one answers first, the one that was overtaken has to take its repair.
#[test]
fn a_read_repair_goes_round_a_slow_disk() {
    within("faults::slow_disk::a_read_repair_goes_round_a_slow_disk", PROBE, || slow_one_of_three("ALWAYS"));
}
