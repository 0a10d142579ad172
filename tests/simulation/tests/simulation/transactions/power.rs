//! Power cuts that hit promises, counters and logged batches.

use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_ring::ConsistencyLevel::All;
use starling_simulation::transactions::model::Contents;
use starling_simulation::transactions::model::Operation::Insert;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment, Work};

use super::{APPLIED, BACKGROUND_MS, Cast, KEY, cluster, cql, dropping, has_part, increment, on_key, read};

fn periodic(layout: Layout) -> Layout {
    Layout { is_periodic: true, ..layout }
}

fn cut_power(script: &mut Script, nodes: &[usize]) {
    nodes.iter().for_each(|node| script.crash(*node));
    script.deliver_all();
    script.start(nodes);
}

#[test]
fn an_acknowledged_write_survives_a_power_cut_with_a_periodic_commit_log() {
    let (mut script, Cast { a, b, c, x, y }) = cluster(periodic);
    for (row, node) in (0..).zip([a, x]) {
        assert_eq!(script.ask(node, on_key(Insert(row, 1))), APPLIED);
        cut_power(&mut script, &[a, b, c, x, y]);
        assert_eq!(read(&mut script, y).value(row), Some(1));
    }
    script.finish();
}

#[test]
fn a_promise_survives_a_power_cut_with_a_periodic_commit_log() {
    let (mut script, Cast { a, b, c, x, y }) = cluster(periodic);
    let mut promises = 0;
    script.intercept(move |message| match message.step {
        Step::Accept if message.from == x => Treatment::Hold,
        Step::Prepare if message.to == y => {
            promises += 1;
            if promises == 3 { Treatment::KillReceiver } else { Treatment::Drop }
        }
        _ => Treatment::Deliver,
    });
    script.begin(x, on_key(Insert(0, 1)));
    script.run_until("X proposes", |script| script.held() > 0);
    script.crash(x);
    assert_eq!(script.ask(y, on_key(Insert(0, 2))), Reply::Lost, "all replicas have promised Y's higher ballot");
    cut_power(&mut script, &[a, b, c, x, y]);
    script.release();
    script.run_for(100);
    assert_eq!(read(&mut script, a), Contents::default(), "the replicas refuse X's proposal");
    script.finish();
}

/// A leader that forgot a total which others have would count from the older total, and one of the two updates would be lost.
#[test]
fn a_counter_leader_that_loses_the_end_of_its_commit_log_loses_no_update() {
    let (mut script, Cast { a, b, .. }) = cluster(periodic);
    assert_eq!(script.ask(a, increment(0)), Reply::Done);
    cut_power(&mut script, &[a]);
    assert_eq!(script.ask(a, increment(1)), Reply::Done);
    script.intercept(move |message| match message.step {
        Step::Write if message.from == a => Treatment::KillAfterSending,
        _ => Treatment::Deliver,
    });
    assert_eq!(script.ask(a, increment(2)), Reply::Lost);
    script.deliver_all();
    script.start(&[a]);
    assert_eq!(script.ask(a, increment(3)), Reply::Done);
    let counters = script.ask(b, Request::new(Work::ReadCounters(KEY)).at(All));
    assert_eq!(counters, Reply::Values([(0, 1 + 4 + 16 + 64)].into()));
    script.finish();
}

#[test]
fn a_late_replay_completes_a_batch_and_does_not_revive_a_deleted_row() {
    let (mut script, _) = cluster(|layout| Layout { purges: true, ..layout });
    let (number, deleted, others) = (1, 0, [3, 4]);
    let coordinator = (0..5).find(|node| !script.replicas_of_place(deleted, 0).contains(node)).unwrap();
    let client = (coordinator + 1) % 5;
    let watermark_us = |script: &Script| {
        let node = script.node(client).unwrap();
        let parts = node.view().unwrap().user_tables().find(|table| table.name == "parts").unwrap().table.id;
        node.table_watermark_s(parts) as i64 * 1_000_000
    };
    script.intercept(|message| match message.step {
        Step::Write => Treatment::KillBeforeSending,
        _ => Treatment::Deliver,
    });
    let timestamp_us = script.now_us();
    let at = |timestamp_us, work| Request { timestamp_us: Some(timestamp_us), ..Request::new(work) };
    let batch = Work::Batch(number, [&[deleted][..], &others].concat());
    assert_eq!(script.ask(coordinator, at(timestamp_us, batch)), Reply::Lost);
    script.deliver_all();
    assert_eq!(script.ask(client, at(timestamp_us + 1, Work::DeletePart(number, deleted)).at(All)), Reply::Done);
    // Repair goes on, and only the replay fails. Without the batch, the tombstone would be purged after 20 s.
    script.intercept(dropping(|message| matches!(message.step, Step::Write | Step::Hint)));
    script.start(&[coordinator]);
    script.run_for(45_000);
    assert!((0..5).any(|node| script.node(node).unwrap().logged_batches() > 0), "the batch is not replayed yet");
    assert!(watermark_us(&script) <= timestamp_us, "the batch holds the repair watermark back");
    script.deliver_all();
    script.run_until("the tombstone may be purged", |script| watermark_us(script) > timestamp_us + 15_000_000);
    assert!(others.iter().all(|place| has_part(&mut script, client, number, *place)));
    assert!(!has_part(&mut script, client, number, deleted));
    script.finish();
}

/// A replay from a single copy would leave half a batch if that disk were lost meanwhile.
#[test]
fn a_batch_that_only_its_coordinator_could_store_is_not_replayed() {
    let (mut script, Cast { a, .. }) = cluster(|layout| layout);
    script.intercept(dropping(|message| message.step == Step::StoreBatch));
    let reply = script.ask(a, Request::new(Work::Batch(1, vec![0, 3])));
    assert!(matches!(reply, Reply::Error(CqlError::WriteTimeout { write_type: WriteType::BatchLog, .. })), "{reply:?}");
    script.run_for(BACKGROUND_MS);
    assert_eq!([0, 3].map(|place| has_part(&mut script, a, 1, place)), [false; 2]);
    script.finish();
}

#[test]
fn the_only_copy_of_a_batch_is_copied_before_it_is_replayed() {
    let (mut script, Cast { a, .. }) = cluster(|layout| layout);
    script.intercept(dropping(|message| message.step == Step::StoreBatch));
    script.begin(a, Request::new(Work::Batch(1, vec![0, 3])));
    script.run_for(500);
    script.crash(a);
    script.start(&[a]);
    script.run_for(BACKGROUND_MS);
    assert_eq!(script.node(a).unwrap().logged_batches(), 1);
    assert_eq!([0, 3].map(|place| has_part(&mut script, a, 1, place)), [false; 2]);
    script.deliver_all();
    script.run_for(BACKGROUND_MS);
    assert_eq!([0, 3].map(|place| has_part(&mut script, a, 1, place)), [true; 2]);
    script.finish();
}

#[test]
fn the_only_replica_keeps_its_tombstone_while_it_cannot_hear_of_a_logged_batch() {
    let mut script = Script::new(Layout { replicas: 1, purges: true, ..Layout::of(3) });
    assert_eq!(script.ask(0, cql("CREATE TABLE sim.t (k int PRIMARY KEY) WITH gc_grace_seconds = 5")), Reply::Done);
    script.run_for(10_000);
    let [own, cut] = [0, 2].map(|node| (0..99).find(|key| script.replicas(*key, 0) == [node]).unwrap());
    script.intercept(dropping(|message| message.to == 2));
    let batch =
        format!("BEGIN BATCH INSERT INTO sim.t (k) VALUES ({own}); INSERT INTO sim.t (k) VALUES ({cut}); APPLY BATCH");
    assert!(!script.ask(0, cql(&batch)).is_success() && script.node(0).unwrap().logged_batches() > 0);
    assert_eq!(script.ask(2, cql(&format!("DELETE FROM sim.t WHERE k = {cut}"))), Reply::Done);
    script.run_for(40_000);
    script.deliver_all();
    script.run_until("the batch is replayed", |script| script.node(0).unwrap().logged_batches() == 0);
    assert_eq!(script.ask(2, cql(&format!("SELECT k FROM sim.t WHERE k = {cut}"))), Reply::Rows(Vec::new()));
}
