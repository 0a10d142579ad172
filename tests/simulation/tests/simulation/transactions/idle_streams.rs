//! Idle change streams advance `complete_until` without appends, and never beyond a write that is not published.

use std::cell::Cell;
use std::rc::Rc;

use starling_assembly::restore::ChangeLog;
use starling_simulation::transactions::{Layout, Reply, Script, Step, Treatment};

use super::{cql, dropping};

/// A cluster with the idle captured tables `t0`, `t1` and so on.
fn idle_cluster(nodes: usize, tables: usize, shards: u16) -> Script {
    let mut script = Script::new(Layout::of(nodes));
    for number in 0..tables {
        let create = format!(
            "CREATE TABLE sim.t{number} (p int PRIMARY KEY) WITH cdc = {{'enabled': true, 'shards': {shards}}}"
        );
        assert!(script.ask(0, cql(&create)).is_success());
    }
    script.run_for(20_000);
    script
}

/// The number of changes in shard 0 of `t0`, and its `complete_until` in microseconds.
fn progress(script: &mut Script, node: usize) -> (i64, i64) {
    let select = "SELECT DISTINCT shard, last_sequence, toUnixTimestamp(complete_until) AS at FROM sim.t0_changes WHERE shard = 0";
    match script.ask(node, cql(select)) {
        Reply::Rows(rows) => (rows[0]["last_sequence"][0], rows[0]["at"][0] * 1_000),
        other => panic!("{other:?}"),
    }
}

/// Asks these nodes in turn for 30 seconds.
fn assert_marks_advance(script: &mut Script, nodes: &[usize], may_go_back: bool) {
    let mut last_us = 0;
    for node in nodes.iter().cycle().take(300) {
        let (_, until_us) = progress(script, *node);
        assert!(until_us > script.now_us() - 10_000_000 && (may_go_back || until_us >= last_us), "node {node}");
        assert!(script.node(*node).unwrap().streams.status()[0].lag_s <= 10);
        last_us = until_us;
        script.run_for(100);
    }
}

/// The number of messages in 30 seconds: of pulls, and of reads and writes.
fn count_messages(script: &mut Script) -> (u64, u64) {
    let counts = Rc::new(Cell::new((0, 0)));
    let counted = counts.clone();
    script.intercept(move |message| {
        let ((pulls, others), is_other) =
            (counted.get(), message.step.is_of_transaction() || message.step == Step::Read);
        counted.set((pulls + u64::from(message.step == Step::Pull), others + u64::from(is_other)));
        Treatment::Deliver
    });
    script.run_for(30_000);
    counts.get()
}

#[test]
fn idle_streams_share_one_check_and_write_nothing_also_while_a_node_is_down() {
    let mut script = idle_cluster(3, 5, 4);
    let (pulls, others) = count_messages(&mut script);
    assert!(pulls <= 1_220 && others == 0, "{pulls} messages of pulls, {others} of reads and writes");
    assert_marks_advance(&mut script, &[0, 1, 2], false);
    script.crash(2);
    script.run_for(30_000);
    assert_eq!(count_messages(&mut script).1, 0);
    assert_marks_advance(&mut script, &[0, 1], false);
}

#[test]
fn a_write_a_truncation_and_an_alteration_wake_a_shard() {
    let mut script = idle_cluster(3, 1, 1);
    for (count, statement) in
        (1..).zip(["INSERT INTO sim.t0 (p) VALUES (1)", "TRUNCATE sim.t0", "ALTER TABLE sim.t0 ADD v int"])
    {
        assert!(script.ask(0, cql(statement)).is_success());
        script.run_for(1_000);
        assert_eq!(progress(&mut script, 1).0, count, "{statement}");
        script.run_for(20_000);
        assert_eq!(script.node(2).unwrap().streams.status()[0].changes, count.unsigned_abs());
    }
}

#[test]
fn a_node_that_cannot_ask_the_publisher_gets_stored_marks() {
    let mut script = idle_cluster(5, 1, 1);
    let replicas = script.replicas(0, 0);
    let cut = [replicas[0], (0..5).find(|node| !replicas.contains(node)).unwrap()];
    script.intercept(dropping(move |message| cut.contains(&message.from) && cut.contains(&message.to)));
    script.run_for(20_000);
    assert_marks_advance(&mut script, &cut, true);
}

/// Whether the stream claims, 20 seconds after a write, that it is complete without that write.
fn passes_write(script: &mut Script, node: usize) -> bool {
    let written_us = script.now_us();
    script.run_for(20_000);
    let (changes, until_us) = progress(script, node);
    assert_eq!(changes, 0, "the write must not be published");
    until_us > written_us
}

#[test]
fn a_stalled_stream_waits_for_the_only_replica_of_a_former_replication_factor() {
    let mut script = Script::new(Layout::of(3));
    let set_factor = |script: &mut Script, factor: u32| {
        let alter = format!(
            "ALTER KEYSPACE sim WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
        );
        assert!(script.ask(0, cql(&alter)).is_success());
        script.run_for(1_000);
        script.run_until("the ranges have moved", |script| !script.is_moving());
    };
    let (publisher, holder) = (script.replicas(0, 0)[0], script.replicas(0, 0)[1]);
    // No pull reaches all nodes, so the head of the log records no quorums.
    script.intercept(dropping(move |message| message.step == Step::Pull && message.from == holder));
    assert!(
        script
            .ask(0, cql("CREATE TABLE sim.t0 (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'shards': 1}"))
            .is_success()
    );
    script.run_for(20_000);
    set_factor(&mut script, 1);
    let key = (1..1_000).find(|key| script.replicas(*key, 0) == [holder]).unwrap();
    assert!(script.ask(0, cql(&format!("INSERT INTO sim.t0 (p) VALUES ({key})"))).is_success());
    set_factor(&mut script, 3);
    script.crash(holder);
    script.deliver_all();
    let written_us = script.now_us();
    script.run_for(20_000);
    let (changes, until_us) = progress(&mut script, publisher);
    assert_eq!(changes, 2, "only the two alterations are published");
    assert!(until_us <= written_us);
    script.start(&[holder]);
    script.run_for(20_000);
    assert_eq!(progress(&mut script, publisher).0, 3);
    script.crash(holder);
    script.run_for(30_000);
    assert_marks_advance(&mut script, &[publisher], false);
}

fn passes_failing_appends() -> bool {
    let mut script = idle_cluster(3, 1, 1);
    script.intercept(dropping(|message| message.step == Step::Prepare));
    assert!(script.ask(0, cql("INSERT INTO sim.t0 (p) VALUES (1)")).is_success());
    passes_write(&mut script, 0)
}

fn passes_lost_quorum() -> bool {
    let mut script = idle_cluster(5, 1, 1);
    let of_log = script.replicas(0, 0);
    let others: Vec<usize> = (0..5).filter(|node| !of_log.contains(node)).collect();
    let key = (1..1_000).find(|key| others.iter().all(|node| script.replicas(*key, 0).contains(node))).unwrap();
    let (reader, before_us) = (of_log[0], progress(&mut script, of_log[0]).1);
    script.intercept(dropping(move |message| message.step == Step::Write && of_log.contains(&message.to)));
    assert!(script.ask(others[0], cql(&format!("INSERT INTO sim.t0 (p) VALUES ({key})"))).is_success());
    others.iter().for_each(|node| script.crash(*node));
    let has_passed = passes_write(&mut script, reader);
    script.crash(reader);
    script.power_on(reader);
    script.run_for(15_000);
    assert!(progress(&mut script, reader).1 >= before_us, "a restart has lost the mark");
    has_passed
}

/// A timed restore needs whole batches, so the mark waits for a batch that only the batch log has.
fn passes_logged_batch() -> bool {
    let mut script = idle_cluster(6, 1, 1);
    let keys: Vec<i32> =
        (1..1_000).filter(|key| script.replicas(*key, 0).iter().all(|node| *node >= 3)).take(2).collect();
    script.intercept(dropping(|message| {
        matches!(message.step, Step::Write | Step::Hint) || message.step == Step::StoreBatch && message.to >= 3
    }));
    let inserts: Vec<String> = keys.iter().map(|key| format!("INSERT INTO sim.t0 (p) VALUES ({key});")).collect();
    assert!(!script.ask(0, cql(&format!("BEGIN BATCH {} APPLY BATCH", inserts.concat()))).is_success());
    passes_write(&mut script, 0)
}

#[test]
fn marks_wait_for_unpublished_writes() {
    assert_eq!([passes_failing_appends(), passes_lost_quorum(), passes_logged_batch()], [false; 3]);
}

#[cfg(feature = "planted")]
#[test]
fn each_broken_rule_lets_a_mark_pass_a_write() {
    use starling_planted::Flaw;
    for (flaw, passes) in [
        (Flaw::IdleMarkOfBusyShard, passes_failing_appends as fn() -> bool),
        (Flaw::IdleMarkWithoutQuorum, passes_lost_quorum),
        (Flaw::IdleMarkIgnoresUnfinished, passes_logged_batch),
    ] {
        Flaw::plant(Some(flaw));
        assert!(passes(), "{flaw:?}");
    }
}

#[test]
fn all_nodes_show_the_same_mark_while_the_paxos_sweep_holds_it_back() {
    let mut script = idle_cluster(3, 1, 1);
    assert!(script.ask(0, cql("INSERT INTO sim.t0 (p) VALUES (1) IF NOT EXISTS")).is_success());
    script.run_for(20_000);
    let shown = (0..600).map(|turn| {
        script.run_for(100);
        progress(&mut script, turn % 3).1
    });
    let shown_us: Vec<i64> = shown.collect();
    assert!(shown_us.is_sorted() && shown_us[599] > shown_us[0] + 50_000_000, "{shown_us:?}");
}

#[test]
fn a_restore_ignores_the_saved_marks_of_clocks_that_were_ahead() {
    let mut script = idle_cluster(3, 1, 1);
    let stream = script.node(0).unwrap().streams.status()[0].table.stream.as_ref().unwrap().id();
    let saved = |script: &Script| {
        ChangeLog::saved_idle_marks(stream, script.now_us().unsigned_abs(), script.store(0)).unwrap()[0]
    };
    assert!(saved(&script) > script.now_us().unsigned_abs() - 7_000_000);
    (0..3).for_each(|node| script.set_clock(node, 600_000_000));
    script.run_for(10_000);
    assert_eq!(saved(&script), 0);
}

#[test]
fn a_snapshot_saves_the_latest_idle_marks() {
    for wait_ms in [0, 2_500] {
        let mut script = idle_cluster(3, 1, 1);
        script.run_for(wait_ms);
        let node = script.node(0).unwrap();
        let stream = node.streams.status()[0].table.stream.as_ref().unwrap().id();
        let proven = node.streams.idle_marks(stream)[0];
        script.take_snapshot(0);
        script.run_until("node 0 has its checkpoint", |script| {
            !script.store(0).unwrap().checkpointer().names().unwrap().is_empty()
        });
        assert!(ChangeLog::saved_idle_marks(stream, u64::MAX, script.store(0)).unwrap()[0] >= proven);
    }
}
