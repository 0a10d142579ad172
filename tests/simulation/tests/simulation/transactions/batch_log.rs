//! The batch log on full disks, and on a node that leaves the cluster.

use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_simulation::transactions::{Reply, Request, Step, Treatment, Work};

use super::{BACKGROUND_MS, Cast, cluster, dropping, has_part};

/// A write that has failed on a full disk may still be in the commit log, and be replayed after a restart.
#[test]
fn a_batch_whose_log_writes_fail_is_reported_as_unknown() {
    let (mut script, Cast { a, .. }) = cluster(|layout| layout);
    (0..5).for_each(|node| script.set_disk_full(node, true));
    let reply = script.ask(a, Request::new(Work::Batch(1, vec![0, 3])));
    assert!(matches!(reply, Reply::Error(CqlError::WriteTimeout { write_type: WriteType::BatchLog, .. })), "{reply:?}");
    (0..5).for_each(|node| script.set_disk_full(node, false));
    script.finish();
}

#[test]
fn a_node_does_not_leave_before_its_batches_are_replayed() {
    let (mut script, _) = cluster(|layout| layout);
    // X is no replica of one part, so it cannot complete the batch by itself.
    let x = (0..5).find(|node| !script.replicas_of_place(0, 0).contains(node)).unwrap();
    let y = (x + 1) % 5;
    script.intercept(|message| match message.step {
        Step::Write => Treatment::KillBeforeSending,
        _ => Treatment::Deliver,
    });
    assert_eq!(script.ask(x, Request::new(Work::Batch(1, vec![0, 3]))), Reply::Lost);
    script.intercept(dropping(|message| matches!(message.step, Step::Write | Step::Hint)));
    script.start(&[x]);
    script.decommission(x, y);
    script.run_for(2 * BACKGROUND_MS);
    let leaving = script.node(x).unwrap();
    assert_eq!(leaving.logged_batches(), 1);
    assert!(script.node(y).unwrap().view().unwrap().metadata.member(leaving.host_id()).is_some(), "it has left");
    drop(leaving);
    script.deliver_all();
    script.run_until("X has left", |script| !script.is_moving());
    assert_eq!([0, 3].map(|place| has_part(&mut script, y, 1, place)), [true; 2]);
    script.finish();
}
