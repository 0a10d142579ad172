//! Change streams: scenarios that random seeds rarely reach.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use starling_assembly::restore::latest_write;
use starling_planted::Bug;
use starling_ring::ConsistencyLevel::{All, One};
use starling_simulation::transactions::{Layout, Reply, Script, Step, Treatment};

use super::{cql, dropping};

/// A cluster with one replica of the captured table `sim.t`.
fn captured_without_copies(nodes: usize) -> Script {
    captured(Layout { replicas: 1, ..Layout::of(nodes) }, "p int PRIMARY KEY, v int")
}

fn captured(layout: Layout, columns: &str) -> Script {
    let mut script = Script::new(layout);
    assert_eq!(script.ask(0, cql(&format!("CREATE TABLE sim.t ({columns}) WITH cdc = {{'shards': 1}}"))), Reply::Done);
    script.run_for(3_000);
    script
}

/// The values of the column `p` that a query returns.
fn keys(script: &mut Script, query: &str) -> BTreeSet<i64> {
    match script.ask(0, cql(query).at(One)) {
        Reply::Rows(rows) => rows.iter().flat_map(|row| row["p"].clone()).collect(),
        other => panic!("{other:?}"),
    }
}

/// Writes miss a joining node, `offset_ms` after its join has begun. That node leaves again, and the first replica deletes its rows when it
/// gets the range back. Returns the keys that the stream has and the table lacks.
fn keys_only_in_the_stream(offset_ms: u64, _bug: Option<Bug>) -> Vec<i64> {
    let mut script = captured_without_copies(2);
    #[cfg(feature = "planted")]
    starling_planted::plant(_bug);
    let has_copied = Rc::new(Cell::new(false));
    let is_late = has_copied.clone();
    script.intercept(move |message| match message.step {
        Step::Pull => Treatment::Drop,
        Step::Write if message.to == 2 && is_late.get() => Treatment::Drop,
        _ => Treatment::Deliver,
    });
    let new = script.add_node();
    script.run_until("the node begins to join", Script::is_moving);
    script.run_for(offset_ms);
    has_copied.set(true);
    for key in 0..20 {
        script.begin(0, cql(&format!("INSERT INTO sim.t (p, v) VALUES ({key}, 1)")).at(One));
    }
    script.run_until("the node has joined", |script| !script.is_moving());
    has_copied.set(false);
    script.run_for(3_000);
    script.decommission(new, 0);
    script.run_for(5_000);
    script.deliver_all();
    script.run_for(20_000);
    let published = keys(&mut script, "SELECT p FROM sim.t_changes WHERE shard = 0");
    assert!(!published.is_empty());
    published.difference(&keys(&mut script, "SELECT p FROM sim.t")).copied().collect()
}

#[test]
fn a_change_whose_only_holder_has_deleted_the_range_is_written_again() {
    // The writes have to fall between the copy and the end of the join.
    let lost = |bug| (2..7).flat_map(|step| keys_only_in_the_stream(90 * step, bug)).count();
    assert_eq!(lost(None), 0);
    #[cfg(feature = "planted")]
    assert!(lost(Some(Bug::TrustMovedOutbox)) > 0, "the scenario does not reach its case");
}

#[test]
fn a_node_that_goes_down_while_it_leaves_stays_until_its_changes_are_published() {
    let mut script = captured_without_copies(3);
    script.intercept(|message| if message.step == Step::Pull { Treatment::Drop } else { Treatment::Deliver });
    for key in 0..20 {
        assert_eq!(script.ask(0, cql(&format!("INSERT INTO sim.t (p, v) VALUES ({key}, 1)"))), Reply::Done);
    }
    script.decommission(2, 0);
    script.run_for(5_000);
    script.crash(2);
    script.deliver_all();
    script.run_for(30_000);
    assert!(script.is_moving(), "the other nodes have ended its leaving");
    script.power_on(2);
    script.run_until("the node has left", |script| !script.is_moving());
    script.run_for(5_000);
    assert_eq!(keys(&mut script, "SELECT p FROM sim.t_changes WHERE shard = 0"), BTreeSet::from_iter(0..20));
}

/// The columns for [`write_large`].
const WITH_NOTES: &str = "p int, c int, note text, PRIMARY KEY (p, c)";

/// Writes one mutation of about so many MiB.
fn write_large(script: &mut Script, node: usize, key: i32, size_mib: i32) {
    let (note, rows) = ("x".repeat(1 << 19), Vec::from_iter((0..2 * size_mib).map(|row| row.to_string())).join(", "));
    let update = format!("UPDATE sim.t SET note = '{note}' WHERE p = {key} AND c IN ({rows})");
    assert!(script.ask(node, cql(&update)) == Reply::Done);
}

/// The keys in the stream. It stops the publishers first.
fn published(script: &mut Script) -> BTreeSet<i64> {
    script.intercept(dropping(|message| message.step.is_of_transaction() || message.step == Step::Pull));
    let reader = (0..).find(|node| script.node(*node).is_some()).unwrap();
    match script.ask(reader, cql("SELECT p FROM sim.t_changes WHERE shard = 0")) {
        Reply::Rows(rows) => rows.iter().flat_map(|row| row["p"].clone()).collect(),
        other => panic!("{other:?}"),
    }
}

/// Each node coordinates a write of one MiB to itself, and then each MiB needs `us_per_mib` on the network.
fn check_slow_link(layout: Layout, us_per_mib: u64) {
    let mut script = captured(layout, WITH_NOTES);
    script.intercept(dropping(|message| message.step == Step::Pull));
    let mut written = BTreeSet::new();
    for node in 0..3 {
        let key = (0..).find(|key| script.replicas(*key, 0).contains(&node)).unwrap();
        write_large(&mut script, node, key, 1);
        written.insert(i64::from(key));
    }
    script.intercept(move |message| Treatment::Delay((message.size_bytes as u64 * us_per_mib) >> 20));
    script.run_for(us_per_mib * 53 / 1_000);
    assert_eq!(published(&mut script), written);
}

#[test]
fn a_pull_waits_for_a_large_entry_on_a_slow_link() {
    check_slow_link(Layout { replicas: 1, ..Layout::of(3) }, 1_700_000);
}

#[test]
fn an_append_waits_for_a_large_block_on_a_slow_link() {
    check_slow_link(Layout::of(3), 1_700_000);
}

/// The manual's remedy. With the default timeout, the replicas refuse the ballot of such an append as too old.
#[test]
fn a_higher_write_timeout_lets_a_block_through_that_needs_eight_seconds() {
    check_slow_link(Layout { timeout_ms: Some(20_000), ..Layout::of(3) }, 8_000_000);
}

#[test]
fn a_pull_does_not_wait_for_a_large_entry_of_a_dead_node() {
    let mut script = captured(Layout::of(7), WITH_NOTES);
    let log = script.replicas(0, 0);
    let key = (0..1_000).find(|key| script.replicas(*key, 0).iter().all(|node| !log.contains(node))).unwrap();
    let (mut leader, mut has_killed) = (None, false);
    script.intercept(move |message| {
        // Only the first node that pulls may append. A replica that stood in would hide the wait.
        leader = leader.or((message.step == Step::Pull && !message.is_answer).then_some(message.from));
        if message.step == Step::Prepare && !message.is_answer && leader.is_some_and(|leader| leader != message.from) {
            return Treatment::Drop;
        }
        let kills = message.step == Step::Pull && message.size_bytes > 1 << 20 && !has_killed;
        has_killed |= kills;
        if kills { Treatment::KillBeforeSending } else { Treatment::Deliver }
    });
    write_large(&mut script, log[0], key, 12);
    script.run_for(20_000);
    assert_eq!((0..7).filter(|node| script.node(*node).is_none()).count(), 1);
    assert_eq!(published(&mut script), BTreeSet::from([i64::from(key)]));
}

#[test]
fn a_stream_that_has_never_heard_from_a_former_replica_keeps_the_order_of_writes() {
    let mut script = Script::new(Layout { replicas: 1, ..Layout::of(3) });
    // The replica of the key 0 publishes shard 0.
    let publisher = script.replicas(0, 0)[0];
    let former = (publisher + 1) % 3;
    let key = (0..).find(|key| script.replicas(*key, 0) == [former]).unwrap();
    let run = |script: &mut Script, statement: &str| assert_eq!(script.ask(publisher, cql(statement)), Reply::Done);
    script.intercept(dropping(move |message| message.step == Step::Pull && message.to == former));
    run(&mut script, "CREATE TABLE sim.t (p int PRIMARY KEY, v int)");
    run(&mut script, "ALTER TABLE sim.t WITH cdc = {'shards': 1}");
    script.run_for(3_000);
    run(&mut script, &format!("INSERT INTO sim.t (p, v) VALUES ({key}, 1)"));
    script.decommission(former, publisher);
    script.run_until("the range has moved", |script| !script.replicas(key, publisher).contains(&former));
    run(&mut script, &format!("INSERT INTO sim.t (p, v) VALUES ({key}, 2)"));
    script.run_for(20_000);
    script.deliver_all();
    script.run_for(10_000);
    let Reply::Rows(rows) = script.ask(publisher, cql("SELECT v FROM sim.t_changes WHERE shard = 0")) else { panic!() };
    assert_eq!(rows.iter().flat_map(|row| row["v"].clone()).collect::<Vec<i64>>(), [1, 2]);
}

/// Node 2 misses a deletion. `copy` brings it to a node without its stamp, and returns that node. A restore to a time before the deletion
/// must then skip that node's checkpoint.
fn check_copy_counts_as_late_write(copy: impl FnOnce(&mut Script) -> usize) {
    let mut script = captured(Layout::of(3), "p int PRIMARY KEY, v int");
    script.intercept(dropping(|message| message.step == Step::Pull || message.step == Step::Write && message.to == 2));
    let before_us = script.now_us().unsigned_abs() - 1_000_000;
    assert_eq!(script.ask(0, cql("DELETE FROM sim.t WHERE p IN (1, 2, 3, 4, 5, 6, 7, 8)")), Reply::Done);
    script.run_for(3_000);
    script.intercept(dropping(|message| message.step == Step::Pull));
    assert!(latest_write(script.store(2).unwrap()).unwrap() < before_us);
    let node = copy(&mut script);
    script.run_for(3_000);
    script.crash(node);
    script.start(&[node]);
    let latest = latest_write(script.store(node).unwrap()).unwrap();
    assert!(latest > before_us, "the latest write is from {latest}");
}

#[test]
fn a_restore_knows_that_read_repair_has_brought_a_later_write() {
    check_copy_counts_as_late_write(|script| {
        assert!(script.ask(0, cql("SELECT v FROM sim.t WHERE p = 1").at(All)).is_success());
        2
    });
}

#[test]
fn a_restore_knows_that_repair_has_brought_a_later_write() {
    check_copy_counts_as_late_write(|script| {
        (0..3).for_each(|node| _ = script.node(node).unwrap().anti_entropy.compare_now(|_| true));
        2
    });
}

#[test]
fn a_restore_knows_that_streaming_has_brought_a_later_write() {
    check_copy_counts_as_late_write(|script| {
        let new = script.add_node();
        script.run_until("the node begins to join", Script::is_moving);
        script.run_until("the node has joined", |script| !script.is_moving());
        new
    });
}

/// That replica rejects the stamps of the other nodes' messages, so its hybrid clock stays behind the write.
#[test]
fn a_restore_knows_of_a_later_write_that_was_copied_to_a_replica_whose_clock_is_behind() {
    let mut script = captured(Layout::of(3), "p int PRIMARY KEY, v int");
    script.set_clock(2, -3_500_000);
    script.run_for(3_000);
    script.intercept(dropping(|message| message.step == Step::Pull || message.step == Step::Write && message.to == 2));
    assert_eq!(script.ask(0, cql("INSERT INTO sim.t (p, v) VALUES (1, 1)")), Reply::Done);
    script.intercept(dropping(|message| message.step == Step::Pull));
    let Reply::Rows(rows) = script.ask(0, cql("SELECT writetime(v) AS w FROM sim.t WHERE p = 1").at(All)) else {
        panic!()
    };
    assert!(latest_write(script.store(2).unwrap()).unwrap() >= rows[0]["w"][0].unsigned_abs());
}

#[test]
fn repair_of_the_paxos_state_does_not_put_an_old_write_into_a_new_stream() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql("CREATE TABLE sim.t (p int PRIMARY KEY, v int)")), Reply::Done);
    let insert = cql("INSERT INTO sim.t (p, v) VALUES (1, 1) IF NOT EXISTS");
    assert!(script.ask(0, insert.clone()).is_success());
    script.run_for(1_000);
    // Node 2 misses a false condition, as a replica in another datacenter does at LOCAL_SERIAL.
    script.intercept(dropping(|message| {
        message.step == Step::Repair || matches!(message.step, Step::Prepare | Step::Release) && message.to == 2
    }));
    assert!(script.ask(0, insert).is_success());
    assert_eq!(script.ask(0, cql("ALTER TABLE sim.t WITH cdc = {'shards': 1}")), Reply::Done);
    script.run_for(3_000);
    script.deliver_all();
    (0..3).for_each(|node| _ = script.node(node).unwrap().anti_entropy.compare_now(|_| true));
    assert_eq!(script.ask(0, cql("INSERT INTO sim.t (p, v) VALUES (2, 2)")), Reply::Done);
    script.run_for(30_000);
    assert_eq!(keys(&mut script, "SELECT p FROM sim.t_changes WHERE shard = 0"), [2].into());
}
