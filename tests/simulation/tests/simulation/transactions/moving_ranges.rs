//! Paxos while the replicas of a partition change.

use starling_simulation::transactions::model::Operation::{Append, Delete, Insert, Read};
use starling_simulation::transactions::model::{Answer, Operation};
use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment, Work};

use super::{APPLIED, Cast, KEY, cluster, dropping, is_not_applied, leave_out, on_key, read, stop_transactions};

fn on(key: i32, operation: Operation) -> Request {
    Request::new(Work::Partition(key, operation))
}

/// From Cassandra's tests of compare-and-set.
#[test]
fn a_write_that_one_old_replica_has_committed_is_seen_after_its_range_has_moved() {
    let (mut script, Cast { a, b, c, x, y }) = cluster(|layout| layout);
    script.intercept(move |message| match message.step {
        Step::Prepare | Step::Accept if message.to == c => Treatment::Drop,
        Step::Commit if message.is_answer => Treatment::KillReceiver,
        Step::Commit if message.to != a => Treatment::Drop,
        _ => Treatment::Deliver,
    });
    assert_eq!(script.ask(x, on_key(Insert(0, 1))), Reply::Lost);
    stop_transactions(&mut script);
    script.start(&[x]);
    script.decommission(a, y);
    script.run_until("A has left", |script| !script.is_moving());
    let d = script.replicas(KEY, c).into_iter().find(|node| ![b, c].contains(node)).unwrap();
    assert_ne!(d, a);
    leave_out(&mut script, b);
    assert!(is_not_applied(&script.ask(d, on_key(Insert(0, 2)))));
    assert_eq!(read(&mut script, c).value(0), Some(1));
    script.finish();
}

/// CASSANDRA-15745. The old replicas are A, B and C, and the new ones B, C and D.
#[test]
fn coordinators_with_the_old_and_the_new_ring_do_not_both_insert() {
    // Ranges move without X only if X holds none.
    let (mut script, _) = cluster(|layout| Layout { has_remote_node: true, ..layout });
    let x = 4;
    script.run_for(500);
    script.intercept(dropping(move |message| message.step == Step::Log && message.to == x));
    let d = script.add_node();
    script.run_until("D begins to join", Script::is_moving);
    script.run_until("D has joined", |script| !script.is_moving());
    script.run_for(1_000);
    let key = (2..40).find(|key| script.replicas(*key, d).contains(&d)).unwrap();
    let (old, new) = (script.replicas(key, x), script.replicas(key, d));
    let kept: Vec<usize> = old.iter().copied().filter(|node| new.contains(node)).collect();
    let (b, c) = (kept[0], kept[1]);
    script.intercept(dropping(move |message| match message.step {
        Step::Log => message.to == x,
        step => step.is_of_transaction() && [(x, c), (c, b)].contains(&(message.from, message.to)),
    }));
    let tickets = [script.begin(x, on(key, Insert(0, 1))), script.begin(c, on(key, Insert(0, 2)))];
    let [with_old_ring, with_new_ring] = tickets.map(|ticket| script.reply(ticket));
    assert_eq!(script.replicas(key, x), old, "X still has the old ring");
    assert_eq!(with_new_ring, APPLIED);
    assert_ne!(with_old_ring, APPLIED);
    script.finish();
}

/// ScyllaDB issue 7243. The final check finds any partition with two histories.
#[test]
fn removing_and_adding_nodes_during_partitions_gives_no_key_two_histories() {
    const KEYS: i32 = 6;
    let (mut script, _) = cluster(|layout| Layout { seed: 1, ..layout });
    (0..KEYS).for_each(|key| assert_eq!(script.ask(0, on(key, Insert(1, 0))), APPLIED));
    script.decommission(4, 0);
    script.add_node();
    let (mut element, mut acknowledged, mut while_moving) = (0, Vec::new(), 0);
    for round in 0..12 {
        // Two nodes are cut off from the others. Clients use both sides.
        let side = [round % 6, (round + 1) % 6];
        script.intercept(dropping(move |message| side.contains(&message.from) != side.contains(&message.to)));
        let appends = (0..4).flat_map(|node| (0..KEYS).map(move |key| (node, key))).map(|(node, key)| {
            element += 1;
            (key, element, script.begin(node, on(key, Append(1, element))))
        });
        let appends: Vec<_> = appends.collect();
        let before = acknowledged.len();
        acknowledged.extend(appends.into_iter().filter(|(.., ticket)| script.reply(*ticket) == APPLIED));
        while_moving += if script.is_moving() { acknowledged.len() - before } else { 0 };
        script.deliver_all();
        script.run_for(300);
        (0..KEYS).for_each(|key| _ = script.ask(round % 4, on(key, Read)));
    }
    assert!(while_moving >= 20, "{while_moving} appends were acknowledged while ranges moved");
    script.run_until("the ranges have moved", |script| !script.is_moving());
    for (key, element, _) in acknowledged {
        let Reply::Answer(Answer::Contents(contents)) = script.ask(0, on(key, Read)) else { panic!("no rows") };
        assert_eq!(contents.rows[&1].list.iter().filter(|found| **found == element).count(), 1);
    }
    script.finish();
}

/// The counterpart, for one partition, of a recovery that raced a delayed apply in Cassandra's Accord.
#[test]
fn a_recovery_that_races_a_delayed_commit_while_the_range_moves_applies_the_write_once() {
    for delay_ms in [0, 150, 400, 1_000, 2_500, 20_000] {
        let (mut script, Cast { a, b, x, y, .. }) = cluster(|layout| Layout { purges: true, ..layout });
        assert_eq!(script.ask(y, on_key(Insert(0, 0))), APPLIED);
        script.run_for(100);
        script.intercept(move |message| match message.step {
            Step::Commit if message.from == x => Treatment::Hold,
            // Streaming must take longer than the requests below.
            Step::Repair => Treatment::Delay(20_000),
            _ => Treatment::Deliver,
        });
        script.begin(x, on_key(Append(0, 1)));
        script.run_until("the append is decided", |script| script.held() > 0);
        script.decommission(a, y);
        assert_eq!(script.ask(y, on_key(Append(0, 2))), APPLIED);
        assert_eq!(read(&mut script, b).rows[&0].list, [1, 2]);
        assert!(script.is_moving());
        assert_eq!(script.ask(y, on_key(Delete(0, None))), APPLIED);
        script.run_for(delay_ms);
        script.deliver_all();
        script.release();
        script.run_until("A has left", |script| !script.is_moving());
        script.run_for(100);
        assert_eq!(script.ask(b, on_key(Insert(0, 3))), APPLIED, "the late commit has not brought the row back");
        assert!(read(&mut script, y).rows[&0].list.is_empty());
        script.finish();
    }
}
