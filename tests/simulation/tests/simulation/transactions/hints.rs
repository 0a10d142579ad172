//! Hints whose target no longer owns their rows.

use std::cell::Cell;
use std::rc::Rc;

use starling_simulation::transactions::{Layout, Script, Step, Treatment};

use super::{cql, dropping};

/// Returns the replicas of the partition 1 once the ranges have moved.
fn set_factor(script: &mut Script, factor: u32) -> Vec<usize> {
    let alter =
        format!("ALTER KEYSPACE sim WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
    assert!(script.ask(0, cql(&alter)).is_success());
    script.run_for(1_000);
    script.run_until("the ranges have moved", |script| !script.is_moving());
    script.replicas(1, 0)
}

#[test]
fn a_rerouted_hint_is_repeated_only_for_the_replica_that_refuses_it() {
    let mut script = Script::new(Layout { has_hints: true, ..Layout::of(4) });
    assert!(script.ask(0, cql("CREATE TABLE sim.t (p int PRIMARY KEY)")).is_success());
    let [willing, refusing] = set_factor(&mut script, 2)[..] else { panic!("two replicas") };
    let former = set_factor(&mut script, 3).into_iter().find(|node| ![willing, refusing].contains(node)).unwrap();
    let keeper = (0..4).find(|node| ![willing, refusing, former].contains(node)).unwrap();
    let has_hints = |script: &Script| !script.node(keeper).unwrap().handoff.pending().is_empty();
    script.intercept(dropping(move |message| {
        message.step == Step::Hint || message.step == Step::Write && message.to == former
    }));
    assert!(script.ask(keeper, cql("INSERT INTO sim.t (p) VALUES (1)")).is_success());
    script.run_until("the hint is kept", has_hints);
    set_factor(&mut script, 2);

    script.set_disk_full(refusing, true);
    let sent = Rc::new(Cell::new(0));
    let counted = sent.clone();
    script.intercept(move |message| {
        counted.set(counted.get() + u32::from(message.step == Step::Hint && message.to == willing));
        Treatment::Deliver
    });
    script.run_for(20_000);
    assert_eq!((sent.get(), has_hints(&script)), (1, true));
    script.set_disk_full(refusing, false);
    script.run_until("the hint is delivered", |script| !has_hints(script));
}
